"""Scenarios for restoring a cluster and a sharded cluster."""

import shutil

from cluster import Node, await_ready, expect_service, http_get
from machines import Network
from pages import Example, Page

IS_OWNER = "redis-cli INFO | grep archive_role:owner"


def add_nodes(network: Network, pages: dict[str, Page]) -> list[Node]:
    """Three nodes. Their archive is in the checkout, which all machines share."""
    nodes = [Node(network, pages) for _ in range(3)]
    for node in nodes:
        node.configure(f"export FERRICSTORE_ARCHIVE='{network.directory}/bucket'")
    return nodes


def start_together(nodes: list[Node]) -> None:
    """Returns when the nodes run, which need not make them ready."""
    for node in nodes:
        node.server.start("bin/ferricstore start")
    for node in nodes:
        node.shell.poll(http_get("/health/live"))


def start_ready(nodes: list[Node]) -> None:
    start_together(nodes)
    await_ready(nodes)


def transfer(source: Node, directory: str, target: Node, destination: str) -> None:
    shutil.copytree(source.machine.root / directory, target.machine.root / destination)


def take_over(leader: Node, command: Example | str) -> None:
    leader.lead()
    leader.shell.expect(command, "OK")
    leader.shell.poll(IS_OWNER)


def restore_cluster(network: Network, pages: dict[str, Page]) -> None:
    nodes = add_nodes(network, pages)
    leader, target = nodes[:2]
    start_ready(nodes)
    leader.lead()
    leader.shell.run("redis-cli -e SET day monday", "redis-cli -e FERRICSTORE.BACKUP /backups/a")
    leader.shell.run("redis-cli -e DEL day")
    leader.shell.poll("redis-cli INFO | grep archive_restorable:1")
    for node in nodes:
        node.erase()

    copy, status, takeover = pages["restore"].section("Start a cluster")
    transfer(leader, "backups/a", target, "restored")
    target.shell.run(copy)
    start_ready(nodes)
    target.shell.run(status)
    take_over(target, takeover)
    expect_service(nodes)


def restore_groups(network: Network, pages: dict[str, Page]) -> None:
    """Restores all groups to a time, then one group, and then a time before the second group."""
    first, second = add_nodes(network, pages), add_nodes(network, pages)
    nodes, shell = first + second, first[0].shell
    names = [it.name for it in second]
    for node in second:
        node.configure(f"FERRICSTORE_CLUSTER_NODES+=,{','.join(names)}")
    start_ready(first)
    # "a" has the slot 15495, and "b" the slot 3300.
    shell.run("redis-cli -e MSET day monday a unsharded b unsharded")
    unsharded_time = mark_time(first)
    start_together(second)
    shell.run(f"bin/ferricstore cluster add-group --yes {' '.join(names)}")
    shell.run("bin/ferricstore cluster move --slots 8192-16383 --to 1 --yes")
    shell.run("redis-cli -e MSET a right b right")
    right_time = mark_time(nodes)
    shell.run("redis-cli -e MSET a wrong b wrong")
    for node in nodes:
        node.erase()
        node.configure("export FERRICSTORE_CLUSTER_BOOTSTRAP=off")

    restore = 'bin/ferricstore restore "$FERRICSTORE_ARCHIVE" /restored'
    steps = pages["restore"].section("Start a sharded cluster")
    copy_0, copy_1, meet, status, takeover_0, takeover = steps
    shell.run(f"{restore} --to '{right_time}'", copy_0)
    transfer(first[0], "restored/group-1", second[0], "restored/group-1")
    second[0].shell.run(copy_1)
    start_together(nodes)
    for node in nodes:
        node.shell.poll("redis-cli INFO | grep ferricstore_group")
    shell.run(meet)
    await_ready(nodes)
    shell.run(status)
    take_over(first[0], takeover_0)
    take_over(second[0], takeover)
    expect_values(nodes, "right", "right")

    shell.run("redis-cli -e MSET a kept b kept")
    kept_time = mark_time(nodes)
    shell.run("redis-cli -e MSET a later b later")
    for node in second:
        node.erase()
    second[0].shell.run("rm -r /restored", f"{restore} --group 1 --to '{kept_time}'")
    second[0].shell.run("cp -a /restored/. /data")
    start_ready(second)
    take_over(second[0], takeover)
    expect_values(nodes, "kept", "later")

    for node in nodes:
        node.erase()
    shell.run("rm -r /restored", f"{restore} --to '{unsharded_time}'", copy_0)
    assert shell.run("ls /restored") == "group-0"
    start_ready(first)
    take_over(first[0], takeover_0)
    expect_values(first, "unsharded", "unsharded")


def mark_time(nodes: list[Node]) -> str:
    """Returns a restorable time between the earlier writes and all later ones."""
    for node in nodes:
        node.shell.poll("redis-cli INFO | grep archive_restorable:1")
    shell = nodes[0].shell
    second = int(shell.run("date +%s")) + 1
    shell.poll(f'[ "$(date +%s)" -gt {second} ]')
    return shell.run(f"date -d @{second} '+%F %T'")


def expect_values(nodes: list[Node], a: str, b: str) -> None:
    expect_service(nodes)
    for node in nodes:
        node.shell.expect("redis-cli MGET a b", f'1) "{a}"\n2) "{b}"')
