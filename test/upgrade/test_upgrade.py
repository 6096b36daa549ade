"""Tests the manual's upgrades and rollbacks with real processes of the earlier releases, which
scripts/lib/releases builds once. test/upgrade/README.md lists the scenes.

  scripts/check upgrade                                  every scene, from every release
  scripts/check upgrade --from 1eb4713 47817f1           from these releases
  scripts/check upgrade --from 1eb4713 --scene cluster   these scenes

Each release takes a few minutes. After a failure, logs and data are kept in target/harness.
"""

from collections.abc import Callable

import buckets
import clusters
import followers
import groups
import pytest
import releases
import single
import splits
from servers import Upgrade
from support import start_port_mapper
from support.machine import prepare

ALL = tuple(releases.BUILD_NAMES)
WITH_FOLLOWERS = ("1ac1eb6a", "3b7a3d59")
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


def pytest_addoption(parser):
    parser.addoption("--from", dest="commits", nargs="+", choices=ALL, default=ALL)
    parser.addoption("--scene", dest="scenes", nargs="+", choices=SCENES, default=SCENES)


def pytest_collection_modifyitems(config, items):
    def is_chosen(commit, scene):
        return commit in config.option.commits and scene in config.option.scenes

    items[:] = [it for it in items if is_chosen(**it.callspec.params)]


@pytest.mark.parametrize(
    ("commit", "scene"), [(it, scene) for it in ALL for scene in SCENES if it in SCENES[scene][1]]
)
def test_the_promises_of_the_manual_hold(release, tmp_path, commit, scene):
    prepare("scripts/lib/setup redis-server")
    start_port_mapper(tmp_path)
    upgrade = Upgrade(releases.earlier(commit), releases.current(release), tmp_path)
    with upgrade.cleanup:
        SCENES[scene][0](upgrade)
