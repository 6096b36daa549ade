"""The search benchmark. See scripts/bench.d/search."""

import argparse
import signal
import time
from pathlib import Path

import numpy
from data import QUERIES, Data, embeddings, synthetic
from load import run_load
from search.peers import Redis, redis_stack
from support import (
    Server,
    encode,
    form_cluster,
    launch_all,
    leader_among,
    seed,
    wait_until,
)
from systems import GROUPS, NEIGHBORS, Pgvector, Postgres, Search, VectorSets, number_of

RUNS = 3
WIDTHS = [10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 56, 64, 80, 96, 128, 192, 256, 384, 512]
RECALLS = [0.95, 0.99]
SEARCH = "FerricStore, FT.SEARCH"
SETS = "FerricStore, VSIM"
# Their columns in the table of costs.
COSTS = [
    "added per second",
    "CPU to add one, µs",
    "bytes per vector",
    "replaced per second",
    "bytes per vector, then",
    "first query after a kill, s",
    "after a failover, s",
]


class Benchmark:
    def __init__(self, options):
        self.options, random = options, numpy.random.default_rng(seed())
        if options.synthetic:
            self.data = Data(synthetic(random, options.documents, options.dimensions))
        else:
            self.data = Data(embeddings(random, options.documents, options.embeddings))
        self.replacement = self.data.replacement(random)
        self.rates, self.cells, self.costs = {}, {}, {}

    def record(self, system, cost, figure):
        print(f"  {cost}: {figure}", flush=True)
        self.costs.setdefault(system.name, {})[cost] = figure

    def measure(self, system, label, requests, width=None, note=""):
        """Prints the median of the runs."""
        connections = [system.connect(width) for _ in range(self.options.connections)]
        run_load(connections, requests, self.options.seconds / 4)
        runs = []
        for _ in range(RUNS):
            before = system.cpu_seconds()
            latencies, seconds = run_load(connections, requests, self.options.seconds)
            cpu = system.cpu_seconds_since(before)
            p99 = numpy.percentile(latencies, 99)
            runs.append((len(latencies) / seconds, p99, cpu / len(latencies)))
        rate, p99, cpu = sorted(runs)[RUNS // 2]
        self.rates.setdefault(label, {})[system.name] = rate
        spread = f"{min(runs)[0]:,.0f} to {max(runs)[0]:,.0f}"
        costs = f"p99 {p99 * 1e3:.2f} ms, {cpu * 1e6:.0f} µs CPU each"
        print(f"  {label}{note}: {rate:,.0f} a second ({spread}), {costs}", flush=True)
        self.cells[label, system.name] = (
            f"{rate:,.0f} ({spread}) | {p99 * 1e3:.2f} | {cpu * 1e6:.0f}"
        )

    def vectors(self, system, data, state=""):
        """Returns the narrowest search that reaches the first recall."""
        targets, first = list(RECALLS), None
        for width in WIDTHS:
            recall = data.recall(system, width)
            if width == WIDTHS[0]:
                print(f"  recall at width {width}: {recall:.3f}")
            while targets and recall >= targets[0]:
                requests = [system.nearest(query, width) for query in data.queries]
                note = f" ({recall:.3f} at width {width})"
                self.measure(system, f"recall {targets.pop(0)}{state}", requests, width, note)
                first = first or width
            if not targets:
                return first
        print(f"  recall {targets[0]} is not reached: {recall:.3f} at width {width}")
        return first or width

    def filters(self, system):
        count = self.options.documents
        numbers, groups = number_of(numpy.arange(count)), numpy.arange(count) % GROUPS

        def between(low, size):
            return f"@n:[{low} ({low + size}]", (numbers >= low) & (numbers < low + size)

        def both(at):
            query, matches = between(at * 89 % 90_000, 10_000)
            return f"@group:{{g{at % GROUPS}}} {query}", matches & (groups == at % GROUPS)

        kinds = {
            "tag, one match": lambda at: (f"@id:{{id{at * 97 % count}}}", [True]),
            "tag, 1%": lambda at: (f"@group:{{g{at % GROUPS}}}", groups == at % GROUPS),
            "range, 1%": lambda at: between(at * 97 % 99_000, 1000),
            "tag and range of 10%, sorted": both,
        }
        connection = system.connect()
        for label, kind in kinds.items():
            requests, order = [], ["SORTBY", "n", "DESC"] if kind is both else []
            for query, matches in map(kind, range(QUERIES)):
                requests.append(encode(["FT.SEARCH", "i", query, "RETURN", 2, "id", "n", *order]))
                if connection.call(requests[-1])[0] != numpy.sum(matches):
                    raise SystemExit(f"{system.name} has a wrong total for {query}")
            self.measure(system, label, requests)

    def await_first_query(self, system, width):
        def query():
            client = system.server.client()
            client.socket.sendall(system.nearest(self.data.queries[0], width))
            reply = client.read()
            if isinstance(reply, Exception):
                raise reply
            return len(system.documents(reply)) == NEIGHBORS

        wait_until("the first query succeeds", query)

    def restart(self, system, width, how):
        """Returns the seconds from the start of the process to the first reply."""
        system.server.stop(how)
        start = time.monotonic()
        system.server.launch()
        self.await_first_query(system, width)
        seconds = time.monotonic() - start
        system.wait_until_indexed(self.options.documents)
        times = f"{seconds:.2f} s, whole graph {time.monotonic() - start:.2f} s"
        print(f"  first query after {how.name}, from the start of the process: {times}", flush=True)
        return seconds

    def replace(self, system, width):
        start = time.monotonic()
        system.put(self.replacement.vectors)
        at_once = self.replacement.recall(system, width, 50)
        system.wait_until_indexed(self.options.documents)
        rate = self.options.documents / (time.monotonic() - start)
        self.record(system, "replaced per second", f"{rate:,.0f}")
        recall = self.replacement.recall(system, width)
        print(f"  recall at width {width}: {at_once:.3f} at once, {recall:.3f} when linked")
        self.vectors(system, self.replacement, ", all replaced")

    def run(self, system):
        print(system.name, flush=True)
        system.start()
        count, empty_mib = self.options.documents, system.memory_mib()

        def bytes_per_vector():
            return f"{(system.memory_mib() - empty_mib) * 2**20 / count:,.0f}"

        start, before = time.monotonic(), system.cpu_seconds()
        system.load(self.data.vectors)
        self.record(system, "added per second", f"{count / (time.monotonic() - start):,.0f}")
        cpu = system.cpu_seconds_since(before) / count
        self.record(system, "CPU to add one, µs", f"{cpu * 1e6:,.0f}")
        width = self.vectors(system, self.data)
        self.record(system, "bytes per vector", bytes_per_vector())
        if isinstance(system, Search):
            self.filters(system)
        if isinstance(system.server, Server):
            # The kill comes first, because a clean stop could save what a kill loses.
            seconds = self.restart(system, width, signal.SIGKILL)
            self.record(system, "first query after a kill, s", f"{seconds:.2f}")
            self.restart(system, width, signal.SIGTERM)
        if not isinstance(system, Pgvector):
            self.replace(system, width)
            self.record(system, "bytes per vector, then", bytes_per_vector())

    def fail_over(self):
        """From the kill of the leader, so the time includes the election."""
        print(f"{SETS}, three nodes", flush=True)
        directories = (self.options.directory / f"node{number}" for number in range(3))
        nodes = form_cluster([Server(self.options.server, it) for it in directories])
        try:
            leader = leader_among(launch_all(nodes))
            VectorSets(SETS, leader).load(self.data.vectors)
            survivor = VectorSets(SETS, next(it for it in nodes if it is not leader))
            start = time.monotonic()
            leader.kill()
            survivor.server.connect()
            print(f"  a new leader serves after {time.monotonic() - start:.2f} s")
            self.await_first_query(survivor, WIDTHS[0])
            self.record(survivor, "after a failover, s", f"{time.monotonic() - start:.2f}")
        finally:
            for node in nodes:
                node.kill()

    def print_tables(self):
        print("\n| query | server | per second | p99, ms | CPU, µs ", end="")
        print("| our FT.SEARCH's ratio | our VSIM's ratio |\n|---|---|--:|--:|--:|--:|--:|")
        for label, rates in self.rates.items():
            for name, rate in rates.items():
                ratios = [
                    f"{rates[ours] / rate:.2f}"
                    if ours in rates and name not in (SEARCH, SETS)
                    else ""
                    for ours in (SEARCH, SETS)
                ]
                print(f"| {label} | {name} | {self.cells[label, name]} | {' | '.join(ratios)} |")
        print(f"\n| server | {' | '.join(COSTS)} |\n|---|{'--:|' * len(COSTS)}")
        for name, costs in self.costs.items():
            print(f"| {name} | {' | '.join(costs.get(it, '') for it in COSTS)} |")


def main():
    parser = argparse.ArgumentParser(prog="scripts/bench search")
    for name in "--directory", "--server", "--redis", "--postgres", "--stack", "--embeddings":
        parser.add_argument(name, type=lambda path: Path(path).resolve())
    parser.add_argument("--documents", type=int, default=50_000)
    parser.add_argument("--synthetic", action="store_true")
    parser.add_argument("--dimensions", type=int)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--connections", type=int, default=8)
    parser.add_argument("--only", type=lambda names: names.split(","))
    parser.add_argument("--quick", action="store_true")
    options = parser.parse_args()
    if options.dimensions and not options.synthetic:
        parser.error("--dimensions needs --synthetic")
    options.dimensions = options.dimensions or 384
    if options.quick:
        options.documents, options.seconds = 5000, 0.5
    systems = {
        "ferricstore": lambda: Search(SEARCH, Server(options.server, options.directory / "search")),
        "ferricstore-sets": lambda: VectorSets(
            SETS, Server(options.server, options.directory / "sets")
        ),
        "vector-sets": lambda: VectorSets("Redis 8, VSIM", Redis(options.redis)),
        "pgvector": lambda: Pgvector("pgvector", Postgres(options.postgres)),
    }
    if options.stack:
        systems["stack"] = lambda: Search("Redis Stack", redis_stack(options.stack))
    known = [*systems, "failover"]
    if unknown := set(options.only or []) - set(known):
        parser.error(f"unknown system, or --stack is missing: {', '.join(unknown)}")
    # So that the peers' temporary folders are removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    benchmark = Benchmark(options)
    kind = "synthetic vectors" if options.synthetic else "embeddings"
    print(f"{options.documents:,} {kind}, {benchmark.data.vectors.shape[1]} dimensions,", end=" ")
    print(f"{options.connections} connections")
    for name in options.only or known:
        if name == "failover":
            benchmark.fail_over()
            continue
        system = systems[name]()
        try:
            benchmark.run(system)
        finally:
            system.close()
    benchmark.print_tables()


if __name__ == "__main__":
    main()
