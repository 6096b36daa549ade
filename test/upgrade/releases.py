"""The earlier releases, which must be those in the manual's table."""

import functools
import re
from dataclasses import dataclass
from pathlib import Path

from support.machine import prepare

ROOT = Path(__file__).parents[2]
MANUAL = ROOT / "docs/operations/upgrading.md"
TABLE_ROW = re.compile(r"^\| (\d\S+)(?: \((\w+)\))? \| (\d+) \| (\d*)", re.MULTILINE)


@dataclass(frozen=True)
class Release:
    # The commit of an earlier release, or the version of this one.
    name: str
    program: str
    disk_format: int
    # 0 for a release without clusters.
    cluster_version: int

    @property
    def has_object_storage(self) -> bool:
        return self.disk_format >= 5


# A store gets format 7 only with its first time series, which test/time_series covers.
NEWEST_EAGER_FORMAT = 6

# The names that scripts/lib/releases has for them.
BUILD_NAMES = {
    "1ac1eb6a": "previous",
    "3b7a3d59": "first-standbys",
    "3327e68a": "no-standbys",
    "34875108": "split-only",
    "8adf7f8a": "unsharded",
    "1eb4713": "single-server",
    "47817f1": "first",
}


@functools.cache
def promised_versions() -> dict[str, tuple[int, int]]:
    """The disk format and cluster version of each release in the manual, this one first."""
    versions = {
        commit or version: (min(int(disk_format), NEWEST_EAGER_FORMAT), int(cluster_version or 0))
        for version, commit, disk_format, cluster_version in TABLE_ROW.findall(MANUAL.read_text())
    }
    assert list(versions)[1:] == list(BUILD_NAMES), f"the manual lists {list(versions)}"
    return versions


def current(program: str) -> Release:
    name, versions = next(iter(promised_versions().items()))
    return Release(name, program, *versions)


def earlier(commit: str) -> Release:
    """Builds the release if necessary, which needs its history."""
    directory = prepare(f"scripts/lib/releases {BUILD_NAMES[commit]}")
    return Release(commit, f"{directory}/bin/ferricstore", *promised_versions()[commit])
