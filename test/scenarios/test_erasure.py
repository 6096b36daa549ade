"""After an erasure, no file of a node or its cloud tier has anything that was deleted before it."""

import json
import random
import re
import struct
import threading
from pathlib import Path

import pytest
from archive.servers import wait_for_archive
from support import Refused, form_cluster, wait_until

pytestmark = pytest.mark.erasure

MARKER = re.compile(rb"marker[a-z]+\d+")
BLOCK = 4096
COMPRESSED = 6
# Hash tags of the two groups.
TAGS = ("{a}", "{b}")


def decompress(block):
    """Decodes an LZ4 block."""
    out = bytearray()
    rest = iter(block)

    def length(nibble):
        total = nibble
        while nibble == 15 and (byte := next(rest)) == 255:
            total += byte
        return total + byte if nibble == 15 else total

    for token in rest:
        out.extend(next(rest) for _ in range(length(token >> 4)))
        if (low := next(rest, None)) is not None:
            period = out[-(low | next(rest) << 8) :]
            count = length(token & 15) + 4
            out += (period * (count // len(period) + 1))[:count]
    return bytes(out)


def compressed_values(data):
    """The compressed values in a segment's frames. See native/engine/FORMAT.md."""
    for frame in range(BLOCK, len(data), BLOCK):
        if data[frame : frame + 4] == b"FRM1":
            at = frame + 64
            for _ in range(struct.unpack_from("<I", data, frame + 48)[0]):
                key_len, value_len, _, kind = struct.unpack_from("<IIIB", data, at + 4)
                end = at + 32 + key_len + value_len
                if kind == COMPRESSED:
                    yield decompress(data[end - value_len + 8 : end])
                at = (end + 7) // 8 * 8


def markers_in(*folders):
    """The markers in each file, with those of its compressed values under a name of their own."""
    found = {}
    for path in (it for folder in folders for it in Path(folder).rglob("*") if it.is_file()):
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            continue
        found[str(path)] = set(MARKER.findall(data))
        if path.name.startswith("merged-") or path.parent.name == "segments":
            found[f"{path} decompressed"] = set(MARKER.findall(b" ".join(compressed_values(data))))
    return {path: markers for path, markers in found.items() if markers}


def collections(tag, size):
    """The commands that make a value of each type with markers in it, and those that remove them."""

    def mark(place):
        return f"marker{tag[1]}{place}{size}"

    kinds = ("hash", "set", "sorted", "list", "stream", "json", "string", "document")
    key = {kind: f"{kind}:{tag}{size}" for kind in kinds}
    pairs = [it for n in range(size) for it in (n, f"element{n}")]
    document = json.dumps({mark("name"): 1, "array": [*range(size), mark("item")]})
    make = [
        ("HSET", key["hash"], *pairs, mark("field"), 1, "old", mark("old"), "due", mark("due")),
        ("SADD", key["set"], *pairs, mark("member")),
        ("ZADD", key["sorted"], *pairs, 1, mark("scored")),
        ("RPUSH", key["list"], mark("head"), *pairs, mark("middle"), *pairs),
        ("XADD", key["stream"], 1, mark("column"), mark("entry")),
        *(("XADD", key["stream"], n + 2, "column", f"entry{n}") for n in range(size)),
        ("JSON.SET", key["json"], "$", document),
        ("SET", key["string"], mark("value") * (size + 50)),
        ("HSET", key["document"], "text", f"common {mark('word')}"),
        ("SET", tag + mark("expiring"), mark("expired")),
    ]
    remove = [
        ("HDEL", key["hash"], mark("field")),
        ("HSET", key["hash"], "old", "new"),
        ("HPEXPIRE", key["hash"], 1, "FIELDS", 1, "due"),
        ("SREM", key["set"], mark("member")),
        ("ZREM", key["sorted"], mark("scored")),
        ("LPOP", key["list"]),
        ("LREM", key["list"], 0, mark("middle")),
        ("XDEL", key["stream"], 1),
        ("JSON.DEL", key["json"], f"$.{mark('name')}"),
        ("JSON.ARRPOP", key["json"], "$.array"),
        ("SET", key["string"], "new"),
        ("HSET", key["document"], "text", "common"),
        ("PEXPIRE", tag + mark("expiring"), 1),
    ]
    whole = {kind: f"{kind}:{tag}{mark(kind)}" for kind in (*kinds, "bloom", "cuckoo", "top")}
    whole |= {kind: tag + mark(kind) for kind in ("sketch", "digest")}
    make += [("COPY", key[kind], whole[kind]) for kind in kinds]
    make += [
        ("BF.ADD", whole["bloom"], 1),
        ("CF.ADD", whole["cuckoo"], 1),
        ("TOPK.RESERVE", whole["top"], 3),
        ("TOPK.ADD", whole["top"], mark("frequent")),
        ("CMS.INITBYDIM", whole["sketch"], 10, 2),
        ("TDIGEST.CREATE", whole["digest"]),
    ]
    return make, [*remove, ("DEL", *whole.values())]


def contents(client):
    reads = {
        "hash": lambda key: sorted(client("HGETALL", key)),
        "set": lambda key: sorted(client("SMEMBERS", key)),
        "zset": lambda key: client("ZRANGE", key, 0, -1, "WITHSCORES"),
        "list": lambda key: client("LRANGE", key, 0, -1),
        "stream": lambda key: client("XRANGE", key, "-", "+"),
        "string": lambda key: hash(client("GET", key)),
        "ReJSON-RL": lambda key: client("JSON.GET", key),
    }
    keys = (key for key in client("KEYS", "*") if not key.startswith("load"))
    return {key: reads[client("TYPE", key)](key) for key in keys}


def states(rows):
    rows = (dict(zip(row[::2], row[1::2])) for row in rows)
    return {row["place"]: row["state"] for row in rows}


def place_of(node):
    return f"node {node.name}"


def leader_first(nodes):
    return sorted(nodes, key=lambda node: node.connect().info()["ferricstore_cluster_role"] != "leader")


class Load(threading.Thread):
    """Adds fields to hashes with pages, and remembers those that were acknowledged."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.client = node.connect()
        self.acknowledged = []
        self.is_wanted = True

    def run(self):
        number = 0
        while self.is_wanted:
            number += 1
            key = f"load{TAGS[number % 2]}"
            if not isinstance(self.client.exchange([("HSET", key, number, "x" * 99)])[0], Refused):
                self.acknowledged.append((key, number))


def split(nodes, new):
    spec = form_cluster([new])[0].env["FERRICSTORE_CLUSTER_NODES"]
    new.configure(cluster_nodes=f"{nodes[0].env['FERRICSTORE_CLUSTER_NODES']},{spec}")
    new.launch()
    wait_until("the node has started", lambda: "no cluster yet" in new.output())
    for words in (["strict", "on"], ["split", spec, "--slots", "8192-16383", "--yes"]):
        nodes[0].tool("cluster", *words)


def test_two_groups_with_a_tier_erase_under_load_and_through_a_kill(cluster, server, tmp_path):
    bucket = tmp_path / "bucket"
    settings = {"cloud_tier": bucket, "cloud_tier_local_limit": "16mb", "max_memory": "32mb"}
    settings |= {"cloud_tier_delete_delay": 1, "page_size": 4096, "election_ms": 3000}
    nodes = [node.launch() for node in cluster(**settings)]
    client = nodes[0].connect()
    client("FT.CREATE", "index", "PREFIX", 1, "document:", "SCHEMA", "text", "TEXT")
    second = server(**settings)
    split(nodes, second)
    folders = [bucket, *(node.directory for node in (*nodes, second))]
    scripts = [collections(tag, size) for tag in TAGS for size in (2, 100, 2000)]
    noise = random.Random(1)
    for number, (make, _) in enumerate(scripts):
        client.pipeline(make)
        for n in range(200):
            client("SET", f"filler{TAGS[n % 2]}{number}:{n}", noise.randbytes(60_000))
    places = ("/bucket/", "decompressed", "/search/")
    wait_until(
        f"there are markers in {places}",
        lambda: all(it in str(list(markers_in(*folders))) for it in places),
    )
    for _, remove in scripts:
        client.pipeline(remove)
    wait_until("the keys have expired", lambda: not client("KEYS", "*marker*"))
    before = contents(client)
    assert "marker" not in str(before)

    leader, follower, _ = leader_first(nodes)
    client = follower.connect()
    load = Load(follower)
    load.start()
    client("FERRICSTORE.ERASE", "START")
    wait_until("it is under way", lambda: "has not begun" not in str(client("FERRICSTORE.ERASE", "STATUS")))
    leader.kill()
    leader.launch()
    wait_until(
        "all nodes have erased",
        lambda: [*states(client("FERRICSTORE.ERASE", "STATUS")).values()].count("erased") == 4,
    )
    load.is_wanted = False
    load.join()

    assert markers_in(*folders) == {}
    assert contents(client) == before
    assert set(client.pipeline([("HEXISTS", *it) for it in load.acknowledged])) == {1}
    assert client("FT.SEARCH", "index", "common", "LIMIT", 0, 0) == [len(scripts)]
    client("FERRICSTORE.BACKUP", tmp_path / "backup")
    # A stop saves the search indexes again.
    for node in (*nodes, second):
        node.stop()
    assert markers_in(*folders, tmp_path / "backup") == {}


def test_a_node_that_is_down_is_listed_and_erases_when_it_returns(cluster):
    leader, follower, absent = leader_first([node.launch() for node in cluster(election_ms=3000)])
    client = follower.connect()
    client.pipeline([("SET", "kept", 1), ("SET", "markerkey1", "markervalue1"), ("WAIT", 2, 0)])
    absent.kill()
    aside = Path(follower.directory) / "diverged-1"
    aside.mkdir()
    (aside / "STORE").write_text("old")
    client("DEL", "markerkey1")

    assert states(client("FERRICSTORE.ERASE", "NOW")) == {
        place_of(leader): "erased",
        place_of(follower): "erased",
        place_of(absent): "down",
        f"{aside} on {place_of(follower)}": "kept",
        "former or disconnected nodes, standbys, replicas and buckets, if any": "kept",
        "backups, exports and volume snapshots": "kept",
    }
    assert markers_in(leader.directory, follower.directory) == {}
    assert markers_in(absent.directory)
    absent.launch()
    wait_until(
        "the node has erased",
        lambda: states(client("FERRICSTORE.ERASE", "STATUS"))[place_of(absent)] == "erased",
    )
    assert markers_in(absent.directory) == {}


def test_bgrewriteaof_erases_on_a_follower(cluster):
    follower = leader_first([node.launch() for node in cluster(election_ms=3000)])[1]
    client = follower.connect()
    client.pipeline([("SET", "markerkey1", "markervalue1"), ("WAIT", 2, 0), ("DEL", "markerkey1")])
    assert markers_in(follower.directory)
    client("BGREWRITEAOF")
    wait_until("it has ended", lambda: client.info()["aof_rewrite_in_progress"] == "0")
    assert client.info()["aof_last_bgrewrite_status"] == "ok"
    assert markers_in(follower.directory) == {}


def test_a_bucket_is_listed_although_the_tier_is_off(server, tmp_path):
    client = server(cloud_tier=tmp_path / "bucket", cloud_tier_local_limit=0).launch().connect()
    places = states(client("FERRICSTORE.ERASE", "NOW"))
    assert [state for place, state in places.items() if "/bucket/tier/" in place] == ["kept"]


def test_a_standby_erases_expired_data_after_its_source(server):
    source, standby = server(serve_replicas="yes").launch(), server().launch()
    writer, reader = source.connect(), standby.connect()

    def catch_up(key):
        writer("SET", key, 1)
        wait_until("the standby has caught up", lambda: reader.exchange([("EXISTS", key)]) == [1])

    reader("REPLICAOF", "127.0.0.1", source.port)
    writer("SET", "markerkey1", "markervalue1")
    catch_up("first")
    writer("PEXPIRE", "markerkey1", 100)
    wait_until("the key has expired", lambda: reader("EXISTS", "markerkey1") == 0)
    places = states(reader("FERRICSTORE.ERASE", "NOW"))
    assert places["expired data, and deletions that the source has yet to send"] == "kept"

    assert states(writer("FERRICSTORE.ERASE", "NOW"))["this server"] == "erased"
    catch_up("second")
    assert states(reader("FERRICSTORE.ERASE", "NOW"))["this server"] == "erased"
    assert markers_in(source.directory, standby.directory) == {}


def test_a_long_delete_delay_is_no_failure_of_bgrewriteaof(server, tmp_path):
    settings = {"cloud_tier_local_limit": "16mb", "cloud_tier_delete_delay": 86_400}
    client = server(cloud_tier=tmp_path / "bucket", **settings).launch().connect()
    noise = random.Random(1)
    for number in range(800):
        client("SET", number, noise.randbytes(60_000))
    wait_until("the tier has objects", lambda: client.info()["cloud_tier_remote_bytes"] != "0")
    client("DEL", *range(400))
    client("BGREWRITEAOF")
    wait_until("it has ended", lambda: client.info()["aof_rewrite_in_progress"] == "0")
    assert client.info()["aof_last_bgrewrite_status"] == "ok"
    # The status has a node's progress only once a second.
    wait_until(
        "it waits",
        lambda: states(client("FERRICSTORE.ERASE", "STATUS"))["this server"] == "waiting",
    )


def test_only_an_archiver_that_deletes_gives_a_date(server, tmp_path):
    archive = tmp_path / "archive"
    client = server(archive=archive).launch().connect()

    def expiry():
        rows = client("FERRICSTORE.ERASE", "STATUS")
        return next(row[-1] for row in rows if str(archive) in str(row) and "tier" not in str(row))

    client("SET", "key", 1)
    wait_for_archive(client)
    client("FERRICSTORE.ERASE", "NOW")
    wait_until("it has a date", lambda: expiry().startswith("until about 2"))
    archive.rename(tmp_path / "unmounted")
    archive.touch()
    client("SET", "key", 2)
    wait_until("it has no date", lambda: expiry().startswith("until archiving works"))


def test_all_other_files_are_listed_or_counted(server, tmp_path):
    (rdb_dir := tmp_path / "rdb").mkdir()
    store = server(rdb_dir=rdb_dir).launch()
    client = store.connect()
    client.pipeline([("ACL", "SETUSER", "ann"), ("ACL", "SAVE"), ("ACL", "DELUSER", "ann")])
    directory = Path(store.directory)
    files = [directory / "reserve-copy.rdb", rdb_dir / "temp-7.rdb", rdb_dir / "dump.rdb.bak"]
    for path in files:
        path.write_text("old")
    places = states(client("FERRICSTORE.ERASE", "NOW"))
    assert {places[f"{it} on this server"] for it in (*files, directory / "users.acl")} == {"kept"}

    for number in range(150):
        (directory / f"dump-{number}.rdb").write_text("old")
    assert "54 more files" in str(client("FERRICSTORE.ERASE", "NOW"))


def test_a_standby_erases_the_users_that_its_source_has_deleted(server):
    source, standby = server(serve_replicas="yes").launch(), server().launch()
    writer, reader = source.connect(), standby.connect()
    writer("ACL", "SETUSER", "markeruser1", "on", ">password")
    reader("REPLICAOF", "127.0.0.1", source.port)
    wait_until("it has the user", lambda: "markeruser1" in reader("ACL", "USERS"))
    writer("ACL", "DELUSER", "markeruser1")
    wait_until("the user is gone", lambda: "markeruser1" not in reader("ACL", "USERS"))
    assert states(reader("FERRICSTORE.ERASE", "NOW"))["this server"] == "erased"
    assert markers_in(standby.directory) == {}
