"""Compares PUBLISH on two groups between two releases. `scripts/bench messages` runs it."""

import argparse
import subprocess
import time
from collections import namedtuple
from statistics import median

from support import HOST, TIMEOUT_S, wait_until

from bench import GROUP_NODES, Cluster

# Random channels, so that half of the messages leave from another group than the one before.
PUBLISH = ["-r", "1000", "PUBLISH", "news:__rand_int__", "x" * 64]
SUBSCRIBERS = 2

Load = namedtuple("Load", "has_subscribers clients depth")
LOADS = [Load(has, *shape) for has in (False, True) for shape in ((1, 1), (48, 1), (48, 16))]
Run = namedtuple("Run", "cpu_us rate")


def subscribe(cluster):
    """Returns the subscribers' processes, once each receives messages."""

    def start(node):
        command = ["setpriv", "--pdeathsig", "KILL", "redis-cli", "-h", HOST, "-p", str(node.port)]
        return subprocess.Popen([*command, "PSUBSCRIBE", "news:*"], stdout=subprocess.DEVNULL)

    # The publishers use the first node. With followers, these are the other leader and one of them.
    nodes = [*cluster.new_nodes, cluster.nodes[0]][:SUBSCRIBERS]
    subscribers = [start(node) for node in nodes]
    wait_until("the subscribers listen", lambda: count_subscribers(cluster) == len(subscribers))
    return subscribers


def count_subscribers(cluster):
    client = cluster.nodes[0].client()
    return min(client("PUBLISH", f"news:{{{tag}}}", "") for tag in "ab")


def measure(cluster, load, messages):
    count = messages if load.clients > 1 else messages // 4
    sizes = ["-p", cluster.nodes[0].port, "-c", load.clients, "-P", load.depth, "-n", count]
    command = ["redis-benchmark", "-h", HOST, *map(str, sizes), *PUBLISH]
    cpu, began = cluster.cpu_seconds(), time.perf_counter()
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT_S)
    cpu, elapsed = cluster.cpu_seconds() - cpu, time.perf_counter() - began
    if count_subscribers(cluster) != load.has_subscribers * SUBSCRIBERS:
        raise SystemExit("a subscriber has been disconnected")
    return Run(cpu * 1e6 / count, count / elapsed)


def compare(clusters, load, options):
    runs = [[], []]
    for number in range(options.runs):
        # Each goes first in turn, so that a drift of the machine favors neither.
        for side in (number % 2, 1 - number % 2):
            runs[side].append(measure(clusters[side], load, options.messages))
    row = [load.has_subscribers * SUBSCRIBERS, load.clients, load.depth]
    for side in runs:
        figures = Run(*map(median, zip(*side)))
        row.append(f"{figures.cpu_us:.1f} µs, {figures.rate:,.0f}/s")
    for field in range(len(Run._fields)):
        ratios = [it[field] / baseline[field] for baseline, it in zip(*runs)]
        row.append(f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})")
    print(f"| {' | '.join(map(str, row))} |", flush=True)


def parse_options():
    parser = argparse.ArgumentParser()
    parser.add_argument("--server", required=True)
    parser.add_argument("--baseline", required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--messages", type=int, default=100_000)
    parser.add_argument("--group-nodes", type=int, default=GROUP_NODES)
    options = parser.parse_args()
    if min(options.runs, options.group_nodes) < 1 or options.messages < 1000:
        parser.error("it needs a run, a node and 1,000 messages")
    return options


def main():
    options = parse_options()
    clusters = []
    for name, server in (("baseline", options.baseline), ("this", options.server)):
        place = argparse.Namespace(server=server, directory=options.directory)
        clusters.append(Cluster(place, 2, name, options.group_nodes))
        clusters[-1].prepare([])
    print(f"Medians of {options.runs} paired runs: CPU time per message on all nodes, and rate.\n")
    heading = "Subscribers | Publishers | Pipeline | Baseline | This release"
    print(f"| {heading} | CPU ratio (range) | Rate ratio (range) |\n" + "|--:" * 7 + "|")
    subscribers = []
    for load in LOADS:
        if load.has_subscribers and not subscribers:
            subscribers = [it for cluster in clusters for it in subscribe(cluster)]
        compare(clusters, load, options)
    for process in subscribers + [node for cluster in clusters for node in cluster.nodes]:
        process.kill()


if __name__ == "__main__":
    main()
