"""Replaces testcontainers: every container is the server under test, emptied when it starts."""

import socket

HOST, PORT = "127.0.0.1", 6379


class Container:
    def __init__(self, *_arguments, **_options):
        pass

    def start(self):
        with socket.create_connection((HOST, PORT), timeout=60) as connection:
            connection.sendall(b"FLUSHALL\r\n")
            if (reply := connection.makefile("rb").readline()) != b"+OK\r\n":
                raise RuntimeError(f"FLUSHALL failed: {reply!r}")
        return self

    def unchanged(self, *_arguments, **_options):
        return self

    stop = with_exposed_ports = with_env = waiting_for = with_startup_timeout = unchanged

    def __enter__(self):
        return self.start()

    def __exit__(self, *_exception):
        return False

    def get_container_host_ip(self):
        return HOST

    def get_exposed_port(self, _port):
        return PORT

    def get_service_host_and_port(self, _service, _port):
        return HOST, PORT
