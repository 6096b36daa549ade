"""Moves vector sets between servers while random commands write them: dumps, migrations, files,
backups, standbys, failovers and slot moves. The same commands go to a Redis 8.8 that stays in
place, whose replies are expected throughout. Also tests erasure.

  scripts/check vector-sets-operations [WORD]... [--seed N]
"""

import random
from pathlib import Path

import pytest
from compare import Comparison
from generate import Cloud, Format, fp32
from migration.scenario import verify
from migration.servers import cut_over
from support import HOST, launch_all, seed, wait_until
from support.journeys import Journeys
from support.operations import AT_ONCE, SOURCE, await_copy, follow

STEPS = 300
SOURCE_FOR_REDIS_8 = {**SOURCE, "serve_replicas_target": "redis8"}
# More than are queried without a graph.
ELEMENTS = 1500
FORMATS = [Format("Q8", 48, reduced=16), Format("NOQUANT", 16, links=8), Format("BIN", 128)]


@pytest.fixture
def compare(redis8, request):
    """Writes random sets and large ones on a server, and returns the comparison."""

    def begin(server, tags=("{a}",)):
        comparison = Comparison(redis8().launch(), server, request.node.name, tags)
        for form in FORMATS:
            cloud = Cloud(comparison.generator, tags[0] + form.quantization, form)
            comparison.clouds.append(cloud)
            comparison.send(cloud.put(range(ELEMENTS)))
        write(comparison)
        return comparison

    return begin


def write(comparison, steps=STEPS):
    comparison.run(steps)
    for cloud in comparison.clouds:
        first = comparison.generator.random.randrange(ELEMENTS)
        comparison.send(cloud.put(range(first, first + steps // 4)))
        comparison.send(cloud.remove(range(first, first + steps, 20)))


def check_on(comparison, server):
    """The server has the same sets, and a graph that finds their elements."""
    comparison.use(server)
    comparison.check_contents()
    for cloud in comparison.clouds:
        comparison.check_recall(cloud)


def continue_on(comparison, server):
    check_on(comparison, server)
    write(comparison)
    check_on(comparison, server)


def test_dumps_are_restored_in_both_directions(compare, redis8, server):
    node, spare = launch_all([server(page_size=256), redis8()])
    comparison = compare(node)
    for key in (*comparison.generator.keys, *(it.key for it in comparison.clouds)):
        comparison.exchange_dumps(key, spare)
    node.kill()
    continue_on(comparison, node.launch())


def test_a_live_migration_from_redis_and_back_ends_equal(compare, redis8, server, release):
    old, new = launch_all([redis8(*AT_ONCE), server(**SOURCE_FOR_REDIS_8)])
    comparison = compare(old)
    comparison.generator.only_new_names = True
    follow(old, new, lambda: write(comparison, 20))
    write(comparison)
    pauser = old.client()
    cut_over(pauser, new.client())
    verify(release, old, new)
    comparison.generator.only_new_names = False
    continue_on(comparison, new)

    pauser.pipeline([("REPLICAOF", HOST, new.port), ("CLIENT", "UNPAUSE")])

    def follows():
        write(comparison, 20)
        return pauser.info("replication")["master_link_status"] == "up"

    wait_until("Redis follows", follows)
    write(comparison)
    await_copy(new, old)
    verify(release, new, old)
    new.tool("switchover", new.port, old.port)
    continue_on(comparison, old)


def test_redis_as_a_replica_gets_every_write(compare, redis8, server, release):
    source, replica = launch_all([server(**SOURCE_FOR_REDIS_8), redis8(*AT_ONCE)])
    replica.client()("REPLICAOF", HOST, source.port)
    await_copy(source, replica)
    comparison = compare(source)
    write(comparison)
    await_copy(source, replica)
    verify(release, source, replica)
    check_on(comparison, replica)
    assert source.client().info()["replicas_full_syncs"] == "1"


def test_verify_finds_a_changed_vector_attribute_element_or_format(redis8, server):
    ours, theirs = launch_all([server(), redis8()])
    setup = ["FLUSHALL", "VADD s VALUES 2 1 2 a SETATTR x", "VADD s VALUES 2 2 1 b"]
    setup.append("VADD t VALUES 2 1 0 a")
    changes = [
        "VADD s VALUES 2 2 -1 b",
        "VADD s VALUES 2 4 2 b",
        "VSETATTR s a y",
        "VSETATTR s b x",
        "VREM s b",
        "VADD s VALUES 2 2 1 c",
        "DEL t; VADD t VALUES 2 1 0 a NOQUANT",
    ]
    for change in changes:
        for each in (ours, theirs):
            each.client().pipeline([it.split() for it in setup])
        ours.tool("verify", ours.port, theirs.port)
        theirs.client().pipeline([it.split() for it in change.split(";")])
        ours.tool("verify", ours.port, theirs.port, "--recheck-ms", 10, status=1)


def test_a_file_of_redis_is_imported(compare, redis8, server):
    old, new = launch_all([redis8(), server(page_size=256)])
    comparison = compare(old)
    old.client()("SAVE")
    new.tool("import", "-p", new.port, old.directory / "dump.rdb")
    continue_on(comparison, new)


def test_redis_loads_an_export(compare, redis8, server):
    old, new = server(page_size=256).launch(), redis8()
    comparison = compare(old)
    old.tool("export", "-p", old.port, "--target", "redis8", new.directory / "dump.rdb")
    continue_on(comparison, new.launch())


class TestJourneys(Journeys):
    write, check_on, continue_on = map(staticmethod, (write, check_on, continue_on))


@pytest.mark.parametrize("page_size", [0, 256])
def test_an_erasure_removes_old_names_vectors_and_attributes(server, page_size):
    node = server(page_size=page_size, compression="none").launch()
    client, draw = node.connect(), random.Random(seed())

    def add(name):
        vector = fp32([draw.gauss(0, 1) for _ in range(32)])
        return ["VADD", "s", *vector, name, "SETATTR", draw.randbytes(12).hex()]

    def stored(secrets):
        client("FERRICSTORE.ERASE", "NOW")
        node.stop()
        data = b"".join(it.read_bytes() for it in Path(node.directory).rglob("*") if it.is_file())
        return {what for what, secret in secrets.items() if secret.encode("latin-1") in data}

    removed, changed, kept = names = [draw.randbytes(12).hex() for _ in range(3)]
    client.pipeline([add(it) for it in (*names, *range(ELEMENTS))])
    secrets = {("vector", it): client("VEMB", "s", it, "RAW")[1] for it in names}
    secrets |= {("attributes", it): client("VGETATTR", "s", it) for it in names}
    # Sorted names may be stored without the prefix that they share.
    secrets["name", removed] = removed[8:]
    assert stored(secrets) == set(secrets)

    client = node.launch().connect()
    client.pipeline([["VREM", "s", removed], add(changed)])
    assert stored(secrets) == {("vector", kept), ("attributes", kept)}
