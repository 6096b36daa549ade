"""The scene with two groups of three nodes."""

import json

from servers import POLL_INTERVAL_S, Cluster, Node, Upgrade
from support import wait_until
from workload import Load

# The first is in group 0, and the second in the other one.
KEYS = ("b", "a")


def start_groups(upgrade: Upgrade) -> tuple[Cluster, Cluster]:
    first, second = upgrade.cluster("first"), upgrade.cluster("second")
    listed = [group.nodes[0].env["FERRICSTORE_CLUSTER_NODES"] for group in (first, second)]
    first.start(upgrade.old)
    for node in second.nodes:
        node.configure(cluster_nodes=",".join(listed))
        node.launch_as(upgrade.old)
    for node in second.nodes:
        wait_until("it waits", lambda it=node: "no cluster yet" in it.output(), POLL_INTERVAL_S)
    first.nodes[0].run("cluster", "split", "--yes", "--slots", "8192-16383", *listed[1].split(","))
    second.await_ready()
    return first, second


def check_features(node: Node, other: Node, number: int) -> None:
    """What goes to all groups works through `node`, and takes effect on `other`."""
    library = f"#!lua name=lib\nredis.register_function('round', function() return {number} end)"
    wait_until("the library loads", lambda: node.client()("FUNCTION", "LOAD", "REPLACE", library))
    user = ("ACL", "SETUSER", "app", "on", "resetpass", f">secret-{number}", "+@all", "~*")
    wait_until("the user changes", lambda: node.client()(*user))
    wait_until("the user can log in", lambda: other.client()("AUTH", "app", f"secret-{number}"))
    for key in KEYS:
        answer = other.client()("FCALL", "round", 1, key)
        assert answer == number, f"the group of {key} runs library {answer}, not {number}"
        subscriber = other.client()
        subscriber("SUBSCRIBE", key)
        wait_until("it is subscribed", lambda it=key: node.client()("PUBLISH", it, number))
        assert subscriber.read() == ["message", key, str(number)]
        subscriber.socket.close()


def check_status(node: Node, upgrade: Upgrade) -> None:
    """Each release understands the statuses of the other."""

    def is_healthy() -> bool:
        status = json.loads(node.run("cluster", "status", "--json"))
        if node.release is upgrade.old:
            return all(it["ready"] for it in status["nodes"] + status["groups"])
        tolerances = [group["tolerated_failures"] for group in status["groups"]]
        return tolerances == [1, 1] and not status["faults"]

    wait_until(f"{node.name} reports no fault", is_healthy, POLL_INTERVAL_S)


def rolling(upgrade: Upgrade) -> None:
    """The old release splits. One node of each group at a time is upgraded, and rolled back.
    Then slots move: after `finalize` if the upgrade needs that, and otherwise between the releases.
    """
    first, second = start_groups(upgrade)
    load = Load(upgrade, first.nodes + second.nodes)
    routes = [
        (first.nodes[0], second.nodes[2]),
        (second.nodes[2], first.nodes[0]),
        (first.nodes[2], second.nodes[0]),
    ]
    number = 0
    for release in (upgrade.new, upgrade.old, upgrade.new):
        for step, pair in enumerate(zip(first.nodes, second.nodes, strict=True)):
            for node in pair:
                node.stop()
                node.launch_as(release)
            first.await_ready()
            second.await_ready()
            # Each release leads the other one, in its own group and across groups.
            if step < 2:
                pair[step].run("cluster", "transfer-leader", pair[step].name)
            load.check(f"{first.describe()} | {second.describe()}")
            for node, other in routes:
                number += 1
                check_features(node, other, number)
                check_status(node, upgrade)

    operator, move = first.nodes[0], ("cluster", "move", "--yes", "--slots", "1-9000", "--to")
    if upgrade.old.cluster_version < 4:
        assert "finalize" in operator.run(*move, 8192, status=1)
        operator.run("cluster", "finalize")
    else:
        # Each release then sends slots to the other one.
        second.roll_to(upgrade.old)
    operator.run(*move, 8192)
    load.check("after a move")
    operator.run("cluster", "remove-group", 8192, "--yes")
    load.check("after the second group's removal")
    check_features(operator, first.nodes[1], number + 1)
