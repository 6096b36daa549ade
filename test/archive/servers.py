"""Servers and a client for the archive's check and benchmark. They use loopback only."""

import contextlib
import os
import random
import signal
import socket
import subprocess
import time

TIMEOUT = 120
# Below those that the kernel gives to clients, one of which could take a stopped server's port.
PORTS = iter(random.sample(range(20000, 32000), 12000))


class Refused(Exception):
    """An error reply."""


class Client:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT)
        self.input = self.socket.makefile("rb")

    def __call__(self, *arguments):
        return self.pipeline([arguments])[0]

    def pipeline(self, commands):
        for command in commands:
            words = [it if isinstance(it, bytes) else str(it).encode() for it in command]
            bulks = b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
            self.socket.sendall(b"*%d\r\n%s" % (len(words), bulks))
        return [self.read() for _ in commands]

    def read(self):
        line = self.input.readline()
        kind, text = line[:1], line[1:-2].decode()
        if not line:
            raise ConnectionError("the connection was closed")
        if kind == b"-":
            raise Refused(text)
        if kind == b"$" and text != "-1":
            return self.input.read(int(text) + 2)[:-2].decode("latin-1")
        if kind == b"*":
            return [self.read() for _ in range(int(text))]
        return None if kind == b"$" else text

    def info(self):
        return dict(it.split(":", 1) for it in self("INFO").split("\r\n") if ":" in it)


def free_port():
    for port in PORTS:
        with socket.socket() as listener, contextlib.suppress(OSError):
            listener.bind(("127.0.0.1", port))
            return port
    raise SystemExit("no port is free")


def wait_until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            if result := condition():
                return result
        except (OSError, Refused):
            pass
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out waiting until {what}")
        time.sleep(0.05)


class Server:
    def __init__(self, program, directory, **settings):
        self.program, self.directory, self.port = program, directory, free_port()
        own = {"bind": "127.0.0.1", "port": self.port, "health_port": 0, "distribution": "off"}
        settings = {**own, "data_dir": directory, **settings}
        variables = {f"FERRICSTORE_{name.upper()}": str(it) for name, it in settings.items()}
        self.env = {**os.environ, **variables, "RELEASE_TMP": f"{directory}.tmp"}
        self.process = None

    def launch(self):
        command = ["setpriv", "--pdeathsig", "KILL", self.program, "start"]
        with open(f"{self.directory}.log", "ab") as log:
            self.process = subprocess.Popen(
                command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        return self

    def connect(self):
        def answer():
            if self.process.poll() is not None:
                raise SystemExit(f"the server has exited; see {self.directory}.log")
            client = Client(self.port)
            client("DBSIZE")
            return client

        return wait_until(f"{self.directory} serves", answer)

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait(TIMEOUT)


def node_with(nodes, field, value):
    def find():
        return next((it for it in nodes if Client(it.port).info().get(field) == value), None)

    return wait_until(f"a node is {value}", find)


def leader_of(nodes):
    """A client of the leader. A follower may not know yet of all that is committed."""
    return node_with(nodes, "ferricstore_cluster_role", "leader").connect()


def wait_for_archive(client):
    def is_complete():
        info = client.info()
        return info["archive_restorable"] == "1" and info["archive_lag_bytes"] == "0"

    wait_until("everything is archived", is_complete)
