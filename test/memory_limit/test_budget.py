"""Tests search and collections with data near or beyond the memory budget.

scripts/check budget [SCENARIO]...

aggregation    groups and a cursor over more than a million documents
eviction       a vector cache whose maxmemory equals the budget
import         a snapshot with aliases, and with an index that does not fit
cold-query     the peak memory of a query over documents on disk
field-expiry   the space of a large hash whose fields expire after a restart
inserts        the bytes that inserts into a hash with pages write
"""

import random
import struct
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest
from support import TIMEOUT_S, Client, Server, run, seed, wait_until

MIB = 1 << 20
QUERY_TIMEOUT = ("TIMEOUT", 1000 * TIMEOUT_S)
# The VM, the program's code and the allocator's reserves, which the budget does not count.
RUNTIME_BYTES = 160 * MIB


@pytest.fixture
def node(server: Callable[..., Server]) -> Server:
    return server()


def start(node: Server, budget_mib: int) -> Client:
    node.configure(max_memory=f"{budget_mib}mb")
    return node.launch().connect()


def test_aggregation_covers_more_documents_than_a_reply_may_have(node: Server) -> None:
    documents, batch, colors = 1_005_000, 5000, ["blue", "green", "red"]
    client = start(node, 768)
    client("FT.CREATE", "items", "SCHEMA", "color", "TAG", "SORTABLE")
    add = "for n = ARGV[1], ARGV[2] do redis.call('HSET', n, 'color', ARGV[3 + n % 3]) end"
    for first in range(0, documents, batch):
        client("EVAL", add, 0, first, first + batch - 1, *colors)

    query = ("FT.AGGREGATE", "items", "*", *QUERY_TIMEOUT)
    _, *groups = client(*query, "GROUPBY", 1, "@color", "REDUCE", "COUNT", 0)
    counts = {group[1]: int(group[3]) for group in groups}
    assert counts == dict.fromkeys(colors, documents // 3), f"the counts are {counts}"

    seen: Counter[str] = Counter()
    page, cursor = client(*query, "LOAD", 1, "@color", "WITHCURSOR", "COUNT", 50_000)
    while True:
        seen.update(row[1] for row in page[1:])
        if cursor == 0:
            break
        page, cursor = client("FT.CURSOR", "READ", "items", cursor)
    assert seen == counts, f"the cursor has returned {seen}"


def test_eviction_from_a_vector_cache_whose_maxmemory_equals_the_budget(node: Server) -> None:
    """The index fills its share of the budget before the data reaches maxmemory."""
    budget_mib, dimensions, rng = 32, 1024, random.Random(seed())
    client = start(node, budget_mib)
    client("CONFIG", "SET", "maxmemory", budget_mib * MIB, "maxmemory-policy", "allkeys-lru")
    field = ("TYPE", "FLOAT32", "DIM", dimensions, "DISTANCE_METRIC", "L2")
    client("FT.CREATE", "answers", "SCHEMA", "question", "VECTOR", "FLAT", len(field), *field)
    vector = struct.pack(f"<{dimensions}f", *(rng.random() for _ in range(dimensions)))
    entries = 2 * budget_mib * MIB // len(vector)
    for first in range(0, entries, 64):
        # A refusal raises an error.
        client.pipeline([("HSET", n, "question", vector) for n in range(first, first + 64)])
    kept = client("DBSIZE")
    assert entries // 8 < kept < entries // 2, f"{kept} of {entries} entries are left"


def test_import_keeps_documents_and_aliases_when_an_index_does_not_fit(node: Server) -> None:
    documents, names = 5000, [f"index{n}" for n in range(8)]
    client = start(node, 128)
    field = ("TYPE", "FLOAT32", "DIM", 1024, "DISTANCE_METRIC", "L2")
    client("FT.CREATE", "large", "PREFIX", 1, "d", "SCHEMA", "v", "VECTOR", "FLAT", 6, *field)
    client.pipeline([("HSET", f"d{n}", "v", b"aaa?" * 1024) for n in range(documents)])
    for name in names:
        client("FT.CREATE", name, "PREFIX", 1, "none", "SCHEMA", "title", "TEXT")
        client("FT.ALIASADD", f"of-{name}", name)
    file = ("--port", node.port, f"{node.directory}.rdb")
    run(node.program, "export", "--target", "redis8", *file)
    client("FLUSHALL")
    node.kill()
    client = start(node, 16)
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    assert "needs about 21 MiB" in run(node.program, "import", *file, status=1)
    assert client("DBSIZE") == documents, "documents are missing"
    # A missing alias raises an error.
    client.pipeline([("FT.SEARCH", f"of-{name}", "*") for name in names])


def test_cold_query_for_one_field_of_documents_keeps_to_the_budget(node: Server) -> None:
    budget_mib, documents, rng = 32, 4000, random.Random(seed())
    client = start(node, budget_mib)
    client("FT.CREATE", "photos", "SCHEMA", "album", "TAG")
    for first in range(0, documents, 50):
        fields = ((n, rng.randbytes(64 << 10)) for n in range(first, first + 50))
        client.pipeline([("HSET", n, "album", "a", "likes", n, "image", it) for n, it in fields])
    process = Path("/proc") / client.info("server")["process_id"]
    # This resets the peak of the resident memory.
    (process / "clear_refs").write_text("5")

    options = ("RETURN", 1, "likes", "LIMIT", 0, documents, *QUERY_TIMEOUT)
    _, *hits = client("FT.SEARCH", "photos", "@album:{a}", *options)
    found = dict(zip(hits[::2], hits[1::2]))
    assert found == {str(n): ["likes", str(n)] for n in range(documents)}, "the hits are wrong"
    peak = int((process / "status").read_text().partition("VmHWM:")[2].split()[0]) << 10
    assert peak < budget_mib * MIB + RUNTIME_BYTES, f"the peak is {peak // MIB} MiB"


def test_field_expiry_frees_the_pages_of_an_unused_hash_after_a_restart(node: Server) -> None:
    fields, rng = range(1500), random.Random(seed())
    client = start(node, 16)
    client("HSET", "carts", "permanent", 1)
    for field in fields:
        client("HSET", "carts", field, rng.randbytes(16 << 10))
    wait_until("the hash has pages", lambda: client.info("everything")["page_bytes"] != "0")
    stored = int(client.info("everything")["data_bytes"])
    # A kill takes far less time, so the fields expire after it.
    expiry = int(time.time()) + 5
    client("HEXPIREAT", "carts", expiry, "FIELDS", len(fields), *fields)
    node.kill()

    client = node.launch().connect()

    def is_freed() -> bool:
        return int(client.info("everything")["data_bytes"]) < stored // 4

    wait_until("the expired fields are freed", is_freed, interval=0.2)
    assert client("HKEYS", "carts") == ["permanent"], "the hash has the wrong fields"


def test_inserts_into_pages_write_at_most_15_times_their_bytes(node: Server) -> None:
    name_bytes, value_bytes, batch, rng = 32, 128, 500, random.Random(seed())
    client = start(node, 16)
    counters = Path("/proc") / client.info("server")["process_id"] / "io"

    def insert(count: int) -> None:
        for _ in range(count // batch):
            sizes = (name_bytes, value_bytes) * batch
            client("HSET", "profiles", *map(rng.randbytes, sizes))

    def written_bytes() -> int:
        return int(counters.read_text().partition("\nwrite_bytes:")[2].split()[0])

    insert(200_000)
    # On a busy machine compaction falls behind, and what it catches up on later would be counted.
    wait_until("compaction has caught up", lambda: float(client.info()["space_amplification"]) <= 2)
    before = written_bytes()
    insert(150_000)
    times = (written_bytes() - before) / (150_000 * (name_bytes + value_bytes))
    assert 1 < times <= 15, f"each byte was written {times:.1f} times"
