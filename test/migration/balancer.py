"""A load balancer on loopback, which can also stand for a long or broken link."""

import queue
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from support import HOST, Client, free_port

READ_BYTES = 64 << 10
MAX_QUEUED_READS = 256
CHECK_INTERVAL_S = 0.05


def spawn(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


class Balancer:
    """Passes each new connection to the first of `targets` that accepts it."""

    def __init__(self, targets: list[int], delay_s: float = 0) -> None:
        """Bytes are delayed by `delay_s` in each direction."""
        self.targets = targets
        self.delay_s = delay_s
        self.port = free_port()
        self.is_silent = False
        self.sockets: set[socket.socket] = set()
        spawn(self.accept, socket.create_server((HOST, self.port)))

    def route(self, targets: list[int]) -> None:
        """Changes the targets, and closes the established connections."""
        self.targets = targets
        for end in list(self.sockets):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def follow_master(self, ports: list[int]) -> None:
        """From now on, sends new connections to the server that reports the role `master`."""

        def check(port: int) -> None:
            while True:
                # A switchover closes this connection too.
                with suppress(OSError):
                    client = Client(port)
                    while True:
                        if client("ROLE")[0] == "master":
                            self.targets = [port]
                        time.sleep(CHECK_INTERVAL_S)
                time.sleep(CHECK_INTERVAL_S)

        for port in ports:
            spawn(check, port)

    def accept(self, listener: socket.socket) -> None:
        while True:
            spawn(self.serve, listener.accept()[0])

    def serve(self, client: socket.socket) -> None:
        self.sockets.add(client)
        with client:
            for port in self.targets:
                with suppress(OSError), socket.create_connection((HOST, port)) as server:
                    replies = spawn(self.relay, server, client)
                    self.relay(client, server)
                    replies.join()
                    break
        self.sockets.remove(client)

    def relay(self, source: socket.socket, sink: socket.socket) -> None:
        reads: queue.Queue[tuple[float, bytes]] = queue.Queue(MAX_QUEUED_READS)
        sender = spawn(self.send, reads, sink)
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(READ_BYTES):
                reads.put((time.monotonic() + self.delay_s, data))
        reads.put((0, b""))
        sender.join()

    def send(self, reads: queue.Queue[tuple[float, bytes]], sink: socket.socket) -> None:
        for due, data in iter(reads.get, (0, b"")):
            time.sleep(max(0, due - time.monotonic()))
            if not self.is_silent:
                with suppress(OSError):
                    sink.sendall(data)
        if not self.is_silent:
            with suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)
