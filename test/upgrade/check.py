"""Runs each scene with each earlier release that it applies to: `scripts/check upgrade`."""

import argparse
import shutil
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import buckets
import clusters
import followers
import groups
import releases
import single
import splits
from servers import Upgrade, port_mapper

ALL = tuple(releases.BUILD_NAMES)
WITH_FOLLOWERS = ("3b7a3d59",)
WITH_SPLITS_BY_COPY = ("3327e68a", "34875108")
WITH_GROUPS = (*WITH_FOLLOWERS, *WITH_SPLITS_BY_COPY)
WITH_CLUSTERS = (*WITH_GROUPS, "8adf7f8a", "1eb4713")

SCENES: dict[str, tuple[Callable[[Upgrade], None], tuple[str, ...]]] = {
    "server": (single.server, ALL),
    "embedded": (single.embedded, ALL),
    "backup": (single.backup, ALL),
    "new-store": (single.new_store, WITH_GROUPS),
    "search": (single.search, ("34875108",)),
    "bucket": (buckets.server, (*WITH_GROUPS, "8adf7f8a")),
    "cluster": (clusters.rolling, WITH_CLUSTERS),
    "snapshots": (clusters.snapshots, WITH_CLUSTERS),
    "cluster-backup": (clusters.backup, ("34875108", "8adf7f8a")),
    "version-1": (clusters.version_1, ("1eb4713",)),
    "version-1-backup": (clusters.backup_of_version_1, ("1eb4713",)),
    "groups": (groups.rolling, WITH_GROUPS),
    "mid-split": (splits.unfinished, WITH_SPLITS_BY_COPY),
    "standby": (followers.standby, WITH_FOLLOWERS),
    "first-copy": (followers.first_copy, WITH_FOLLOWERS),
    "replica": (followers.replica, WITH_FOLLOWERS),
}


def run_scene(name: str, upgrade: Upgrade) -> None:
    print(f"{name}, from {upgrade.old.name}", flush=True)
    began = time.monotonic()
    upgrade.directory.mkdir()
    with upgrade.cleanup:
        SCENES[name][0](upgrade)
    shutil.rmtree(upgrade.directory)
    print(f"  passed in {time.monotonic() - began:.0f} s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check upgrade")
    parser.add_argument("--program", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--from", dest="commits", nargs="+", choices=ALL, default=ALL)
    parser.add_argument("--scene", dest="scenes", nargs="+", choices=SCENES, default=SCENES)
    options = parser.parse_args()
    runs = [
        (it, name) for it in options.commits for name in options.scenes if it in SCENES[name][1]
    ]
    if not runs:
        parser.error("none of these scenes applies to these releases")

    new = releases.current(options.program)
    earlier = {commit: releases.earlier(commit) for commit in dict(runs)}
    parent = releases.ROOT / "target/harness"
    parent.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="upgrade.", dir=parent))
    print(f"logs and data are in {directory} until the check has passed", flush=True)
    with port_mapper(directory):
        for commit, name in runs:
            run_scene(name, Upgrade(earlier[commit], new, directory / f"{name}-{commit}"))
    shutil.rmtree(directory)


main()
