"""The tables and the chart of the results."""

import math
from dataclasses import dataclass, field
from html import escape
from statistics import geometric_mean, median

# A row below this ratio is repeated, and counted apart.
LOW_RATIO = 0.8
LISTED_ROWS = 20
NAMED_ROWS = 8
# The chart, in pixels. Its axis is logarithmic.
WIDTH = 760
LEFT = 50
TOP = 45
OCTAVE = 36
LINE = 17


@dataclass
class Row:
    name: str
    # Microseconds of CPU time per request, in each pair of runs.
    ours: list[float] = field(default_factory=list)
    peer: list[float] = field(default_factory=list)
    failure: str = ""
    # The peer and the options, so that a resumed run does not mix results.
    setup: str = ""

    def ratio(self) -> float:
        return median(peer / ours for ours, peer in zip(self.ours, self.peer))


def ranked(rows: list[Row]) -> list[Row]:
    """The rows that can be compared, the worst first."""
    return sorted((row for row in rows if not row.failure), key=Row.ratio)


def tables(rows: list[Row], peer: str, listed: int) -> str:
    """The summary, and the `listed` worst rows."""
    compared = ranked(rows)
    ratios = [row.ratio() for row in compared]
    mean = geometric_mean(ratios)
    summary = {
        "peer": peer,
        "workloads": len(ratios),
        "mean ratio": f"{mean:.2f}",
        "middle half": f"{ratios[len(ratios) // 4]:.2f}–{ratios[len(ratios) * 3 // 4]:.2f}",
        "at least 1": sum(it >= 1 for it in ratios),
        f"below {LOW_RATIO}": sum(it < LOW_RATIO for it in ratios),
        "not compared": len(rows) - len(ratios),
        "FerricStore's share of the peer's CPU": f"{1 / mean:.2f}",
    }
    lines = [
        f"| {' | '.join(summary)} |",
        "|---|" + "--:|" * (len(summary) - 1),
        f"| {' | '.join(map(str, summary.values()))} |",
    ]
    lines += ["", "## The worst workloads", ""]
    lines += ["| workload | CPU, µs | peer | ratio | runs |", "|---|--:|--:|--:|--:|"]
    for row in compared[:listed]:
        times = f"{median(row.ours):.1f} | {median(row.peer):.1f}"
        lines.append(f"| {row.name} | {times} | {row.ratio():.2f} | {len(row.ours)} |")
    return "\n".join(lines)


def chart(rows: list[Row], peer: str) -> str:
    """An SVG with one bar for each row."""
    compared = ranked(rows)
    octaves = [math.log2(row.ratio()) for row in compared]
    lowest = min(math.floor(octaves[0]), -1)
    highest = max(math.ceil(octaves[-1]), 1)

    def y(octave: float) -> float:
        return round(TOP + (highest - octave) * OCTAVE, 1)

    def text(left: float, top: float, content: str, attributes: str = "") -> str:
        return f'<text x="{left}" y="{top}" {attributes}>{escape(content)}</text>'

    title = f"CPU time per request of {peer} over FerricStore's, in {len(compared)} workloads"
    parts = [text(10, 22, title, 'font-size="15" font-weight="bold"')]
    for tick in range(lowest, highest + 1):
        parts.append(f'<path d="M{LEFT} {y(tick)}H{WIDTH - 10}" stroke="#ddd"/>')
        label = f"1/{2**-tick}" if tick < 0 else str(2**tick)
        parts.append(text(LEFT - 6, y(tick) + 4, label, 'text-anchor="end"'))
    step = (WIDTH - 10 - LEFT) / len(compared)
    for at, octave in enumerate(octaves):
        colour = "#5b9bd5" if octave >= 0 else "#e3a14f"
        outline = f"M{LEFT + at * step:.2f} {y(0)}V{y(octave)}h{step:.2f}V{y(0)}"
        parts.append(f'<path d="{outline}" fill="{colour}"/>')
    names = [f"{row.ratio():.2f}: {row.name}" for row in compared[:NAMED_ROWS]]
    bottom = y(lowest) + LINE / 2
    for line in ["Higher is better for FerricStore. The worst, from the left:", *names]:
        bottom += LINE
        parts.append(text(LEFT, bottom, line))
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{bottom + LINE}" '
        'font-family="sans-serif" font-size="12" shape-rendering="crispEdges">'
    )
    return "\n".join([head, '<rect width="100%" height="100%" fill="#fff"/>', *parts, "</svg>\n"])
