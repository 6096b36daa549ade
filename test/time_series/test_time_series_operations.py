"""Moves time series between servers while random commands write them: migrations, files, backups,
standbys, failovers and slot moves. The same commands go to a Redis Stack 7.4 that stays in place,
whose replies are expected throughout. Also tests erasure, the change feed and release 0.5.0.

  scripts/check time-series-operations [WORD]... [--seed N]
"""

import itertools
import random
import struct
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from compare import Comparison
from generate import AGGREGATORS
from migration.scenario import verify
from migration.servers import cut_over
from support import HOST, TIMEOUT_S, Server, launch_all, seed, wait_until
from support.differential import fields
from support.journeys import Journeys
from support.machine import prepare
from support.operations import (
    AT_ONCE,
    SLOTS,
    SOURCE,
    await_copy,
    follow,
    start_two_clusters,
)

STEPS = 400


@pytest.fixture
def compare(stack, request):
    """Writes random series on a server, and returns the comparison, which can continue."""

    def begin(server, tags=("{a}",)):
        comparison = Comparison(stack().launch(), server, request.node.name, tags)
        comparison.run(STEPS)
        add_every_rule(comparison)
        return comparison

    return begin


def add_every_rule(comparison):
    """A long series with an open bucket for each aggregator, whatever the seed has made."""
    generator = comparison.generator
    source = f"{generator.tags[0]}long"
    commands = [["TS.CREATE", source]]
    for name in AGGREGATORS:
        commands += [["TS.CREATE", source + name]]
        commands += [["TS.CREATERULE", source, source + name, "AGGREGATION", name, 1000, 7]]
    comparison.send(commands)
    comparison.watched += [source, *(source + name for name in AGGREGATORS)]
    extend_long_series(comparison, 5000)


def extend_long_series(comparison, count):
    generator = comparison.generator
    source = f"{generator.tags[0]}long"
    first = generator.info(source)["lastTimestamp"] + 13
    times = range(first, first + 13 * count, 13)
    adds = (word for time in times for word in (source, time, generator.value("double")))
    comparison.send([["TS.MADD", *adds]])


def write(comparison, steps=STEPS):
    comparison.run(steps)
    extend_long_series(comparison, steps // 4)


def check_on(comparison, server):
    comparison.use(server)
    comparison.check_contents()


def continue_on(comparison, server):
    """The server has the same series, and closes their buckets with the same results."""
    check_on(comparison, server)
    write(comparison)
    comparison.check_contents()


def test_a_live_migration_from_stack_and_back_ends_equal(compare, stack, server, release):
    old, new = launch_all([stack(*AT_ONCE), server(**SOURCE)])
    comparison = compare(old)
    follow(old, new, lambda: write(comparison, 20))
    write(comparison)
    pauser = old.client()
    cut_over(pauser, new.client())
    verify(release, old, new)
    continue_on(comparison, new)

    comparison.generator.only_appends = True
    pauser.pipeline([("REPLICAOF", HOST, new.port), ("CLIENT", "UNPAUSE")])

    def follows():
        write(comparison, 20)
        return pauser.info("replication")["master_link_status"] == "up"

    wait_until("Stack follows", follows)
    write(comparison)
    await_copy(new, old)
    verify(release, new, old)
    new.tool("switchover", new.port, old.port)
    continue_on(comparison, old)


def test_stack_as_a_replica_gets_late_samples_and_deletions(compare, stack, server, release):
    source, replica = start_replica(stack, server)
    comparison = compare(source)
    write(comparison)
    await_copy(source, replica)
    verify(release, source, replica)
    comparison.use(replica)
    comparison.check_contents()
    assert source.client().info()["replicas_full_syncs"] == "1"


def start_replica(stack, server):
    source, replica = launch_all([server(**SOURCE), stack(*AT_ONCE)])
    replica.client()("REPLICAOF", HOST, source.port)
    await_copy(source, replica)
    return source, replica


def run(client, commands):
    replies = client.pipeline([it.split() for it in commands.split("; ")])
    return replies[-1]


def test_a_promoted_replica_closes_buckets_with_all_their_samples(stack, server):
    """The bucket's first sample is older than the rule, and its second has expired."""
    source, replica = start_replica(stack, server)
    changes = [
        "RENAME s t; RENAME t s",
        "RENAME d e; RENAME e d",
        "MULTI; RENAME s t; RENAME d s; RENAME t d; EXEC; RENAME s e; RENAME d s; RENAME e d",
        # No command can give a replica these labels, so both series are sent whole.
        "TS.ALTER s LABELS DUPLICATE_POLICY x; TS.ALTER d LABELS DUPLICATE_POLICY x",
    ]
    for number, change in enumerate(changes):
        steps = [
            "TS.ADD s 1 1 RETENTION 20; TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 100",
            "TS.MADD s 2 2 s 50 4",
            change,
            f"TS.ADD s 51 8; RENAME s s{number}; RENAME d d{number}",
        ]
        for step in steps:
            run(source.client(), step)
            await_copy(source, replica)
    assert source.client().info()["replicas_full_syncs"] == "1"
    run(replica.client(), "REPLICAOF NO ONE")
    for number, change in enumerate(changes):
        closing = f"TS.ADD s{number} 100 0; TS.RANGE d{number} - +"
        assert run(replica.client(), closing) == [[0, "14"]], change


def test_a_replica_accepts_a_sample_that_the_results_of_its_write_expire(stack, server):
    source, replica = start_replica(stack, server)
    setup = "TS.CREATE s; TS.CREATE d RETENTION 50; TS.CREATERULE s d AGGREGATION sum 10"
    run(source.client(), f"{setup}; TS.MADD s 1 1 d 5 1 s 100 1 s 200 1")
    await_copy(source, replica)
    assert run(replica.client(), "TS.RANGE d - +") == [[100, "1"]]


def test_a_replica_has_the_open_buckets_after_random_changes_of_rules(stack, server):
    source, replica = start_replica(stack, server)
    draw, clock, keys = random.Random(seed()), itertools.count(1), list("abcde")
    weights = {
        "TS.CREATE {0}": 4,
        "TS.ADD {0} {time} {time}": 8,
        "TS.CREATERULE {0} {1} AGGREGATION {aggregator} 1000000": 8,
        "TS.DELETERULE {0} {1}": 4,
        "RENAME {0} {1}": 1,
        "RENAMENX {0} {1}": 6,
        "COPY {0} {1} REPLACE": 0.5,
        "DEL {0}": 1,
        "MOVE {0} 1; SELECT 1; MOVE {0} 0; FLUSHDB; SELECT 0": 0.5,
        "SWAPDB 0 1; SWAPDB 0 1": 0.3,
        "TS.ALTER {0} LABELS DUPLICATE_POLICY x": 1,
    }

    def commands():
        for text in draw.choices(list(weights), weights.values(), k=draw.choice([1, 3, 12])):
            words = {"aggregator": draw.choice(["sum", "count"]), "time": next(clock)}
            yield from map(str.split, text.format(*draw.sample(keys, 2), **words).split("; "))

    def state(client):
        reads = [it for key in keys for it in (["TS.INFO", key], ["TS.GET", key, "LATEST"])]
        replies = client.exchange(reads)
        return [
            (fields(info)["sourceKey"], sorted(fields(info)["rules"]), latest)
            for info, latest in zip(replies[::2], replies[1::2])
            if isinstance(info, list)
        ]

    writer, ours, theirs = source.connect(), source.connect(), replica.connect()
    for _ in range(STEPS):
        batch = [*commands(), ["MULTI"], *commands(), ["EXEC"], *commands()]
        writer.exchange(batch)
        await_copy(source, replica)
        assert state(theirs) == state(ours), batch
    assert source.client().info()["replicas_full_syncs"] == "1"


def test_verify_finds_a_changed_sample_label_or_rule(stack, server):
    ours, theirs = launch_all([server(), stack()])
    changes = ["TS.ADD s 5 2 ON_DUPLICATE LAST", "TS.ALTER s LABELS a 2", "TS.DELETERULE s d"]
    setup = ["FLUSHALL", "TS.CREATE s LABELS a 1", "TS.MADD s 5 1 s 9 1", "TS.CREATE d"]
    setup.append("TS.CREATERULE s d AGGREGATION sum 10")
    for change in changes:
        for each in (ours, theirs):
            each.client().pipeline([it.split() for it in setup])
        ours.tool("verify", ours.port, theirs.port)
        theirs.client()(*change.split())
        ours.tool("verify", ours.port, theirs.port, "--recheck-ms", 10, status=1)


def test_a_file_of_stack_is_imported(compare, stack, server):
    old, new = launch_all([stack(), server(page_size=256)])
    comparison = compare(old)
    old.client()("SAVE")
    new.tool("import", "-p", new.port, old.directory / "dump.rdb")
    continue_on(comparison, new)


def test_stack_loads_an_export(compare, stack, server):
    old, new = server(page_size=256).launch(), stack()
    comparison = compare(old)
    file = new.directory / "dump.rdb"
    old.tool("export", "-p", old.port, "--target", "redis7.4", "--modules", file)
    file.chmod(0o644)
    comparison.generator.only_appends = True
    continue_on(comparison, new.launch())


class TestJourneys(Journeys):
    has_pages = True
    write, check_on, continue_on = map(staticmethod, (write, check_on, continue_on))


@pytest.mark.parametrize("action", ["split", "add-group"])
def test_sharding_is_refused_while_a_rule_crosses_slots(server, action):
    first, second, spec = start_two_clusters(server)
    client = first.client()
    rule = ["TS.CREATERULE", "{a}s", "{b}d", "AGGREGATION", "sum", 10]
    client.pipeline([("TS.CREATE", "{a}s"), ("TS.CREATE", "{b}d"), rule])
    command = ["cluster", action, spec, *(SLOTS if action == "split" else []), "--yes"]
    assert "rule" in first.tool(*command, status=None)
    assert len(client("FERRICSTORE.GROUP", "LIST")) == 1
    client("TS.DELETERULE", "{a}s", "{b}d")
    first.tool(*command)
    assert "CROSSSLOT" in str(second.connect().exchange([rule]))


def test_the_feed_names_every_series_that_has_changed(compare, server):
    node = server(page_size=256).launch()
    comparison, client = compare(node), node.client()
    cursor = client("FERRICSTORE.CHANGES", "$")[0]

    def read(key):
        return str(client.exchange([("TS.RANGE", key, "-", "+")]))

    copy = {key: read(key) for key in comparison.watched}
    for _ in range(40):
        write(comparison, 8)
        previous = None
        while cursor != previous:
            previous = cursor
            cursor, events = client("FERRICSTORE.CHANGES", cursor)
            for event in map(fields, events):
                assert event["event"] != "changed" or event["type"] == "TSDB-TYPE"
                if "key" in event:
                    copy[event["key"]] = read(event["key"])
        assert [key for key in copy if copy[key] != read(key)] == []


def values_in_files(directory, values):
    """Between zeros, a value's bits are stored as they are, but from any bit of a byte on."""
    data = b"".join(it.read_bytes() for it in Path(directory).rglob("*") if it.is_file())

    def is_stored(value):
        bits = int.from_bytes(struct.pack("<d", value), "little")
        middles = [(bits << shift).to_bytes(9, "little")[1:6] for shift in range(8)]
        return any(it in data or it[::-1] in data for it in middles)

    return set(filter(is_stored, values))


@pytest.mark.parametrize("page_size", [0, 256])
def test_an_erasure_removes_deleted_replaced_and_expired_samples(server, page_size):
    node = server(page_size=page_size, compression="none").launch()
    client, draw = node.connect(), random.Random(seed())
    # In old blocks, in the rules' open buckets, and as the newest sample.
    secrets = {time: 1 + draw.random() for time in (90, 2000, 2010, 2020, 3000, 4990, 4999)}
    client("TS.CREATE", "s", "RETENTION", 5000, "DUPLICATE_POLICY", "LAST")
    for name in ("max", "sum"):
        client("TS.CREATE", name, "RETENTION", 4000)
        client("TS.CREATERULE", "s", name, "AGGREGATION", name, 100)
    client.pipeline([("TS.ADD", "s", time, secrets.get(time, 0)) for time in range(5000)])
    client("FERRICSTORE.ERASE", "NOW")
    node.stop()
    assert values_in_files(node.directory, secrets.values()) == set(secrets.values())

    client = node.launch().connect()
    changes = ["TS.DEL s 1995 2015", "TS.ADD s 3000 0", "TS.DEL s 4990 4990", "TS.DEL s 4999 4999"]
    client.pipeline([it.split() for it in [*changes, "TS.ADD s 5095 0"]])
    before = client("TS.RANGE", "s", "-", "+")
    client("FERRICSTORE.ERASE", "NOW")
    assert client("TS.RANGE", "s", "-", "+") == before
    node.stop()
    assert values_in_files(node.directory, secrets.values()) == {secrets[2020]}


def test_release_0_5_opens_a_store_only_until_it_has_had_a_series(server):
    program = prepare("scripts/lib/releases previous") + "/bin/ferricstore"
    new = server()
    old = Server(program, new.directory)
    assert "0.5.0" in old.tool("version")
    client = new.launch().connect()
    client.pipeline([("SET", "key", 1), ("TS.QUERYINDEX", "a=1"), ("FERRICSTORE.ERASE", "NOW")])
    new.stop()
    assert old.launch().connect()("INCR", "key") == 2
    old.stop()

    new.launch().connect()("TS.ADD", "s", 1, 1.5)
    for end in (new.kill, new.stop):
        end()
        files = [it for it in Path(new.directory).rglob("*") if it.is_file()]
        before = [it.read_bytes() for it in files]
        assert old.launch().process.wait(TIMEOUT_S) != 0
        assert "format" in old.output().splitlines()[-1]
        assert [it for it, data in zip(files, before) if it.read_bytes() != data] == []
        client = new.launch().connect()
        assert client.pipeline([("GET", "key"), ("TS.GET", "s")]) == ["2", [1, "1.5"]]


def test_expired_samples_stay_away_after_a_kill(server):
    """After a restart the blocks are divided otherwise, so that one straddles the retention."""
    node = server().launch()
    client = node.connect()
    client.pipeline([("TS.ADD", "s", time, 1) for time in range(0, 10_200, 10)])
    client("TS.DEL", "s", 5110, 5110)
    client("FERRICSTORE.ERASE", "NOW")
    client.pipeline([("TS.ADD", "s", time, 1) for time in [5115, *range(10_200, 10_270, 10)]])
    client.pipeline([("TS.ALTER", "s", "RETENTION", ms) for ms in (30, 0)])
    node.kill()
    assert len(node.launch().connect()("TS.RANGE", "s", "-", "+")) == 4


def test_a_script_that_finds_no_series_is_atomic(server):
    node = server().launch()
    script = """if #redis.call('TS.QUERYINDEX', 'id=' .. ARGV[1]) > 0 then return 0 end
        redis.call('TS.CREATE', KEYS[1], 'LABELS', 'id', ARGV[1]) return 1"""
    ids, together = range(3000), threading.Barrier(2, timeout=TIMEOUT_S)

    def create(prefix):
        client, created = node.connect(), 0
        for number in ids:
            together.wait()
            created += client("EVAL", script, 1, f"{prefix}{number}", number)
        return created

    with ThreadPoolExecutor() as pool:
        assert sum(pool.map(create, "ab")) == len(ids)


def test_a_query_finds_a_series_that_is_renamed_meanwhile(server):
    node = server().launch()
    writer, reader = node.connect(), node.connect()
    writer("TS.CREATE", 0, "LABELS", "room", "hall")
    batches = [[("RENAME", -n, -n - 1) for n in range(at, at + 10)] for at in range(0, 20_000, 10)]
    with ThreadPoolExecutor() as pool:
        renames = pool.submit(lambda: [writer.pipeline(batch) for batch in batches])
        while not renames.done():
            assert len(reader("TS.QUERYINDEX", "room=hall")) == 1
        renames.result()
