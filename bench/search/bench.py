"""The search benchmark. See scripts/bench.d/search."""

import argparse
import signal
import time
from pathlib import Path

import numpy
from load import run_load
from search.peers import Redis, redis_stack
from support import Server, encode, seed, wait_until
from systems import GROUPS, NEIGHBORS, Pgvector, Postgres, Search, VectorSets, number_of

QUERIES = 1000
CLUSTERS = 200
LATENT_DIMENSIONS = 32
RUNS = 3
WIDTHS = [10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 56, 64, 80, 96, 128, 192, 256, 384]
RECALLS = [0.95, 0.99]


class Data:
    """Documents and queries from one distribution, with each query's true neighbors."""

    def __init__(self, random, count, dimensions):
        centers = random.standard_normal((CLUSTERS, LATENT_DIMENSIONS), numpy.float32)
        projection = random.standard_normal((LATENT_DIMENSIONS, dimensions), numpy.float32)
        latent = centers[random.integers(CLUSTERS, size=count + QUERIES)]
        latent += 1.5 * random.standard_normal(latent.shape, numpy.float32)
        vectors = latent @ projection
        vectors += 2 * random.standard_normal(vectors.shape, numpy.float32)
        vectors /= numpy.linalg.norm(vectors, axis=1, keepdims=True)
        self.vectors, self.queries = vectors[:count], vectors[count:]
        self.truth = [
            set(numpy.argpartition(-similarities, NEIGHBORS)[:NEIGHBORS].tolist())
            for batch in numpy.array_split(self.queries, 10)
            for similarities in batch @ self.vectors.T
        ]

    def recall(self, system, width, count=QUERIES):
        connection, found = system.connect(width), 0
        for query, truth in zip(self.queries[:count], self.truth):
            found += len(
                truth & set(system.documents(connection.call(system.nearest(query, width))))
            )
        return found / (count * NEIGHBORS)


class Benchmark:
    def __init__(self, options):
        self.options, self.random = options, numpy.random.default_rng(seed())
        self.data = Data(self.random, options.documents, options.dimensions)
        self.rates, self.cells = {}, {}

    def measure(self, system, label, requests, width=None, note=""):
        """Prints the median of the runs."""
        connections = [system.connect(width) for _ in range(self.options.connections)]
        run_load(connections, requests, self.options.seconds / 4)
        runs = []
        for _ in range(RUNS):
            before = system.cpu_seconds()
            latencies, seconds = run_load(connections, requests, self.options.seconds)
            cpu = sum(now - before.get(it, 0) for it, now in system.cpu_seconds().items())
            p99 = numpy.percentile(latencies, 99)
            runs.append((len(latencies) / seconds, p99, cpu / len(latencies)))
        rate, p99, cpu = sorted(runs)[RUNS // 2]
        self.rates.setdefault(label, {})[system.name] = rate
        spread = f"{min(runs)[0]:,.0f} to {max(runs)[0]:,.0f}"
        costs = f"p99 {p99 * 1e3:.2f} ms, {cpu * 1e6:.0f} µs CPU each"
        print(f"  {label}{note}: {rate:,.0f} a second ({spread}), {costs}", flush=True)
        self.cells[label, system.name] = f"{rate:,.0f} ({spread}) | {p99 * 1e3:.2f} | {cpu * 1e6:.0f}"

    def vectors(self, system):
        """Returns the narrowest search that reaches the first recall."""
        targets, first = list(RECALLS), None
        for width in WIDTHS:
            recall = self.data.recall(system, width)
            if width == WIDTHS[0]:
                print(f"  recall at width {width}: {recall:.3f}")
            while targets and recall >= targets[0]:
                requests = [system.nearest(query, width) for query in self.data.queries]
                note = f" ({recall:.3f} at width {width})"
                self.measure(system, f"recall {targets.pop(0)}", requests, width, note)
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

    def restart(self, system, width, how):
        request = system.nearest(self.data.queries[0], width)
        system.server.stop(how)
        start = time.monotonic()
        system.server.launch()

        def query():
            client = system.server.client()
            client.socket.sendall(request)
            reply = client.read()
            if isinstance(reply, Exception):
                raise reply
            return reply[0] == NEIGHBORS

        wait_until("the first query succeeds", query)
        seconds = time.monotonic() - start
        system.wait_until_indexed(self.options.documents)
        times = f"{seconds:.2f} s, whole graph {time.monotonic() - start:.2f} s"
        print(f"  first query after {how.name}, from the start of the process: {times}", flush=True)

    def replace(self, system, width):
        data = Data(self.random, self.options.documents, self.options.dimensions)
        start = time.monotonic()
        system.put(data.vectors)
        at_once = data.recall(system, width, 50)
        system.wait_until_indexed(self.options.documents)
        seconds, recall = time.monotonic() - start, data.recall(system, width)
        print(
            f"  recall at width {width} with every vector replaced: {at_once:.3f} at once,", end=""
        )
        print(f" {recall:.3f} when linked after {seconds:.0f} s; {system.memory_mib():,.0f} MiB")

    def run(self, system):
        print(system.name, flush=True)
        system.start()
        start = time.monotonic()
        system.load(self.data.vectors)
        print(f"  loaded and indexed in {time.monotonic() - start:.1f} s", flush=True)
        width = self.vectors(system)
        if isinstance(system, Search):
            self.filters(system)
        print(f"  memory: {system.memory_mib():,.0f} MiB", flush=True)
        if isinstance(system.server, Server):
            self.restart(system, width, signal.SIGTERM)
            self.restart(system, width, signal.SIGKILL)
            self.replace(system, width)

    def print_table(self):
        print("\n| query | server | per second | p99, ms | CPU, µs | FerricStore's ratio |")
        print("|---|---|--:|--:|--:|--:|")
        for label, rates in self.rates.items():
            ours = rates.get("FerricStore")
            for name, rate in rates.items():
                ratio = f"{ours / rate:.2f}" if ours and name != "FerricStore" else ""
                print(f"| {label} | {name} | {self.cells[label, name]} | {ratio} |")


def main():
    parser = argparse.ArgumentParser(prog="scripts/bench search")
    for name in "--directory", "--server", "--redis", "--postgres", "--stack":
        parser.add_argument(name, type=lambda path: Path(path).resolve())
    parser.add_argument("--documents", type=int, default=100_000)
    parser.add_argument("--dimensions", type=int, default=384)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--connections", type=int, default=8)
    parser.add_argument("--only", type=lambda names: names.split(","))
    parser.add_argument("--quick", action="store_true")
    options = parser.parse_args()
    if options.quick:
        options.documents, options.seconds = 5000, 0.5
    systems = {
        "ferricstore": lambda: Search(
            "FerricStore", Server(options.server, options.directory / "d")
        ),
        "vector-sets": lambda: VectorSets("Redis 8 vector sets", Redis(options.redis)),
        "pgvector": lambda: Pgvector("pgvector", Postgres(options.postgres)),
    }
    if options.stack:
        systems["stack"] = lambda: Search("Redis Stack", redis_stack(options.stack))
    if unknown := set(options.only or []) - set(systems):
        parser.error(f"unknown system, or --stack is missing: {', '.join(unknown)}")
    # So that the peers' temporary folders are removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"{options.documents:,} documents, {options.dimensions} dimensions,", end=" ")
    print(f"{options.connections} connections")
    benchmark = Benchmark(options)
    for name in options.only or systems:
        system = systems[name]()
        try:
            benchmark.run(system)
        finally:
            system.close()
    benchmark.print_table()


if __name__ == "__main__":
    main()
