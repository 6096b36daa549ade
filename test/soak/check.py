"""The scenario of `scripts/check soak`."""

import argparse
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import faults
from archive.servers import leader_of, wait_for_archive
from cluster.cache_and_queue import SETTINGS, leads, start_client
from loads import INDEX, MAX_DATA_BYTES, Cache, Documents
from resources import directory_mib, gauges
from support import TIMEOUT_S, Client, Server, form_cluster, free_port, wait_until

VERDICTS = ("jobs", "documents", "search", "cache", "restore", "memory", "descriptors", "disk")
MAX_PRINTED_FAILURES = 3
MIN_SAMPLES = 5
# Little memory makes for small segments, and so for many rounds of compaction.
MAX_MEMORY = "64mb"


def make_leader(node: Server) -> None:
    command = [node.program, "cluster", "transfer-leader", node.env["FERRICSTORE_NODE_NAME"]]

    def transfer() -> bool:
        if not leads(node):
            # It is refused until a restarted node has caught up.
            subprocess.run(
                command, env=node.env, stdout=subprocess.DEVNULL, timeout=TIMEOUT_S, check=False
            )
        return leads(node)

    wait_until(f"{node.directory} leads", transfer, 1)


def make_uploader(node: Server) -> None:
    def take_over() -> bool:
        if node.client().info()["archive_state"] == "archiving":
            return True
        node.client()("FERRICSTORE.ARCHIVE", "SNAPSHOT")
        return False

    wait_until(f"{node.directory} uploads the archive", take_over, 1)


class Soak:
    def __init__(self, options: argparse.Namespace, cleanup: ExitStack) -> None:
        self.options = options
        self.cleanup = cleanup
        self.failures: Counter[str] = Counter()
        self.archive = f"{options.directory}/archive"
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
        server = Server(self.options.program, f"{self.options.directory}/{name}")
        server.configure(max_memory=MAX_MEMORY, health_port=free_port())
        self.cleanup.callback(server.kill)
        return server

    def record(self, *cells: object) -> None:
        with open(f"{self.options.directory}/samples.csv", "a", encoding="utf-8") as samples:
            print(*cells, sep=",", file=samples)

    def start(self) -> None:
        for node in self.nodes:
            node.configure(**SETTINGS | {"max_data": MAX_DATA_BYTES, "archive": self.archive})
            node.launch()
        for node in self.nodes:
            node.connect()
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
        role = "leader" if leads(victim) else "follower"
        name = f"{Path(victim.directory).name} ({role}, {victim.client().info()['archive_state']})"
        victim.kill()
        # The others must commit without it, so that its disk cannot make up for their losses.
        before = self.documents.next
        wait_until("two nodes accept writes", lambda: self.documents.next > before + 1)
        victim.launch().connect()
        self.await_progress()
        print(f"kill {period + 1}: {name}; {self.progress()}")

    def run_load(self) -> None:
        os.environ["JOBS_PER_SECOND"] = str(self.options.rate)
        queue = start_client(self.cleanup, self.nodes[1], "node", "bullmq.js")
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
        subprocess.run(["grep", "-Ev", "^(begun|pause)", queue.log], check=True)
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
        command = [self.options.program, "restore", self.archive, restored.directory, "--verify"]
        subprocess.run(command, check=True, timeout=5 * TIMEOUT_S)
        if restored.launch().connect()("DEBUG", "DIGEST") != digest:
            self.fail("restore", "the restored store's digest is not the cluster's")
        self.documents.verify(restored, "restore")
        print(f"the archive has {directory_mib(self.archive):.0f} MiB")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("program")
    parser.add_argument("directory", type=os.path.realpath)
    parser.add_argument("--seconds", type=int, default=3600)
    parser.add_argument("--kills", type=int, default=18)
    parser.add_argument("--rate", type=int, default=100)
    parser.add_argument("--faults", action="store_true")
    options = parser.parse_args()
    # Each third of the run must have the survivor in both roles equally often.
    if min(options.seconds, options.kills, options.rate) < 1 or options.kills % 6:
        parser.error("the numbers must be positive, and --kills a multiple of 6")
    sys.stdout.reconfigure(line_buffering=True)
    with ExitStack() as cleanup:
        soak = Soak(options, cleanup)
        soak.start()
        soak.run_load()
        for gauge in soak.gauges:
            gauge.judge(soak.fail)
        soak.verify_restore(soak.verify_nodes())
    if wrong := [it for it in VERDICTS if (it in soak.failures) != options.faults]:
        raise SystemExit(f"{'undetected' if options.faults else 'failed'}: {', '.join(wrong)}")
    print(f"{'detected' if options.faults else 'passed'}: {', '.join(VERDICTS)}")


if __name__ == "__main__":
    main()
