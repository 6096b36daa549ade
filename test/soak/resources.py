"""Samples memory, descriptors and disk use, and judges whether they level off."""

import os
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from statistics import mean, median

from loads import Fail
from support import Server


def memory_mib(node: Server) -> float:
    """Without mapped files, which the kernel can drop."""
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return sum(map(int, re.findall(r"(?:RssAnon|RssShmem|VmSwap):\s+(\d+)", status))) / 1024


def descriptors(node: Server) -> float:
    """Without one for each existing file of the store: their number varies with compaction."""
    targets = []
    for link in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            targets.append(os.readlink(link))
    stored = {it for it in targets if it.startswith(f"{node.directory}/") and os.path.exists(it)}
    return len(targets) - len(stored)


def directory_mib(directory: str) -> float:
    blocks = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                blocks += os.stat(f"{parent}/{name}").st_blocks
    return blocks / 2048


def disk_mib(node: Server) -> float:
    return directory_mib(node.directory)


@dataclass
class Gauge:
    verdict: str
    node: Server
    measure: Callable[[Server], float]
    unit: str
    max_growth: float
    level: Callable[[list[float]], float] = median
    # The samples between each two kills.
    periods: dict[int, list[float]] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.verdict} of {Path(self.node.directory).name}"

    def sample(self, period: int) -> float:
        value = self.measure(self.node)
        self.periods.setdefault(period, []).append(value)
        return value

    def judge(self, fail: Fail) -> None:
        # Roles alternate, so a median across periods would jump between their two levels.
        levels = [self.level(samples) for samples in self.periods.values()]
        third = len(levels) // 3
        first, middle, last = (mean(levels[at * third :][:third]) for at in range(3))
        print(f"{self} in each third: {first:.1f}, {middle:.1f}, {last:.1f}{self.unit}")
        # A return to an earlier level is no growth.
        earlier = max(first, middle)
        if last - earlier > self.max_growth:
            growth = f"{last - earlier:.1f}{self.unit}"
            fail(self.verdict, f"{self} grew by {growth}; the limit is {self.max_growth}")


def gauges(nodes: list[Server], survivor: Server) -> list[Gauge]:
    return [
        Gauge("memory", survivor, memory_mib, " MiB", 8),
        Gauge("descriptors", survivor, descriptors, "", 2.5),
        # Compaction causes peaks of several segments. A leak raises the lowest value too.
        *(Gauge("disk", node, disk_mib, " MiB", 16, min) for node in nodes),
    ]
