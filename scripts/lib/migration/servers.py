"""The servers of `scripts/check migration` and `scripts/bench migration`, and a client for them."""

import os
import random
import socket
import subprocess
import time

TIMEOUT_S = 600
TAKEN_PORTS = set()


class Refused(Exception):
    """An error reply."""


def encode(words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in words)


class Client:
    def __init__(self, port, password=None):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.socket.makefile("rb")
        if password:
            self("AUTH", password)

    def __call__(self, *words):
        [reply] = self.pipeline([words])
        if isinstance(reply, Refused):
            raise reply
        return reply

    def pipeline(self, commands):
        self.socket.sendall(b"".join(map(encode, commands)))
        return [self.reply() for _ in commands]

    def reply(self):
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server has closed the connection")
        kind, text = line[:1], line[1:-2].decode(errors="replace")
        if kind in b"$*" and text == "-1":
            return None
        if kind == b"$":
            return self.replies.read(int(text) + 2)[:-2].decode(errors="replace")
        if kind == b"*":
            return [self.reply() for _ in range(int(text))]
        return {b"+": str, b"-": Refused, b":": int}[kind](text)

    def info(self, section):
        return dict(
            line.split(":", 1) for line in self("INFO", section).split("\r\n") if ":" in line
        )


def wait_until(what, condition, interval=0.02):
    """Returns the first true result of `condition`, which may find its server unreachable."""
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (OSError, Refused):
            pass
        time.sleep(interval)
    raise SystemExit(f"waited {TIMEOUT_S} s until {what}")


def free_port():
    """Below the range from which the kernel gives ports to clients."""
    while True:
        port = random.SystemRandom().randrange(20000, 32000)
        with socket.socket() as candidate:
            if port not in TAKEN_PORTS and candidate.connect_ex(("127.0.0.1", port)) != 0:
                TAKEN_PORTS.add(port)
                return port


class Process:
    """A server on loopback, which ends with this program at the latest."""

    password = None

    def __init__(self, directory, name):
        self.port, self.directory = free_port(), f"{directory}/{name}"
        self.log, self.process = f"{self.directory}.log", None
        os.makedirs(self.directory)

    def spawn(self):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *map(str, self.command)],
                stdout=log,
                stderr=log,
                env={**os.environ, "RELEASE_TMP": f"{self.directory}.tmp"},
            )

    def await_start(self):
        def answers():
            if self.process.poll() is not None:
                raise SystemExit(
                    f"{self.command[0]} has ended with status {self.process.returncode}"
                )
            return self.client()("DBSIZE") >= 0

        wait_until(f"{self.command[0]} answers", answers)

    def start(self):
        self.spawn()
        self.await_start()

    def client(self):
        return Client(self.port, self.password)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class Source(Process):
    def __init__(self, directory, program, options=(), password=None):
        super().__init__(directory, "source")
        self.password = password
        self.command = [
            program,
            "--port",
            self.port,
            "--bind",
            "127.0.0.1",
            "--dir",
            self.directory,
        ]
        self.command += [
            "--save",
            "",
            "--repl-diskless-sync-delay",
            0,
            "--repl-backlog-size",
            "256mb",
        ]
        self.command += [*options, *(["--requirepass", password] if password else [])]


class Node(Process):
    def __init__(self, directory, program, memory, number=0):
        super().__init__(directory, f"node{number}")
        self.command = [program, "start", "--port", self.port, "--bind", "127.0.0.1"]
        self.command += ["--health-port", 0, "--distribution", "off", "--data-dir", self.directory]
        self.command += ["--max-memory", memory]

    def status(self):
        fields = self.client()("FERRICSTORE.FOLLOW", "STATUS") or []
        status = dict(zip(fields[::2], fields[1::2]))
        if status.get("state") == "stopped":
            raise SystemExit(f"the migration has stopped: {status['error']}")
        return status

    def peak_memory_mib(self):
        with open(f"/proc/{self.client().info('server')['process_id']}/status") as lines:
            return next(int(line.split()[1]) >> 10 for line in lines if line.startswith("VmHWM"))


def cluster(directory, program, memory):
    nodes = [Node(directory, program, memory, number) for number in range(3)]
    names = {f"migration{os.getpid()}_{node.port}@127.0.0.1": free_port() for node in nodes}
    listed = ",".join(f"{name}:{port}" for name, port in names.items())
    for node, (name, port) in zip(nodes, names.items()):
        node.command += ["--node-name", name, "--cluster-port", port, "--cluster-nodes", listed]
        # A busy machine must not cause an election.
        node.command += ["--election-ms", 3000]
    return nodes


def cut_over(source, target):
    """The guide's procedure, over a client of each. Returns when the target accepts writes."""
    source("CLIENT", "PAUSE", 60_000, "WRITE")
    offset = int(source.info("replication")["master_repl_offset"])

    def has_caught_up():
        info = target.info("replication")
        return info["master_link_status"] == "up" and int(info["slave_repl_offset"]) >= offset

    wait_until("the target has the source's last write", has_caught_up, interval=0.001)
    target("REPLICAOF", "NO", "ONE")
