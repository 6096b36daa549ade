from testcontainers import Container

RedisContainer = Container
