"""Tests that users, tokens and settings are replicated between real nodes: over a failover, a crash
of all nodes, a snapshot, a rotation of the password, and a backup. It takes about a minute.

  scripts/check cluster-users
"""

import shutil
from pathlib import Path

from support import Client, await_leader, await_ready, free_port


def start(nodes, *stopped):
    for node in stopped:
        node.launch()
    await_ready(nodes)


def stop(node):
    node.stop()
    assert node.process.returncode == 0, f"{node.directory} has failed to stop"


def resume(nodes, node):
    """Starts a node once the others have a leader."""
    await_leader(nodes)
    start(nodes, node)


def fail_over(nodes):
    leader = await_leader(nodes)
    leader.kill()
    resume(nodes, leader)


def follower(nodes):
    return nodes[nodes.index(await_leader(nodes)) - 1]


def test_users_tokens_and_settings_are_replicated(cluster, tmp_path):
    def verify(password, former_password):
        client = Client(follower(nodes).port, password)
        assert client("PING") == "PONG"
        assert client("CONFIG", "GET", "timeout") == ["timeout", "999"]
        for reply in client.exchange([("AUTH", former_password), ("AUTH", "former", "f")]):
            assert str(reply).startswith("WRONGPASS")
        assert client("AUTH", "shop", "s") == "OK"
        assert Client(follower(nodes).port, password)("AUTH", token) == "OK"

    nodes = cluster(password="first")
    for node in nodes:
        node.configure(health_port=free_port())
    start(nodes, *nodes)
    client = Client(follower(nodes).port, "first")
    assert client("ACL", "SETUSER", "former", "on", ">f") == "OK"
    assert client("ACL", "SETUSER", "shop", "on", ">s", "+ping") == "OK"
    assert client("ACL", "SAVE") == "OK"
    assert client("ACL", "DELUSER", "former") == 1
    token = client("FERRICSTORE.TOKEN", "CREATE", "shop")
    assert client("CONFIG", "SET", "requirepass", "second", "timeout", 999) == "OK"
    fail_over(nodes)
    verify("second", "first")

    # A crash of all nodes.
    for node in nodes:
        node.kill()
    start(nodes, *nodes)
    verify("second", "first")

    # A node that needs a snapshot becomes the leader.
    node = follower(nodes)
    stop(node)
    for store in Path(node.directory).glob("store*"):
        shutil.rmtree(store)
    start(nodes, node)
    node.tool("cluster", "transfer-leader", node.name)
    verify("second", "first")

    # A rolling restart with a new password.
    for node in nodes:
        stop(node)
        node.configure(password="third")
        resume(nodes, node)
    verify("third", "second")

    # A backup seeds a new cluster.
    assert Client(follower(nodes).port, "third")("FERRICSTORE.BACKUP", tmp_path / "backup") == "OK"
    for node in nodes:
        node.kill()
        shutil.rmtree(node.directory)
        node.configure(password="fourth")
    (tmp_path / "backup").rename(nodes[0].directory)
    start(nodes, *nodes)
    fail_over(nodes)
    verify("fourth", "third")
