"""A cluster with the cloud tier and an archive, on disks that are smaller than its data.

Run by `scripts/check archive --small-disks`, in a mount namespace of its own.
"""

import os
import pathlib
import random
import shutil
import signal
import subprocess

import pytest
from archive.servers import leader_of, node_with, wait_for_archive
from support import Client, Refused, free_port, run, seed, wait_until

DISK_MIB, LIMIT_MIB = 80, 64
KEYS, VALUE = 8000, 32_000
BATCH = 100
ARCHIVE = "s3://test/small"


def value(key, version):
    return random.Random(f"{seed()}.{key}.{version}").randbytes(VALUE)


def remote_mib(node):
    return int(Client(node.port).info()["cloud_tier_remote_bytes"]) >> 20


def restore(node, *options):
    command = [node.program, "restore", ARCHIVE, node.directory, *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)


class Scenario:
    def __init__(self, make_cluster):
        self.make_cluster = make_cluster
        self.versions = {}

    def cluster(self):
        nodes = self.make_cluster(
            archive=ARCHIVE,
            archive_shutdown_timeout=20,
            cloud_tier_local_limit=f"{LIMIT_MIB}mb",
            cloud_tier_timeout=20_000,
            max_memory="64mb",
        )
        for node in nodes:
            node.configure(health_port=free_port())
            os.mkdir(node.directory)
            run("mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", node.directory)
        return nodes

    def write(self, client, keys, version):
        client.pipeline([("SET", f"k{key}", value(key, version)) for key in keys])
        client.pipeline([("HSET", "hash", key, version) for key in keys])
        self.versions.update(dict.fromkeys(keys, version))

    def load(self, nodes, keys, version):
        client = nodes[0].connect()
        for first in range(0, len(keys), BATCH):
            self.write(client, keys[first : first + BATCH], version)
            # The archive would get a gap if its backlog filled the disk.
            if first % (5 * BATCH) == 0:
                wait_for_archive(leader_of(nodes))

    def verify(self, client):
        keys = sorted(self.versions)
        for first in range(0, len(keys), BATCH):
            batch = keys[first : first + BATCH]
            for key, found in zip(batch, client.pipeline([("GET", f"k{key}") for key in batch])):
                assert found.encode("latin-1") == value(key, self.versions[key]), key
        assert client("HMGET", "hash", *keys) == [str(self.versions[key]) for key in keys]
        assert client("DBSIZE") == len(keys) + 1

    def lead(self, nodes, node):
        """Makes a node the leader, so that it serves from its own prefix, and reads everything."""
        node.tool("cluster", "transfer-leader", node.name, timeout_s=600)
        assert node_with(nodes, "ferricstore_cluster_role", "leader") is node
        self.verify(node.connect())

    def outage(self, nodes):
        """Every node applies writes that replace remote values while the bucket hangs."""
        client, minio = leader_of(nodes), int(os.environ["BUCKET_PID"])
        os.kill(minio, signal.SIGSTOP)
        try:
            self.write(client, range(0, KEYS, 80), 1)
            for key in range(1, KEYS, 80):
                assert client("DEL", f"k{key}") == 1
                del self.versions[key]
            assert client("WAIT", 2, 60_000) == 2
            with pytest.raises(Refused, match="^TRYAGAIN"):
                client("GET", "k2")
        finally:
            os.kill(minio, signal.SIGCONT)
        # The failed download is remembered for a moment, also if the bucket never counted as down.
        wait_until("the value can be read again", lambda: client("GET", "k2"))
        for node in nodes:
            client = Client(node.port)
            wait_until("the outage ends", lambda it=client: it.info()["cloud_tier_state"] == "ok")
            assert client.info()["damaged_keys"] == "0"

    def replace(self, nodes, node):
        node.stop(signal.SIGKILL)
        for path in pathlib.Path(node.directory).iterdir():
            (shutil.rmtree if path.is_dir() else os.remove)(path)
        node.launch()
        other = nodes[nodes.index(node) - 1]
        other.connect()
        other.tool("cluster", "replace", node.name, timeout_s=600)

    def run(self):
        nodes = [node.launch() for node in self.cluster()]
        self.load(nodes, range(KEYS), 0)
        assert all(remote_mib(node) > DISK_MIB for node in nodes)
        self.outage(nodes)
        self.lead(nodes, nodes[1])

        self.replace(nodes, nodes[2])
        self.load(nodes, range(2, KEYS, 4), 2)
        self.lead(nodes, nodes[2])

        wait_for_archive(leader_of(nodes))
        for node in nodes:
            node.stop(signal.SIGKILL)
        nodes = self.cluster()
        refused = restore(nodes[0])
        assert refused.returncode == 2 and "local limit" in refused.stderr, refused
        limit = ("--local-limit", f"{LIMIT_MIB}mb", "--verify")
        restored = restore(nodes[0], *limit)
        assert restored.returncode == 0, restored
        for node in nodes:
            node.launch()
        self.verify(nodes[0].connect())
        # WAIT would count learners too, which cannot take the leadership.
        wait_until("all three nodes vote", lambda: all(it.metric("cluster_ready") for it in nodes))
        nodes[2].connect()
        self.lead(nodes, nodes[2])
        assert Client(nodes[0].port).info()["cloud_tier_foreign_segments"] == "0"
