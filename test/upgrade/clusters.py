"""Scenes with a cluster of three nodes. Every node takes writes throughout."""

import re
import shutil
from pathlib import Path

import buckets
from releases import Release
from servers import POLL_INTERVAL_S, Cluster, Node, Upgrade, disk_format
from single import back_up, save_catalog, verify_catalog
from support import Refused, wait_until
from workload import Load, Sample, expect, verify_bulk, write_bulk

# What a leader without a cloud tier keeps for a node that is away.
RETAINED_LOG_BYTES = 1 << 30
FILLER_BYTES = 1 << 20
# The sample's hash, set and sorted set take more, and what a round adds to its list takes fewer.
MIN_CONVERTED_PAGES = 100


def start(upgrade: Upgrade, **settings: object) -> tuple[Cluster, Load]:
    cluster = upgrade.cluster(**settings)
    cluster.start(upgrade.old)
    load = Load(upgrade, cluster.nodes)
    load.check(cluster.describe())
    return cluster, load


def roll_to(cluster: Cluster, load: Load, release: Release) -> None:
    """Steps 1 to 4 of the manual's procedure."""
    cluster.await_ready()
    for node in cluster.followers_first():
        cluster.restart(node, release)
        load.check(cluster.describe())


def fail_over_to(cluster: Cluster, load: Load, successor: Node) -> None:
    """Kills the leader while the third node is behind, and so cannot win."""
    leader = cluster.leader()
    if leader is successor:
        return
    [third] = set(cluster.nodes) - {leader, successor}
    third.kill()
    load.writers[successor].await_rounds()
    leader.kill()
    third.launch_as(third.release).await_ready()
    cluster.await_caught_up(leader.launch_as(leader.release))
    load.check(f"{cluster.describe()}, after a failover")


def finalize(upgrade: Upgrade, cluster: Cluster) -> None:
    version = upgrade.new.cluster_version
    output = cluster.followers_first()[0].run("cluster", "finalize")
    assert f"version {version}" in output, output
    for node in cluster.nodes:
        what = f"{node.directory} has version {version}"
        wait_until(what, lambda it=node: it.metric("cluster_version") == version, POLL_INTERVAL_S)


def stores_of(cluster: Cluster) -> list[Path]:
    return [file.parent for node in cluster.nodes for file in node.directory.glob("store*/STORE")]


def page_records(cluster: Cluster) -> int:
    return int(cluster.leader().connect().info()["page_records"])


def rolling(upgrade: Upgrade) -> None:
    """The manual's upgrade and rollback, an upgrade with crashes, and `finalize`."""
    old, new = upgrade.old, upgrade.new
    cluster, load = start(upgrade)
    roll_to(cluster, load, new)
    assert {node.metric("cluster_version") for node in cluster.nodes} == {old.cluster_version}
    assert {disk_format(store) for store in stores_of(cluster)} == {old.disk_format}
    # Each release must also read the segments and hints that the other's compaction has written.
    cluster.leader().connect()("FERRICSTORE.MERGE", "NOW")
    roll_to(cluster, load, old)
    cluster.leader().connect()("FERRICSTORE.MERGE", "NOW")

    first, second, last = cluster.followers_first()
    cluster.restart(first, new)
    fail_over_to(cluster, load, first)
    cluster.restart(second, new)
    if upgrade.raises_version:
        assert last.name in first.run("cluster", "finalize", "--timeout", 5, status=1)
    fail_over_to(cluster, load, last)
    last.stop()
    if upgrade.raises_version:
        load.writers[first].await_rounds()
        assert last.name in first.run("cluster", "finalize", "--timeout", 5, status=1)
    cluster.await_caught_up(last.launch_as(new))
    load.check(cluster.describe())
    if not upgrade.raises_version:
        return

    pages = page_records(cluster)
    assert pages == 0 or old.cluster_version > 1, pages
    finalize(upgrade, cluster)
    load.check("finalized")
    if upgrade.raises_format:
        wanted = pages + MIN_CONVERTED_PAGES
        wait_until("values get pages", lambda: page_records(cluster) > wanted, POLL_INTERVAL_S)
    cluster.kill()
    assert {disk_format(store) for store in stores_of(cluster)} == {new.disk_format}
    first.expect_refusal(old, "MEMBER" if old.cluster_version == 1 else "version")
    cluster.start(new)
    load.check("after a crash of all nodes")


def outrun(cluster: Cluster, retained_bytes: int) -> None:
    """Writes more than the leader keeps for a node that is away, and discards that log."""
    filler = bytes(FILLER_BYTES)
    commands = [("SET", "filler", filler)] * 8
    # Only whole segments are discarded.
    total_bytes = retained_bytes + min(2 * retained_bytes, 64 << 20)
    for _ in range(total_bytes // (FILLER_BYTES * len(commands))):
        wait_until("it takes writes", lambda: cluster.leader().client().pipeline(commands))
    cluster.leader().connect()("FERRICSTORE.MERGE", "NOW")


def await_archived(cluster: Cluster, load: Load) -> None:
    # The archive's lag reaches 0 only between writes.
    with load.paused():
        buckets.await_archived(cluster.leader())


def snapshots(upgrade: Upgrade) -> None:
    """Each release sends the other a snapshot. Where both have them, with an archive and a tier."""
    old, new = upgrade.old, upgrade.new
    bucket = upgrade.directory / "bucket"
    settings = buckets.bucket_settings(bucket) if old.has_object_storage else {}
    retained_bytes = buckets.LOCAL_LIMIT_BYTES // 2 if settings else RETAINED_LOG_BYTES
    bulk = range(buckets.BULK_PER_STEP)
    cluster, load = start(upgrade, **settings)
    write_bulk(cluster.leader(), bulk)
    if settings:
        for node in cluster.nodes:
            buckets.await_remote_data(node)

    def send_snapshot(release: Release) -> Node:
        receiver = cluster.followers_first()[0]
        receiver.stop()
        before = {it.name for it in receiver.directory.glob("store*")}
        outrun(cluster, retained_bytes)
        cluster.await_caught_up(receiver.launch_as(release))
        after = {it.name for it in receiver.directory.glob("store*")}
        assert after - before, f"{receiver.directory} has caught up without a snapshot"
        # Only a leader's data can be read.
        fail_over_to(cluster, load, receiver)
        verify_bulk(receiver, bulk)
        return receiver

    def expect_restore(release: Release) -> None:
        await_archived(cluster, load)
        buckets.expect_restore(upgrade, release, load.sample, bulk, bucket)

    upgraded = send_snapshot(new)
    send_snapshot(old)
    if not settings:
        return
    cluster.restart(upgraded, old)
    expect_restore(old)
    cluster.roll_to(new)
    if upgrade.raises_version:
        finalize(upgrade, cluster)
    load.check(cluster.describe())
    verify_bulk(cluster.leader(), bulk)
    expect_restore(new)


def copy_catalog_files(source: Path, nodes: list[Node]) -> None:
    """Each node of a cluster of version 1 has its own users and settings."""
    for node in nodes:
        node.directory.mkdir(exist_ok=True)
        for name in ("users.acl", "settings.conf"):
            shutil.copy(source / name, node.directory)


def back_up_before_finalize(upgrade: Upgrade) -> tuple[Cluster, Sample, Path]:
    """Returns an upgraded cluster, and what is in the backup that this release has taken."""
    cluster = upgrade.cluster()
    cluster.start(upgrade.old)
    *followers, leader = cluster.followers_first()
    save_catalog(leader)
    if upgrade.old.cluster_version == 1:
        copy_catalog_files(leader.directory, followers)
    sample = Sample().extend(leader)
    cluster.roll_to(upgrade.new)
    sample = sample.extend(cluster.leader())
    return cluster, sample, back_up(cluster.leader(), upgrade.directory / "backup")


def empty_all(cluster: Cluster) -> None:
    cluster.kill()
    for node in cluster.nodes:
        node.replace_data()


def backup(upgrade: Upgrade) -> None:
    """The rollback after `finalize`, from a backup that was taken before it."""
    cluster, sample, path = back_up_before_finalize(upgrade)
    finalize(upgrade, cluster)
    sample.extend(cluster.leader())
    empty_all(cluster)
    cluster.nodes[0].replace_data(path)
    cluster.start(upgrade.old)
    sample.extend(cluster.followers_first()[0])
    verify_catalog(cluster.leader())


def backup_of_version_1(upgrade: Upgrade) -> None:
    """Release 1eb4713 starts no cluster from a backup, so the manual has two other ways back."""
    cluster, sample, path = back_up_before_finalize(upgrade)
    members = [(node.directory / "MEMBER").read_bytes() for node in cluster.nodes]
    stores = stores_of(cluster)
    finalize(upgrade, cluster)
    sample.extend(cluster.leader())

    empty_all(cluster)
    copy_catalog_files(path, cluster.nodes)
    for node, member, store in zip(cluster.nodes, members, stores, strict=True):
        (node.directory / "MEMBER").write_bytes(member)
        shutil.copytree(path, store)
    cluster.start(upgrade.old)
    extended = sample.extend(cluster.followers_first()[0])
    cluster.restart(cluster.leader(), upgrade.old)
    extended.extend(cluster.leader())
    verify_catalog(cluster.leader())

    empty_all(cluster)
    copy_catalog_files(path, cluster.nodes)
    cluster.start(upgrade.old)
    node = cluster.followers_first()[0]
    exported = upgrade.directory / "backup.rdb"
    options = ("--target", "redis8", "--modules", "--dir", path)
    node.run("export", *options, exported, release=upgrade.new)
    summary = node.run("import", exported, release=upgrade.new, status=1)
    assert "Bad data format, 1 times (such as {s}digest)" in summary, summary
    client = node.connect()
    client("TDIGEST.CREATE", "{s}digest")
    client("TDIGEST.ADD", "{s}digest", sample.rounds)
    sample.extend(node)
    verify_catalog(node)


def version_1(upgrade: Upgrade) -> None:
    """What version 1 lacks, nodes with different users, and a node that has lost its disk."""
    bucket = upgrade.directory / "bucket"
    cluster = upgrade.cluster(archive=bucket, cloud_tier_local_limit="256mb")
    chosen, other, lost = cluster.nodes
    for node, user in [(chosen, "shop"), (other, "staff")]:
        node.directory.mkdir()
        (node.directory / "users.acl").write_text(f"user {user} on >secret ~* &* +@all\n")
    cluster.start(upgrade.old)
    load = Load(upgrade, cluster.nodes)
    cluster.roll_to(upgrade.new)
    load.check(cluster.describe())

    cluster.leader().await_info("cloud_tier_state", "unfinalized")
    assert cluster.leader().connect().info()["archive_restorable"] == "0"
    later_commands = [
        ("ONCE", "first", 3600, "INCR", "counter"),
        ("XADD", "events", "IDMP", "producer", "first", "*", "name", "value"),
    ]
    for reply in cluster.followers_first()[0].connect().exchange(later_commands):
        assert isinstance(reply, Refused) and "finalize" in str(reply), reply
    refusal = chosen.run("cluster", "remove", other.name, status=1)
    assert "finalize" in refusal, refusal

    lost.kill()
    lost.replace_data()
    lost.launch_as(upgrade.new)
    wait_until("it has started", lambda: lost.http_get("/health/live"), POLL_INTERVAL_S)
    load.writers[chosen].await_rounds()
    refusal = chosen.run("cluster", "finalize", status=1)
    assert re.search("user shop.*user staff.*--users-from", refusal, re.DOTALL), refusal
    output = other.run("cluster", "finalize", "--users-from", chosen.name)
    assert f"version {upgrade.new.cluster_version}" in output, output
    other.run("cluster", "replace", lost.name)
    cluster.await_ready()
    for node in cluster.nodes:
        node.run("cluster", "transfer-leader", node.name)
        load.check(cluster.describe())
        expect(node, {("ACL", "USERS"): {"default", "shop"}, ("AUTH", "shop", "secret"): "OK"})
    cluster.followers_first()[0].connect().pipeline(later_commands)
    cluster.leader().await_info("cloud_tier_state", "ok")
    await_archived(cluster, load)
    buckets.expect_restore(upgrade, upgrade.new, load.sample, range(0), bucket)
