"""A closed-loop load of prepared requests, over RESP or PostgreSQL's protocol.

Both protocols are driven by the same loop on raw sockets, so no system pays for a client library.
"""

import selectors
import socket
import struct
import time
from itertools import cycle

import hiredis
from support import HOST, TIMEOUT_S


class Connection:
    def __init__(self, port):
        self.socket = socket.create_connection((HOST, port), timeout=TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def read(self):
        if not (data := self.socket.recv(1 << 16)):
            raise ConnectionError("the server has closed the connection")
        return data

    def call(self, request):
        self.socket.sendall(request)
        while (reply := self.receive()) is None:
            pass
        return reply


class RespConnection(Connection):
    def __init__(self, port):
        super().__init__(port)
        self.reader = hiredis.Reader()

    def receive(self):
        """Reads once. Returns the reply, or None if it is incomplete."""
        self.reader.feed(self.read())
        reply = self.reader.gets()
        if isinstance(reply, Exception):
            raise reply
        return None if reply is False else reply


def message(kind, body=b""):
    return kind + struct.pack("!i", len(body) + 4) + body


class PostgresConnection(Connection):
    def __init__(self, port):
        super().__init__(port)
        self.input, self.rows = b"", []
        self.call(message(b"", struct.pack("!hh", 3, 0) + b"user\0postgres\0\0"))

    def receive(self):
        """Reads once. Returns the first column of the rows, or None if they are incomplete."""
        data, start = self.input + self.read(), 0
        while len(data) - start >= 5:
            kind, length = struct.unpack_from("!ci", data, start)
            if start + 1 + length > len(data):
                break
            body, start = data[start + 5 : start + 1 + length], start + 1 + length
            if kind == b"E":
                raise OSError(body.replace(b"\0", b" ").decode())
            if kind == b"D":
                self.rows.append(body[6:])
            if kind == b"Z":
                rows, self.rows, self.input = self.rows, [], b""
                return rows
        self.input = data[start:]
        return None

    def run(self, statement):
        self.socket.settimeout(None)
        return self.call(message(b"Q", statement.encode() + b"\0"))

    def prepare(self, statement):
        self.call(message(b"P", b"q\0" + statement.encode() + b"\0\0\0") + message(b"S"))


def execute_prepared(parameter):
    """The request that runs the prepared statement with one binary parameter."""
    bind = b"\0q\0" + struct.pack("!hhhi", 1, 1, 1, len(parameter)) + parameter + b"\0\0"
    return message(b"B", bind) + message(b"E", bytes(5)) + message(b"S")


def run_load(connections, requests, seconds):
    """Keeps one request in flight on each connection. Returns the latencies and the duration."""
    requests, latencies, sent_at = cycle(requests), [], {}
    selector, start = selectors.DefaultSelector(), time.perf_counter()

    def send(connection):
        sent_at[connection] = time.perf_counter()
        connection.socket.sendall(next(requests))

    for connection in connections:
        connection.socket.settimeout(None)
        selector.register(connection.socket, selectors.EVENT_READ, connection)
        send(connection)
    while sent_at:
        if not (events := selector.select(TIMEOUT_S)):
            raise SystemExit(f"no reply for {TIMEOUT_S} s")
        for key, _ in events:
            if key.data.receive() is not None:
                now = time.perf_counter()
                latencies.append(now - sent_at.pop(key.data))
                if now - start < seconds:
                    send(key.data)
    return latencies, time.perf_counter() - start
