"""The archive and the cloud tier. Their bucket is a directory, as old builds have no S3 client."""

from pathlib import Path

from releases import Release
from servers import POLL_INTERVAL_S, Node, Upgrade
from single import back_up
from support import wait_until
from workload import Sample, verify_bulk, write_bulk

# Twice the local limit.
BULK_PER_STEP = 1100
LOCAL_LIMIT_BYTES = 16 << 20


def bucket_settings(bucket: Path) -> dict[str, object]:
    # Little memory makes for small segments.
    return {"archive": bucket, "cloud_tier_local_limit": LOCAL_LIMIT_BYTES, "max_memory": "32mb"}


def await_remote_data(node: Node, more_than: int = 0) -> int:
    """Returns the number of remote segments."""

    def count() -> int:
        segments = int(node.client().info()["cloud_tier_remote_segments"])
        return segments if segments > more_than else 0

    return wait_until(f"{node.directory} has moved data to the tier", count, POLL_INTERVAL_S)


def await_archived(node: Node) -> None:
    node.await_info("archive_restorable", "1")
    node.await_info("archive_lag_bytes", "0")


def expect_restore(
    upgrade: Upgrade, release: Release, sample: Sample, bulk: range, *arguments: object
) -> None:
    """The release restores with these arguments, and serves the result without a bucket."""
    restored = upgrade.server("restored")
    restored.replace_data()
    restored.run("restore", *arguments, restored.directory, release=release)
    restored.launch_as(release).connect()
    sample.verify(restored)
    verify_bulk(restored, bulk)
    restored.kill()
    print(f"  {release.name} has restored round {sample.rounds}", flush=True)


def server(upgrade: Upgrade) -> None:
    """Each release continues the other's archive and tier, as their owner."""
    old, new = upgrade.old, upgrade.new
    bucket = upgrade.directory / "bucket"
    node = upgrade.server("server", **bucket_settings(bucket))
    sample, bulk, segments = Sample(), range(0), 0
    timelines = set()
    for release in [old, new] if upgrade.raises_format else [old, new, old, new]:
        node.launch_as(release).connect()
        verify_bulk(node, bulk)
        sample = sample.extend(node)
        write_bulk(node, range(bulk.stop, bulk.stop + BULK_PER_STEP))
        bulk = range(bulk.stop + BULK_PER_STEP)
        segments = await_remote_data(node, more_than=segments)
        node.await_info("cloud_tier_state", "ok")
        await_archived(node)
        info = node.connect().info()
        timelines.add(info["archive_timeline"])
        if release is new:
            assert (info["archive_role"], info["cloud_tier_unowned_prefixes"]) == ("owner", "0")
        if sample.rounds == 1:
            backup = back_up(node, upgrade.directory / "backup")
        node.stop()
        restorer = new if release is old or upgrade.raises_format else old
        expect_restore(upgrade, restorer, sample, bulk, bucket)
    assert len(timelines) == 1, timelines
    if not upgrade.raises_format:
        return

    # The manual's rollback from the backup.
    refusal = node.run("restore", bucket, upgrade.directory / "refused", release=old, status=2)
    assert "newer version" in refusal or "format version" in refusal, refusal
    node.replace_data(backup)
    node.configure(archive=upgrade.directory / "second-bucket")
    earlier = Sample(rounds=1).extend(node.launch_as(old))
    await_archived(node)
    node.stop()
    expect_restore(upgrade, old, earlier, range(BULK_PER_STEP), upgrade.directory / "second-bucket")
    expect_restore(upgrade, new, sample, bulk, "--timeline", timelines.pop(), bucket)
