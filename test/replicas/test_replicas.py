"""Makes Redis 7.0, Redis 8 and Valkey 9 replicas of FerricStore, and sends it random commands with
tiny pages, compaction, expiry and kills. A replica panics if a command fails, and must equal its
source after each round. All share one address and port, and are read between the writes.

  scripts/check replicas                    all scenarios, with 60 rounds each
  scripts/check replicas --rounds N --seed N --scenarios NAME,...
  scripts/check replicas --distant ...      with packets delayed by 80 ms a round trip; needs root

  single    all three follow one server: one as an ACL user, and one over TLS
  cluster   each follows another node of a cluster, whose leader is killed
  newer     hash field expiry on Redis 8 and Valkey 9, and the newer stream commands
  limits    data that a replica cannot hold, a slow replica, and an older or empty source
  groups    a replica for each group, across a split
  standby   FerricStore follows with all types and needs one snapshot, until its source is split

The seed fixes the commands, but not which keys expire between them.
"""

import os
import shutil
import signal
import subprocess
import tempfile
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path

import pytest
from migration import distance
from migration.servers import certificate
from replicas.replica import Replica, count
from replicas.standby import Standby, change_documents_and_sketches
from support import (
    HOST,
    TIMEOUT_S,
    Process,
    Server,
    form_cluster,
    free_port,
    leader_among,
    seed,
    wait_until,
)
from support.machine import harness_program

# With these, a few elements make an object, and a few more make pages.
TINY = ["stream-node-max-entries", 3, "max-whole-elements", 20, "set-max-intset-entries", 4]
PAGE_SIZES = [64, 0, 1024]
READS = ["PFCOUNT key", "BITCOUNT key", "HRANDFIELD key", "HTTL key FIELDS 1 a", "SRANDMEMBER key"]
READS += ["SORT_RO key ALPHA", "XINFO STREAM key FULL", "TDIGEST.QUANTILE key 0.5", "TOUCH key"]
LIBRARY = "#!lua name={}\nredis.register_function('{}', function() return {} end)"


def pytest_addoption(parser):
    parser.addoption("--scenarios", dest="keyword", type=lambda it: it.replace(",", " or "))
    parser.addoption("--rounds", type=int, default=60)
    parser.addoption("--distant", action="store_true")


def read_everything(replica: Process) -> None:
    """Reads that may cache or tidy something. Each fails on most keys, for their types."""
    client = replica.client()
    for db in range(16):
        for key in client.pipeline([("SELECT", db), ("KEYS", "*")])[1]:
            name = key.encode("latin-1")
            client.exchange(
                [[name if it == "key" else it for it in read.split()] for read in READS]
            )


class Run:
    """One scenario. Clients use the first node."""

    def __init__(
        self,
        options: Namespace,
        directory: Path,
        server: Callable[..., Server],
        programs: list[str],
    ) -> None:
        self.options, self.directory, self.seed = options, directory, seed()
        self.server, self.programs = server, programs
        self.writer = harness_program("random-writes")
        self.nodes: list[Server] = []
        self.replicas: list[Replica] = []
        self.target = "redis7"
        self.source_host = distance.FAR if options.distant else HOST

    def node(self, **settings: object) -> Server:
        own = {"max_memory": "256mb", "serve_replicas": "on", "election_ms": 3000}
        own.update(distance.SETTINGS if self.options.distant else {})
        self.nodes.append(self.server(**own, **settings))
        return self.nodes[-1]

    def replica(self, program: str, source: Server, *options: object) -> Replica:
        options = ("--replicaof", self.source_host, source.port, *options)
        replica = Replica(tempfile.mkdtemp(dir=self.directory), program, source, *options)
        self.replicas.append(replica.launch())
        return replica

    def total(self, name: str) -> int:
        return sum(count(node, name) for node in self.nodes)

    def begin_writing(self) -> subprocess.Popen[bytes]:
        self.seed += 1
        client = self.nodes[0].connect()
        client("CONFIG", "SET", *TINY, "page-size", PAGE_SIZES[self.seed // 4 % len(PAGE_SIZES)])
        client("PFADD", "visitors", *range(self.seed * 3000, self.seed * 3000 + 3000))
        # The function moves from one library to the other.
        text = LIBRARY.format(f"library{self.seed % 2}", "seed", self.seed)
        client.pipeline([("FUNCTION", "FLUSH"), ("FUNCTION", "LOAD", text)])
        words = ["--port", self.nodes[0].port, "--seed", self.seed, "--target", self.target]
        return subprocess.Popen([self.writer, *map(str, words)])

    def write(self, meanwhile: Callable[[], object] = lambda: None) -> None:
        writer = self.begin_writing()
        meanwhile()
        assert writer.wait(TIMEOUT_S) == 0, "the writer's status"

    def compare(self) -> None:
        def sizes(server: Process) -> list[object]:
            pairs = [[("SELECT", db), ("DBSIZE",)] for db in range(16)]
            return server.client().pipeline([command for pair in pairs for command in pair])

        for replica in self.replicas:
            replica.catch_up()
            command = [self.nodes[0].program, "verify", "--recheck-ms", "300"]
            command += [str(self.nodes[0].port), str(replica.port)]
            done = subprocess.run(command, capture_output=True, check=False, timeout=TIMEOUT_S)
            report = (done.stdout + done.stderr).decode(errors="replace")
            assert done.returncode == 0, f"{replica.command[0]} at seed {self.seed}:\n{report}"
            # A replica hides expired keys, but counts them.
            wait_until("expired keys are deleted", lambda it=replica: sizes(it) == sizes(it.source))
            read_everything(replica)
            # A union ignores the cached count, and leaves the source's invalid.
            visitors = replica.source.client()("PFCOUNT", "visitors", "visitors")
            assert replica.client()("PFCOUNT", "visitors") == visitors, "the count of visitors"

    def rounds(self, *faults: Callable[[], None]) -> None:
        """Every other round has a fault. Only a kill may lead to a new snapshot."""
        self.write()
        self.compare()
        for number in range(self.options.rounds):
            action = faults[number // 2 % len(faults)] if number % 2 else self.write
            before = self.total("full_syncs")
            if number % 16 == 14:
                self.nodes[0].client()("FLUSHALL")
            action()
            self.compare()
            if action not in (self.kill_source, self.kill_replica):
                assert self.total("full_syncs") == before, f"snapshots after {action.__name__}"

    def cut_links(self) -> None:
        def cut() -> None:
            for replica in self.replicas:
                assert replica.client()("CLIENT", "KILL", "TYPE", "master") == 1, "links cut"

        self.write(cut)

    def fill(self, mebibytes: int) -> None:
        client = self.nodes[0].client()
        for _ in range(mebibytes):
            client("SET", "filler", bytes(1 << 20))
        client("DEL", "filler")

    def compact_behind_replicas(self) -> None:
        """The replicas get to changes whose earlier records and pages are gone."""
        self.fill(65 if len(self.nodes) == 1 else 17)
        for replica in self.replicas:
            replica.catch_up()
            replica.process.send_signal(signal.SIGSTOP)
        self.fill(24)
        self.write()
        for node in self.nodes:
            node.client()("FERRICSTORE.MERGE", "NOW")
        self.write()
        for replica in self.replicas:
            replica.process.send_signal(signal.SIGCONT)

    def evict(self) -> None:
        client = self.nodes[0].client()
        client.pipeline([("SET", f"cached:{n}", bytes(10_000), "EX", 9999) for n in range(50)])
        client("CONFIG", "SET", "maxmemory-policy", "volatile-random", "maxmemory", 1)
        wait_until("the keys are evicted", lambda: not client("KEYS", "cached:*"))
        client("CONFIG", "SET", "maxmemory", 0)

    def kill_source(self) -> None:
        leader = leader_among(self.nodes)
        client = leader.client()
        writer = self.begin_writing()
        tail = client.info("ferricstore")["log_tail"]
        wait_until("it has begun", lambda: client.info("ferricstore")["log_tail"] != tail)
        writer.kill()
        leader.kill()
        writer.wait()
        leader.launch().connect()
        self.write()

    def kill_replica(self) -> None:
        replica = self.replicas[self.seed % len(self.replicas)]
        self.write(replica.kill)
        self.write(lambda: replica.launch().connect())

    def single(self) -> None:
        cert, key = certificate(self.directory)
        port = free_port()
        node = self.node(tls_port=port, tls_cert_file=cert, tls_key_file=key, tls_ca_file=cert)
        client = node.launch().connect()
        client("ACL", "SETUSER", "copier", "on", ">word", "+psync", "+replconf", "+ping")
        client("ACL", "SAVE")
        self.write()
        login = ["--masteruser", "copier", "--masterauth", "word"]
        tls = ["--tls-replication", "yes", "--replicaof", self.source_host, port]
        tls += ["--tls-ca-cert-file", cert, "--tls-cert-file", cert, "--tls-key-file", key]
        for program, options in zip(self.programs, [tls, login, []]):
            self.replica(program, node, *options)
        faults = [self.cut_links, self.compact_behind_replicas, self.kill_source, self.evict]
        self.rounds(*faults, self.kill_replica)
        client = node.client()
        assert client.pipeline([("SET", "k", 1), ("WAIT", 1, 300)])[1] == 0, "WAIT"
        assert client("ROLE")[2] == [], "replicas that clients are told of"

    def cluster(self) -> None:
        for node in form_cluster([self.node() for _ in range(3)]):
            node.launch()
        for program, node in zip(self.programs, self.nodes):
            node.connect()
            self.replica(program, node)
        self.rounds(self.kill_source, self.compact_behind_replicas, self.cut_links)

    def renew_behind_replica(self) -> None:
        """The replica learns of renewals only when the first expiry times have passed."""
        [replica] = self.replicas
        client = self.nodes[0].client()
        replica.catch_up()
        replica.process.send_signal(signal.SIGSTOP)
        add = ("XADD", "x", "IDMP", "producer", "name", "*", "f", bytes(2000))
        adds = [add, ("XCFGSET", "x", "IDMP-DURATION", 1), add] if self.target == "redis8" else []
        client.pipeline(adds)
        client("HSET", "h", "a", bytes(2000), "b", 1, "c", 1)
        client("HPEXPIRE", "h", 1000, "FIELDS", 3, "a", "b", "c")
        client("HPERSIST", "h", "FIELDS", 1, "a")
        client("HEXPIRE", "h", 9999, "FIELDS", 1, "b")
        client("PEXPIRE", "h", 1000)
        client("PERSIST", "h")
        client("SET", "last", 1, "PX", 1000)
        wait_until("they have passed", lambda: not client("EXISTS", "last"))
        client.pipeline(adds[:1])
        replica.process.send_signal(signal.SIGCONT)
        self.compare()

    def newer(self) -> None:
        node = self.node(durability="async").launch()
        for program in self.programs[1:]:
            self.target = "valkey" if "valkey" in Path(program).name else "redis8"
            chosen = "auto" if self.target == "valkey" else self.target
            node.connect()("CONFIG", "SET", "serve-replicas-target", chosen)
            node.client()("FLUSHALL")
            self.replica(program, node)
            self.renew_behind_replica()
            self.rounds(self.cut_links, self.kill_replica, self.compact_behind_replicas)
            self.replicas.pop().kill()

    def expect_stop(self, replica: Replica, *texts: str) -> None:
        """Also waits for the replica's next attempt, after which it must still have its data."""

        def is_reported() -> bool:
            logs = [it.output() for it in (replica, replica.source)]
            reports = [replica.status().get("error", ""), *logs]
            return all(text in report for text in texts for report in reports)

        wait_until(f"INFO and both logs say {texts}", is_reported)
        assert count(replica.source, "stopped") == 1, "stopped replicas"
        assert replica.client()("HGET", "h", "f") == "v", "the replica's data"

    def limits(self) -> None:
        node = self.node(databases=32, password="word")
        node.password = "word"
        client = node.launch().connect()
        client("HSET", "h", "f", "v")
        replica = self.replica(self.programs[0], node, "--masterauth", "word")
        for cause, remedy, texts in [
            ("JSON.SET j $ 1", "DEL j", ["JSON", '"j"']),
            ("HEXPIRE h 9999 FIELDS 1 f", "HPERSIST h FIELDS 1 f", ["hash fields", '"h"']),
            ("COPY h far DB 20", "SWAPDB 1 20", ["16 databases", 'db 20 "far"']),
        ]:
            replica.catch_up()
            client(*cause.split())
            self.expect_stop(replica, *texts)
            client(*remedy.split())
        replica.catch_up()

        client("CONFIG", "SET", "serve-replicas-max-lag", "8mb")
        replica.process.send_signal(signal.SIGSTOP)
        wait_until("the slow replica is dropped", lambda: self.fill(4) or count(node, "dropped"))
        replica.process.send_signal(signal.SIGCONT)
        replica.catch_up()

        node.process.send_signal(signal.SIGSTOP)
        subprocess.run(["cp", "-a", node.directory, f"{self.directory}/older"], check=True)
        node.process.send_signal(signal.SIGCONT)
        self.fill(1)
        replica.catch_up()
        node.kill()
        shutil.rmtree(node.directory)
        os.rename(f"{self.directory}/older", node.directory)
        node.launch().connect()
        self.expect_stop(replica, "older copy")

        node.kill()
        shutil.rmtree(node.directory)
        # A refusal in between must not make the replica forget whose data it has.
        node.configure(serve_replicas="off")
        client = node.launch().connect()
        wait_until("it is refused", lambda: "without serve-" in replica.output())
        client("CONFIG", "SET", "serve-replicas", "yes")
        self.expect_stop(replica, "another store")
        replica.client().pipeline([("REPLICAOF", "NO", "ONE"), ("REPLICAOF", HOST, node.port)])
        replica.catch_up()
        assert replica.client()("DBSIZE") == 0, "keys after the operator has allowed it"

    def before_split(self) -> tuple[Server, Server]:
        """A cluster of one node, and a node for its second group."""
        first, second = (form_cluster([self.node()])[0] for _ in range(2))
        specs = [node.env["FERRICSTORE_CLUSTER_NODES"] for node in self.nodes]
        second.configure(cluster_nodes=",".join(specs))
        return first.launch(), second

    def split(self, first: Server, second: Server) -> None:
        specs = second.launch().env["FERRICSTORE_CLUSTER_NODES"].split(",")
        wait_until("the node has started", lambda: "no cluster yet" in second.output())
        first.tool("cluster", "split", specs[1], "--slots", "8192-16383", "--yes")

    def standby(self) -> None:
        def cut_link() -> None:
            self.write(lambda: standby.client()("FERRICSTORE.FOLLOW", "RESUME"))

        def write_other_types() -> None:
            self.write(lambda: change_documents_and_sketches(first, self.seed))

        first, second = self.before_split()
        self.nodes.remove(second)
        self.target = "redis8"
        write_other_types()
        standby = Standby(tempfile.mkdtemp(dir=self.directory), first, self.source_host)
        self.replicas.append(standby)
        faults = [write_other_types, self.kill_source, self.compact_behind_replicas]
        self.rounds(*faults, self.kill_replica, write_other_types, cut_link, self.evict)
        assert standby.status()["full_syncs"] == 1, "snapshots"

        first.client()("MSET", "a", 1, "b", 1)
        standby.catch_up()
        self.nodes.append(second)
        self.split(first, second)
        first.client()("MSET", "a", 2, "b", 2)
        client = standby.client()
        wait_until("it stops", lambda: "is sharded" in client.info()["migration_error"])
        client("REPLICAOF", "NO", "ONE")
        assert client("MGET", "a", "b") == ["1", "1"], "the keys from before the split"

    def groups(self) -> None:
        first, second = self.before_split()
        first.connect()("MSET", "a", 1, "b", 1)
        self.replica(self.programs[0], first).catch_up()
        self.split(first, second)
        self.replica(self.programs[-1], second)
        first.client()("MSET", "a", 2, "b", 2)
        for replica, values in zip(self.replicas, [[None, "2"], ["2", None]]):
            replica.catch_up()
            assert replica.client()("MGET", "a", "b") == values, "a group's keys"
            assert replica.status()["keys"] == "group", "what INFO says of them"
        assert "slots are moving" in first.output(), "the log names the move"


@pytest.mark.parametrize(
    "scenario", [Run.single, Run.cluster, Run.newer, Run.limits, Run.groups, Run.standby]
)
def test_a_follower_equals_its_source(server, references, options, tmp_path, scenario):
    followed = Run(options, tmp_path, server, list(references.values()))
    if options.distant:
        distance.open_link()
    scenario(followed)
