"""Acknowledged writes survive `kill -9`. The harness has the long forms, with more faults."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

from archive.servers import node_with
from support import Refused, launch_all, wait_until

WRITERS = 4
WRITES_BEFORE_KILL = 50


def kill_under_writes(node):
    """Each writer appends 0, 1, 2... to its list. Returns how many writes each had acknowledged."""
    counts = [0] * WRITERS

    def write(writer, client):
        with contextlib.suppress(ConnectionError, Refused):
            while True:
                client("RPUSH", f"list{writer}", counts[writer])
                counts[writer] += 1

    clients = [node.connect() for _ in range(WRITERS)]
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, *pair) for pair in enumerate(clients)]
        try:
            wait_until("all writers are under way", lambda: min(counts) >= WRITES_BEFORE_KILL)
        finally:
            node.kill()
    for writer in writers:
        writer.result()
    return counts


def assert_has_writes(node, counts):
    for writer, count in enumerate(counts):
        command = ("LRANGE", f"list{writer}", 0, -1)
        [found] = wait_until("the node serves", lambda it=command: node.client().pipeline([it]))
        # The write that was in flight may have been committed too.
        assert len(found) in (count, count + 1)
        assert found == [str(number) for number in range(len(found))]


def test_a_crash_loses_no_acknowledged_write(server):
    node = server().launch()
    counts = kill_under_writes(node)
    node.launch().connect()
    assert_has_writes(node, counts)


def test_a_failover_loses_no_acknowledged_write(cluster):
    # A busy machine must not cause an election of its own.
    nodes = launch_all(cluster(election_ms=3000))
    leader = node_with(nodes, "ferricstore_cluster_role", "leader")
    counts = kill_under_writes(leader)

    nodes.remove(leader)
    successor = node_with(nodes, "ferricstore_cluster_role", "leader")
    assert_has_writes(successor, counts)
    assert successor.connect()("SET", "later", "yes") == "OK"
    assert leader.launch().connect()("GET", "later") == "yes"
