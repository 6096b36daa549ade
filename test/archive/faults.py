"""The archive and the change feed of a cluster under faults: `scripts/check archive --faults`."""

import os
import pathlib
import shutil
import signal
import subprocess

import pytest
from archive.servers import leader_of, node_with, wait_for_archive
from support import Refused, launch_all, wait_until

GARBAGE = ("SET", "garbage", "x" * 1_000_000)


class Consumer:
    """A cursor of the change feed, and the values that were written after it."""

    def __init__(self, client):
        self.cursor, self.written = client("FERRICSTORE.CHANGES", "$")[0], []

    def write(self, client):
        self.written.append(str(len(self.written)))
        client("SET", "fed", self.written[-1])

    def expect_all(self, client):
        cursor, before, values = self.cursor, None, []
        while cursor != before:
            before = cursor
            cursor, events = client("FERRICSTORE.CHANGES", cursor, "MATCH", "fed")
            values += [event[-1] for event in events if event[1] == "set"]
        # Background work may repeat a state.
        assert list(dict.fromkeys(values)) == self.written, values

    def expect_from_archive(self, server, client):
        """For a cursor in the log's first segment."""

        def is_compacted():
            if not list(pathlib.Path(server.directory).glob("**/segment-000000000000")):
                return True
            client.pipeline([GARBAGE] * 4 + [("DEL", "garbage")])
            wait_for_archive(client)
            client("FERRICSTORE.MERGE", "NOW")
            return False

        wait_until("the first segment is compacted", is_compacted)
        self.expect_all(client)

    def expect_refusal(self, client):
        with pytest.raises(Refused, match="another history"):
            client("FERRICSTORE.CHANGES", self.cursor)


def control(node, *words):
    command = [node.program, "cluster", *words]
    done = subprocess.run(command, env=node.env, capture_output=True, timeout=600, check=False)
    return done.returncode == 0


def expect_restorable(site, archive, client, timelines):
    """The latest state is the store's, and no timeline has a gap."""
    digest = client("DEBUG", "DIGEST")
    wait_for_archive(client)
    listing = site.restore("--list", archive).stdout
    assert listing.count("timeline ") == listing.count("restorable") == timelines, listing
    server = site.server(site.restored(archive))
    assert server.launch().connect()("DEBUG", "DIGEST") == digest
    server.stop(signal.SIGKILL)
    shutil.rmtree(server.directory)


def snapshots_of(node):
    return node.output().count("installing a snapshot")


def fill_backlog(client):
    with pytest.raises(Refused, match="backlog is full"):
        for _ in range(50):
            client(*GARBAGE)


def refusal_of_writes(site):
    archive, service = f"{site.bucket}/refusing", int(os.environ["BUCKET_PID"])
    settings = {"archive_refuse_writes": "true", "archive_max_backlog": "4mb"}
    nodes = launch_all(site.nodes("xyz", archive=archive, **settings))
    for node in nodes:
        wait_for_archive(node.connect())
    os.kill(service, signal.SIGSTOP)
    try:
        fill_backlog(leader_of(nodes))
        victim = node_with(nodes, "ferricstore_cluster_role", "leader")
        victim.stop(signal.SIGKILL)
        nodes.remove(victim)
        client = leader_of(nodes)
        fill_backlog(client)
        assert client("STRLEN", "garbage") == 1_000_000 and client("DEL", "garbage") == 1
        client("FERRICSTORE.MERGE", "NOW")
    finally:
        os.kill(service, signal.SIGCONT)
    wait_until("writes resume", lambda: client(*GARBAGE))
    expect_restorable(site, archive, client, 1)
    for node in nodes:
        node.kill()


def feed_and_recovery(site):
    """The archiver fails over, receives a snapshot and is replaced. Then the majority is lost."""
    archive = f"{site.bucket}/faults"
    nodes = site.nodes("abc", archive=archive, feed_retention=0, archive_snapshot_interval=5)
    launch_all(nodes)
    client = leader_of(nodes)
    wait_for_archive(client)
    consumer = Consumer(client)
    consumer.write(client)

    victim = node_with(nodes, "ferricstore_cluster_role", "leader")
    consumer.expect_from_archive(victim, client)
    consumer.write(client)
    victim.stop(signal.SIGKILL)
    client = leader_of([node for node in nodes if node is not victim])
    consumer.write(client)
    victim.launch().connect()
    consumer.expect_from_archive(node_with(nodes, "ferricstore_cluster_role", "leader"), client)

    archiver = node_with(nodes, "archive_state", "archiving")
    others = [node for node in nodes if node is not archiver]
    wait_until("it follows", lambda: control(archiver, "transfer-leader", others[0].name))
    client, before = leader_of(others), snapshots_of(archiver)
    archiver.process.send_signal(signal.SIGSTOP)
    # More than the log that is kept for a node that is away.
    for _ in range(120):
        client.pipeline([GARBAGE] * 10)
    consumer.write(client)
    wait_for_archive(client)
    client("FERRICSTORE.MERGE", "NOW")
    archiver.process.send_signal(signal.SIGCONT)
    wait_until("the archiver has received a snapshot", lambda: snapshots_of(archiver) > before)
    consumer.write(client)
    wait_for_archive(archiver.connect())
    expect_restorable(site, archive, leader_of(nodes), 1)

    victim = node_with(nodes, "archive_state", "archiving")
    victim.stop(signal.SIGKILL)
    shutil.rmtree(victim.directory)
    others = [node for node in nodes if node is not victim]
    consumer.write(leader_of(others))
    victim.launch()
    wait_until("it is replaced", lambda: control(others[0], "replace", victim.name))
    wait_until("it leads", lambda: control(others[0], "transfer-leader", victim.name))
    client = leader_of([victim])
    consumer.write(client)
    consumer.expect_all(client)
    expect_restorable(site, archive, client, 1)

    for node in others:
        node.stop(signal.SIGKILL)
        shutil.rmtree(node.directory)
    wait_until("the cluster is recovered", lambda: control(victim, "recover", "--force"))
    client = victim.connect()
    consumer.expect_refusal(client)
    wait_for_archive(client)
    consumer = Consumer(client)
    others[0].launch()
    address = f"{others[0].name}:{others[0].env['FERRICSTORE_CLUSTER_PORT']}"
    wait_until("a node is added", lambda: control(victim, "add", address))
    # A recovered node refuses writes until then.
    wait_until("there is a second voter", lambda: client("DEL", "garbage") >= 0)
    consumer.write(client)
    consumer.expect_all(client)
    wait_for_archive(others[0].connect())
    expect_restorable(site, archive, client, 2)
