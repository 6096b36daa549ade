"""A live migration from a Redis 8 that has arrays, which FerricStore lacks."""

import pytest
from support import HOST, wait_until


@pytest.fixture
def source(redis, references):
    program = references.get("redis8") or pytest.skip("Redis 8 cannot be installed")
    process = redis("--repl-diskless-sync-delay", 0, program=program).launch()
    process.connect()("SET", "before", 1)
    return process


def await_state(store, state):
    wait_until(f"it is {state}", lambda: store.info("replication").get("migration_state") == state)
    return store.info("replication")


@pytest.mark.parametrize("way_out", ["skip", "delete"])
def test_an_array_in_the_snapshot_stops_it_and_is_named(server, source, way_out):
    theirs, store = source.client(), server().launch().connect()
    theirs("ARSET", "grid", 5, "x")
    store("REPLICAOF", HOST, source.port)
    status = await_state(store, "stopped")
    assert status["migration_blocked_by"] == "arrays"
    assert "'grid'" in status["migration_error"]
    if way_out == "delete":
        theirs("DEL", "grid")
    store("FERRICSTORE.FOLLOW", "RESUME", *(["SKIP", "arrays"] if way_out == "skip" else []))
    assert await_state(store, "streaming")["migration_skipped"] == str(int(way_out == "skip"))
    assert store("KEYS", "*") == ["before"]


@pytest.mark.parametrize("way_out", ["skip", "delete"])
def test_a_command_on_an_array_stops_it_before_its_transaction(server, source, way_out):
    theirs, store = source.client(), server().launch().connect()
    store("REPLICAOF", HOST, source.port)
    await_state(store, "streaming")
    theirs.pipeline([["MULTI"], ["INCR", "before"], ["ARSET", "grid", 5, "x"], ["EXEC"]])
    theirs.pipeline([["ARINSERT", "grid", "y"], ["SET", "after", 1]])
    assert await_state(store, "stopped")["migration_blocked_by"] == "ARSET"
    assert store("MGET", "before", "after") == ["1", None]
    if way_out == "delete":
        theirs("DEL", "grid")
    store("FERRICSTORE.FOLLOW", "RESUME", *(["SKIP", "AR*"] if way_out == "skip" else ["RESYNC"]))
    wait_until("it has caught up", lambda: store("MGET", "before", "after") == ["2", "1"])
    await_state(store, "streaming")
    store("REPLICAOF", "NO", "ONE")
    assert store("DBSIZE") == 2
