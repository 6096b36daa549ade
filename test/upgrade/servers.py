"""Servers and clusters that can be restarted with another release."""

import os
import re
import shutil
import struct
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from releases import Release
from support import (
    TIMEOUT_S,
    Server,
    await_leader,
    await_ready,
    form_cluster,
    free_port,
    run,
    wait_until,
)

PASSWORD = "made-up-for-upgrades"
# With a page size, every longer collection gets pages, in the releases that have them.
DEFAULT_SETTINGS = {"password": PASSWORD, "shard_count": 2, "max_memory": "64mb", "page_size": 4096}
POLL_INTERVAL_S = 0.1


class Node(Server):
    """A single server, or a node of a cluster."""

    password = PASSWORD

    def __init__(self, release: Release, directory: Path, **settings: object) -> None:
        self.release = release
        self.log_start = 0
        settings = {**DEFAULT_SETTINGS, "health_port": free_port(), **settings}
        super().__init__(release.program, directory, **settings)
        # An old release that refuses to start would leave a dump in the checkout.
        self.env["ERL_CRASH_DUMP_SECONDS"] = "0"

    def launch_as(self, release: Release) -> "Node":
        self.release = release
        self.command = [release.program, "start"]
        self.log_start = os.path.getsize(self.log) if os.path.exists(self.log) else 0
        return self.launch()

    def output(self) -> str:
        """What it has logged since its last start."""
        return Path(self.log).read_bytes()[self.log_start :].decode(errors="replace")

    def expect_refusal(self, release: Release, reason: str) -> None:
        status = self.launch_as(release).process.wait(TIMEOUT_S)
        assert status != 0 and re.search(reason, self.output()), (status, self.output())

    def run(self, *arguments: object, release: Release | None = None, status: int = 0) -> str:
        """Runs bin/ferricstore with this server's settings, and returns all its output."""
        return run((release or self.release).program, *arguments, env=self.env, status=status)

    def await_ready(self) -> None:
        await_ready([self])

    def await_info(self, name: str, value: str) -> None:
        client = self.connect()
        what = f"{self.directory} shows {name}:{value}"
        wait_until(what, lambda: client.info().get(name) == value, POLL_INTERVAL_S)

    def replace_data(self, backup: Path | None = None) -> None:
        shutil.rmtree(self.directory, ignore_errors=True)
        if backup:
            shutil.copytree(backup, self.directory)


class Cluster:
    def __init__(self, nodes: list[Node]) -> None:
        self.nodes: list[Node] = form_cluster(nodes)

    def start(self, release: Release) -> None:
        for node in self.nodes:
            node.launch_as(release)
        self.await_ready()

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def await_ready(self) -> None:
        await_ready(self.nodes)

    def leader(self) -> Node:
        return await_leader(self.nodes)

    def followers_first(self) -> list[Node]:
        leader = self.leader()
        return sorted(self.nodes, key=lambda node: node is leader)

    def await_caught_up(self, node: Node) -> None:
        """A node of release 1eb4713 is ready before it has caught up."""
        node.await_ready()
        frames = self.leader().metric("cluster_frames_total")
        what = f"{node.directory} has {frames} frames"
        wait_until(what, lambda: node.metric("cluster_frames_total") >= frames, POLL_INTERVAL_S)

    def restart(self, node: Node, release: Release) -> None:
        """Steps 2 and 3 of the manual's procedure."""
        node.stop()
        assert node.process.returncode == 0, f"the server has not stopped cleanly; see {node.log}"
        self.await_caught_up(node.launch_as(release))

    def roll_to(self, release: Release) -> None:
        for node in self.followers_first():
            self.restart(node, release)

    def describe(self) -> str:
        leader = self.leader()
        return " ".join(node.release.name + "*" * (node is leader) for node in self.nodes)


@dataclass
class Upgrade:
    """What a scene has: two releases, a directory, and loads that end with the scene."""

    old: Release
    new: Release
    directory: Path
    cleanup: ExitStack = field(default_factory=ExitStack)

    @property
    def raises_format(self) -> bool:
        return self.old.disk_format < self.new.disk_format

    @property
    def raises_version(self) -> bool:
        return self.old.cluster_version < self.new.cluster_version

    def server(self, name: str, **settings: object) -> Node:
        return Node(self.old, self.directory / name, **settings)

    def cluster(self, name: str = "node", **settings: object) -> Cluster:
        return Cluster([self.server(f"{name}{number}", **settings) for number in (1, 2, 3)])


def disk_format(store: Path) -> int:
    """The field `ver` of native/engine/FORMAT.md."""
    return struct.unpack_from("<I", (store / "STORE").read_bytes(), 12)[0]
