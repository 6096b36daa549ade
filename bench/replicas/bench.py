"""The program of `scripts/bench replicas`, which describes its options."""

import argparse
import contextlib
import os
import random
import shutil
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

from migration.servers import Node
from replicas.replica import Replica, count
from support import HOST, cpu_seconds, encode, wait_until

KEYS = 100_000
VALUE = "v" * 100
RANDOM = "__rand_int__"
# Each command with its pipeline's depth.
LOADS = [
    (f"SET key:{RANDOM} {VALUE}", 1),
    (f"SET key:{RANDOM} {VALUE}", 16),
    (f"HSET hash:{RANDOM} field {VALUE}", 16),
    (f"LPUSH list {RANDOM}", 16),
    (f"XADD stream MAXLEN ~ 10000 * field {VALUE}", 16),
]
TICKS_A_SECOND = 200
PUSHES = 20_000


@contextlib.contextmanager
def source(
    options: argparse.Namespace, memory: str = "1gb"
) -> Iterator[tuple[Node, Callable[[], Replica]]]:
    """A new server, and a function that gives it a replica."""
    with contextlib.ExitStack() as stack:
        directory = tempfile.mkdtemp(dir=options.directory)
        node = Node(directory, options.server, memory)
        stack.callback(shutil.rmtree, directory)
        stack.callback(node.kill)
        node.launch().connect()

        def attach() -> Replica:
            node.client()("CONFIG", "SET", "serve-replicas", "yes")
            replica = Replica(directory, options.replica, node).launch()
            stack.callback(replica.kill)
            replica.catch_up()
            return replica

        yield node, attach


def saturate(
    node: Node, load: tuple[str, int], seconds: int, settle: Callable[[], None]
) -> tuple[float, float]:
    """Writes a second from 50 clients, and the server's microseconds of CPU for each."""
    client = node.client()
    pid = client.info("server")["process_id"]
    words = ["-h", HOST, "-p", node.port, "-P", load[1], "-r", KEYS, "-n", 2_000_000_000]
    command = ["timeout", seconds, "redis-benchmark", *words, *load[0].split()]
    client("CONFIG", "RESETSTAT")
    before = cpu_seconds(pid)
    subprocess.run(list(map(str, command)), stdout=subprocess.DEVNULL, check=False)
    writes = int(client.info("stats")["total_commands_processed"])
    settle()
    return writes / seconds, (cpu_seconds(pid) - before) * 1e6 / writes


def lag(node: Node, replica: Replica, command: str, rate: float, seconds: int) -> str:
    """From a write's reply until the replica shows it, while commands arrive at this rate."""
    numbers = random.Random(1)
    per_tick = max(1, int(rate / TICKS_A_SECOND))
    lines = [command.replace(RANDOM, f"{numbers.randrange(KEYS):012}") for _ in range(KEYS)]
    encoded = [encode(line.split()) for line in lines]
    ticks = [b"".join(encoded[at : at + per_tick]) for at in range(0, KEYS - per_tick, per_tick)]
    client, copy, load = node.client(), replica.client(), node.client()
    began, lags = time.monotonic(), []

    def send() -> None:
        load.socket.sendall(encode(["CLIENT", "REPLY", "OFF"]))
        for tick in range(seconds * TICKS_A_SECOND):
            time.sleep(max(0, began + tick / TICKS_A_SECOND - time.monotonic()))
            load.socket.sendall(ticks[tick % len(ticks)])
        load("CLIENT", "REPLY", "ON")

    sender = threading.Thread(target=send, daemon=True)
    sender.start()
    while sender.is_alive():
        marker = str(client("INCR", "marker"))
        written = time.monotonic()
        wait_until("the replica has it", lambda it=marker: copy("GET", "marker") == it, 0.002)
        lags.append((time.monotonic() - written) * 1000)
        time.sleep(0.05)
    reached = per_tick * TICKS_A_SECOND * seconds / (time.monotonic() - began)
    return f"{reached:,.0f} | {statistics.median(lags):.0f} / {max(lags):.0f}"


def measure_load(options: argparse.Namespace, load: tuple[str, int]) -> None:
    with source(options) as (node, _):
        capacity, alone = saturate(node, load, options.seconds, lambda: None)
    with source(options) as (node, attach):
        replica = attach()
        _, followed = saturate(node, load, options.seconds, replica.catch_up)
        lags = lag(node, replica, load[0], capacity / 2, options.seconds)
        note = " (dropped)" if count(node, "dropped") else ""
    cpu = f"{alone:.2f} | {followed:.2f} | {followed / alone - 1:+.0%}{note}"
    print(f"| {load[0].split()[0]}, {load[1]} | {capacity:,.0f} | {cpu} | {lags} |", flush=True)


def measure_pushes(options: argparse.Namespace) -> None:
    with source(options) as (node, attach):
        client, replica = node.client(), attach()
        for length in (1000, options.long_list):
            client("DEL", "list")
            for _ in range(length // 1000):
                client("RPUSH", "list", *["x" * 20] * 1000)
            replica.catch_up()
            before = int(replica.status()["offset"])
            for _ in range(PUSHES // 100):
                client.pipeline([("RPUSH", "list", "x" * 20), ("LPOP", "list")] * 100)
            replica.catch_up()
            sent = (int(replica.status()["offset"]) - before) / PUSHES
            print(f"| A push and a pop on a list of {length:,} | {sent:.0f} bytes |", flush=True)


def measure_memory(options: argparse.Namespace) -> None:
    with source(options, f"{options.budget_mib}mb") as (node, attach):
        client, values = node.client(), random.Random(1)
        for mib in range(options.budget_mib * options.times):
            client.pipeline([("SET", f"{mib}:{n}", values.randbytes(4000)) for n in range(262)])
        before, began = node.peak_memory_mib(), time.monotonic()
        attach()
        print(
            f"| A full sync of {options.times} times a budget of {options.budget_mib} MiB | "
            f"{time.monotonic() - began:.1f} s, and a peak of {node.peak_memory_mib()} MiB "
            f"resident ({before} MiB before) |"
        )


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench replicas")
    parser.add_argument("--server", required=True, type=os.path.abspath)
    parser.add_argument("--directory", required=True, type=os.path.abspath)
    parser.add_argument("--replica", default="redis-server")
    for name, default in {"seconds": 8, "long-list": 10**6, "budget-mib": 256, "times": 10}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    print("| command, pipeline | capacity, writes/s | CPU, µs | with a replica | more ", end="")
    print("| paced writes/s | lag, ms: median / highest |\n|---|" + "---:|" * 6, flush=True)
    for load in LOADS:
        measure_load(options, load)
    print("\n| Measurement | Result |\n|---|--:|")
    measure_pushes(options)
    measure_memory(options)


main()
