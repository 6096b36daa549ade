"""Migrates from Redis 7.0, Redis 8 and Valkey 9 under random writes, with the link cut and the
server killed along the way. `verify` must find no difference, and then one that is planted.

  scripts/check migration                   5 GB from each into a budget of 512 MB; needs about
                                            8 GB of memory and 25 GB of disk
  scripts/check migration --megabytes N --memory SIZE --faults N --seed N
  scripts/check migration [disk | tls | cluster]... --sources PROGRAM,...

Each variant is one run, and takes the next source: a snapshot from disk, a diskless one over TLS
with a user that may only replicate, and a diskless one into a cluster of three.
"""

import random
import subprocess
import time

import pytest
from servers import Node, Source, certificate, cluster, cut_over
from support import Refused, free_port, leader_among, run, seed, wait_until
from workload import MAX_SHORT_TTL_MS, Writer, fill

PASSWORD = "source secret"
# Up to this size there is time to restart the source and to copy it once more.
SMALL_BYTES = 256 << 20
VARIANTS = ["disk", "tls", "cluster"]


def pytest_addoption(parser):
    parser.addoption("--sources", type=lambda text: text.split(","))
    parser.addoption("--megabytes", type=int, default=5120)
    parser.addoption("--memory", default="512mb")
    parser.addoption("--faults", type=int, default=2)


class Run:
    """One migration. `variant` chooses how the source sends, and what it is moved into."""

    def __init__(self, options, release, program, variant, directory):
        self.release = release
        self.options, self.variant, self.began = options, variant, time.monotonic()
        self.size, settings = options.megabytes << 20, []
        self.follow = ["--source-password", PASSWORD]
        settings += ["--repl-diskless-sync", "no" if variant == "disk" else "yes"]
        settings += ["--rdbcompression", "yes" if self.size <= SMALL_BYTES else "no"]
        # It holds the writes that arrive while the snapshot is made and sent.
        settings += ["--client-output-buffer-limit", "replica", "2gb", "0", "0"]
        tls_port = free_port()
        if variant == "tls":
            cert, key = certificate(directory)
            settings += ["--tls-port", tls_port, "--tls-cert-file", cert, "--tls-key-file", key]
            settings += ["--tls-ca-cert-file", cert]
            settings += ["--user", "mover", "on", ">mover", "+psync", "+replconf"]
            self.follow = ["--source-user", "mover", "--source-password", "mover"]
            self.follow += ["--source-cacert", cert, "--source-cert", cert, "--source-key", key]
        self.source = Source(directory, program, settings, PASSWORD)
        self.follow += [
            "--follow",
            f"127.0.0.1:{tls_port if variant == 'tls' else self.source.port}",
        ]
        place = (directory, release, options.memory)
        self.nodes = cluster(*place) if variant == "cluster" else [Node(*place)]
        self.node, self.writer = self.nodes[0], None

    def say(self, text):
        print(f"  {time.monotonic() - self.began:6.1f} s  {text}", flush=True)

    def tool(self, *words):
        command = [self.release, *map(str, words)]
        return subprocess.run(command, capture_output=True, text=True, timeout=900, check=False)

    def run(self):
        for server in [*self.nodes, self.source]:
            server.launch()
        self.source.connect()
        self.keys = fill(self.source.client(), self.size, seed())
        self.say(f"the source has {self.keys} keys")
        for node in self.nodes:
            node.connect()
        self.start_writer()
        self.full_sync()
        for _ in range(self.options.faults):
            self.resumes("a cut link", self.cut_link)
            self.resumes("kill -9", self.kill_leader)
        if self.size <= SMALL_BYTES and self.variant == "disk":
            self.resumes("a restart of the source", self.restart_source)
            self.overrun_backlog()
        self.finish()

    def start_writer(self):
        is_paced = self.size <= SMALL_BYTES
        self.writer = Writer(self.source, self.keys, random.getrandbits(32), is_paced)
        self.writer.start()

    def full_sync(self):
        self.node.client()("SET", "own", "data")
        refused = self.tool("import", "-p", self.node.port, *self.follow)
        assert refused.returncode == 2 and "--replace" in refused.stderr, f"not refused: {refused}"
        words = ["import", "-p", self.node.port, "--replace", "--until-synced", *self.follow]
        command = ["setpriv", "--pdeathsig", "KILL", self.release, *map(str, words)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as tool:
            if self.size > SMALL_BYTES:
                has_begun = lambda: self.node.status().get("sync_keys", 0) > self.keys // 50
                wait_until(
                    "the full sync has begun", lambda: has_begun() or tool.poll() is not None
                )
                self.kill_leader()
                self.say("killed during the full sync")
            output = tool.communicate(timeout=3600)[0].decode()
        assert tool.returncode == 0, f"import has failed: {output}"
        self.say(
            f"synced, with at most {max(it.peak_memory_mib() for it in self.nodes)} MiB resident"
        )
        for node in self.nodes:
            client = node.client()
            client.exchange([("READONLY",)])
            assert client("TYPE", "large:RPUSH") == "list", "a key cannot be read"
            [reply] = client.exchange([("SET", "own", "data")])
            assert isinstance(reply, Refused) and "READONLY" in str(reply), f"a write got {reply}"

    def await_writes(self):
        """Until further writes have been committed here, as the source sees it."""
        count = self.writer.count + 500
        wait_until(
            "the writer is further", lambda: self.writer.check() or self.writer.count > count
        )
        client = self.source.client()
        client("INCR", "marker")
        is_confirmed = lambda: self.node.status() and client("WAIT", 1, 1000) == 1
        wait_until("WAIT is answered", is_confirmed)

    def resumes(self, what, fault):
        self.await_writes()
        before = wait_until("the status is known", self.node.status)
        fault()
        self.await_writes()
        after = wait_until("the status is known", self.node.status)
        assert after["partial_syncs"] > before["partial_syncs"], f"{what} has not been noticed"
        assert after["full_syncs"] == before["full_syncs"], f"{what} has led to a full sync"
        self.say(f"resumed after {what}")

    def cut_link(self):
        assert self.source.client()("CLIENT", "KILL", "TYPE", "replica") > 0, "no link to cut"

    def kill_leader(self, meanwhile=lambda: None):
        leader = leader_among(self.nodes)
        leader.kill()
        meanwhile()
        leader.launch().connect()

    def restart_source(self):
        self.writer.stop()
        client = self.source.client()
        # It waits for its replicas, and saves the replication ID with the data.
        client.socket.sendall(b"SHUTDOWN SAVE\r\n")
        self.source.process.wait(600)
        self.source.launch().connect()
        self.start_writer()

    def overrun_backlog(self):
        def overrun():
            client = self.source.client()
            client("CONFIG", "SET", "repl-backlog-size", "16kb")
            client("DEL", "bulk:5")
            client("SET", "filler", bytes(1 << 20))
            offset = int(client.info("replication")["master_repl_offset"])
            first = lambda: int(client.info("replication")["repl_backlog_first_byte_offset"])
            wait_until("the backlog has moved on", lambda: first() > offset - (1 << 19))

        before = self.node.status()
        self.kill_leader(overrun)
        self.await_writes()
        assert self.node.status()["full_syncs"] > before["full_syncs"], "the backlog was enough"
        self.say("copied again after the backlog was overrun")

    def verify(self, *words):
        words = [*words, "--a-password", PASSWORD, f"127.0.0.1:{self.source.port}"]
        return self.tool("verify", *words, f"127.0.0.1:{leader_among(self.nodes).port}")

    def finish(self):
        self.writer.stop()
        source, target = self.source.client(), self.node.client()
        source("SET", "last", 1, "PX", MAX_SHORT_TTL_MS)
        wait_until("the short TTLs are over", lambda: source("EXISTS", "last") == 0)
        cut_over(source, target)
        source("CLIENT", "UNPAUSE")
        self.say("taken over")
        equal = self.verify()
        assert equal.returncode == 0, f"verify found differences:\n{equal.stdout}{equal.stderr}"
        assert target("FCALL", "bump", 1, "new") == 1, "the function is missing"
        target.exchange([("SELECT", 1), ("INCR", "other:7")])
        planted = self.verify("--db", 1)
        assert planted.returncode == 1 and "other:7" in planted.stdout, f"not found: {planted}"
        self.say("verify found no difference, and then a planted one")


@pytest.mark.parametrize("variant", VARIANTS)
def test_a_source_under_writes_moves_in_through_faults(
    release, references, options, tmp_path, variant
):
    sources = options.sources or list(references.values())
    program = sources[VARIANTS.index(variant) % len(sources)]
    print(run(program, "--version"))
    random.seed(seed())
    Run(options, release, program, variant, tmp_path).run()
