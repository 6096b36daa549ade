"""Runs three nodes with BullMQ, a cache, search and an archive for an hour, through kills. No
acknowledged write may be lost, and memory, descriptors and disk use must level off.

  scripts/check soak

  --seconds N   the duration of the load (default: 3600)
  --kills N     a multiple of 6, at even intervals (default: 18)
  --rate N      at most N jobs, N documents and N cache entries a second (default: 100)
  --faults      tests the check: causes losses and leaks, and passes only if every verdict fails

test/soak/README.md explains the verdicts. Exits with status 77 if BullMQ cannot be installed.
After a failure, logs, data and samples.csv are in target/harness.
"""

import subprocess
import threading
import time
from argparse import Namespace
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import faults
from archive.servers import leader_of, wait_for_archive
from cluster.test_cache_and_queue import SETTINGS
from loads import INDEX, MAX_DATA_BYTES, Cache, Documents
from resources import directory_mib, gauges
from support import (
    TIMEOUT_S,
    Client,
    Server,
    clients,
    form_cluster,
    free_port,
    launch_all,
    wait_until,
)
from support.machine import positive

VERDICTS = ("jobs", "documents", "search", "cache", "restore", "memory", "descriptors", "disk")
MAX_PRINTED_FAILURES = 3
MIN_SAMPLES = 5
# Little memory makes for small segments, and so for many rounds of compaction.
MAX_MEMORY = "64mb"


def pytest_addoption(parser):
    parser.addoption("--seconds", type=positive, default=3600)
    parser.addoption("--kills", type=positive, default=18)
    parser.addoption("--rate", type=positive, default=100)
    parser.addoption("--faults", action="store_true")


def make_leader(node: Server) -> None:
    def transfer() -> bool:
        if not node.is_leader():
            # It is refused until a restarted node has caught up.
            node.tool("cluster", "transfer-leader", node.name, status=None)
        return node.is_leader()

    wait_until(f"{node.directory} leads", transfer, 1)


def make_uploader(node: Server) -> None:
    def take_over() -> bool:
        if node.client().info()["archive_state"] == "archiving":
            return True
        node.client()("FERRICSTORE.ARCHIVE", "SNAPSHOT")
        return False

    wait_until(f"{node.directory} uploads the archive", take_over, 1)


class Soak:
    def __init__(self, options: Namespace, release: str, directory: Path) -> None:
        self.options = options
        self.release = release
        self.directory = directory
        self.failures: Counter[str] = Counter()
        self.archive = f"{directory}/archive"
        self.nodes = form_cluster([self.server(f"node{n}") for n in range(3)])
        # It is never killed, because a restart would free what it has leaked.
        self.survivor = self.nodes[0]
        self.gauges = gauges(self.nodes, self.survivor)
        self.documents = Documents(self.nodes, self.fail)
        self.cache = Cache(self.nodes, self.fail)
        self.leaked: list[Client] = []

    def fail(self, verdict: str, reason: str) -> None:
        self.failures[verdict] += 1
        if self.failures[verdict] <= MAX_PRINTED_FAILURES:
            print(f"FAILED {verdict}: {reason}")

    def server(self, name: str) -> Server:
        path = f"{self.directory}/{name}"
        return Server(self.release, path, max_memory=MAX_MEMORY, health_port=free_port())

    def record(self, *cells: object) -> None:
        with open(f"{self.directory}/samples.csv", "a", encoding="utf-8") as samples:
            print(*cells, sep=",", file=samples)

    def start(self) -> None:
        for node in self.nodes:
            node.configure(**SETTINGS | {"max_data": MAX_DATA_BYTES, "archive": self.archive})
        launch_all(self.nodes)
        leader_of(self.nodes)(*INDEX.split())
        self.documents.fill()
        self.cache.fill()
        wait_for_archive(leader_of(self.nodes))
        self.record("period", *self.gauges)

    def progress(self) -> dict[str, int]:
        jobs = wait_until("a job is added", lambda: self.survivor.client()("GET", "bull:mail:id"))
        documents = self.documents.next - self.documents.initial
        return {"jobs": int(jobs), "documents": documents, "cache hits": self.cache.hits}

    def await_progress(self) -> None:
        """An idle cluster would pass every verdict."""
        for name, before in self.progress().items():
            wait_until(f"there are more {name}", lambda n=name, b=before: self.progress()[n] > b)

    def run_period(self, period: int, end: float, running: list[Future]) -> None:
        victim = self.nodes[1 + period // 2 % 2]
        make_leader(victim if period % 2 else self.survivor)
        # The uploader is killed during the warm-up. After that, its leaks must add up too.
        make_uploader(victim if period < self.options.kills // 3 else self.survivor)
        if self.options.faults:
            self.leaked += faults.leak(self.survivor, period)
            if period == self.options.kills - 1:
                faults.lose_writes(victim, self.documents, self.cache)
        for _ in range(max(MIN_SAMPLES, round(end - time.monotonic()))):
            time.sleep(1)
            for load in filter(Future.done, running):
                load.result()
            for node in self.nodes:
                assert node.process.poll() is None, f"a node has exited; see {node.log}"
            self.record(period, *(f"{gauge.sample(period):.1f}" for gauge in self.gauges))
        role = "leader" if victim.is_leader() else "follower"
        name = f"{Path(victim.directory).name} ({role}, {victim.client().info()['archive_state']})"
        victim.kill()
        # The others must commit without it, so that its disk cannot make up for their losses.
        before = self.documents.next
        wait_until("two nodes accept writes", lambda: self.documents.next > before + 1)
        victim.launch().connect()
        self.await_progress()
        print(f"kill {period + 1}: {name}; {self.progress()}")

    def run_load(self) -> None:
        variables = {"SERVER_PORT": self.nodes[1].port, "JOBS_PER_SECOND": self.options.rate}
        command = (clients.NODE, clients.PROGRAMS / "bullmq.js")
        queue = clients.start(self.directory / "bullmq", *command, **variables)
        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            loads = (self.documents, self.cache)
            running = [pool.submit(load.run, self.options.rate, stop) for load in loads]
            try:
                self.await_progress()
                began = time.monotonic()
                for period in range(self.options.kills):
                    end = began + self.options.seconds * (period + 1) / self.options.kills
                    self.run_period(period, end, running)
            finally:
                stop.set()
                for load in running:
                    load.result()
        self.leaked.clear()
        queue.stop()
        clients.report(queue)
        if queue.process.returncode != 0:
            self.fail("jobs", f"see {queue.log}")
        for error, count in (self.documents.errors + self.cache.errors).most_common():
            print(f"documents and cache saw {count} × {error}")

    def verify_nodes(self) -> str:
        """Returns the digest of all databases."""

        def is_constant() -> bool:
            databases = leader_of(self.nodes).info("keyspace").values()
            return all("expires=0" in it.split(",") for it in databases)

        wait_until("no key is left to expire", is_constant, 0.5)
        # Each node measures the data itself, so a new leader might evict a little more.
        leader_of(self.nodes)("CONFIG", "SET", "maxmemory", 0)
        digests = set()
        for node in self.nodes:
            # A follower might forward the reads.
            make_leader(node)
            self.documents.verify(node)
            digests.add(node.client()("DEBUG", "DIGEST"))
        if len(digests) > 1:
            self.fail("documents", f"the nodes have different digests: {digests}")
        return digests.pop()

    def verify_restore(self, digest: str) -> None:
        if self.options.faults:
            leader_of(self.nodes)("DEL", "bull:mail:completed")
        wait_for_archive(leader_of(self.nodes))
        for node in self.nodes:
            node.kill()
        restored = self.server("restored")
        command = [self.release, "restore", self.archive, restored.directory, "--verify"]
        subprocess.run(command, check=True, timeout=5 * TIMEOUT_S)
        if restored.launch().connect()("DEBUG", "DIGEST") != digest:
            self.fail("restore", "the restored store's digest is not the cluster's")
        self.documents.verify(restored, "restore")
        print(f"the archive has {directory_mib(self.archive):.0f} MiB")


def test_no_write_is_lost_and_resources_level_off(release, options, tmp_path):
    # Each third of the run must have the survivor in both roles equally often.
    assert options.kills % 6 == 0, "--kills must be a multiple of 6"
    clients.install(clients.NODE)
    soak = Soak(options, release, tmp_path)
    soak.start()
    soak.run_load()
    for gauge in soak.gauges:
        gauge.judge(soak.fail)
    soak.verify_restore(soak.verify_nodes())
    assert set(soak.failures) == set(VERDICTS if options.faults else ())
