"""Compares a move of slots with Valkey's, and with a split of 0.3.0: `scripts/bench moves`."""

import argparse
import json
import os
import random
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from load import SLOTS, Writer, drive, plan, slot_of
from support import (
    HOST,
    Process,
    Server,
    cpu_seconds,
    form_cluster,
    free_port,
    wait_until,
)

from bench import has_booted, listing, operate

MEBIBYTE = 1 << 20
FIRST, LAST = SLOTS // 2, SLOTS - 1
# Its slot is 15495.
MOVING_KEY = "{a}probe"
VALUE_BYTES = 1000
COLD_VALUE_BYTES = (1000, 20_000, 1_000_000)
BATCH = 500
POLL_S = 0.005


class Ferric:
    """Groups of one node. The nodes after the first wait to be added."""

    def __init__(self, options, name, count, server=None, **settings):
        directories = [f"{options.directory}/{name}{number}" for number in range(count)]
        server = server or options.server
        self.nodes = form_cluster([Server(server, it, **settings) for it in directories])
        for node in self.nodes:
            listed = dict.fromkeys(map(listing, (self.nodes[0], node)))
            node.configure(cluster_nodes=",".join(listed))
            node.launch()
        self.client, self.owner = self.nodes[0].connect(), 0
        for node in self.nodes[1:]:
            wait_until(f"{node.directory} has booted", lambda it=node: has_booted(it))

    def add_group(self, number):
        operate(self.nodes[0], "add-group", "--yes", listing(self.nodes[number]))

    def slots_of_first(self):
        return self.client("FERRICSTORE.GROUP", "LIST")[0][3]

    def hand_over(self, *arguments):
        """Returns the seconds from the plan to the handover, and waits for the trim."""
        before, node = self.slots_of_first(), self.nodes[0]
        command = [node.program, "cluster", *map(str, arguments), "--slots", f"{FIRST}-{LAST}"]
        with subprocess.Popen([*command, "--yes"], env=node.env, stdout=subprocess.PIPE) as run:
            next(line for line in run.stdout if b" MiB" in line)
            began = time.perf_counter()
            wait_until("the handover", lambda: self.slots_of_first() != before, POLL_S)
            self.moving = (began, time.perf_counter())
            run.communicate()
        if run.returncode != 0:
            raise SystemExit(f"{command} has failed")
        return self.moving[1] - began

    def move(self):
        self.owner = 1 - self.owner
        return self.hand_over("move", "--to", self.owner)


class Valkey:
    """Two masters that sync every write."""

    def __init__(self, options):
        self.nodes = [Process(f"{options.directory}/valkey{number}") for number in range(2)]
        bus_ports = [free_port() for _ in self.nodes]
        for node, bus_port in zip(self.nodes, bus_ports):
            os.makedirs(node.directory)
            node.command = [options.valkey, "--bind", HOST, "--port", node.port, "--save", ""]
            node.command += ["--dir", node.directory, "--cluster-enabled", "yes"]
            node.command += ["--cluster-port", bus_port, "--cluster-allow-replica-migration", "no"]
            node.command += ["--appendonly", "yes", "--appendfsync", "always"]
        self.clients = [node.launch().connect() for node in self.nodes]
        self.client, self.owner = self.clients[0], 0
        self.client("CLUSTER", "ADDSLOTSRANGE", 0, LAST)
        self.client("CLUSTER", "MEET", HOST, self.nodes[1].port, bus_ports[1])
        for client in self.clients:
            wait_until("they have met", lambda it=client: "state:ok" in it("CLUSTER", "INFO"))

    def move(self):
        source, target = self.clients[self.owner], self.clients[1 - self.owner]
        self.owner, name = 1 - self.owner, target("CLUSTER", "MYID")
        began = time.perf_counter()
        source("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", FIRST, LAST, "NODE", name)
        wait_until("the handover", lambda: target("EXISTS", MOVING_KEY) + 1, POLL_S)
        elapsed = time.perf_counter() - began
        wait_until("the source is empty", lambda: source("DBSIZE") == 0)
        return elapsed


def keys_in(slots, count):
    names = (b"bench:key:%012d" % number for number in range(count * SLOTS))
    return [key for key, _ in zip(filter(lambda it: slot_of(it) in slots, names), range(count))]


def fill(client, keys, value_bytes=VALUE_BYTES):
    values = random.Random(1)
    step = max(BATCH * VALUE_BYTES // value_bytes, 1)
    for first in range(0, len(keys), step):
        batch = keys[first : first + step]
        client.pipeline([("SET", key, values.randbytes(value_bytes)) for key in batch])


def measure(cluster, action, mebibytes):
    """Returns MiB a second, and the CPU seconds of all nodes for each GiB, with the trim."""

    def used():
        return sum(cpu_seconds(node.process.pid) for node in cluster.nodes)

    before, seconds = used(), action()
    return mebibytes / seconds, (used() - before) * 1024 / mebibytes


def spread(values):
    return f"{median(values):.2f} ({min(values):.2f}–{max(values):.2f})"


def report(name, runs):
    rates, times = zip(*runs)
    print(f"| {name} | {median(rates):.0f} MiB/s, {median(times):.1f} CPU s per GiB | |")


def longest_wait_ms(cluster, command, action):
    """Repeats a write during the action. Any error ends the benchmark."""
    client, longest = cluster.nodes[0].client(), 0.0
    with ThreadPoolExecutor() as pool:
        running = pool.submit(action)
        while not running.done():
            began = time.perf_counter()
            client(*command())
            longest = max(longest, time.perf_counter() - began)
        running.result()
    return longest * 1e3


def share_of_throughput(cluster):
    """What writers to other slots of the first group keep during a move, and its seconds."""
    keys, port = keys_in(range(FIRST), 4096), cluster.nodes[0].port
    writers = [Writer(plan(keys[it::16], 16, [port])) for it in range(16)]

    def sample():
        began, count = time.perf_counter(), len(drive(writers, 0.1))
        return began, count / (time.perf_counter() - began)

    usual, during = [sample()[1] for _ in range(10)], []
    with ThreadPoolExecutor() as pool:
        running = pool.submit(cluster.move)
        while not running.done():
            during.append(sample())
        seconds = running.result()
    during = [rate for began, rate in during if cluster.moving[0] <= began < cluster.moving[1]]
    return (sum(during) / len(during)) / (sum(usual) / len(usual)), seconds


def small_keys(options, keys):
    ours, theirs = Ferric(options, "small", 2), Valkey(options)
    ours.add_group(1)
    for cluster in (ours, theirs):
        fill(cluster.client, keys)
    pairs = [
        [measure(it, it.move, options.mebibytes) for it in (ours, theirs)]
        for _ in range(options.runs)
    ]
    for node in theirs.nodes:
        node.kill()
    for name, runs in zip(("A move", "Valkey's migration"), zip(*pairs)):
        report(name, runs)
    print(f"| Ratio of their rates | {spread([a[0] / b[0] for a, b in pairs])} | 1.0 |")
    shares, seconds = zip(*(share_of_throughput(ours) for _ in range(options.runs)))
    print(f"| Throughput of other slots during a move | {spread(shares)} | 0.7 |")
    print(f"| A move beside those clients | {options.mebibytes / median(seconds):.0f} MiB/s | |")
    wait = longest_wait_ms(ours, lambda: ("INCR", MOVING_KEY), ours.move)
    print(f"| Longest wait of a write to a moving key | {wait:.0f} ms | 250 ms |")
    for node in ours.nodes:
        node.kill()


def split_and_rebalance(options, keys):
    ours = Ferric(options, "split", 3)
    fill(ours.client, keys)
    split = ("split", listing(ours.nodes[1]))
    report("A split, once", [measure(ours, lambda: ours.hand_over(*split), options.mebibytes)])
    ours.add_group(2)
    operate(ours.nodes[0], "rebalance", "--yes", "--rate", "0")
    command = [options.server, "cluster", "status", "--json"]
    status = json.loads(subprocess.check_output(command, env=ours.nodes[0].env))
    sizes = [group["bytes"] for group in status["groups"]]
    difference = 100 * (1 - min(sizes) / max(sizes))
    print(f"| Difference among three groups after a rebalance | {difference:.1f} % | 10 % |")
    for node in ours.nodes:
        node.kill()


def large_value(options):
    ours, values = Ferric(options, "large", 2, max_memory=f"{options.budget}mb"), random.Random(1)
    ours.add_group(1)

    def add(count=1):
        members = [(values.random(), values.randbytes(VALUE_BYTES)) for _ in range(count)]
        return ("ZADD", MOVING_KEY, *(word for member in members for word in member))

    for _ in range(10 * options.budget * MEBIBYTE // VALUE_BYTES // BATCH):
        ours.client(*add(BATCH))
    wait = longest_wait_ms(ours, add, ours.move)
    name = f"Longest wait of a `ZADD` while its sorted set of {10 * options.budget} MiB moves"
    print(f"| {name} | {wait:.0f} ms | 250 ms |")
    for node in ours.nodes:
        node.kill()


def restart_cold(cluster: Ferric) -> None:
    """Afterwards neither the first node nor the system has its values in memory."""
    node = cluster.nodes[0]
    node.stop()
    for directory, _, names in os.walk(node.directory):
        for path in filter(os.path.isfile, (f"{directory}/{name}" for name in names)):
            with open(path, "rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    cluster.client = node.launch().connect()
    wait_until("it leads", lambda: cluster.client("DBSIZE"))


def cold_split(options: argparse.Namespace, server: str, value_bytes: int) -> tuple[float, float]:
    """All keys are in the moving slots, so that both releases copy the same data."""
    cluster = Ferric(options, "cold", 2, server, max_memory=f"{options.budget}mb")
    keys = keys_in(range(FIRST, SLOTS), options.mebibytes * MEBIBYTE // value_bytes)
    fill(cluster.client, keys, value_bytes)
    restart_cold(cluster)
    split = ("split", listing(cluster.nodes[1]), "--trim-rate", 0)
    result = measure(cluster, lambda: cluster.hand_over(*split), options.mebibytes)
    if cluster.client("DBSIZE") != len(keys):
        raise SystemExit("the split has lost keys")
    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(node.directory)
    return result


def cold_values(options: argparse.Namespace) -> None:
    for value_bytes in COLD_VALUE_BYTES:
        servers = (options.server, options.cold_against)
        pairs = [
            [cold_split(options, server, value_bytes) for server in servers]
            for _ in range(options.runs)
        ]
        names = (f"A split with cold values of {value_bytes} bytes", "The same in 0.3.0")
        for name, runs in zip(names, zip(*pairs)):
            report(name, runs)
        print(f"| Ratio of their rates | {spread([a[0] / b[0] for a, b in pairs])} | 0.8 |")


def main():
    parser = argparse.ArgumentParser()
    for name in ("--server", "--valkey", "--directory"):
        parser.add_argument(name, required=True)
    parser.add_argument("--runs", type=int, default=4)
    parser.add_argument("--mebibytes", type=int, default=200)
    parser.add_argument("--budget", type=int, default=32)
    parser.add_argument("--cold-against")
    options = parser.parse_args()
    values = "cold values" if options.cold_against else f"values of {VALUE_BYTES} bytes"
    print(f"{options.mebibytes} MiB in {values}, {options.runs} paired runs.\n")
    print("| Measurement | Result | Target |\n|---|--:|--:|")
    if options.cold_against:
        cold_values(options)
        return
    keys = keys_in(range(FIRST, SLOTS), options.mebibytes * MEBIBYTE // VALUE_BYTES)
    small_keys(options, keys)
    split_and_rebalance(options, keys)
    large_value(options)


if __name__ == "__main__":
    main()
