"""Loads exports into Redis 7.0, Redis 8 and Valkey 9, and compares the contents with `verify`.
Also `redis-cli --rdb`, backups, exports under a write load, and the refusal of a replica.

  scripts/check export                    600 MB under a budget of 64 MB; also TLS and a cluster
  scripts/check export --megabytes 5000   prints how long each export and comparison takes
  scripts/check export --short            3 MB, without TLS and the cluster
"""

import itertools
import re
import subprocess
import time
from pathlib import Path
from subprocess import DEVNULL, PIPE

import pytest
from archive.servers import node_with
from export_load import commands
from migration.servers import certificate
from support import HOST, Client, Redis, clients, free_port, launch_all, run, wait_until
from support.machine import positive

# The largest exports take minutes.
TOOL_TIMEOUT_S = 3600
PIPELINE = 1000
SKETCHES = ["JSON.SET json $ [1.5]", "BF.ADD bloom a", "CF.ADD cuckoo a", "CMS.INITBYDIM cms 9 2"]
SKETCHES += ["TOPK.RESERVE topk 3", "TOPK.ADD topk a", "TDIGEST.CREATE tdigest"]
SKETCHES += ["TDIGEST.ADD tdigest 1 2"]


def pytest_addoption(parser):
    parser.addoption("--megabytes", type=positive, default=600)
    parser.addoption("--short", action="store_true")


def fill(node, megabytes):
    client, rest = node.client(), commands(megabytes)
    while batch := list(itertools.islice(rest, PIPELINE)):
        client.pipeline(batch)


def anonymous_mib(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) >> 10


class Exports:
    """One file that exports are written to, and the reference server that has last loaded it."""

    def __init__(self, release, references, directory):
        self.release, self.references, self.directory = release, references, directory
        self.file, self.loaded = directory / "dump.rdb", None

    def tool(self, *words, status=0):
        began = time.monotonic()
        output = run(self.release, *words, status=status, timeout_s=TOOL_TIMEOUT_S)
        print(*words, f"took {time.monotonic() - began:.0f} s")
        return output

    def stream(self, *words, stdout=PIPE):
        """Starts an export to its standard output."""
        return subprocess.Popen([self.release, "export", *map(str, words), "-"], stdout=stdout)

    def load(self, target, *options):
        if self.loaded:
            self.loaded.kill()
        options = ("--sanitize-dump-payload", "yes", *options)
        self.loaded = Redis(self.references[target], self.directory, *options)
        self.loaded.log = self.directory / f"{target}.log"
        return self.loaded.launch().connect()

    def expect_equal(self, node, target):
        self.load(target)
        self.tool("verify", node.port, self.loaded.port)

    def snapshot(self, node, target, option):
        """With the target's own client, as a user who may do nothing else."""
        cli = f"{self.references[target].removesuffix('-server')}-cli"
        login = ("--user", "backup", "--pass", "secret", "--no-auth-warning")
        run(cli, "-p", node.port, *login, option, self.file, timeout_s=TOOL_TIMEOUT_S)

    def round_trip(self, node, target):
        if target not in self.references:
            return
        self.tool("export", "-p", node.port, "--target", target, self.file)
        self.expect_equal(node, target)
        self.file.unlink()
        # A plain snapshot has hash field expiry in the form of Redis, which Valkey does not read.
        if target != "valkey":
            self.snapshot(node, target, "--rdb")
            self.expect_equal(node, target)

    def expect_refusal(self, node, target, text):
        file = self.directory / "refused.rdb"
        assert text in self.tool("export", "-p", node.port, "--target", target, file, status=1)
        assert not list(self.directory.rglob("refused.rdb*"))

    def expect_consistency(self, node, written):
        """An export shows whole transactions, and all earlier ones."""
        script = "redis.call('INCR', KEYS[1]) redis.call('RPUSH', KEYS[2], 'x')"
        repeat = ("redis-cli", "-p", written.port, "-r", -1, "EVAL", script, 2, "credit", "journal")
        writer, client = clients.start(self.directory / "writer", *repeat), written.client()
        before = int(wait_until("the writer has begun", lambda: client("GET", "credit")))
        self.tool("export", "-p", node.port, "--target", "redis7", self.file)
        writer.kill()
        # Its last write must not arrive after a later export.
        wait_until("the writer has left", lambda: "cmd=eval" not in client("CLIENT", "LIST"))
        loaded = self.load("redis7")
        assert loaded("LLEN", "journal") == int(loaded("GET", "credit")) >= before


@pytest.fixture
def exports(release, references, tmp_path):
    return Exports(release, references, tmp_path)


def check_what_every_target_holds(exports, source):
    exports.expect_consistency(source, source)
    exports.round_trip(source, "redis7")
    backup = exports.directory / "backup"
    Client(source.port, timeout_s=TOOL_TIMEOUT_S)("FERRICSTORE.BACKUP", backup)
    with exports.file.open("wb") as file:
        export = exports.stream("--dir", backup, "--target", "redis7", stdout=file)
    assert export.wait(TOOL_TIMEOUT_S) == 0
    exports.expect_equal(source, "redis7")
    for target in exports.references:
        exports.snapshot(source, target, "--functions-rdb")
        assert exports.load(target).pipeline([("FCALL", "seven", 0), ("DBSIZE",)]) == [7, 0]
    if "valkey" in exports.references:
        exports.snapshot(source, "valkey", "--rdb")
        exports.expect_equal(source, "valkey")


def check_memory_and_a_client_that_goes_away(exports, source, megabytes):
    before, peak = anonymous_mib(source), 0
    export = exports.stream("-p", source.port, "--target", "redis7", stdout=DEVNULL)
    deadline = time.monotonic() + TOOL_TIMEOUT_S
    while export.poll() is None and time.monotonic() < deadline:
        peak = max(peak, anonymous_mib(source))
        time.sleep(0.05)
    print(f"anonymous memory: {before} MiB before the export, at most {peak} MiB during it")
    assert export.returncode == 0 and peak - before < 128 + megabytes // 50
    with exports.stream("-p", source.port, "--target", "redis7") as export:
        export.stdout.read(1000)
    wait_until("the copy is removed", lambda: not list(Path(source.directory).rglob("export-*")))


def check_what_only_some_targets_hold(exports, source):
    client = source.client()
    client("HPEXPIREAT", "small:hash", 4102444800456, "FIELDS", 1, 1)
    client("HPEXPIREAT", "large:hash", 4102444800789, "FIELDS", 2, 5, 600)
    exports.expect_refusal(source, "redis7", "expiry times of hash fields (2 keys")
    exports.round_trip(source, "valkey")
    client("XADD", "small:stream", "IDMP", "producer", "first", "*", "field", "value")
    client("XNACK", "large:stream", "group", "FAIL", "IDS", 1, "5-1")
    refusal = 'idempotent producers of streams (1 key: db 0 "small:stream")'
    exports.expect_refusal(source, "valkey", refusal)
    exports.round_trip(source, "redis8")
    client.pipeline([command.split() for command in SKETCHES])
    exports.expect_refusal(source, "redis8", 'JSON documents (1 key: db 0 "json")')
    exports.tool(
        "export", "-p", source.port, "--target", "redis7", "--skip-unsupported", exports.file
    )
    exports.load("redis7")
    report = exports.tool("verify", "--recheck-ms", 0, source.port, exports.loaded.port, status=1)
    assert re.findall(r"(\d+) differ,", report) == ["9"]


def check_modules(exports, source, copy):
    """No reference has the modules, so another FerricStore stands in."""
    with exports.stream("-p", source.port, "--target", "redis8", "--modules") as export:
        command = [exports.release, "import", "-p", str(copy.port), "-"]
        subprocess.run(command, stdin=export.stdout, check=True, timeout=TOOL_TIMEOUT_S)
    assert export.returncode == 0
    exports.tool("verify", source.port, copy.port)
    source.client()("TOPK.ADD", "topk", "b")
    report = exports.tool("verify", "--recheck-ms", 0, source.port, copy.port, status=1)
    assert report.splitlines()[0] == 'db 0 "topk": contents differ'
    keys = ("json", "bloom", "cuckoo", "cms", "topk", "tdigest")
    source.client()("MIGRATE", HOST, copy.port, "", 0, 60_000, "COPY", "REPLACE", "KEYS", *keys)
    exports.tool("verify", source.port, copy.port)


def test_the_exports_of_a_server_equal_it(exports, server, options):
    [source] = launch_all([server(max_memory="64mb")])
    fill(source, 3 if options.short else options.megabytes)
    source.client()("ACL", "SETUSER", "backup", "on", ">secret", "+sync", "+replconf")
    check_what_every_target_holds(exports, source)
    if not options.short:
        check_memory_and_a_client_that_goes_away(exports, source, options.megabytes)
    check_what_only_some_targets_hold(exports, source)
    check_modules(exports, source, *launch_all([server()]))

    exports.file.unlink()
    replica = exports.load("redis7", "--replicaof", HOST, source.port)
    wait_until("the replica is refused", lambda: "cannot be the master" in exports.loaded.output())
    assert replica("DBSIZE") == 0


@pytest.mark.not_with("short")
def test_the_exports_of_a_leader_a_follower_and_a_killed_node_equal_them(exports, cluster):
    nodes = launch_all(cluster())
    leader = node_with(nodes, "ferricstore_cluster_role", "leader")
    follower = nodes[nodes.index(leader) - 1]
    fill(follower, 30)
    exports.tool("export", "-p", leader.port, "--target", "redis7", exports.file)
    cert, key = certificate(exports.directory)
    port = free_port()
    files = ("--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert)
    exports.load("redis7", "--tls-port", port, *files)
    files = ("--cacert", cert, "--cert", cert, "--key", key)
    exports.tool("verify", *files, follower.port, f"rediss://{HOST}:{port}")

    exports.expect_consistency(follower, leader)
    run("redis-cli", "-p", follower.port, "--rdb", exports.file)
    exports.expect_equal(follower, "redis7")
    leader.kill()
    exports.tool("export", "--dir", leader.directory, "--target", "redis7", exports.file)
    exports.expect_equal(follower, "redis7")
