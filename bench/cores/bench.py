"""Measures what would limit a machine with many cores. `scripts/bench cores` runs it."""

import re
import subprocess
from argparse import ArgumentParser, Namespace
from collections import defaultdict
from collections.abc import Iterator
from statistics import median

from situations import (
    CPUS,
    PIPELINE,
    SET,
    SITUATIONS,
    Deployment,
    Sample,
    Situation,
    deploy,
)
from stages import Stage, divide

# The event loops that every stage should feed, by the depth of pipelines.
TARGETS = {1: 16, PIPELINE: 8}
# A machine with cores for those loops and for the stages. Compaction ignores its rate there, as it
# does whenever it falls behind.
LARGE_MACHINE = {"threads": 32, "merge_rate": 0}
CLIENTS_PER_LOOP = 50
# Stages that could feed more loops than this are not listed.
MAX_LOOPS = 100
# For throughput. A server with more would still compact while the other of a pair is measured.
FEW_KEYS = 100_000


def print_row(*cells: object) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def print_heading(title: str, *columns: str) -> None:
    print(f"\n## {title}\n")
    print_row("Requests", "Pipeline", *columns)
    print("|---" + "|--:" * (len(columns) + 1) + "|")


def selected(options: Namespace) -> Iterator[tuple[str, list[tuple[Situation, int]]]]:
    for kind, situations in SITUATIONS.items():
        matching = [it for it in situations if re.search(options.only, it.name)]
        if matching:
            yield kind, [(it, depth) for it in matching for depth in it.depths()]


def count_locks() -> dict[str, str]:
    """Only a build for tests can count, and the counts do not depend on optimisation."""
    command = "cargo test --quiet --locked -p ferric-server --lib global_locks"
    command += " -- --nocapture --include-ignored"
    output = subprocess.check_output(command.split(), text=True)
    return dict(re.findall(r"global locks per request: (\S+) (\d+\.\d+)", output))


def compaction_threads(servers: Deployment) -> int:
    """One, and one for each GiB of the memory budget, up to eight."""
    stats = servers.client("MEMORY", "STATS")
    return min(8, 1 + (stats[stats.index("budget.total") + 1] >> 30))


def serial(options: Namespace) -> None:
    locks = {} if options.no_locks else count_locks()
    columns = ["Requests per sync", "Global locks", "Execution, µs", "Stages, µs", "Loops fed"]
    print_heading("Serial stages (estimates)", *columns, "Target")
    for kind, loads in selected(options):
        with deploy(options.server, options.directory, kind, options.keys, **LARGE_MACHINE) as it:
            it.client("SAVE")
            idle = it.observe(loads[0][0], options.seconds)
            for situation in dict(loads):
                print_stages(it, situation, idle, locks, options.seconds)


def print_stages(
    servers: Deployment, situation: Situation, idle: Sample, locks: dict[str, str], seconds: float
) -> None:
    threads = compaction_threads(servers)
    compaction = {}
    for depth in situation.depths():
        target = TARGETS[depth]
        # Only a long pipelined run spans several rounds of compaction. Its cost per write also
        # stands for the unpipelined run, which would be charged for the other's garbage.
        is_long = situation.command == SET and depth > 1
        duration = seconds * (12 if is_long else 2)
        sample = servers.measure(situation, depth, target * CLIENTS_PER_LOOP, duration)
        loop_us, by_name = divide(sample, idle, situation.is_forwarded, threads)
        if is_long:
            compaction = {"maintain": by_name["maintain"]}
        stages = sorted((by_name | compaction).values(), key=Stage.serial_us, reverse=True)
        stages = [stage for stage in stages if stage.serial_us() * MAX_LOOPS > loop_us]
        short = [stage.name for stage in stages if stage.serial_us() * target > loop_us]
        print_row(
            situation.name,
            depth,
            f"{sample.requests / sample.syncs:,.0f}" if sample.syncs else "–",
            locks.get(situation.lock_test, "–"),
            f"{loop_us:.2f}",
            ", ".join(map(str, stages)) or "–",
            f"{loop_us / stages[0].serial_us():.1f}" if stages else f"over {MAX_LOOPS}",
            f"{target}: MISSED by {', '.join(short)}" if short else f"{target}: met",
        )


def sweep(options: Namespace) -> None:
    counts = sorted({len(CPUS), *(1 << it for it in range(len(CPUS).bit_length()))})
    print_heading("Requests per second, by the servers' cores", *map(str, counts))
    for kind, loads in selected(options):
        rates = defaultdict(list)
        for cores in counts:
            with deploy(options.server, options.directory, kind, FEW_KEYS, cores) as servers:
                for load in loads:
                    sample = servers.measure(*load, cores * CLIENTS_PER_LOOP, options.seconds)
                    rates[load].append(f"{sample.rate():,.0f}")
        for (situation, depth), cells in rates.items():
            print_row(situation.name, depth, *cells)


def compare(ours: list[float], theirs: list[float], form: str) -> list[str]:
    ratios = [one / other for one, other in zip(ours, theirs)]
    span = f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})"
    return [format(median(ours), form), format(median(theirs), form), span]


def paired(options: Namespace) -> None:
    columns = ["Per second", "Baseline", "Ratio", "CPU, µs", "Baseline", "CPU ratio"]
    print_heading("Beside the baseline release", *columns)
    for kind, loads in selected(options):
        with (
            deploy(options.server, options.directory, kind, FEW_KEYS) as ours,
            deploy(options.baseline, options.directory, kind, FEW_KEYS) as theirs,
        ):
            clients = ours.client_threads * CLIENTS_PER_LOOP
            for situation, depth in loads:
                runs = {ours: [], theirs: []}
                for number in range(options.runs):
                    # Each goes first in turn, so that a drift of the machine favors neither.
                    for side in (theirs, ours) if number % 2 else (ours, theirs):
                        runs[side].append(side.measure(situation, depth, clients, options.seconds))
                rates = [[it.rate() for it in side] for side in runs.values()]
                costs = [[it.cpu_us_per_request() for it in side] for side in runs.values()]
                print_row(situation.name, depth, *compare(*rates, ",.0f"), *compare(*costs, ".2f"))


def main() -> None:
    parts = {"serial": serial, "sweep": sweep, "paired": paired}
    parser = ArgumentParser()
    for name in ("--server", "--directory"):
        parser.add_argument(name, required=True)
    parser.add_argument("--part", choices=parts, action="append")
    parser.add_argument("--baseline")
    parser.add_argument("--only", default="")
    parser.add_argument("--seconds", type=float, default=0.8)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--no-locks", action="store_true")
    options = parser.parse_args()
    if min(options.seconds, options.runs, options.keys) <= 0:
        parser.error("--seconds, --runs and --keys must be positive")
    if not any(selected(options)):
        parser.error("--only matches no situation")
    names = options.part or [it for it in parts if it != "paired" or options.baseline]
    if ("paired" in names) != bool(options.baseline):
        parser.error("--part paired and --baseline need each other")
    for name in names:
        parts[name](options)


if __name__ == "__main__":
    main()
