from testcontainers import Container

LogMessageWaitStrategy = Container
