"""What the kernel reads from the disk for a store that exceeds its memory budget."""

import random
import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.systems

KEYS = 100_000
VALUE_BYTES = 300


def transferred(client, direction):
    counters = Path(f"/proc/{client.info('server')['process_id']}/io").read_text()
    return int(re.search(rf"^{direction}_bytes: (\d+)", counters, re.MULTILINE)[1])


def test_a_walk_over_all_keys_reads_each_block_about_once(server):
    client = server(max_memory="16mb").launch().connect()
    noise = random.Random(1)
    for first in range(0, KEYS, 1000):
        pairs = ((n, noise.randbytes(VALUE_BYTES)) for n in range(first, first + 1000))
        client("MSET", *(word for pair in pairs for word in pair))
    if transferred(client, "write") == 0:
        pytest.skip("this file system does not count its transfers")
    before = transferred(client, "read")
    cursor = None
    values = set()
    while cursor != "0":
        cursor, keys = client("SCAN", cursor or 0, "COUNT", 1000)
        values.update(client("MGET", *keys) if keys else [])
    assert len(values) == KEYS
    assert int(client.info()["fetch_reads"]) > 1000
    assert transferred(client, "read") - before < 4 * KEYS * VALUE_BYTES
