from testcontainers import Container

DockerCompose = Container
