"""Tests the archive and point-in-time restore against MinIO. A cluster writes all types under
compaction and failovers, loses every disk, and each recorded moment is restored to its digest.
A single server undoes a FLUSHALL, and restores itself at start.

  scripts/check archive                  20 moments; about three minutes
  scripts/check archive --moments N
  scripts/check archive single           the single server only
  scripts/check archive --faults         outages, the feed, snapshots, recovery; writes 5 GB
  scripts/check archive --small-disks    with the cloud tier, on disks that are too small; as root
  scripts/check archive --copies         the manual's trial restore, an upgrade, a flushed copy
  scripts/check archive --simulate N     no servers: 6 × N seeds of each simulation
"""

import random
import shutil
import time

import pytest
from archive import copies, faults, small_disks
from archive.servers import Site, leader_of, node_with, wait_for_archive
from support import TIMEOUT_S, launch_all, seed, wait_until
from support.machine import isolate_mounts, positive, prepare

LIBRARY = "#!lua name=kept\nredis.register_function('answer', function() return 42 end)"


def pytest_addoption(parser):
    parser.addoption("--moments", type=positive, default=20)
    parser.addoption("--simulate", type=positive, nargs="?", const=50)
    for name in ("--faults", "--small-disks", "--copies"):
        parser.addoption(name, action="store_true")


@pytest.fixture
def site(release, minio, tmp_path):
    return Site(release, tmp_path, minio)


def writes(moment):
    """Every type, with deltas, pages, expiry, renames of large values, and garbage."""
    chance = random.Random(f"{seed()}.{moment}")

    def text(length):
        return chance.randbytes(length // 2).hex()

    for n in range(150):
        at = chance.randrange(3000)
        yield from [
            ("SET", f"string{at % 50}", text(100)),
            ("HSET", "hash", at, text(40)),
            ("SADD", "set", at),
            ("ZADD", "sorted", n, f"member{at}"),
            ("RPUSH", "list", text(200)),
            ("XADD", "stream", "*", "field", text(200)),
            ("SETBIT", "bits", at * 100, 1),
            ("PFADD", "visitors", at),
            ("GEOADD", "places", at / 100, 50, f"place{at}"),
            ("BF.ADD", "bloom", at),
            ("CF.ADD", "cuckoo", f"{moment}.{n}"),
            ("CMS.INCRBY", "sketch", at, 1),
            ("TOPK.ADD", "top", at % 20),
            ("TDIGEST.ADD", "digest", at),
            ("JSON.ARRAPPEND", "json", "$.list", f'"{text(20)}"'),
        ]
    yield from [("SET", "garbage", text(300_000)) for _ in range(8)]
    yield from [("LPOP", "list", 40), ("XTRIM", "stream", "MAXLEN", 1000), ("DEL", "string7")]
    yield from [("SET", "brief", 1, "PX", 20), ("EXPIRE", "hash", 86_400)]
    # These are rarely changed, so compaction has moved them in between.
    yield ("SETRANGE", f"long{moment % 3}", 100_000, text(10))
    yield from [("COPY", "list", "copy", "REPLACE"), ("RENAME", "copy", f"renamed{moment % 2}")]


def create_values(client):
    client("CONFIG", "SET", "page-size", 4096)
    client("CMS.INITBYDIM", "sketch", 100, 4)
    client("TOPK.RESERVE", "top", 5)
    client("TDIGEST.CREATE", "digest")
    client("JSON.SET", "json", "$", '{"list":[]}')
    client.pipeline([("SET", f"long{n}", "x" * 200_000) for n in range(3)])
    client("FUNCTION", "LOAD", LIBRARY)
    client("ACL", "SETUSER", "shop", "on", ">secret", "+@all", "~*")
    client("ACL", "SAVE")


def record(client, moment):
    """Writes, and returns a whole second with the digest that the store had then."""
    client.pipeline(list(writes(moment)))
    wait_until("a key has expired", lambda: client("GET", "brief") is None)
    if moment % 2:
        client("FERRICSTORE.MERGE", "NOW")
    digest, second = client("DEBUG", "DIGEST"), int(time.time()) + 1
    wait_until("that second has begun", lambda: time.time() >= second)
    return second, digest


def expect_state(server, digest):
    client = server.connect()
    assert client("DEBUG", "DIGEST") == digest, f"{server.directory} has other data"
    assert client("FCALL", "answer", 0) == 42 and client("AUTH", "shop", "secret") == "OK"
    return client


def expect_moments(site, archive, moments):
    assert site.restore("--verify", archive).returncode == 0
    for second, digest in moments:
        time_text = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(second))
        server = site.server(site.restored(archive, "--to", time_text))
        expect_state(server.launch(), digest)
        server.kill()
        shutil.rmtree(server.directory)


def test_a_cluster_without_disks_is_restored_to_each_moment_and_archives_again(site, options):
    archive = f"{site.bucket}/cluster"
    nodes = launch_all(site.nodes("abc", archive=archive, archive_snapshot_interval=4))
    client = nodes[0].connect()
    create_values(client)
    wait_for_archive(leader_of(nodes))
    moments = []
    for moment in range(options.moments):
        moments.append(record(client, moment))
        if moment % 4 == 1:
            roles = [("ferricstore_cluster_role", "leader"), ("archive_state", "archiving")]
            victim = node_with(nodes, *roles[moment // 4 % 2])
            victim.kill()
            client = nodes[nodes.index(victim) - 1].connect()
            wait_for_archive(client)
            victim.launch().connect()
    wait_for_archive(leader_of(nodes))
    for node in nodes:
        node.kill()
        shutil.rmtree(node.directory)
    expect_moments(site, archive, moments)

    nodes = site.nodes([site.restored(archive), "e", "f"], archive=archive)
    for node in nodes:
        node.launch()
    # The restored node refuses writes until then.
    wait_until("there is a second voter", lambda: nodes[0].client()("DEL", "seeded") == 0)
    client = expect_state(nodes[0], moments[-1][1])
    client("SET", "seeded", 1)
    client("FERRICSTORE.TAKEOVER")
    faults.expect_restorable(site, archive, leader_of(nodes), 2)


def test_a_single_server_undoes_a_flush_and_restores_itself(site):
    archive = f"{site.bucket}/single"
    server = site.server("single", archive=archive, archive_restore="true", feed_retention=0)
    client = server.launch().connect()
    wait_for_archive(client)
    consumer = faults.Consumer(client)
    consumer.write(client)
    create_values(client)
    moments = [record(client, moment) for moment in range(2)]
    consumer.expect_from_archive(server, client)
    moments.append(record(client, 2))
    # The write shares a group commit with the flush unless the server separates them.
    client.pipeline([("SET", "last", 1), ("FLUSHALL",), ("FLUSHALL",), ("SET", "after", 1)])
    server.stop()
    assert "never overwrites" in site.restore(archive, server.directory).stderr
    shutil.rmtree(server.directory)
    expect_moments(site, archive, moments[1:2])

    server = site.server(site.restored(archive, "--before-flush"), archive=archive)
    client = server.launch().connect()
    assert client("DEL", "last") == 1 and client("DEBUG", "DIGEST") == moments[-1][1]
    consumer.expect_refusal(client)
    client("FERRICSTORE.TAKEOVER")
    wait_for_archive(client)
    server.stop()

    assert site.server("empty", archive=archive).launch().process.wait(TIMEOUT_S) != 0
    server = site.server("empty", archive=archive, archive_restore="true")
    expect_state(server.launch(), moments[-1][1])


@pytest.mark.only_with("faults")
def test_an_outage_with_a_failover_refuses_writes_and_leaves_no_gap(site):
    faults.refusal_of_writes(site)


@pytest.mark.only_with("faults")
def test_the_feed_and_the_archive_outlast_snapshots_and_a_recovery(site):
    faults.feed_and_recovery(site)


@pytest.mark.only_with("copies")
def test_the_trial_restore_of_the_manual_works(site):
    copies.guide(site)


@pytest.mark.only_with("copies")
def test_an_earlier_archive_is_continued_and_not_changed_by_a_copy(site):
    copies.upgrade(site, f"{prepare('scripts/lib/releases unsharded')}/bin/ferricstore")


@pytest.mark.only_with("small_disks")
def test_a_cluster_serves_and_restores_more_data_than_its_disks_hold(minio, cluster):
    isolate_mounts()
    small_disks.Scenario(cluster).run()


@pytest.mark.only_with("simulate")
def test_the_simulations_pass(options):
    rounds = f"source scripts/lib/cargo_test.sh; FERRIC_TEST_ROUNDS={options.simulate}"
    prepare(f"{rounds} cargo_test --locked -p ferric-archive keep >&2")
