"""Has a release write the small stores that test/ferricstore/released_stores_test.exs opens.

PYTHONPATH=test:target/pytest python3 test/upgrade/stores.py COMMIT
"""

import sys
import tarfile
import tempfile
from pathlib import Path

import buckets
import followers
import releases
from servers import POLL_INTERVAL_S, Node, Upgrade
from single import save_catalog
from support import HOST, Client, Process, free_port, start_port_mapper, wait_until
from workload import FAR_FUTURE_MS, Command

NUMBERS = range(200)
# At the lowest rate, these strings take some seconds to move.
FILLER_BYTES = 20_000
# More than a segment of the smallest memory budget.
OVERSIZED_BYTES = 1_500_000
SEGMENT_HEADER_BYTES = 4096


def write_values(client: Client) -> None:
    """One value of every type in the slot of `{a}`, and hashes in many slots."""
    lines = [
        f"HSET item:{n} name chair color {('red', 'blue')[n % 2]} price {n}" for n in range(20)
    ]
    for number in NUMBERS:
        element = f"{number:05}".ljust(500, "x")
        lines += [
            f"RPUSH {{a}}list {element}",
            f"HSET {{a}}hash {number} {element}",
            f"SADD {{a}}set {element}",
            f"ZADD {{a}}zset {number} {element}",
            f"XADD {{a}}stream {number}-1 f {element}",
        ]
    lines += [
        f"HPEXPIREAT {{a}}hash {FAR_FUTURE_MS} FIELDS 1 7",
        "HSET {a}hash last 1",
        "XGROUP CREATE {a}stream workers 0",
        "XREADGROUP GROUP workers ada COUNT 2 STREAMS {a}stream >",
        'JSON.SET {a}json $ {"n":1}',
        f"SET {{a}}text kept PXAT {FAR_FUTURE_MS}",
        "SET {a}expired 1 PX 1",
        "SETBIT {a}bits 100000 1",
        "PFADD {a}visitors ada bob",
        "GEOADD {a}places 13 52 berlin",
        "BF.ADD {a}bloom ada",
        "CF.ADD {a}cuckoo ada",
        "CMS.INITBYDIM {a}count-min 100 4",
        "CMS.INCRBY {a}count-min ada 3",
        "TOPK.RESERVE {a}top 5",
        "TOPK.ADD {a}top ada",
        "TDIGEST.CREATE {a}digest",
        "TDIGEST.ADD {a}digest 1 2 3",
    ]
    client.pipeline([line.split() for line in lines])


def write_with_index_and_pages(client: Client) -> None:
    schema = ("name", "TEXT", "color", "TAG", "price", "NUMERIC")
    client("FT.CREATE", "items", "PREFIX", 1, "item:", "SCHEMA", *schema)
    client("FT.ALIASADD", "shop", "items")
    write_values(client)
    wait_until("all collections have pages", lambda: int(client.info()["page_records"]) > 115)


def pack(name: str, directories: list[Path]) -> None:
    def without_lock(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = ""
        return None if entry.name.endswith("/LOCK") else entry

    path = releases.ROOT / f"test/ferricstore/{name}.tar.gz"
    with tarfile.open(path, "w:gz", format=tarfile.GNU_FORMAT) as archive:
        for directory in directories:
            archive.add(directory, directory.name, filter=without_lock)


def plain_server(upgrade: Upgrade) -> None:
    """For a release without search or moves: a server that is stopped, and later killed."""
    node = upgrade.server("data", max_memory="16mb")
    save_catalog(node.launch())
    node.stop()
    write_values(node.launch().connect())
    node.kill()
    pack(f"server-{upgrade.old.name}", [node.directory])


def server(upgrade: Upgrade) -> None:
    """An archived server that is killed while its newest segment is listed, and has no frame."""
    bucket = upgrade.directory / "archive"
    node = upgrade.server("data", archive=bucket, max_memory="16mb")
    client = node.launch().connect()
    save_catalog(node)
    write_with_index_and_pages(client)
    buckets.await_archived(node)
    client("FERRICSTORE.MERGE", "NOW")
    # The server leaves an oversized segment that holds mostly garbage.
    client("SET", "oversized", bytes(OVERSIZED_BYTES))
    client("DEL", "oversized")
    buckets.await_archived(node)

    def is_newest_segment_empty() -> bool:
        client("FERRICSTORE.CHECKPOINT")
        return not any(max(node.directory.glob("segment-*")).read_bytes()[SEGMENT_HEADER_BYTES:])

    wait_until("the newest segment is empty", is_newest_segment_empty, 1)
    buckets.await_archived(node)
    node.kill()
    pack(f"server-{upgrade.old.name}", [node.directory, bucket])


def start_groups(upgrade: Upgrade) -> list[Node]:
    nodes: list[Node] = []
    listed: list[str] = []
    for name in (f"a@{HOST}", f"b@{HOST}"):
        port = free_port()
        listed.append(f"{name}:{port}")
        settings = {"node_name": name, "cluster_port": port, "cluster_nodes": ",".join(listed)}
        nodes.append(upgrade.server(name, **settings).launch())
    nodes[0].await_ready()
    wait_until("it waits", lambda: "no cluster yet" in nodes[1].output(), POLL_INTERVAL_S)
    nodes[0].run("cluster", "add-group", "--yes", listed[1])
    nodes[1].await_ready()
    return nodes


def move(upgrade: Upgrade) -> None:
    """Two groups that are killed during a copy. The source outlives the target, and changes keys."""
    source, target = start_groups(upgrade)
    client = source.connect()
    save_catalog(source)
    write_with_index_and_pages(client)
    client.pipeline([("SET", f"{{a}}{number}", "x" * FILLER_BYTES) for number in NUMBERS])
    operator = upgrade.server("operator")
    operator.env = source.env
    arguments = "cluster move --yes --slots 8192-16383 --to 1 --rate 1"
    operator.command = [source.program, *arguments.split()]
    operator.launch()
    observer = target.connect()

    def has_half() -> bool:
        keys = observer.info("keyspace").get("db0", "keys=0").split(",")[0]
        return int(keys.removeprefix("keys=")) >= len(NUMBERS) // 2

    wait_until("half of the keys have arrived", has_half)
    target.kill()
    changes: list[Command] = [("DEL", f"{{a}}{number}") for number in NUMBERS[0::4]]
    changes += [("APPEND", f"{{a}}{number}", "y") for number in NUMBERS[1::4]]
    client.pipeline(changes)
    assert "moving 8192-16383" in source.run("cluster", "status")
    source.kill()
    pack(f"move-{upgrade.old.name}", [source.directory, target.directory])


def followed(upgrade: Upgrade) -> None:
    """A killed source, a standby that lacks its last write, and what a Redis replica would ask."""
    source = upgrade.server("source", serve_replicas="on", max_memory="16mb")
    client = source.launch().connect()
    replica = followers.start_replica(upgrade, source)
    for _ in range(2):
        followers.pass_write(source, replica)
    info = replica.client().info("replication")
    request = upgrade.directory / "request"
    request.write_text(f"PSYNC {info['master_replid']} {int(info['slave_repl_offset']) + 1}\n")
    replica.kill()
    save_catalog(source)
    write_with_index_and_pages(client)
    standby = followers.start_standby(upgrade, source, max_memory="16mb")
    followers.pass_write(source, standby)
    # Without a password it stops, so that it never connects to this run's port when it is opened.
    operator = standby.client()
    operator.pipeline([("CONFIG", "SET", "requirepass", ""), ("FERRICSTORE.FOLLOW", "RESUME")])
    wait_until("it stops", lambda: operator.info()["migration_state"] == "stopped")
    standby.stop()
    client("SET", "last", 1)
    source.kill()
    pack(f"followed-{upgrade.old.name}", [source.directory, standby.directory, request])


def main(commit: str) -> None:
    release = releases.earlier(commit)
    writers = {5: [followed], 4: [server, move]}
    for write in writers.get(release.cluster_version, [plain_server]):
        with tempfile.TemporaryDirectory() as directory:
            start_port_mapper(Path(directory))
            write(Upgrade(release, release, Path(directory)))
            for process in Process.launched:
                process.kill()


main(*sys.argv[1:])
