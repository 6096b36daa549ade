"""A RESP client, ports, waits, the seed and servers for all checks and benchmarks in Python.

scripts/lib/python.sh makes it importable. As a program, it prints `free_port(OFFSET...)`.
"""

import atexit
import functools
import hashlib
import os
import random
import re
import signal
import socket
import subprocess
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import ClassVar

HOST = "127.0.0.1"
# The bound of every wait. It only detects a hang.
TIMEOUT_S = 180
# Below those of the Rust harness, and those that the kernel gives to clients.
PORTS = range(10_000, 20_000)


class Refused(Exception):
    """An error reply."""


def encode(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in words)


class Client:
    """Returns bulk strings as Latin-1 text or, if `is_binary` is set, as bytes."""

    def __init__(self, port, password=None, is_binary=False, host=HOST, timeout_s=TIMEOUT_S):
        self.socket = socket.create_connection((host, port), timeout=timeout_s)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input, self.is_binary = self.socket.makefile("rb", 1 << 20), is_binary
        if password:
            self("AUTH", password)

    def __call__(self, *words):
        return self.pipeline([words])[0]

    def pipeline(self, commands):
        """Returns the replies, or raises the first error among them."""
        replies = self.exchange(commands)
        for reply in replies:
            if isinstance(reply, Refused):
                raise reply
        return replies

    def exchange(self, commands):
        """Returns the replies, errors included."""
        self.socket.sendall(b"".join(map(encode, commands)))
        return [self.read() for _ in commands]

    def read(self):
        line = self.input.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server has closed the connection")
        kind, text = line[:1], line[1:-2].decode("latin-1")
        if kind in b"$*" and text == "-1":
            return None
        if kind == b"$":
            data = self.input.read(int(text) + 2)
            if len(data) < int(text) + 2:
                raise ConnectionError("the reply is incomplete")
            return data[:-2] if self.is_binary else data[:-2].decode("latin-1")
        if kind == b"*":
            return [self.read() for _ in range(int(text))]
        return {b"+": str, b"-": Refused, b":": int}[kind](text)

    def info(self, *sections):
        reply = self("INFO", *sections)
        lines = (reply.decode() if self.is_binary else reply).split("\r\n")
        return dict(line.split(":", 1) for line in lines if ":" in line)


def wait_until(what, condition, interval=0.02):
    """Returns the first true result of `condition`, which may find its server unreachable."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            if result := condition():
                return result
        except (OSError, Refused) as error:
            result = error
        if time.monotonic() > deadline:
            raise SystemExit(f"waited {TIMEOUT_S} s until {what}; the last result was {result!r}")
        time.sleep(interval)


@functools.cache
def seed():
    """The seed of random inputs. It is printed at the end, where a failure is reported."""
    number = int(os.environ.get("FERRIC_TEST_SEED") or 1)
    atexit.register(print, f"FERRIC_TEST_SEED={number}", file=sys.stderr)
    return number


@functools.cache
def noise():
    return random.Random(seed()).randbytes(4 << 20)


def incompressible(number, size):
    """A value that is different for each number."""
    tag = hashlib.md5(b"%d" % number).digest()
    start = int.from_bytes(tag[:4], "little") % (len(noise()) - size)
    return tag + noise()[start : start + size - len(tag)]


def run(*words, status=0, timeout_s=TIMEOUT_S, **options):
    """Returns all output of a program, which must exit with `status` unless that is None."""
    command = list(map(str, words))
    options |= {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, timeout=timeout_s, check=False, **options)
    output = done.stdout.decode(errors="replace")
    assert status in (None, done.returncode), f"{command} exited with {done.returncode}:\n{output}"
    return output


def free_port(*offsets):
    """Reserves a port, and those at these offsets from it, against concurrent checks.

    A closed connection keeps each in TIME_WAIT for a minute. Until then only a socket with
    SO_REUSEADDR can bind to it, which servers have and this function's probe has not.
    """
    for _ in range(1000):
        # Not from the seed, which concurrent checks share.
        port = random.SystemRandom().randrange(PORTS.start, PORTS.stop - max((0, *offsets)))
        if all(reserve(port + offset) for offset in (0, *offsets)):
            return port
    raise SystemExit("no port is free")


def reserve(port):
    with socket.socket() as listener:
        try:
            listener.bind((HOST, port))
        except OSError:
            return False
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.listen()
        with socket.create_connection((HOST, port), timeout=TIMEOUT_S):
            listener.accept()[0].close()
    return True


class Process:
    """A server on loopback, which ends with this program at the latest. Subclasses set `command`."""

    host = HOST
    env = password = process = None
    # For test/conftest.py, which kills them after each test.
    launched: ClassVar[list["Process"]] = []

    def __init__(self, directory, port=None):
        self.directory, self.log, self.port = directory, f"{directory}.log", port or free_port()

    def launch(self):
        command = ["setpriv", "--pdeathsig", "KILL", *map(str, self.command)]
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        Process.launched.append(self)
        return self

    def output(self):
        return Path(self.log).read_text(errors="replace")

    def client(self):
        return Client(self.port, self.password, host=self.host)

    def connect(self):
        """Returns a client once the server serves data."""

        def answer():
            if (status := self.process.poll()) is not None:
                raise SystemExit(f"the server has exited with status {status}; see {self.log}")
            client = self.client()
            client("DBSIZE")
            return client

        return wait_until(f"{self.directory} serves", answer)

    def stop(self, how=signal.SIGTERM):
        if self.process:
            self.process.send_signal(how)
            self.process.wait(TIMEOUT_S)

    def kill(self):
        self.stop(signal.SIGKILL)


class Redis(Process):
    """Redis or Valkey, without persistence."""

    def __init__(self, program, directory, *options):
        super().__init__(directory)
        os.makedirs(directory, exist_ok=True)
        self.command = [program, "--bind", HOST, "--port", self.port, "--dir", directory]
        self.command += ["--save", "", *options]


class Server(Process):
    """FerricStore. A setting is the name of a variable without its prefix, in lower case."""

    def __init__(self, program, directory, port=None, **settings):
        super().__init__(directory, port)
        self.program, self.command = program, [program, "start"]
        self.env = {**os.environ, "RELEASE_TMP": f"{directory}.tmp"}
        own = {"bind": HOST, "port": self.port, "health_port": 0, "distribution": "off"}
        self.configure(**{**own, "data_dir": directory, **settings})

    def configure(self, **settings):
        """For the next launch. An empty value is the default."""
        self.env |= {f"FERRICSTORE_{name.upper()}": str(it) for name, it in settings.items()}

    def setting(self, name):
        return self.env[f"FERRICSTORE_{name.upper()}"]

    @property
    def name(self):
        return self.setting("node_name")

    def tool(self, *words, **options):
        """Runs bin/ferricstore with this server's settings."""
        return run(self.program, *words, env=self.env, **options)

    def http_get(self, path):
        """What its health port answers with status 200, or None."""
        assert self.process.poll() is None, f"the server has exited; see {self.log}"
        with closing(HTTPConnection(self.host, int(self.setting("health_port")), TIMEOUT_S)) as web:
            web.request("GET", path)
            reply = web.getresponse()
            return reply.read().decode() if reply.status == 200 else None

    def is_ready(self):
        return self.http_get("/health/ready") is not None

    def is_leader(self):
        return self.http_get("/health/leader") is not None

    def metric(self, name):
        """0 while the server does not report it."""
        found = re.search(rf"\nferricstore_{name} (\d+)", self.http_get("/metrics") or "")
        return int(found[1]) if found else 0


def start_port_mapper(directory):
    """A server with distribution would otherwise start an epmd, which outlives it."""
    epmd = Process(directory / "epmd")
    epmd.command = ["epmd", "-address", HOST, "-port", epmd.port]
    os.environ["ERL_EPMD_PORT"] = str(epmd.port)
    wait_until("epmd listens", epmd.launch().client).socket.close()


def launch_all(servers):
    """Returns the servers once all of them serve data."""
    for server in servers:
        server.launch()
    for server in servers:
        server.connect()
    return servers


def await_ready(nodes):
    for node in nodes:
        wait_until(f"{node.directory} is ready", node.is_ready, interval=0.1)


def leader_among(nodes):
    """Asks each node that can be reached for INFO. A single server counts as a leader."""

    def leads(node):
        with suppress(OSError):
            return node.client().info().get("ferricstore_cluster_role", "leader") == "leader"
        return False

    return wait_until("a node leads", lambda: next(filter(leads, nodes), None))


def await_leader(nodes):
    """Asks the health ports of the nodes that run."""

    def find():
        return next((it for it in nodes if it.process.poll() is None and it.is_leader()), None)

    return wait_until("a node leads", find, interval=0.1)


def form_cluster(servers):
    """Configures the servers as the nodes of one cluster, and returns them."""
    ports = {f"node{server.port}@{server.host}": free_port() for server in servers}
    listed = ",".join(f"{name}:{port}" for name, port in ports.items())
    for server, (name, port) in zip(servers, ports.items()):
        server.configure(node_name=name, cluster_port=port, cluster_nodes=listed)
    return servers


def cpu_seconds(pid):
    with open(f"/proc/{pid}/stat", encoding="utf-8") as stat:
        fields = stat.read().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    print(free_port(*map(int, sys.argv[1:])))
