"""The program of `scripts/bench redis-spec`."""

import argparse
import json
import re
import subprocess
import sys
from dataclasses import asdict, replace
from itertools import islice
from pathlib import Path

from measure import NotComparable, Peer, cpu_per_request
from report import LISTED_ROWS, LOW_RATIO, Row, chart, ranked, tables
from support import Server
from workloads import Workload, read_all

REPEATED_RUNS = 3


def compare(workload: Workload, options: argparse.Namespace) -> Row:
    durability = "quorum" if options.synced else "async"
    ours = Server(options.server, f"{options.directory}/ours", durability=durability)
    peer = Peer(options.peer, f"{options.directory}/peer", options.synced)
    row = Row(workload.name)
    runs = options.runs
    while len(row.ours) < runs:
        for side, server, times in [("FerricStore", ours, row.ours), ("the peer", peer, row.peer)]:
            try:
                times.append(cpu_per_request(options.memtier, server, workload))
            except NotComparable as error:
                return Row(workload.name, failure=f"with {side}, {error}")
        if row.ratio() < LOW_RATIO:
            runs = max(runs, REPEATED_RUNS)
    return row


def load(results: Path) -> list[Row]:
    return [Row(**json.loads(line)) for line in results.read_text().splitlines()]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    for name in ("--server", "--peer", "--memtier", "--directory"):
        parser.add_argument(name, required=True)
    parser.add_argument("--workloads", type=Path, required=True)
    parser.add_argument("--only", default="")
    parser.add_argument("--every", type=int, default=1)
    parser.add_argument("--worst-of", type=Path)
    parser.add_argument("--synced", action="store_true")
    parser.add_argument("--size", type=int, default=100_000)
    parser.add_argument("--seconds", type=int, default=1)
    parser.add_argument("--runs", type=int, default=1)
    parser.add_argument("--out", type=Path, default="bench/results/redis-spec.jsonl")
    parser.add_argument("--resume", action="store_true")
    parser.add_argument("--list", type=int, default=LISTED_ROWS)
    parser.add_argument("--chart", type=Path)
    options = parser.parse_args()
    if min(options.every, options.size, options.seconds, options.runs) < 1:
        parser.error("--every, --size, --seconds and --runs must be at least 1")
    if options.list < 0:
        parser.error("--list must not be negative")
    if options.worst_of:
        if options.worst_of.resolve() == options.out.resolve():
            parser.error("the results would replace those of --worst-of; give another --out")
        worst = ranked(load(options.worst_of))[:LISTED_ROWS]
        options.only = "|".join(f"^{re.escape(row.name)}$" for row in worst)
    return options


def main() -> None:
    options = parse_options()
    # For example "Valkey server v=9.1.0 sha=…".
    words = subprocess.check_output([options.peer, "--version"], text=True).split()
    peer = f"{words[0]} {words[2].removeprefix('v=')}"
    mode = "synced" if options.synced else "not synced"
    setup = f"{peer}, {mode}, size {options.size}, {options.seconds} s"
    options.out.parent.mkdir(parents=True, exist_ok=True)
    with options.out.open("a" if options.resume else "w") as results:
        earlier = load(options.out)
        if other := next((row.setup for row in earlier if row.setup != setup), None):
            raise SystemExit(f"{options.out} has results for {other}; give another --out")
        done = {row.name for row in earlier}
        workloads = read_all(options.workloads, options.only, options.size, options.seconds)
        for workload in islice(workloads, 0, None, options.every):
            if workload.name not in done:
                row = replace(compare(workload, options), setup=setup)
                print(json.dumps(asdict(row)), file=results, flush=True)
                print(f"{row.name}: {row.failure or round(row.ratio(), 2)}", file=sys.stderr)
    rows = load(options.out)
    if not ranked(rows):
        raise SystemExit("no workload was compared; check --only, and the messages above")
    print(tables(rows, peer, options.list))
    if options.chart:
        options.chart.write_text(chart(rows, peer))


if __name__ == "__main__":
    main()
