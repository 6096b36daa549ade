"""Redis replicas that restart from their append-only files, and so ask like empty ones."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from support import HOST, Process, Server, wait_until

Servers = Callable[..., Server]
Cluster = Callable[..., list[Server]]
Redis = Callable[..., Process]


def launch_replica(redis: Redis, source: Server, *options: object) -> Process:
    return redis("--appendonly", "yes", "--replicaof", HOST, source.port, *options).launch()


def expect_served(source: Server, replica: Process) -> None:
    count = str(source.connect()("INCR", "n"))

    def has_stored_it() -> bool:
        client = replica.client()
        info = client.info()
        is_stored = info["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0"
        return info["master_link_status"] == "up" and is_stored and client("GET", "n") == count

    wait_until("the replica has stored the write", has_stored_it)


def expect_refused(source: Server, replica: Process, cause: str) -> None:
    wait_until("it is stopped", lambda: cause in source.client()("INFO", "replication"))
    assert replica.client()("EXISTS", "n")


@pytest.mark.parametrize("way_out", ["setting", "replicaof", "emptying"])
def test_a_source_that_has_lost_its_volume_spares_a_replica_with_keys(
    server: Servers, redis: Redis, way_out: str
) -> None:
    source = server(serve_replicas="on").launch()
    # The source asks the connection's address, and never resolves this name.
    replica = launch_replica(redis, source, "--replica-announce-ip", "replica.invalid")
    expect_served(source, replica)
    replica.stop()
    source.kill()
    shutil.rmtree(source.directory)
    expect_refused(source.launch(), replica.launch(), "has keys")
    if way_out == "setting":
        source.client()("CONFIG", "SET", "serve-replicas", "yes")
    elif way_out == "replicaof":
        replica.client().pipeline([("REPLICAOF", "NO", "ONE"), ("REPLICAOF", HOST, source.port)])
    else:
        replica.kill()
        shutil.rmtree(replica.directory)
        replica.directory.mkdir()
        replica.launch()
    expect_served(source, replica)


def test_a_new_replica_that_needs_a_login_is_served_with_a_warning(
    server: Servers, redis: Redis
) -> None:
    source = server(serve_replicas="on").launch()
    replica = launch_replica(redis, source, "--requirepass", "secret")
    replica.password = "secret"
    expect_served(source, replica)
    wait_until("it warns", lambda: "cannot be asked" in Path(source.log).read_text())


def test_a_cluster_doubts_a_replica_only_after_all_nodes_have_crashed(
    cluster: Cluster, redis: Redis
) -> None:
    nodes = [node.launch() for node in cluster(serve_replicas="on")]
    replicas = [launch_replica(redis, node) for node in nodes]

    def restart(ended: list[Server], end: Callable[[Server], None]) -> None:
        for node, replica in zip(nodes, replicas, strict=True):
            expect_served(node, replica)
            replica.stop()
        for node in ended:
            end(node)
        for node in nodes:
            if node not in ended:
                node.connect()
        for process in [*ended, *replicas]:
            process.launch()

    for node in nodes:
        restart([node], Server.kill)
    restart(nodes, Server.stop)
    restart(nodes, Server.kill)
    for node, replica in zip(nodes, replicas, strict=True):
        expect_refused(node, replica, "may have newer data")
    nodes[0].connect()("CONFIG", "SET", "serve-replicas", "yes")
    for node, replica in zip(nodes, replicas, strict=True):
        expect_served(node, replica)
