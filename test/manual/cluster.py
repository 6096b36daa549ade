"""Scenarios for the cluster's setup, its runbook, sharding and its upgrade."""

import pathlib
import re

from machines import PREVIOUS_RELEASE, RELEASE, Network
from pages import Page

SECRET = "made-up-for-the-examples-of-the-manual"


class Node:
    """A machine with the settings that the manual gives for a node."""

    def __init__(self, network: Network, pages: dict[str, Page]) -> None:
        self.machine = network.add_machine()
        self.name = f"store@{self.machine.address}"
        self.server, self.shell = self.machine.terminal(), self.machine.terminal()
        *settings, _status = pages["cluster"].section("Setup")
        for setting in settings:
            self.configure(f"export {setting.text.replace('…', SECRET)}")
            setting.has_run = True
        self.configure(f"export FERRICSTORE_NODE_NAME={self.name} REDISCLI_AUTH={SECRET}")

    def configure(self, command: str) -> None:
        self.server.run(command)
        self.shell.run(command)

    def start(self, release: pathlib.Path | str = RELEASE) -> None:
        self.configure(f"cd '{release}'")
        self.server.start("bin/ferricstore start")
        self.shell.poll(http_get("/health/live"))

    def stop(self) -> None:
        self.shell.run('kill -TERM "$(bin/ferricstore pid)"')
        status, log = self.server.wait()
        assert status == 0, log

    def erase(self) -> None:
        self.stop()
        self.shell.run("rm -r /data", "mkdir /data")

    def lead(self) -> None:
        self.shell.run(f"bin/ferricstore cluster transfer-leader {self.name}")


def http_get(path: str) -> str:
    return f"curl -fsS --noproxy '*' http://127.0.0.1:6380{path}"


def await_ready(nodes: list[Node]) -> None:
    for node in nodes:
        node.shell.poll(http_get("/health/ready"))


def start_all(nodes: list[Node], release: pathlib.Path | str = RELEASE) -> None:
    for node in nodes:
        node.start(release)
    await_ready(nodes)


def expect_service(nodes: list[Node]) -> None:
    """Every node has the first write, and accepts another."""
    await_ready(nodes)
    for node in nodes:
        node.shell.expect("redis-cli GET day", '"monday"')
        node.shell.run("redis-cli -e INCR writes")


def runbook(network: Network, pages: dict[str, Page]) -> None:
    page = pages["cluster-repair"]
    nodes = [Node(network, pages) for _ in range(3)]
    shell = nodes[0].shell
    start_all(nodes)
    shell.run(pages["cluster"].section("Setup")[-1], "redis-cli -e SET day monday")

    nodes[1].lead()
    expect_service(nodes)
    shell.run(*page.section("Check the cluster"))
    await_ready(nodes)
    shell.run(*page.section("Every node is corrupt"))

    nodes[2].erase()
    nodes[2].start()
    [replace] = page.section("Replace a node")
    shell.expect(replace.text.replace(nodes[2].name, nodes[1].name), "nothing to replace")
    shell.expect(replace, "is a voter and has all data")
    expect_service(nodes)

    add_and_remove(page, nodes[0], Node(network, pages))
    recover_majority(page, nodes)


def add_and_remove(page: Page, member: Node, new: Node) -> None:
    new.configure(f"FERRICSTORE_CLUSTER_NODES+=,{new.name}")
    new.start()
    member.shell.run(*page.section("Add a node"))
    expect_service([new])
    member.shell.run(*page.section("Remove a node"))
    new.stop()
    member.shell.poll(f"bin/ferricstore cluster status >/tmp/out && ! grep {new.name} /tmp/out")


def recover_majority(page: Page, nodes: list[Node]) -> None:
    survivor, *lost = nodes
    for node in lost:
        node.erase()
    survivor.shell.poll("bin/ferricstore cluster status | grep 'leader: none'")
    preview, force = page.section("Recover from a lost majority")
    survivor.shell.expect(preview, "--force", status=1)
    survivor.shell.run(force)
    for node in lost:
        node.start()
        survivor.shell.run(f"bin/ferricstore cluster add {node.name}")
    expect_service(nodes)


def rollback(network: Network, pages: dict[str, Page]) -> None:
    """The manual's example: B is restored from a copy, and A returns with the lost write."""
    page = pages["cluster-repair"]
    nodes = a, b, c = [Node(network, pages) for _ in range(3)]
    start_all(nodes)
    a.shell.run("redis-cli -e SET day monday")
    expect_service(nodes)
    c.stop()
    b.stop()
    b.shell.run("cp -a /data /tmp/copy")
    start_all([b])
    await_ready([a])
    a.shell.run("redis-cli -e SET paid wednesday")
    a.stop()
    b.erase()
    b.shell.run("cp -a /tmp/copy/. /data")
    for node in (b, c):
        node.start()
    c.shell.poll("bin/ferricstore cluster status | grep 'is a copy'")
    b.shell.run(*page.section("Copies of a node's directory"))
    expect_service([b, c])
    a.start()
    expect_service(nodes)
    c.shell.expect("bin/ferricstore cluster status", "LOST WRITES are kept in /data/diverged-1")
    a.shell.expect(http_get("/metrics"), "\nferricstore_cluster_diverged_stores 1\n")

    copy, start, verify = page.section("A node has diverged")
    single = a.machine.terminal()
    single.run(*a.shell.run("export -p | grep FERRICSTORE_").splitlines(), copy)
    single.serve(start)
    a.shell.expect(verify, "paid", status=1)
    a.shell.expect("redis-cli -p 6400 GET paid", '"wednesday"')
    single.interrupt()
    a.shell.run("rm -r /tmp/lost /data/diverged-1")
    a.shell.poll(http_get("/metrics") + " | grep -x 'ferricstore_cluster_diverged_stores 0'")


def sharding(network: Network, pages: dict[str, Page]) -> None:
    page = pages["sharding"]
    old = [Node(network, pages) for _ in range(3)]
    shell = old[0].shell
    start_all(old)
    shell.run("redis-cli -e SET day monday", "redis-cli -e RENAME day night")
    report, strict_on, strict_off = page.section("Try the application first")
    shell.run(report, strict_on)
    shell.expect("redis-cli RENAME night day", "CROSSSLOT")
    shell.run(strict_off, "redis-cli -e RENAME night day", strict_on)

    new = [Node(network, pages) for _ in range(3)]
    for node in new:
        node.configure(f"FERRICSTORE_CLUSTER_NODES+=,{','.join(it.name for it in new)}")
        node.start()
    add, resume, change_rate, abort = page.section("Add a group") + page.section("Move slots")[1:]
    move, [remove] = page.section("Move slots")[0], page.section("Remove a group")
    dry_run, rebalance = page.section("Rebalance")
    for example in (add, move, rebalance, remove):
        example.text = f"echo y | {example.text}"
    shell.run(add, move, resume, change_rate)
    shell.expect(abort, "no move is in progress", status=1)
    shell.run(dry_run, rebalance, *page.section("The size of slots"))
    expect_service(old + new)
    shell.run(remove)
    for node in new:
        node.erase()
        node.start()

    split, resume, abort = page.section("Split a group")
    split.text = f"echo y | {split.text}"
    shell.run(split, resume)
    shell.expect(abort, "no split is in progress", status=1)
    expect_service(old + new)
    shell.run("redis-cli -e MSET a 1 b 2", *page.section("Run several groups"))
    new[0].shell.expect("redis-cli DBSIZE", "(integer) 4")


def version(network: Network, pages: dict[str, Page]) -> None:
    """All reports agree on the build, here in a cluster that is converted from one server."""
    nodes = [Node(network, pages) for _ in range(3)]
    shell, server = nodes[0].shell, nodes[0].server
    server.serve("env -u FERRICSTORE_CLUSTER_NODES bin/ferricstore start")
    shell.run("redis-cli -e SET day monday")
    server.interrupt()
    start_all(nodes)
    expect_service(nodes)

    line = shell.run(*pages["upgrading"].section("Releases"))
    number, commit = re.fullmatch(r"ferricstore (\S+) \(commit (\S+)\)", line).groups()
    for name, value in (("version", number), ("commit", commit)):
        shell.expect("redis-cli INFO", f"ferricstore_{name}:{value}\n")
        shell.expect(http_get("/metrics") + " | grep ^ferricstore_build_info", f'{name}="{value}"')
    assert builds(nodes[0]) == [[number, commit]] * 3


def builds(node: Node) -> list[list[str]]:
    rows = node.shell.run("bin/ferricstore cluster status | grep ^store@").splitlines()
    return [row.split()[2:4] for row in rows]


def upgrade(network: Network, pages: dict[str, Page]) -> None:
    [finalize] = pages["upgrading"].section("A cluster")
    if not PREVIOUS_RELEASE:
        finalize.skip_reason = "this checkout lacks the history of the previous release"
        return
    nodes = [Node(network, pages) for _ in range(3)]
    first = nodes[0]

    def restart(node: Node, release: pathlib.Path | str) -> None:
        node.stop()
        node.start(release)
        expect_service(nodes)

    start_all(nodes, PREVIOUS_RELEASE)
    first.shell.run("redis-cli -e SET day monday")
    nodes[2].lead()
    restart(first, RELEASE)
    assert builds(first)[1:] == [["0.1.0", "-"]] * 2
    first.shell.run(finalize, status=1)
    restart(first, PREVIOUS_RELEASE)

    for node in nodes:
        restart(node, RELEASE)
    first.shell.expect(http_get("/metrics"), "\nferricstore_cluster_version 2\n")
    first.shell.run(finalize)
    first.shell.poll(http_get("/metrics") + " | grep -x 'ferricstore_cluster_version 6'")
    expect_service(nodes)
    first.stop()
    first.server.expect(f"'{PREVIOUS_RELEASE}/bin/ferricstore' start", "cannot start", status=1)
