"""A stuck server says so, and one that is only slow or waiting does not."""

import contextlib
import os
import re
import socket
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from support import HOST, TIMEOUT_S, cpu_seconds, encode, free_port, wait_until

WATCHDOG_TIMEOUT_S = 2
FOR_EVER_S = 3600
HOLDER = r"ferric-long \(thread \d+, running DEBUG\)"
CAUSES = {
    "LOOP": HOLDER + r" has computed for \d+ s without progress",
    "DEADLOCK": r"ferric-hang \(thread \d+\) waits for the lock of Shard, held by " + HOLDER,
}


def watched(node):
    node.health_port = free_port()
    node.configure(health_port=node.health_port, watchdog_timeout=WATCHDOG_TIMEOUT_S)
    return node.launch()


def get(node, path):
    try:
        with urlopen(f"http://{HOST}:{node.health_port}{path}", timeout=TIMEOUT_S) as response:
            return response.status, response.read().decode()
    except HTTPError as error:
        return error.code, error.read().decode()


def failure_of(node, path):
    status, body = get(node, path)
    return status == 503 and body


def send(node, *command):
    """Returns the connection, without waiting for the reply."""
    connection = socket.create_connection((HOST, node.port))
    connection.sendall(encode(command))
    return connection


@pytest.mark.parametrize("kind", CAUSES)
def test_a_stuck_server_names_the_holder_fails_its_probes_and_stops(server, kind):
    store = watched(server())
    store.connect()("SET", "key", "kept")
    assert "\nferricstore_stuck 0\n" in get(store, "/metrics")[1]

    with send(store, "DEBUG", "HANG", kind, FOR_EVER_S):
        reason = wait_until("it is not live", lambda: failure_of(store, "/health/live"))
        assert re.search(CAUSES[kind], reason)
        assert re.search("the server is stuck.*" + CAUSES[kind], store.output())
        assert "stuck" in failure_of(store, "/health/ready")
        assert "\nferricstore_stuck 1\n" in get(store, "/metrics")[1]
        store.stop()

    assert store.process.returncode == 1
    assert "a stuck server cannot close its store" in store.output()
    assert store.launch().connect()("GET", "key") == "kept"


def test_a_stuck_server_stops_although_nobody_reads_its_log(server):
    store = server()
    os.mkfifo(store.log)
    pipe = os.open(store.log, os.O_RDWR | os.O_NONBLOCK)
    try:
        watched(store).connect()
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(pipe, b"\n")
        with send(store, "DEBUG", "HANG", "DEADLOCK", FOR_EVER_S):
            wait_until("it is not live", lambda: failure_of(store, "/health/live"))
            store.stop()
        assert store.process.returncode == 1
    finally:
        os.close(pipe)
        os.remove(store.log)


@pytest.mark.parametrize("kind", CAUSES)
def test_a_cluster_serves_again_after_its_leader_is_stuck(cluster, kind):
    nodes = [watched(node) for node in cluster()]
    nodes[0].connect()("SET", "before", 1)
    wait_until("all are ready", lambda: all(get(it, "/health/ready")[0] == 200 for it in nodes))

    def first_with(path, status):
        return next((node for node in nodes if get(node, path)[0] == status), None)

    leader = wait_until("there is a leader", lambda: first_with("/health/leader", 200))
    reader = next(node for node in nodes if node is not leader).connect()
    with send(leader, "DEBUG", "HANG", kind, FOR_EVER_S):
        # One of these reads waits on the leader, and has to move to the next one.
        wait_until("it is stuck", lambda: reader("DBSIZE") and "is stuck" in leader.output())
        stuck = wait_until("a node is not live", lambda: first_with("/health/live", 503))
        assert wait_until("a node leads", lambda: first_with("/health/leader", 200)) is not stuck
        others = [node for node in nodes if node is not stuck]
        for node in others:
            client = node.connect()
            assert client("SET", "after", node.port) == "OK"
            assert client("GET", "before") == "1"
            assert get(node, "/health/live")[0] == 200
        assert "disk" not in stuck.output().partition("the server is stuck")[2]
        stuck.kill()

    assert stuck.launch().connect()("GET", "after") == str(others[-1].port)


def test_scripts_pauses_and_blocked_clients_are_not_stuck(server):
    store = watched(server())
    admin = store.connect()
    admin("CONFIG", "SET", "busy-reply-threshold", 1)
    script = "redis.call('GET', KEYS[1]) while true do end"
    with send(store, "BLPOP", "queue", 0), send(store, "EVAL", script, 1, "k"):
        wait_until("the script has its key", lambda: "BUSY" in repr(admin.exchange([["DEL", "k"]])))
        enough = cpu_seconds(store.process.pid) + 3 * WATCHDOG_TIMEOUT_S
        wait_until("the script has run for long", lambda: cpu_seconds(store.process.pid) > enough)
        assert get(store, "/health/live")[0] == 200
        assert admin("SCRIPT", "KILL") == "OK"

    # The server's own timer ends the pause.
    admin("CLIENT", "PAUSE", 2000 * WATCHDOG_TIMEOUT_S, "WRITE")
    assert admin("SET", "k", 1) == "OK"
    assert "stuck" not in store.output()
