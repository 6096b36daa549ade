"""`ferricstore switchover`, and what the tools say of a source and its followers."""

import shutil
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from archive.servers import wait_for_archive
from migration.balancer import Balancer
from support import (
    HOST,
    TIMEOUT_S,
    Process,
    Refused,
    Server,
    form_cluster,
    free_port,
    wait_until,
)

Servers = Callable[..., Server]


def tool(server: Server, *words: object) -> tuple[int, str]:
    command = [server.program, *map(str, words)]
    ended = subprocess.run(
        command, env=server.env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    print(ended.stdout, ended.stderr)
    return ended.returncode, ended.stdout + ended.stderr


def attach(follower: Process, port: int) -> None:
    client = follower.connect()
    client("REPLICAOF", HOST, port)
    # A follower in a cluster has this field only once its leader has reported the source.
    wait_until("it follows", lambda: client.info("replication").get("master_link_status") == "up")


def expect_read_only(server: Process) -> None:
    with pytest.raises(Refused, match="READONLY"):
        server.connect()("INCR", "n")


def test_a_switchover_is_tried_cancelled_finished_and_repeated(server: Servers) -> None:
    old, new = (server(serve_replicas="on").launch() for _ in range(2))
    old.connect()("INCR", "n")
    link = Balancer([old.port])
    attach(new, link.port)
    switchover = ("switchover", old.port, new.port)
    old.client()("CONFIG", "SET", "maxmemory", "1gb")
    status, text = tool(old, *switchover, "--dry-run")
    assert status == 0 and "maxmemory" in text

    # An earlier run has got as far as the fence, and the standby lacks the last write.
    link.route([])
    old.client()("INCR", "n")
    name = new.client()("FERRICSTORE.FOLLOW", "SWITCH", "STATUS")[1] + f"@{HOST}:{new.port}"
    old.client()("FERRICSTORE.FOLLOW", "SWITCH", "FENCE", name, HOST, new.port)
    status, text = tool(old, *switchover, "--timeout", 1)
    assert status == 2 and "accepts writes again" in text
    expect_read_only(new)
    old.client()("INCR", "n")

    link.route([old.port])
    for count in (4, 5):
        assert tool(old, *switchover)[0] == 0
        assert new.client()("INCR", "n") == count
        expect_read_only(old)
    new.client()("INCR", "n")
    new.stop()
    assert old.client()("GET", "n") == "6"
    assert old.client().info()["migration_full_syncs"] == "0"


def test_a_copy_from_the_middle_of_a_switchover_does_not_take_over(server: Servers) -> None:
    old, new, copy = (server(serve_replicas="on") for _ in range(3))
    old.launch().connect()
    attach(new.launch(), old.port)
    # The source cannot reach its successor, and so stays fenced for it.
    link = Balancer([])
    follow = ("--follow", f"{HOST}:{link.port}")
    switch = ("FERRICSTORE.FOLLOW", "SWITCH")
    new.client()(*switch, "CLAIM")
    name = new.client()(*switch, "STATUS")[1] + f"@{HOST}:{new.port},{HOST}:{link.port}"
    old.client()(*switch, "FENCE", name, HOST, link.port)
    new.kill()
    shutil.copytree(new.directory, copy.directory)
    for node in (new, copy):
        node.launch().connect()
    status, text = tool(old, "switchover", old.port, copy.port, *follow)
    assert status == 2 and "fenced for another server" in text
    link.route([new.port])
    assert tool(old, "switchover", old.port, new.port, *follow)[0] == 0
    expect_read_only(copy)


def test_a_refused_switchover_does_not_advise_a_forced_promotion(server: Servers) -> None:
    old, new = (server(serve_replicas="on").launch() for _ in range(2))
    old.connect()("INCR", "n")
    attach(new, old.port)
    new.client()("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-lru")
    wait_until("it knows", lambda: new.client().info()["migration_exceeds_maxmemory"] == "1")
    status, text = tool(old, "switchover", old.port, new.port)
    assert status == 2 and "exceeds maxmemory" in text and "FORCE" not in text


def test_a_clean_restart_serves_a_replica_without_an_id_and_a_crash_does_not(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect()
    attach(replica, store.port)
    replica.kill()
    for end, reply in [(store.stop, b"+FULLRESYNC"), (store.kill, b"-NOMASTERLINK")]:
        store.client()("INCR", "n")
        end()
        client = store.launch().connect()
        client("REPLCONF", "listening-port", replica.port)
        with client.socket as link, link.makefile("rb") as lines:
            link.sendall(b"PSYNC ? -1\r\n")
            assert next(filter(bytes.strip, lines)).startswith(reply)


def test_a_cut_back_to_redis_outlasts_a_crash(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect()("ACL", "SETUSER", "shop", "on")
    attach(replica, store.port)
    store.client()("INCR", "n")
    status, text = tool(store, "switchover", store.port, replica.port)
    assert status == 0 and "differ from the source's: shop\n" in text
    assert replica.client()("INCR", "n") == 2
    wait_until("it has gone", lambda: store.client().info()["absent_replicas"])
    assert f"stopped or gone: {HOST}:{replica.port}" in tool(store, "doctor")[1]
    store.kill()
    expect_read_only(store.launch())
    assert tool(store, "switchover", store.port, replica.port)[0] == 0


def test_a_cut_back_is_refused_before_the_fence_if_redis_could_not_take_the_writes(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect()
    attach(replica, store.port)
    for command, bad, good, cause in [
        ("CONFIG SET maxmemory", 1000, 0, "exceeds its maxmemory"),
        ("CONFIG SET min-replicas-to-write", 1, 0, "would refuse writes"),
        ("ACL SETUSER default", "-replicaof", "+replicaof", "does not allow REPLICAOF"),
    ]:
        replica.client()(*command.split(), bad)
        for options in ([], ["--dry-run"]):
            status, text = tool(store, "switchover", store.port, replica.port, *options)
            assert status == 2 and cause in text
        replica.client()(*command.split(), good)
        store.client()("INCR", "n")


def test_a_repeated_cut_back_succeeds_only_if_redis_had_the_last_write(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect()
    attach(replica, store.port)
    switchover = ("switchover", store.port, replica.port)
    name = f"redis:{HOST}:{replica.port}"
    store.client()("FERRICSTORE.FOLLOW", "SWITCH", "FENCE", name, HOST, replica.port)
    replica.client()("REPLICAOF", "NO", "ONE")
    # With equal data, the positions would not matter.
    replica.client()("INCR", "n")
    info = replica.client().info("replication")
    history, end = info["master_replid2"], int(info["second_repl_offset"])
    for progress, expected in [("0", 2), (f"{history}.{end}", 2), (f"{history}.{end - 1}", 0)]:
        store.client()("FERRICSTORE.FOLLOW", "SWITCH", "SEAL", name, progress)
        assert tool(store, *switchover)[0] == expected

    # It restarts with a configuration that was not rewritten.
    replica.client()("REPLICAOF", HOST, store.port)
    status, text = tool(store, *switchover)
    assert status == 2 and "a replica again" in text and "REPLICAOF NO ONE" in text
    replica.client()("REPLICAOF", "NO", "ONE")
    assert tool(store, *switchover)[0] == 0


def test_an_interrupted_cut_back_is_finished_after_redis_has_restarted(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect()("INCR", "n")
    attach(replica, store.port)
    name = f"redis:{HOST}:{replica.port}"
    store.client()("FERRICSTORE.FOLLOW", "SWITCH", "FENCE", name, HOST, replica.port)
    replica.client().pipeline([("REPLICAOF", "NO", "ONE"), ("SAVE",)])
    replica.kill()
    replica.launch().connect()
    status, text = tool(store, "switchover", store.port, replica.port)
    assert status == 0 and "accepts writes already" in text
    expect_read_only(store)


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ("DEL lasting", "has 1 keys (1 with a TTL) in db0 instead of 2 keys (1 with a TTL)"),
        ("DEL expiring", "has 1 keys (0 with a TTL) in db0"),
        ("FUNCTION FLUSH", "differs in the function libraries shop"),
        ("SET lasting 2", "is a writable replica with other data"),
    ],
)
def test_a_cut_back_is_cancelled_if_redis_lacks_data(
    server: Servers, redis: Callable[..., Process], change: str, cause: str
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis("--replica-read-only", "no").launch()
    library = "#!lua name=shop\nredis.register_function('f', function() end)"
    store.connect().pipeline(
        [("SET", "lasting", 1), ("SET", "expiring", 1, "EX", 9999), ("FUNCTION", "LOAD", library)]
    )
    attach(replica, store.port)
    replica.client()(*change.split())
    status, text = tool(store, "switchover", store.port, replica.port)
    assert status == 2 and cause in text
    assert replica.client().info()["role"] == "slave"
    assert store.client()("INCR", "lasting") == 2


def test_a_cut_back_is_refused_if_redis_has_skipped_a_command(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis("--replica-read-only", "no").launch()
    store.connect()("RPUSH", "list", *range(9999))
    attach(replica, store.port)
    replica.client()("SET", "list", 1)
    store.client()("RPUSH", "list", 1)
    wait_until("it fails", lambda: replica.client().info()["unexpected_error_replies"] != "0")
    status, text = tool(store, "switchover", store.port, replica.port, "--dry-run")
    assert status == 2 and "has skipped commands" in text


def test_a_cut_back_succeeds_while_keys_expire(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect().pipeline([("SET", key, 1, "PX", 1 + 4 * key) for key in range(5000)])
    attach(replica, store.port)
    assert tool(store, "switchover", store.port, replica.port)[0] == 0


def test_a_second_run_reports_that_redis_has_restarted_without_the_data(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect()
    attach(replica, store.port)
    store.client()("INCR", "n")
    status, text = tool(store, "switchover", store.port, replica.port)
    assert status == 0 and "no append-only file" in text
    replica.kill()
    replica.launch().connect()
    status, text = tool(store, "switchover", store.port, replica.port)
    assert status == 2 and "has 0 keys without a TTL where" in text


def test_a_cut_back_is_refused_while_redis_is_paused(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis().launch()
    store.connect()
    attach(replica, store.port)
    replica.client()("CLIENT", "PAUSE", 1000 * TIMEOUT_S, "WRITE")
    status, text = tool(store, "switchover", store.port, replica.port)
    assert status == 2 and "CLIENT UNPAUSE" in text
    store.client()("INCR", "n")


def test_a_way_back_that_does_not_lead_to_the_successor_is_refused_before_the_fence(
    server: Servers,
) -> None:
    old, new, other = (server(serve_replicas="on").launch() for _ in range(3))
    old.connect()
    attach(new, old.port)
    attach(other, old.port)
    for port in (old.port, other.port, free_port()):
        status, text = tool(old, "switchover", old.port, new.port, "--follow", f"{HOST}:{port}")
        assert status == 2 and "could not follow" in text
        old.client()("INCR", "n")


def test_a_cut_back_is_refused_if_redis_cannot_save(
    server: Servers, redis: Callable[..., Process]
) -> None:
    store = server(serve_replicas="on").launch()
    replica = redis("--save", "3600 1").launch()
    store.connect()
    attach(replica, store.port)
    shutil.rmtree(replica.directory)
    replica.client()("BGSAVE")
    wait_until("it fails", lambda: replica.client().info()["rdb_last_bgsave_status"] == "err")
    status, text = tool(store, "switchover", store.port, replica.port)
    assert status == 2 and "cannot save" in text
    store.client()("INCR", "n")


def test_a_successor_that_needs_more_followers_is_refused_before_the_fence(
    server: Servers,
) -> None:
    old, new = (server(serve_replicas="on").launch() for _ in range(2))
    old.connect()
    attach(new, old.port)
    new.client()("CONFIG", "SET", "min-replicas-to-write", 2)
    status, text = tool(old, "switchover", old.port, new.port)
    assert status == 2 and "would refuse writes" in text and "min-replicas-to-write" in text
    assert old.client()("INCR", "n") == 1


def test_a_switchover_closes_the_clients_on_all_nodes_of_the_old_source(
    server: Servers, cluster: Callable[..., list[Server]]
) -> None:
    nodes = [it.launch() for it in cluster(serve_replicas="on", election_ms=3000)]
    new = server(serve_replicas="on").launch()
    publishers = [it.connect() for it in nodes]
    subscribers = [it.connect() for it in nodes]
    for publisher, subscriber in zip(publishers, subscribers, strict=True):
        subscriber("SUBSCRIBE", "news")
        publisher("PUBLISH", "other", 1)
    attach(new, nodes[0].port)
    assert tool(new, "switchover", nodes[0].port, new.port)[0] == 0
    for client in publishers + subscribers:
        with pytest.raises(ConnectionError):
            client.read()


def test_a_message_to_the_old_source_is_refused_instead_of_lost(server: Servers) -> None:
    old, new = (server(serve_replicas="on").launch() for _ in range(2))
    old.connect()
    attach(new, old.port)
    assert tool(old, "switchover", old.port, new.port)[0] == 0
    script = ("EVAL", "return redis.call('PUBLISH', 'news', 1)", 0)
    for commands in ([("PUBLISH", "news", 1), ("GET", "key")], [script]):
        client = old.client()
        with pytest.raises((Refused, ConnectionError)):
            client.pipeline(commands)
        with pytest.raises(ConnectionError):
            client.read()


def test_an_incomplete_copy_is_incomplete_to_every_tool(server: Servers, tmp_path: Path) -> None:
    archive = tmp_path / "archive"
    store = server(health_port=free_port(), archive=archive).launch()
    client = store.connect()
    client("SET", "own", 1)
    with socket.create_server((HOST, 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        client("REPLICAOF", *listener.getsockname())
        with listener.accept()[0] as source:
            # The replies of a handshake, and a snapshot of strings that has no end.
            source.sendall(b"$17\r\ncluster_enabled:0\r\n" + b"+OK\r\n" * 3)
            source.sendall(b"+FULLRESYNC %s 0\r\n$999999\r\nREDIS0010" % (b"a" * 40))
            source.sendall(b"".join(b"\0\5%05d\1v" % n for n in range(30_000)))
            wait_until("it has begun", lambda: client.info()["migration_partial"] == "1")

    def expect_incomplete(*words: object) -> None:
        status, text = tool(store, *words)
        assert status != 0 and "incomplete" in text

    expect_incomplete("health")
    expect_incomplete("doctor")
    expect_incomplete("verify", "--allow-same", store.port, store.port)
    wait_for_archive(client)
    store.stop()
    assert "incomplete" in tool(store, "stat", store.directory)[1]
    expect_incomplete("restore", archive, tmp_path / "restored")
    expect_incomplete("restore", "--verify", archive, tmp_path / "verified")
    expect_incomplete("check", store.directory)
    expect_incomplete("salvage", store.directory, tmp_path / "salvaged")
    client = store.launch().connect()
    client("FERRICSTORE.FOLLOW", "ROLLBACK")
    assert client("KEYS", "*") == ["own"]
    assert tool(store, "health")[0] == 0
    wait_for_archive(client)
    assert tool(store, "restore", "--verify", archive, tmp_path / "complete")[0] == 0


def test_an_empty_standby_is_incomplete_until_its_first_copy(server: Servers) -> None:
    source, standby = (server(serve_replicas="on").launch() for _ in range(2))
    source.connect()
    standby.connect()("REPLICAOF", HOST, free_port())
    status, text = tool(standby, "health")
    assert status != 0 and "incomplete" in text
    standby.stop()
    assert tool(standby, "check", standby.directory)[0] == 1
    attach(standby.launch(), source.port)
    assert tool(standby, "health")[0] == 0


def test_a_standby_without_a_majority_reports_that_it_falls_behind(server: Servers) -> None:
    source = server(serve_replicas="on").launch()
    nodes = [it.launch() for it in form_cluster([server() for _ in range(3)])]
    source.connect()
    attach(nodes[0], source.port)
    client = nodes[0].client()
    for node in nodes[1:]:
        node.kill()
    wait_until("it knows", lambda: "no leader" in client.info("replication")["migration_error"])
    assert client.info("replication")["master_link_status"] == "down"
    status, text = tool(nodes[0], "doctor")
    assert status != 0 and "falling behind" in text
