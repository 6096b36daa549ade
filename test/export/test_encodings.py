"""Moves values of every length at which an encoding changes to and from Redis 7.0, Redis 8 and
Valkey 9, as payloads and as files. Arguments go to pytest.

  scripts/check encodings
"""

import pytest
from support import HOST, Refused, wait_until

# Where a listpack's header or back length, or an RDB length, takes another byte. A back length also
# covers the header, of two or five bytes.
EDGES = [64, 126, 4096, 16_378, 16_384, 2_097_146]
LENGTHS = [0, *(edge + step for edge in EDGES for step in (-1, 0, 1))]
# At these, older and newer servers disagree about the back length.
AMBIGUOUS = [16_378, 2_097_146]
INTEGERS = [
    sign * 2**bits + step
    for bits in (7, 12, 15, 23, 31, 63)
    for sign in (1, -1)
    for step in (-1, 0)
]
READS = {
    "string": ("GET",),
    "list": ("LRANGE", 0, -1),
    "hash": ("HGETALL",),
    "set": ("SMEMBERS",),
    "zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    "stream": ("XREVRANGE", "+", "-"),
}
# Both sides keep even the longest element in a listpack.
PACKED = ["hash-max-listpack-value", "zset-max-listpack-value"]


def fill(client):
    """Returns the keys. A short element follows each, because a wrong length misplaces the next."""
    for setting in PACKED:
        client("CONFIG", "SET", setting, 2**22)
    values = {f"{length}": "x" * length for length in LENGTHS}
    values |= {f"integer{number}": number for number in INTEGERS}
    for name, value in values.items():
        client.pipeline(
            [
                ("SET", f"string:{name}", value),
                ("RPUSH", f"list:{name}", "before", value, "after"),
                ("HSET", f"hash:{name}", value, value, "after", 1),
                ("SADD", f"set:{name}", value, 1),
                ("ZADD", f"zset:{name}", 1, value, 2, "after"),
                ("XADD", f"stream:{name}", 1, value, value),
                ("XADD", f"stream:{name}", 2, "other", value, "after", 1),
            ]
        )
    return [f"{kind}:{name}" for kind in READS for name in values]


def read(client, key):
    kind = key.partition(":")[0]
    command, *arguments = READS[kind]
    reply = client(command, key, *arguments)
    return sorted(reply) if kind in ("hash", "set") else reply


def differing(a, b, keys):
    return [key for key in keys if read(a, key) != read(b, key)]


@pytest.fixture
def peer(redis, reference):
    target, program = reference
    process = redis("--sanitize-dump-payload", "yes", "--rdbcompression", "no", program=program)
    process.target = target
    return process


def test_their_payloads_and_files_are_read(server, peer):
    store = server().launch()
    theirs, ours = peer.launch().connect(), store.connect()
    keys = fill(theirs)
    for key in keys:
        ours("RESTORE", key, 0, theirs("DUMP", key).encode("latin-1"))
    assert differing(theirs, ours, keys) == []
    ours("FLUSHALL")
    theirs("SAVE")
    store.tool("import", "-p", store.port, peer.directory / "dump.rdb")
    assert differing(theirs, ours, keys) == []


def test_our_files_and_payloads_are_read(server, peer):
    store = server().launch()
    ours = store.connect()
    keys = fill(ours)
    file = peer.directory / "dump.rdb"
    messages = store.tool("export", "-p", store.port, "--target", peer.target, file)
    # The releases of Redis 8 that would misread the file refuse it instead.
    assert ("can crash on 2 of the streams" in messages) == (peer.target != "redis8")
    theirs = peer.launch().connect()
    assert differing(ours, theirs, keys) == []

    theirs("FLUSHALL")
    refused = set()
    for key in keys:
        restore = ("RESTORE", key, 0, ours("DUMP", key).encode("latin-1"))
        if isinstance(theirs.exchange([restore])[0], Refused):
            refused.add(key)
    # A payload does not know its target, so it takes the form that only a newer Redis accepts.
    ambiguous = {f"stream:{length}" for length in AMBIGUOUS}
    assert refused == (set() if peer.target == "redis8" else ambiguous)
    assert differing(ours, theirs, set(keys) - refused) == []


def test_a_replica_reads_all_by_its_handshake(server, peer):
    # Valkey names its version, which counts whatever the target is.
    target = "redis7" if peer.target == "valkey" else "auto"
    store = server(serve_replicas="on", serve_replicas_target=target).launch()
    ours, theirs = store.connect(), peer.launch().connect()
    keys = fill(ours)
    theirs("REPLICAOF", HOST, store.port)
    wait_until("it has the snapshot", lambda: theirs("DBSIZE") == len(keys))
    assert differing(ours, theirs, keys) == []

    ours("FLUSHALL")
    fill(ours)
    ours("SET", "last", 1)
    wait_until("it has the commands", lambda: theirs("EXISTS", "last"))
    assert differing(ours, theirs, keys) == []
