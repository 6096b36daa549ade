"""The program of `scripts/bench time-series`, which describes its options."""

import argparse
import contextlib
import itertools
import os
import random
import selectors
import shutil
import signal
import statistics
import tempfile
import time
from pathlib import Path

from search.peers import redis_stack
from support import TIMEOUT_S, Server, cpu_seconds, encode, wait_until
from time_series.weather import measurements

START_MS = 1_700_000_000_000
# Stands for the time in a prepared request.
TIME = b"T" * len(str(START_MS))
INTERVAL_MS = 10_000
BATCH = 1000
# Connections, commands in a pipeline, and samples in a command.
INGESTS = [(50, 16, 1), (8, 200, 1), (8, 4, 100)]
# The values of a prepared request repeat after so many uses.
VARIANTS = 16
AGGREGATED = 1_000_000
# An aggregator, and the number of its buckets.
AGGREGATIONS = [("avg", 1000), ("max", 1000), ("max", 10)]


def print_row(*cells):
    print("| " + " | ".join(cells) + " |", flush=True)


def print_heading(title, *cells):
    print(f"\n### {title}\n")
    print_row(*cells)
    print("|---" + "|--:" * (len(cells) - 1) + "|")


@contextlib.contextmanager
def ferricstore(options):
    with contextlib.ExitStack() as cleanup:
        directory = tempfile.mkdtemp(dir=options.directory)
        cleanup.callback(shutil.rmtree, directory)
        server = Server(options.server, f"{directory}/data")
        cleanup.callback(server.kill)
        server.launch().connect()
        yield server


@contextlib.contextmanager
def stack(options):
    with contextlib.closing(redis_stack(options.stack)) as server:
        server.command += ["--appendonly", "yes", "--appendfsync", "always"]
        server.launch().connect()
        try:
            yield server
        finally:
            # It would first finish a rewrite of its log.
            server.kill()


def gauge(draw):
    """A random walk with one decimal."""
    tenths = itertools.accumulate(draw.randint(-3, 3) for _ in itertools.count())
    return ((200 + it) / 10 for it in tenths)


def prepare_adds(keys, per_command, values):
    """A pipeline that adds a sample to each key."""
    samples = [(key, TIME, value) for key, value in zip(keys, values)]
    name = "TS.ADD" if per_command == 1 else "TS.MADD"
    commands = (samples[at : at + per_command] for at in range(0, len(samples), per_command))
    return b"".join(encode([name, *itertools.chain(*it)]) for it in commands)


def drive(server, sources):
    """Keeps a pipeline in flight for each source of requests and replies. Returns the latencies."""
    selector, latencies = selectors.DefaultSelector(), []

    def send(connection, source):
        if pair := next(source, None):
            state = (source, pair[1], bytearray(), time.perf_counter())
            selector.modify(connection, selectors.EVENT_READ, state)
            connection.sendall(pair[0])
        else:
            selector.unregister(connection)
            connection.close()

    for connection, source in [(server.client().socket, it) for it in sources]:
        selector.register(connection, selectors.EVENT_READ)
        send(connection, source)
    while selector.get_map():
        if not (events := selector.select(TIMEOUT_S)):
            raise SystemExit(f"no reply for {TIMEOUT_S} s")
        for key, _ in events:
            source, expected, received, sent_at = key.data
            received += (data := key.fileobj.recv(1 << 18))
            if not data or not expected.startswith(received):
                raise SystemExit(f"unexpected reply: {bytes(data[:200])}")
            if len(received) == len(expected):
                latencies.append(time.perf_counter() - sent_at)
                send(key.fileobj, source)
    return latencies


def timed(request, time_ms, commands, per_command=1):
    """A prepared pipeline for this time, and its replies."""
    header = b"*%d\r\n" % per_command if per_command > 1 else b""
    reply = header + b":%d\r\n" % time_ms * per_command
    return request.replace(TIME, b"%d" % time_ms), reply * commands


def for_seconds(source, seconds):
    end = time.perf_counter() + seconds
    while time.perf_counter() < end:
        yield next(source)


def paired_runs(options, servers, sources, per_pipeline=1):
    """The cells of a row. Each server is paused during the other's turn."""
    runs = [[], []]
    for _ in range(options.runs):
        for server, other, own, results in zip(servers, servers[::-1], sources, runs):
            other.process.send_signal(signal.SIGSTOP)
            try:
                cpu, began = cpu_seconds(server.process.pid), time.perf_counter()
                latencies = drive(server, [for_seconds(it, options.seconds) for it in own])
                count = len(latencies) * per_pipeline
                rate = count / (time.perf_counter() - began)
                cpu_us = (cpu_seconds(server.process.pid) - cpu) * 1e6 / count
            finally:
                other.process.send_signal(signal.SIGCONT)
            results.append((rate, sorted(latencies)[len(latencies) * 99 // 100] * 1000, cpu_us))
    ratios = [ours[0] / theirs[0] for ours, theirs in zip(*runs)]
    rates, p99s, cpus = zip(*(map(statistics.median, zip(*it)) for it in runs))
    return [
        *(f"{it:,.0f}" for it in rates),
        f"{statistics.median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})",
        *(" / ".join(f"{it:,.2f}" for it in pair) for pair in (p99s, cpus)),
    ]


def measure_ingest(options):
    columns = ["FerricStore, samples/s", "Stack", "Ratio", "p99, ms", "CPU per sample, µs"]
    print_heading("Ingest, both syncing every write", "Load", *columns, "Target")
    for connections, depth, per_command in INGESTS:

        def source(server, number, depth=depth, per_command=per_command):
            keys = [f"sensor:{number}:{it}" for it in range(depth * per_command)]
            server.client().pipeline([("TS.CREATE", it, "LABELS", "site", number) for it in keys])
            values = gauge(random.Random(number))
            requests = [prepare_adds(keys, per_command, values) for _ in range(VARIANTS)]
            pairs = zip(itertools.cycle(requests), itertools.count(START_MS, INTERVAL_MS))
            return (timed(*it, depth, per_command) for it in pairs)

        with ferricstore(options) as ours, stack(options) as theirs:
            sources = [[source(it, n) for n in range(connections)] for it in (ours, theirs)]
            cells = paired_runs(options, [ours, theirs], sources, depth * per_command)
        command = "TS.ADD" if per_command == 1 else f"TS.MADD of {per_command}"
        print_row(f"{command}, {connections} clients, pipeline {depth}", *cells, "1.5")


def load(client, key, samples):
    client("TS.CREATE", key)
    for at in range(0, len(samples), BATCH):
        words = (word for sample in samples[at : at + BATCH] for word in (key, *sample))
        if not all(isinstance(it, int) for it in client("TS.MADD", *words)):
            raise SystemExit(f"a sample of {key} was refused")


def shapes(count):
    """The name of each kind of data, and its series."""
    draw = random.Random(1)
    regular = range(START_MS, START_MS + count * INTERVAL_MS, INTERVAL_MS)
    irregular = itertools.accumulate(draw.randint(1, 2 * INTERVAL_MS) for _ in regular)
    counter = itertools.accumulate(draw.randrange(100) for _ in regular)
    yield "Regular decimal gauge", [list(zip(regular, gauge(draw)))]
    yield "Constant", [[(it, 1) for it in regular]]
    yield "Counter", [list(zip(regular, counter))]
    yield "Gauge at irregular times", [list(zip(irregular, gauge(draw)))]
    yield "Random doubles", [[(it, draw.random()) for it in regular]]
    yield "NOAA's weather data, 6 series", list(measurements().values())


def measure_size(options):
    columns = ["Samples", "FerricStore, on disk", "Its memoryUsage", "Stack's memoryUsage"]
    print_heading("Stored bytes per sample", "Data", *columns, "Target")
    for name, series in shapes(options.samples):
        with ferricstore(options) as ours, stack(options) as theirs:
            usages = []
            for client in (ours.client(), theirs.client()):
                for key, samples in enumerate(series):
                    load(client, key, samples)
                infos = client.pipeline([("TS.INFO", key) for key in range(len(series))])
                usages.append(sum(it[it.index("memoryUsage") + 1] for it in infos))
            # It compacts the active segment too. What remains of the log is empty.
            ours.client()("FERRICSTORE.ERASE", "NOW")
            on_disk = sum(it.stat().st_size for it in Path(ours.directory).glob("merged-*"))
        count = sum(map(len, series))
        cells = [f"{it / count:.2f}" for it in (on_disk, *usages)]
        print_row(name, f"{count:,}", *cells, "2" if name.startswith("Regular") else "Stack's")


def measure_aggregation(options):
    columns = ["FerricStore, queries/s", "Stack", "Ratio", "p99, ms", "CPU per query, µs"]
    print_heading("Aggregating a million samples", "Query", *columns, "Target")
    samples = list(zip(range(0, AGGREGATED * INTERVAL_MS, INTERVAL_MS), gauge(random.Random(1))))
    with ferricstore(options) as ours, stack(options) as theirs:
        for server in (ours, theirs):
            load(server.client(), "s", samples)
        for name, buckets in AGGREGATIONS:
            query = ["TS.RANGE", "s", "-", "+", "AGGREGATION", name]
            query += [AGGREGATED * INTERVAL_MS // buckets]
            rows = (f"*2\r\n:{at}\r\n+{value}\r\n" for at, value in theirs.client()(*query))
            pair = (encode(query), f"*{buckets}\r\n{''.join(rows)}".encode())
            cells = paired_runs(options, [ours, theirs], [[itertools.repeat(pair)]] * 2)
            print_row(f"{name}, {buckets:,} buckets", *cells, "10" if buckets == 10 else "1")


def process_figure(server, file, name):
    lines = Path(f"/proc/{server.process.pid}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(name))


def seconds_of(action, *arguments):
    began = time.perf_counter()
    action(*arguments)
    return time.perf_counter() - began


def slow_series(options, server):
    """Each round adds one sample to every series, from four connections."""
    client, values = server.client(), gauge(random.Random(1))
    batches = [range(at, at + BATCH) for at in range(0, options.series, BATCH)]
    for batch in batches:
        client.pipeline(
            [
                ("TS.CREATE", f"sensor:{it}", "LABELS", "site", it // 100, "unit", it % 100)
                for it in batch
            ]
        )
    keys = [[f"sensor:{it}" for it in batch] for batch in batches]
    requests = [[prepare_adds(it, 1, values) for it in keys] for _ in range(VARIANTS)]

    def write(rounds):
        def source(part):
            for number in rounds:
                for request in requests[number % VARIANTS][part::4]:
                    yield timed(request, START_MS + number * INTERVAL_MS, BATCH)

        drive(server, list(map(source, range(4))))

    def query():
        if len(server.client()("TS.QUERYINDEX", "site=7")) != 100:
            raise SystemExit("the label query has missed series")

    def is_idle():
        before = cpu_seconds(server.process.pid)
        time.sleep(1)
        return cpu_seconds(server.process.pid) - before < 0.1

    count = len(batches) * BATCH * options.rounds
    written, cpu = process_figure(server, "io", "write_bytes"), cpu_seconds(server.process.pid)
    seconds = seconds_of(write, range(options.rounds))
    wait_until("the background work is done", is_idle)
    wait_until("no log is rewritten", lambda: client.info()["aof_rewrite_in_progress"] == "0")
    written = process_figure(server, "io", "write_bytes") - written
    figures = {
        "Bytes written per sample (target: 250)": f"{written / count:.0f}",
        "Samples/s": f"{count / seconds:,.0f}",
        "CPU per sample, µs": f"{(cpu_seconds(server.process.pid) - cpu) * 1e6 / count:.2f}",
        "Compactions or log rewrites": client.info().get("merges") or client.info()["aof_rewrites"],
        "Anonymous memory, MiB": str(process_figure(server, "status", "RssAnon") >> 10),
    }
    server.kill()
    return figures | {
        "Start after a kill, s": f"{seconds_of(lambda: server.launch().connect()):.2f}",
        "Then the first label query, s": f"{seconds_of(query):.3f}",
        "Then the first round of writes, s": f"{seconds_of(write, [options.rounds]):.2f}",
        "The second round, s": f"{seconds_of(write, [options.rounds + 1]):.2f}",
    }


def measure_slow_series(options):
    columns = []
    for start in (ferricstore, stack):
        with start(options) as server:
            columns.append(slow_series(options, server))
    title = f"{options.series:,} series, {options.rounds} samples each"
    print_heading(title, "Measurement", "FerricStore", "Stack")
    for name in columns[0]:
        print_row(name, *(it[name] for it in columns))


def main():
    tables = {
        "ingest": measure_ingest,
        "size": measure_size,
        "series": measure_slow_series,
        "aggregation": measure_aggregation,
    }
    parser = argparse.ArgumentParser(prog="scripts/bench time-series")
    parser.add_argument("--server", required=True, type=os.path.abspath)
    parser.add_argument("--directory", required=True, type=Path)
    parser.add_argument("--stack", required=True, type=Path)
    parser.add_argument("--only", default=",".join(tables))
    parser.add_argument("--seconds", type=float, default=2)
    for name, default in {"runs": 3, "samples": 300_000, "series": 100_000, "rounds": 128}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    if unknown := set(options.only.split(",")) - set(tables):
        parser.error(f"there is no table {unknown.pop()}; choose from {', '.join(tables)}")
    if os.stat(tempfile.gettempdir()).st_dev != options.directory.stat().st_dev:
        parser.error("Stack would sync to another file system; set TMPDIR to one beside ours")
    for name in options.only.split(","):
        tables[name](options)


main()
