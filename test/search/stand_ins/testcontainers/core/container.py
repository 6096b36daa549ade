from testcontainers import Container

DockerContainer = Container
