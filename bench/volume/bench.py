"""Durable writes on a model of a network volume. `scripts/bench volume --help` has the options."""

import re
import signal
import subprocess
import sys
from argparse import ArgumentParser, ArgumentTypeError, Namespace
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import tables
from disks import new_disk, run
from rows import ROWS, SETS, Row, Run, half_capacity, measure
from systems import (
    AsyncRelease,
    BareLog,
    Redis,
    Release,
    System,
    UringRelease,
    round_trip_ms,
)

ASYNC = "async"
BARE_LOG = "bare log"
REDIS = "Redis"
URING = "with io_uring"
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Layout(NamedTuple):
    name: str
    title: str
    nodes: int
    is_delayed: bool = False


LAYOUTS = [
    Layout("one", "One node", 1),
    Layout("three", "Three nodes", 3),
    Layout("distant", "Three distant nodes", 3, is_delayed=True),
]


def positive(text: str) -> int:
    if int(text) < 1:
        raise ArgumentTypeError("must be at least 1")
    return int(text)


def pattern(text: str) -> re.Pattern:
    try:
        return re.compile(text)
    except re.error as error:
        raise ArgumentTypeError(str(error)) from error


def parse_options() -> Namespace:
    parser = ArgumentParser("scripts/bench volume", allow_abbrev=False)
    parser.add_argument("--directory", type=Path, required=True)
    parser.add_argument("--disk", choices=["ext4", "xfs", "local"], default="ext4")
    limits = {"latency_us": 1000, "iops": 3000, "mib_per_second": 125}
    for name, default in limits.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=positive, default=default)
    if "--" in sys.argv:
        parser.add_argument("command", nargs="+")
    else:
        for name in ("--server", "--redis", "--baseline"):
            parser.add_argument(name, type=Path)
        parser.add_argument("--only", type=pattern, default="")
        parser.add_argument("--io", choices=["auto", "posix"], default="auto")
        parser.add_argument("--list", action="store_true")
        parser.add_argument("--no-peers", action="store_true")
        parser.add_argument("--runs", type=positive, default=5)
        parser.add_argument("--seconds", type=positive, default=6)
        parser.add_argument("--round-trip-us", type=positive, default=1000)
    options = parser.parse_args()
    if options.disk == "local" and not limits.items() <= vars(options).items():
        parser.error("limits apply only to the model, not to --disk local")
    return options


def describe_disk(options: Namespace) -> str:
    if options.disk == "local":
        return "the local disk"
    limits = f"{options.latency_us / 1000:g} ms, {options.iops:,} IOPS"
    return f"{options.disk} on a model of a volume ({limits}, {options.mib_per_second} MiB/s)"


def start_systems(
    cleanup: ExitStack, options: Namespace, layout: Layout, rows: list[Row]
) -> dict[str, System]:
    systems: dict[str, System] = {}
    for name, program in ((tables.OURS, options.server), (tables.BASELINE, options.baseline)):
        if program:
            systems[name] = Release(cleanup, options, program, layout.nodes, layout.is_delayed)
    if options.io == "posix":
        systems[URING] = UringRelease(
            cleanup, options, options.server, layout.nodes, layout.is_delayed
        )
    if any(row.is_cache for row in rows):
        systems[ASYNC] = AsyncRelease(cleanup, options, options.server, 1, is_delayed=False)
    if not options.no_peers:
        systems[REDIS] = Redis(cleanup, options)
        if layout.nodes == 1 and set(rows) & set(SETS):
            systems[BARE_LOG] = BareLog(cleanup, options)
    for system in systems.values():
        system.pause()
    return systems


def takes_part(name: str, row: Row) -> bool:
    if row.is_cache:
        return name in (tables.OURS, ASYNC, tables.BASELINE)
    return {ASYNC: False, BARE_LOG: row in SETS, REDIS: not row.needs_cluster()}.get(name, True)


def compare(options: Namespace, layout: Layout, rows: list[Row]) -> None:
    with ExitStack() as cleanup:
        systems = start_systems(cleanup, options, layout, rows)
        commit_ms = systems[tables.OURS].write_ms
        title = f"{layout.title}, {describe_disk(options)}: a write takes {commit_ms:.2f} ms"
        if layout.nodes > 1:
            trip_ms = round_trip_ms(options, layout.is_delayed)
            title += f", a round trip {trip_ms:.2f} ms"
            commit_ms += trip_ms
        tables.print_header(title)
        results: tables.Results = {}
        half_rates: dict[str, float] = {}
        for row in rows:
            runs: dict[str, list[Run]] = {name: [] for name in systems if takes_part(name, row)}
            for index in range(options.runs):
                for name in reversed(runs) if index % 2 else runs:
                    if row.is_half_load and name not in half_rates:
                        half_rates[name] = half_capacity(options, systems[name])
                    rate = half_rates[name] if row.is_half_load else 0
                    with systems[name].turn():
                        runs[name].append(measure(options, systems[name], row, rate))
            tables.print_row(row, runs)
            results[row] = runs
        tables.print_quotients(results, commit_ms)


def run_command(options: Namespace) -> int:
    """The benchmarks keep their data in target/harness. Only the command sees the volume there."""
    with ExitStack() as cleanup:
        if options.disk != "local":
            disk = cleanup.enter_context(new_disk(options))
            run("mount", "--bind", disk.path, "target/harness")
            cleanup.callback(run, "umount", "--lazy", "target/harness")
        print(f"Data is on {describe_disk(options)}.\n", flush=True)
        words = ["setpriv", "--pdeathsig", "TERM", *options.command]
        command = cleanup.enter_context(subprocess.Popen(words))
        cleanup.callback(command.terminate)
        return command.wait()


def stop(number: int, _frame: object) -> None:
    # A second signal must not interrupt the cleanup.
    for each in STOP_SIGNALS:
        signal.signal(each, signal.SIG_IGN)
    sys.exit(128 + number)


def select(options: Namespace, layout: Layout) -> list[Row]:
    rows = [row for row in ROWS if not (row.is_cache if layout.nodes > 1 else row.needs_cluster())]
    return [row for row in rows if options.only.search(f"{layout.name}: {row.name}")]


def main() -> None:
    options = parse_options()
    for number in STOP_SIGNALS:
        signal.signal(number, stop)
    if "command" in options:
        sys.exit(run_command(options))
    selected = {layout: rows for layout in LAYOUTS if (rows := select(options, layout))}
    if not selected:
        sys.exit("--only matches no row; --list shows them")
    for layout, rows in selected.items():
        if options.list:
            print("\n".join(f"{layout.name}: {row.name}" for row in rows))
        else:
            compare(options, layout, rows)


if __name__ == "__main__":
    main()
