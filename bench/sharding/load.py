"""Clients that write in pipelines, from one thread. Requests are encoded beforehand."""

import selectors
import socket
import time
from binascii import crc_hqx
from itertools import cycle

from support import HOST, TIMEOUT_S, encode

SLOTS = 16_384
VALUE = b"v" * 64
OK = b"+OK\r\n"


def slot_of(key):
    return crc_hqx(key, 0) % SLOTS


def plan(keys, depth, ports):
    """Pipelines over these keys, each as its part for every port: the bytes and the reply.

    With several ports, each owns an equal range of slots, and a pipeline is divided among them as
    a Redis Cluster client divides it.
    """
    pipelines = []
    for first in range(0, len(keys) - depth + 1, depth):
        parts = {}
        for key in keys[first : first + depth]:
            port = ports[slot_of(key) * len(ports) // SLOTS]
            parts.setdefault(port, []).append(encode([b"SET", key, VALUE]))
        pipelines.append([(port, b"".join(it), OK * len(it)) for port, it in parts.items()])
    return pipelines


class Writer:
    """Sends its next pipeline when all parts of the last one have been answered."""

    def __init__(self, pipelines):
        self.pipelines, self.awaited, self.sent_at = cycle(pipelines), {}, 0.0
        self.ports = {port for parts in pipelines for port, _, _ in parts}
        self.sockets = {}

    def connect(self, selector):
        for port in self.ports:
            self.sockets[port] = connection = socket.create_connection((HOST, port))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            selector.register(connection, selectors.EVENT_READ, (self, port))

    def send(self):
        self.sent_at = time.perf_counter()
        for port, request, reply in next(self.pipelines):
            self.awaited[port] = reply
            self.sockets[port].sendall(request)

    def receive(self, port):
        """Returns whether the pipeline is complete."""
        data, awaited = self.sockets[port].recv(1 << 16), self.awaited.pop(port, b"")
        if not data or not awaited.startswith(data):
            raise SystemExit(f"port {port} answered a write with {data[:200]!r}")
        if len(data) < len(awaited):
            self.awaited[port] = awaited[len(data) :]
        return not self.awaited


def drive(writers, seconds):
    """Returns the latency of each pipeline, in seconds."""
    latencies, running = [], len(writers)
    with selectors.DefaultSelector() as selector:
        for writer in writers:
            writer.connect(selector)
        end = time.perf_counter() + seconds
        for writer in writers:
            writer.send()
        while running:
            if not (events := selector.select(TIMEOUT_S)):
                raise SystemExit(f"no reply for {TIMEOUT_S} s")
            for key, _ in events:
                writer, port = key.data
                if writer.receive(port):
                    now = time.perf_counter()
                    latencies.append(now - writer.sent_at)
                    if now < end:
                        writer.send()
                    else:
                        running -= 1
        for key in selector.get_map().values():
            key.fileobj.close()
    return latencies
