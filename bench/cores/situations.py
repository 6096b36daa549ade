"""The servers and loads of `scripts/bench cores`, and one measurement of them."""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from support import HOST, Client, Server, encode, form_cluster, wait_until

VALUE = "v" * 100
GET = ("GET", "key:__rand_int__")
SET = ("SET", "key:__rand_int__", VALUE)
PIPELINE = 16
# Ten times the smallest memory budget.
COLD_KEYS = 160_000
COLD_VALUE_BYTES = 1000
KEYS_PER_MSET = 1000
# The load must not look like the leader's death.
ELECTION_MS = 2000
WARM_UP_S = 0.1
CPUS = sorted(os.sched_getaffinity(0))


@dataclass(frozen=True)
class Situation:
    name: str
    # Its name in the server's tests of global locks.
    lock_test: str
    # For redis-benchmark. Without one, the client is BullMQ.
    command: tuple[str, ...] = ()
    has_blocked_client: bool = False
    maxmemory: str = "0"
    is_forwarded: bool = False

    def depths(self) -> list[int]:
        return [PIPELINE, 1] if self.command else [1]


SITUATIONS = {
    "single": [
        Situation("GET", "get", GET),
        Situation("SET", "set", SET),
        Situation("SET, a client blocked", "set-blocked", SET, has_blocked_client=True),
        Situation("SET with maxmemory", "set-maxmemory", SET, maxmemory="100gb"),
    ],
    "queues": [Situation("BullMQ's scripts", "scripts")],
    "cold": [Situation("Cold GET", "cold-get", GET)],
    "cluster": [
        Situation("SET on a leader", "set-cluster", SET),
        Situation("Forwarded SET", "set-forwarded", SET, is_forwarded=True),
    ],
}


@dataclass(frozen=True)
class Thread:
    # 0 is the leader, or the only server.
    node: int
    name: str
    number: int


@dataclass
class Sample:
    """Totals at one moment, or their growth between two."""

    seconds: float
    requests: int
    syncs: int
    cpu_us: dict[Thread, float]

    def since(self, start: "Sample") -> "Sample":
        cpu_us = {thread: it - start.cpu_us.get(thread, 0) for thread, it in self.cpu_us.items()}
        requests = self.requests - start.requests
        return Sample(self.seconds - start.seconds, requests, self.syncs - start.syncs, cpu_us)

    def rate(self) -> float:
        return self.requests / self.seconds

    def cpu_us_per_request(self) -> float:
        return sum(self.cpu_us.values()) / self.requests


def pinned(cpus: list[int], command: list) -> list[str]:
    return ["taskset", "--cpu-list", ",".join(map(str, cpus)), *map(str, command)]


def leads(client: Client) -> bool:
    # Not `role`: up to 0.3.0, followers call themselves masters too.
    return client.info().get("ferricstore_cluster_role", "leader") == "leader"


class Deployment:
    """Running servers, the leader first."""

    def __init__(self, nodes: list[Server], keys: int, cores: int) -> None:
        self.nodes = sorted(nodes, key=lambda node: not leads(node.connect()))
        self.client = self.nodes[0].client()
        self.keys = keys
        self.client_cpus = CPUS[cores:] or CPUS
        self.client_threads = max(1, min(cores, len(CPUS) // 2))
        self.queues = 0

    def fill(self, is_cold: bool) -> None:
        for first in range(0, self.keys, KEYS_PER_MSET):
            value = os.urandom(COLD_VALUE_BYTES) if is_cold else VALUE.encode()
            numbers = range(first, min(self.keys, first + KEYS_PER_MSET))
            self.client("MSET", *(word for it in numbers for word in (b"key:%012d" % it, value)))

    def count_requests(self, situation: Situation) -> int:
        stats = self.client.info("commandstats")
        names = situation.command[:1] or ("EVAL", "EVALSHA")
        lines = [stats.get(f"cmdstat_{name.lower()}", "calls=0") for name in names]
        return sum(int(line.split(",")[0].removeprefix("calls=")) for line in lines)

    def sample(self, situation: Situation) -> Sample:
        syncs = int(self.client.info("ferricstore")["syncs"])
        requests = self.count_requests(situation)
        sample = Sample(time.monotonic(), requests, syncs, {})
        for index, node in enumerate(self.nodes):
            for task in Path(f"/proc/{node.process.pid}/task").iterdir():
                # The thread may have ended.
                with suppress(FileNotFoundError, ProcessLookupError):
                    thread = Thread(index, (task / "comm").read_text().strip(), int(task.name))
                    sample.cpu_us[thread] = int((task / "schedstat").read_text().split()[0]) / 1e3
        return sample

    def observe(self, situation: Situation, seconds: float) -> Sample:
        start = self.sample(situation)
        time.sleep(seconds)
        return self.sample(situation).since(start)

    def measure(self, situation: Situation, depth: int, clients: int, seconds: float) -> Sample:
        self.client("CONFIG", "SET", "maxmemory", situation.maxmemory)
        self.await_blocked_clients(0)
        with ExitStack() as stack:
            if situation.has_blocked_client:
                blocked = self.nodes[0].client()
                stack.enter_context(blocked.input)
                stack.enter_context(blocked.socket).sendall(encode(["BLPOP", "empty", 0]))
                self.await_blocked_clients(1)
            if situation.command:
                sample = self.run_commands(stack, situation, depth, clients, seconds)
            else:
                sample = self.run_queues(stack, situation, seconds)
        if sample.requests <= 0 or not leads(self.client):
            raise SystemExit(f"{situation.name}: the server has stalled, or no longer leads")
        return sample

    def await_blocked_clients(self, count: int) -> None:
        def is_reached() -> bool:
            return int(self.client.info("clients")["blocked_clients"]) == count

        wait_until(f"{count} clients are blocked", is_reached)

    def spawn(self, stack: ExitStack, command: list, output: int) -> subprocess.Popen:
        command = pinned(self.client_cpus, ["setpriv", "--pdeathsig", "KILL", *command])
        process = stack.enter_context(subprocess.Popen(command, stdout=output, text=True))
        stack.callback(process.kill)
        return process

    def run_commands(
        self, stack: ExitStack, situation: Situation, depth: int, clients: int, seconds: float
    ) -> Sample:
        port = self.nodes[1 if situation.is_forwarded else 0].port
        command = ["redis-benchmark", "-h", HOST, "-p", port, "-q", "-n", 2_000_000_000]
        command += ["-c", clients, "-P", depth, "-r", self.keys, "--threads", self.client_threads]
        begun = self.count_requests(situation) + 2 * clients * depth
        load = self.spawn(stack, [*command, *situation.command], subprocess.DEVNULL)
        wait_until("the load runs", lambda: load.poll() or self.count_requests(situation) > begun)
        time.sleep(WARM_UP_S)
        sample = self.observe(situation, seconds)
        # It exits at the first error reply.
        if load.poll() is not None:
            raise SystemExit(f"{situation.name}: redis-benchmark has failed")
        return sample

    def run_queues(self, stack: ExitStack, situation: Situation, seconds: float) -> Sample:
        """Each process adds jobs to a new queue for half of the time, and then works on them."""
        loads = []
        for _ in range(self.client_threads):
            self.queues += 1
            command = ["env", f"SERVER_PORT={self.nodes[0].port}", f"QUEUE=queue{self.queues}"]
            command += [f"SECONDS={seconds / 2}", "bench/servers/workloads/node/run", "bullmq.js"]
            loads.append(self.spawn(stack, command, subprocess.PIPE))
        has_begun = any(line.startswith("begin") for line in loads[0].stdout)
        start = self.sample(situation)
        if not has_begun or any(load.wait() for load in loads):
            raise SystemExit("BullMQ has failed")
        return self.sample(situation).since(start)


@contextmanager
def deploy(
    program: str, parent: str, kind: str, keys: int, cores: int = len(CPUS), **settings: object
) -> Iterator[Deployment]:
    """Starts and fills the servers for `SITUATIONS[kind]`, on the first `cores` CPUs."""
    with ExitStack() as stack:
        directory = tempfile.mkdtemp(dir=parent)
        stack.callback(shutil.rmtree, directory)
        if kind == "cold":
            settings["max_memory"] = "16mb"
            keys = COLD_KEYS
        if kind == "cluster":
            settings["election_ms"] = ELECTION_MS
        count = 3 if kind == "cluster" else 1
        nodes = [Server(program, f"{directory}/{it}", **settings) for it in range(count)]
        for node in form_cluster(nodes) if count > 1 else nodes:
            node.command = pinned(CPUS[:cores], node.command)
            stack.callback(node.launch().kill)
        deployment = Deployment(nodes, keys, cores)
        if kind != "queues":
            deployment.fill(kind == "cold")
        yield deployment
