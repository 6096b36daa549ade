"""The search benchmark over documents beyond the budget, and over a million in memory.

See scripts/bench.d/search.
"""

import argparse
import base64
import multiprocessing
import random
import signal
import statistics
import time
from collections.abc import Callable, Iterable
from itertools import islice
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from search.peers import redis_stack
from support import Client, Process, Server, seed, wait_until

BUDGET_MIB = 64
DOCUMENT_BYTES = 100_000
CATEGORIES = 10
RUNS = 5
SET_INTERVAL_S = 0.002
SET_SECONDS = 5
FIELDS = ["category", "TAG", "SORTABLE", "price", "NUMERIC", "SORTABLE"]
SCHEMA = ["FT.CREATE", "i", "PREFIX", "1", "d:", "SCHEMA", *FIELDS]
GROUPING = ["GROUPBY", "1", "@category", "REDUCE", "COUNT", "0", "AS", "n"]
FACETS = ["FT.AGGREGATE", "i", "*", *GROUPING, "TIMEOUT", "60000"]
TABLE_HEADER = "| work | time | notes |\n|---|--:|---|"

Command = list[str | int | bytes]


def load(client: Client, documents: Iterable[Command], count: int, batch: int) -> None:
    client(*SCHEMA)
    commands = iter(documents)
    while pipeline := list(islice(commands, batch)):
        client.pipeline(pipeline)
    wait_until("all are indexed", lambda: client("FT.SEARCH", "i", "*", "LIMIT", 0, 0) == [count])


def document(number: int, *more: str | int | bytes) -> Command:
    category = f"c{number % CATEGORIES}"
    return ["HSET", f"d:{number}", "category", category, "price", number % 997, *more]


def count_facets(client: Client, count: int) -> None:
    counts = [int(row[3]) for row in client(*FACETS)[1:]]
    if counts != [count // CATEGORIES] * CATEGORIES:
        raise SystemExit(f"the facets have wrong counts: {counts}")


def seconds_of(work: Callable[[], Any]) -> float:
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def summary(seconds: list[float]) -> str:
    low, median, high = (1e3 * it(seconds) for it in (min, statistics.median, max))
    return f"{median:,.1f} ms ({low:,.1f} to {high:,.1f})"


def print_row(work: str, result: str, notes: str = "") -> None:
    print(f"| {work} | {result} | {notes} |", flush=True)


def process_number(pid: int, file: str, name: str) -> int:
    lines = Path(f"/proc/{pid}/{file}").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))


def keep_writing(port: int, pipe: Connection) -> None:
    """Times SETs, and changes an unindexed field of the documents, until the pipe has a message."""
    client, latencies = Client(port), []
    while not pipe.poll(SET_INTERVAL_S):
        latencies.append(seconds_of(lambda: client("SET", "session", "x")))
        if len(latencies) % 10 == 0:
            client("HINCRBY", "d:0", "views", 1)
    pipe.send(latencies)


def set_p99_during(port: int, work: Callable[[], Any]) -> tuple[str, str]:
    """The writer is a process of its own, so that parsing the replies does not delay it."""
    ours, theirs = multiprocessing.Pipe()
    writer = multiprocessing.Process(target=keep_writing, args=(port, theirs), daemon=True)
    writer.start()
    work()
    ours.send("stop")
    latencies = sorted(ours.recv())
    writer.join()
    p99, longest = latencies[len(latencies) * 99 // 100], latencies[-1]
    return f"{p99 * 1e3:.1f} ms", f"the longest of {len(latencies):,} takes {longest * 1e3:.1f} ms"


def cold(server: Server, count: int) -> None:
    client = server.launch().connect()
    pid, generator = int(client.info("server")["process_id"]), random.Random(seed())
    empty_kib = process_number(pid, "status", "VmRSS")
    bodies = (base64.b64encode(generator.randbytes(DOCUMENT_BYTES * 3 // 4)) for _ in range(count))
    load(client, (document(at, "views", 0, "body", it) for at, it in enumerate(bodies)), count, 20)
    print(f"## {count * DOCUMENT_BYTES // 10**6} MB of documents, a budget of {BUDGET_MIB} MiB")
    print(TABLE_HEADER)

    def hget() -> None:
        client.pipeline([["HGET", f"d:{number}", "views"] for number in range(count)])

    def search() -> None:
        reply = client("FT.SEARCH", "i", "*", "RETURN", 1, "views", "LIMIT", 0, count)
        if sum(len(fields) == 2 for fields in reply[2::2]) != count:
            raise SystemExit("FT.SEARCH has not returned every document")

    def restart() -> None:
        """Leaves no document in memory."""
        nonlocal client, pid
        server.stop()
        client = server.launch().connect()
        pid = int(client.info("server")["process_id"])
        count_facets(client, count)

    def compare(state: str, prepare: Callable[[], None]) -> None:
        seconds: dict[str, list[float]] = {"HGET": [], "FT.SEARCH": []}
        peaks_kib = dict.fromkeys(seconds, 0)
        for _ in range(RUNS):
            for name, work in ("HGET", hget), ("FT.SEARCH", search):
                prepare()
                Path(f"/proc/{pid}/clear_refs").write_text("5", encoding="utf-8")
                seconds[name].append(seconds_of(work))
                peaks_kib[name] = max(peaks_kib[name], process_number(pid, "status", "VmHWM"))
        for name, times in seconds.items():
            share = (peaks_kib[name] - empty_kib) / 1024 / BUDGET_MIB
            work_done = f"`{name}` of one field of {count:,} documents, {state}"
            print_row(work_done, summary(times), f"memory peaks at {share:.2f} × the budget")

    hget()
    compare("read again", lambda: None)
    compare("after a restart", restart)

    before = process_number(pid, "io", "read_bytes")
    times = [seconds_of(lambda: count_facets(client, count)) for _ in range(RUNS)]
    read = process_number(pid, "io", "read_bytes") - before
    print_row("facet count", summary(times), f"reads {read:,} bytes")

    def queries() -> None:
        end = time.monotonic() + SET_SECONDS
        while time.monotonic() < end:
            search()
            count_facets(client, count)

    def idle() -> None:
        time.sleep(SET_SECONDS)

    print_row("p99 of `SET` alone", *set_p99_during(server.port, idle))
    print_row("p99 of `SET` during both queries", *set_p99_during(server.port, queries))


def in_memory(name: str, server: Process, count: int) -> None:
    client = server.launch().connect()
    load(client, map(document, range(count)), count, 5000)
    count_facets(client, count)
    times = [seconds_of(lambda: count_facets(client, count)) for _ in range(RUNS)]
    p99 = set_p99_during(server.port, lambda: [count_facets(client, count) for _ in range(RUNS * 4)])
    print_row(f"{name}: facet count", summary(times))
    print_row(f"{name}: p99 of `SET` meanwhile", *p99)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench search --large")
    for name in "--directory", "--server", "--stack":
        parser.add_argument(name, type=lambda path: Path(path).resolve())
    parser.add_argument("--large", action="store_true")
    parser.add_argument("--quick", action="store_true")
    options = parser.parse_args()
    cold_count, count = (1000, 20_000) if options.quick else (3000, 1_000_000)
    # So that the peer's temporary folder is removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    small = Server(options.server, options.directory / "cold", max_memory=f"{BUDGET_MIB}mb")
    roomy = Server(options.server, options.directory / "memory", max_memory="2gb")
    try:
        cold(small, cold_count)
        small.kill()
        print(f"## {count:,} documents in memory\n{TABLE_HEADER}")
        in_memory("FerricStore", roomy, count)
    finally:
        small.kill()
        roomy.kill()
    if options.stack:
        stack = redis_stack(options.stack)
        try:
            in_memory("Redis Stack", stack, count)
        finally:
            stack.close()


if __name__ == "__main__":
    main()
