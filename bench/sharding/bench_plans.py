"""Times SLOT-STATS, and compares plans with their results. `scripts/bench plans` runs it."""

import argparse
import json
import random
import re
import subprocess
import time
from statistics import median

from bench_moves import MEBIBYTE, Ferric
from support import Client, encode, free_port

FILL = "for n = ARGV[1], ARGV[2] - 1 do redis.call('SET', 'key:' .. n, ARGV[3]) end"
BATCH = 5000
CALLS = 30
TAGS = 60


def reply_ms(client: Client, *arguments: object) -> float:
    """The time until the reply begins, which leaves out Python's parsing."""
    began = time.perf_counter()
    client.socket.sendall(encode(("CLUSTER", "SLOT-STATS", *arguments)))
    client.input.peek(1)
    elapsed = time.perf_counter() - began
    if not isinstance(reply := client.read(), list):
        raise SystemExit(f"SLOT-STATS has failed: {reply}")
    return 1000 * elapsed


def slot_stats(options: argparse.Namespace) -> None:
    port = free_port()
    ours = Ferric(options, "stats", 1, redis_cluster_port=port, max_memory=f"{options.budget}mb")
    for first in range(0, options.keys, BATCH):
        ours.client("EVAL", FILL, 0, first, min(first + BATCH, options.keys), "v" * 32)
    client = Client(port, timeout_s=3600)
    first_s = reply_ms(client, "SLOTSRANGE", 0, 0) / 1000
    print(f"| First `SLOT-STATS` on {options.keys:,} keys | {first_s:.1f} s | |")
    for query in ("SLOTSRANGE 0 0", "ORDERBY memory-bytes", "SLOTSRANGE 0 16383"):
        times = []
        for call in range(CALLS):
            ours.client("SET", f"key:{call}", query)
            times.append(reply_ms(client, *query.split()))
        print(f"| `{query}`, median and longest | {median(times):.1f}, {max(times):.1f} ms | 10 ms |")
    counted = sum(row[1][1] for row in client("CLUSTER", "SLOT-STATS", "SLOTSRANGE", 0, 16383))
    if counted != ours.client("DBSIZE"):
        raise SystemExit(f"the slots have {counted} keys")
    ours.nodes[0].kill()


def fill_skewed(client: Client, total_bytes: int) -> None:
    """Hash tags and values that differ a thousandfold in size, and small keys without a tag."""
    values = random.Random(1)
    shares = [1000 ** values.random() for _ in range(TAGS)]
    for tag, share in enumerate(shares):
        size = int(100 * 1000 ** values.random())
        count = 1 + int(0.9 * total_bytes * share / sum(shares)) // size
        for first in range(0, count, 200):
            commands = []
            for n in range(first, min(first + 200, count)):
                key = f"{{tenant{tag}}}"
                heads = [("SET", f"{key}{n}"), ("RPUSH", key), ("HSET", key, n)]
                commands.append((*heads[tag % 3], values.randbytes(size)))
            client.pipeline(commands)
    for first in range(0, total_bytes // 10 // 200, BATCH):
        client("EVAL", FILL, 0, first, first + BATCH, "v" * 140)


def plans(options: argparse.Namespace) -> None:
    ours = Ferric(options, "plans", 3, max_memory="128mb")
    fill_skewed(ours.client, options.mebibytes * MEBIBYTE)

    def cluster(*words: str) -> str:
        command = [options.server, "cluster", *words]
        return subprocess.check_output(command, env=ours.nodes[0].env, text=True)

    for added, command in ((1, "rebalance"), (2, "rebalance"), (None, "remove-group 1")):
        if added:
            ours.add_group(added)
        output = cluster(*command.split(), "--yes", "--rate", "0")
        planned = dict(re.findall(r"group (\d+) (\d+) MiB", output))
        groups = json.loads(cluster("status", "--json"))["groups"]
        pairs = [(planned.get(str(it["id"])), it["bytes"] // MEBIBYTE) for it in groups]
        error = max(abs(int(plan) / result - 1) for plan, result in pairs if plan)
        sizes = ", ".join(str(result) for _, result in pairs)
        print(f"| Error of the plan of `{command}` to {sizes} MiB | {100 * error:.1f} % | 10 % |")
        if added and "no move" not in cluster("rebalance", "--dry-run"):
            raise SystemExit("a second rebalance would move slots")
    for node in ours.nodes:
        node.kill()


def main() -> None:
    parser = argparse.ArgumentParser()
    for name in ("--server", "--directory"):
        parser.add_argument(name, required=True)
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--budget", type=int, default=2048)
    parser.add_argument("--mebibytes", type=int, default=400)
    options = parser.parse_args()
    print("| Measurement | Result | Target |\n|---|--:|--:|")
    if options.keys:
        slot_stats(options)
    if options.mebibytes:
        plans(options)


if __name__ == "__main__":
    main()
