"""The results as Markdown."""

from collections.abc import Iterable, Iterator
from statistics import median

from rows import PIPELINED, SETS, Row, Run

OURS = "FerricStore"
BASELINE = "baseline"
COLUMNS = {
    "rate": "SETs/s",
    "p50": "p50 ms",
    "p99": "p99 ms",
    "max": "max ms",
    "cpu_us": "CPU µs",
    "operations": "operations",
    "written": "B written",
    "read": "B read",
}

# The runs of each server in each row.
Results = dict[Row, dict[str, list[Run]]]


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{round(value, 4):.3g}"


def spread(values: Iterable[float]) -> str:
    ordered = sorted(values)
    return f"{median(ordered):.2f} ({ordered[0]:.2f}–{ordered[-1]:.2f})"


def print_cells(*cells: str) -> None:
    print("|", " | ".join(cells), "|", flush=True)


def print_header(title: str) -> None:
    print(f"\n## {title}\n")
    print_cells("load", "server", *COLUMNS.values(), "ratio")
    print("|---|---|" + "--:|" * (len(COLUMNS) + 1))


def print_row(row: Row, servers: dict[str, list[Run]]) -> None:
    for name, runs in servers.items():
        cells = [(max if key == "max" else median)(run[key] for run in runs) for key in COLUMNS]
        ratio = ""
        if name != OURS and not row.is_half_load:
            ratio = spread(ours["rate"] / run["rate"] for ours, run in zip(servers[OURS], runs))
        print_cells(row.name, name, *map(number, cells), ratio)


def quotients(results: Results, commit_ms: float) -> Iterator[tuple[Row, str, list[float]]]:
    rates = {row: median(run["rate"] for run in each[OURS]) for row, each in results.items()}
    for row, servers in results.items():
        runs = servers[OURS]
        steady = next((each for each in SETS if each.clients == row.clients), None)
        if row == SETS[0]:
            yield row, f"p50 / {commit_ms:.2f} ms", [run["p50"] / commit_ms for run in runs]
        elif row.is_cache:
            label = f"p99 of the synced writes / {commit_ms:.2f} ms"
            for name, suffix in ((OURS, ""), (BASELINE, f", {BASELINE}")):
                if name in servers:
                    values = [run["queue_p99"] / commit_ms for run in servers[name]]
                    yield row, label + suffix, values
        elif row.is_half_load:
            yield row, "p99.9 / p50", [run["p999"] / run["p50"] for run in runs]
        elif row.event == "bulk" and steady in rates:
            label = f"rate after one second / {steady.name}"
            yield row, label, [run["second_two"] / rates[steady] for run in runs]
        elif row.depth > PIPELINED.depth and PIPELINED in rates:
            yield row, f"rate / {PIPELINED.name}", [run["rate"] / rates[PIPELINED] for run in runs]


def print_quotients(results: Results, commit_ms: float) -> None:
    if lines := list(quotients(results, commit_ms)):
        print(f"\n| load | quotient | {OURS} |\n|---|---|--:|")
        for row, label, values in lines:
            print_cells(row.name, label, spread(values))
