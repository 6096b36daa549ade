"""Compares the cost of writes to two groups with that to one. `scripts/bench sharding` runs it."""

import argparse
import random
import socket
import subprocess
import time
from collections import namedtuple
from pathlib import Path
from statistics import median

from load import SLOTS, VALUE, Writer, drive, plan
from support import (
    HOST,
    TIMEOUT_S,
    Server,
    cpu_seconds,
    form_cluster,
    free_port,
    wait_until,
)

GROUP_NODES = 3
# The load must not look like the leader's death.
ELECTION_MS = 5000
KEYS_PER_PIPELINE = 1000

# `entry` is where clients connect: the `owner` of each key, the `leaders`, or all `nodes`.
Load = namedtuple("Load", "name entry depth target")
LOADS = [
    Load("Redis Cluster clients", "owner", 1, 1.2),
    Load("Redis Cluster clients", "owner", 16, 1.2),
    Load("ordinary clients of the leaders", "leaders", 16, 1.7),
    Load("ordinary clients of all nodes", "nodes", 16, 1.7),
]
Run = namedtuple("Run", "cpu_us rate p99_ms")


def setting(server, name):
    return server.env[f"FERRICSTORE_{name}"]


def listing(server):
    return f"{setting(server, 'NODE_NAME')}:{setting(server, 'CLUSTER_PORT')}"


def operate(server, *arguments):
    command = [server.program, "cluster", *arguments]
    subprocess.run(
        command, env=server.env, stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT_S
    )


class Cluster:
    """One group, or two with half of the slots each. The first node of each group leads."""

    def __init__(self, options, groups, name="", size=GROUP_NODES):
        def create(number):
            directory = f"{options.directory}/{name}{groups}-{number}"
            ports = {"redis_cluster_port": free_port()}
            return Server(options.server, directory, election_ms=ELECTION_MS, **ports)

        self.nodes = form_cluster([create(number) for number in range(groups * size)])
        self.leaders, first = self.nodes[::size], self.nodes[:size]
        self.new_nodes = self.nodes[size:]
        for node in first:
            node.configure(cluster_nodes=",".join(map(listing, first)))
        for node in self.nodes:
            node.launch()

    def prepare(self, keys):
        client = self.nodes[0].connect()
        if new := self.new_nodes:
            for node in new:
                wait_until(f"{node.directory} has booted", lambda it=node: has_booted(it))
            slots = f"{SLOTS // 2}-{SLOTS - 1}"
            operate(self.nodes[0], "split", "--yes", "--slots", slots, *map(listing, new))
        for node in self.nodes:
            node.connect()
        for node in self.leaders:
            operate(node, "transfer-leader", setting(node, "NODE_NAME"))
        for first in range(0, len(keys), KEYS_PER_PIPELINE):
            client.pipeline([("SET", it, VALUE) for it in keys[first : first + KEYS_PER_PIPELINE]])

    def writers(self, load, keys, count):
        def ports(client):
            if load.entry == "owner":
                return [int(setting(node, "REDIS_CLUSTER_PORT")) for node in self.leaders]
            nodes = self.leaders if load.entry == "leaders" else self.nodes
            return [nodes[client % len(nodes)].port]

        return [Writer(plan(keys[it::count], load.depth, ports(it))) for it in range(count)]

    def cpu_seconds(self):
        return sum(cpu_seconds(node.process.pid) for node in self.nodes)

    def measure(self, writers, depth, seconds):
        cpu, began = self.cpu_seconds(), time.perf_counter()
        latencies = sorted(drive(writers, seconds))
        cpu, elapsed = self.cpu_seconds() - cpu, time.perf_counter() - began
        writes = len(latencies) * depth
        p99 = latencies[len(latencies) * 99 // 100]
        return Run(cpu * 1e6 / writes, writes / elapsed, p99 * 1e3)

    def resident_mebibytes(self):
        def of(node):
            lines = Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
            return next(int(it.split()[1]) for it in lines if it.startswith("VmRSS:")) / 1024

        return [of(node) for node in self.nodes]


def has_booted(node):
    """A node without data serves no clients, but has its port for peers."""
    with socket.create_connection((HOST, int(setting(node, "CLUSTER_PORT"))), TIMEOUT_S):
        return True


def compare(clusters, load, keys, options):
    """Two groups get the same clients as one, and then as many for each group."""
    one, two = clusters
    sides = [(one, options.clients), (two, options.clients), (two, 2 * options.clients)]
    writers = [cluster.writers(load, keys, clients) for cluster, clients in sides]
    runs = [[] for _ in sides]
    for number in range(options.runs):
        # Each goes first in turn, so that a drift of the machine favors none.
        for side in ((number + it) % len(sides) for it in range(len(sides))):
            runs[side].append(sides[side][0].measure(writers[side], load.depth, options.seconds))
    row = [load.name, load.depth, load.target]
    for side in runs:
        figures = Run(*map(median, zip(*side)))
        row.append(f"{figures.cpu_us:.1f} µs, {figures.rate:,.0f}/s, {figures.p99_ms:.1f} ms")
        if side is not runs[0]:
            ratios = [it.cpu_us / first.cpu_us for first, it in zip(runs[0], side)]
            verdict = "met" if median(ratios) <= load.target else "MISSED"
            row.append(f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f}): {verdict}")
    print(f"| {' | '.join(map(str, row))} |", flush=True)


def parse_options():
    parser = argparse.ArgumentParser()
    parser.add_argument("--server", required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--clients", type=int, default=48)
    parser.add_argument("--keys", type=int, default=100_000)
    options = parser.parse_args()
    depth = max(load.depth for load in LOADS)
    if min(options.runs, options.clients) < 1 or options.keys < 2 * options.clients * depth:
        parser.error(f"it needs a run, a client, and {2 * depth} keys for each client")
    return options


def main():
    options = parse_options()
    keys = [b"bench:key:%012d" % number for number in range(options.keys)]
    random.Random(1).shuffle(keys)
    clusters = [Cluster(options, groups) for groups in (1, 2)]
    for cluster in clusters:
        cluster.prepare(keys)
    print(f"SET of {len(VALUE)} bytes, {options.clients} clients, {options.runs} paired runs.")
    print("Medians of the CPU time per write on all nodes, the rate, and a pipeline's p99.\n")
    heading = "Clients | Pipeline | Target | One group | Two groups | CPU ratio (range)"
    print(f"| {heading} | Two groups, twice the clients | CPU ratio (range) |")
    print("|---" + "|--:" * 7 + "|")
    for load in LOADS:
        compare(clusters, load, keys, options)
    print()
    for name, cluster in zip(("One group", "Two groups"), clusters):
        sizes = cluster.resident_mebibytes()
        print(f"{name}: {sum(sizes):.0f} MiB resident, at most {max(sizes):.0f} MiB on a node")
    for node in (node for cluster in clusters for node in cluster.nodes):
        node.kill()


if __name__ == "__main__":
    main()
