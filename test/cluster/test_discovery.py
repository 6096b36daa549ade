"""Tests clients in Redis Cluster and Sentinel mode. Unmodified redis-py, ioredis, node-redis,
valkey-glide and redis-cli use one server, and then three nodes while leadership is transferred
and nodes are killed. test/cluster/README.md describes what the clients do.

  scripts/check discovery              three rounds of faults
  scripts/check discovery --rounds N
  scripts/check discovery --short      one transfer and one kill, and no single server

Exits with status 77 if a client cannot be installed. After a failure, logs and data are kept.
"""

import re
import subprocess

import pytest
from support import (
    HOST,
    TIMEOUT_S,
    await_leader,
    await_ready,
    clients,
    free_port,
    run,
    wait_until,
)
from support.machine import positive

PASSWORD = "discovery"
PYTHON, NODE = (f"test/cluster/discovery_{it}/run" for it in ("python", "node"))
LIBRARIES = ("py", "ioredis", "node-redis")
CLIENTS = [f"{it}-{mode}" for it in LIBRARIES for mode in ("cluster", "sentinel")]
CLIENTS += ["glide-cluster"]


def pytest_addoption(parser):
    parser.addoption("--rounds", type=positive, default=3)
    parser.addoption("--short", action="store_true")


@pytest.fixture(autouse=True)
def libraries(monkeypatch):
    clients.install(PYTHON, NODE)
    monkeypatch.setenv("STORE_PASSWORD", PASSWORD)
    monkeypatch.setenv("REDISCLI_AUTH", PASSWORD)


def ports(nodes, name):
    return " ".join(node.setting(f"{name}_port") for node in nodes)


def launch(nodes):
    for number, node in enumerate(nodes, 1):
        names = ("health_port", "redis_cluster_port", "sentinel_port", "sentinel_data_port")
        node.configure(**{name: free_port() for name in names})
        node.configure(password=PASSWORD, availability_zone=f"zone-{number}")
        node.launch()
    await_ready(nodes)
    return nodes


def cli(*words):
    """What redis-cli prints, or None if it fails."""
    command = ["redis-cli", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    return done.stdout.split() if done.returncode == 0 else None


def await_agreement(nodes):
    """Waits until all nodes that run name the leader, and redis-cli works with each."""

    def agrees(node, leader):
        port = node.setting("redis_cluster_port")
        question = ("sentinel", "get-master-addr-by-name", "mymaster")
        address = [HOST, leader.setting("sentinel_data_port")]
        return (
            cli("-p", node.setting("sentinel_port"), *question) == address
            and cli("-c", "-p", port, "set", "cli", port) == ["OK"]
            and cli("--cluster", "check", f"{HOST}:{port}")
        )

    def common_leader():
        leader = await_leader(nodes)
        return all(agrees(it, leader) for it in nodes if it.process.poll() is None) and leader

    return wait_until("all nodes name the leader", common_leader)


def start_clients(nodes, directory):
    variables = {"CLUSTER_PORTS": ports(nodes, "redis_cluster")}
    variables["SENTINEL_PORTS"] = ports(nodes, "sentinel")
    return clients.Stages(directory, CLIENTS, PYTHON, NODE, **variables)


def transfer(old, new, log):
    """The Sentinel of the old leader must tell its subscribers."""
    subscribe = ("-p", old.setting("sentinel_port"), "subscribe", "+switch-master")
    events = clients.start(log, "stdbuf", "-oL", "redis-cli", *subscribe)
    wait_until("redis-cli has subscribed", lambda: "switch-master" in events.output())
    old.tool("cluster", "transfer-leader", new.name)
    event = rf"(?m)^mymaster {HOST} \d+ {HOST} {new.setting('sentinel_data_port')}$"
    wait_until("+switch-master is published", lambda: re.search(event, events.output()))
    events.kill()


@pytest.mark.not_with("short")
def test_clients_use_a_single_server(server, tmp_path):
    nodes = launch([server()])
    stages = start_clients(nodes, tmp_path)
    await_agreement(nodes)
    stages.complete("1-nodes")
    stages.finish()


def test_clients_follow_transfers_and_kills(cluster, options, tmp_path):
    def complete(stage):
        leader = await_agreement(nodes)
        stages.complete(stage)
        return leader

    def kill(node, stage):
        """The clients must recover while it is down."""
        node.kill()
        complete(f"killed-{stage}")
        await_ready([node.launch()])
        return complete(f"restarted-{stage}")

    def next_to(node):
        return nodes[(nodes.index(node) + 1) % len(nodes)]

    nodes = launch(cluster())
    await_agreement(nodes)
    print(run("env", f"CLUSTER_PORTS={ports(nodes, 'redis_cluster')}", NODE, "zones.js"))
    stages = start_clients(nodes, tmp_path)
    leader = complete("3-nodes")
    for number in range(1 if options.short else options.rounds):
        transfer(leader, next_to(leader), tmp_path / f"events{number}")
        leader = kill(complete(f"transfer-{number}"), f"leader-{number}")
        if not options.short:
            leader = kill(next_to(leader), f"follower-{number}")
    stages.finish()
