"""Scenes with a standby and a Redis replica."""

from servers import PASSWORD, Node, Upgrade
from support import HOST, Process, Redis, wait_until
from workload import Sample


def start_standby(upgrade: Upgrade, source: Node, **settings: object) -> Node:
    standby = upgrade.server("standby", serve_replicas="on", **settings)
    follow(standby.launch(), source)
    return standby


def follow(standby: Node, source: Node) -> None:
    standby.connect()("FERRICSTORE.FOLLOW", "START", HOST, source.port, "PASSWORD", PASSWORD)


def start_replica(upgrade: Upgrade, source: Node) -> Process:
    options = ["--masterauth", PASSWORD, "--replicaof", HOST, source.port]
    return Redis("redis-server", upgrade.directory / "redis", *options).launch()


def pass_write(source: Node, follower: Process) -> None:
    count = str(source.connect()("INCR", "passed"))

    def has_it() -> bool:
        client = follower.client()
        is_up = client.info("replication")["master_link_status"] == "up"
        return is_up and client("GET", "passed") == count

    wait_until(f"{follower.directory} has the write", has_it)


def standby(upgrade: Upgrade) -> None:
    """Each side is upgraded first, and rolled back, without a copy. Then they switch over."""
    old, new = upgrade.old, upgrade.new
    source = upgrade.server("source", serve_replicas="on").launch()
    sample = Sample().extend(source)
    copy = start_standby(upgrade, source)
    pass_write(source, copy)
    steps = [(source, new), (copy, new), (source, old), (copy, old), (copy, new), (source, new)]
    for node, release in steps:
        node.stop()
        node.launch_as(release)
        sample = sample.extend(source)
        pass_write(source, copy)
        sample.verify(copy)
        assert copy.client().info()["migration_full_syncs"] == "1"
    source.run("switchover", *(f"redis://:{PASSWORD}@{HOST}:{it.port}" for it in (source, copy)))
    sample = sample.extend(copy)
    pass_write(copy, source)
    sample.verify(source)


def first_copy(upgrade: Upgrade) -> None:
    """Each release fills a standby of the other, which is then promoted."""
    for one, other in [(upgrade.old, upgrade.new), (upgrade.new, upgrade.old)]:
        source = upgrade.server(f"source-{one.name}", serve_replicas="on").launch_as(one)
        sample = Sample().extend(source)
        copy = upgrade.server(f"standby-{other.name}").launch_as(other)
        follow(copy, source)
        pass_write(source, copy)
        source.kill()
        copy.client()("REPLICAOF", "NO", "ONE")
        sample.extend(copy)


def replica(upgrade: Upgrade) -> None:
    """A Redis replica follows through an upgrade and a rollback, without an operator's command."""
    source = upgrade.server("source", serve_replicas="on")
    redis = start_replica(upgrade, source)
    for end in (source.stop, source.kill):
        for release in (upgrade.old, upgrade.new, upgrade.old):
            source.launch_as(release)
            # The first write may be in the snapshot.
            pass_write(source, redis)
            pass_write(source, redis)
            end()
