"""Time series whose samples hardly compress. The first one has half of them."""

import functools
import itertools
import random
import time

import pytest
from support import Client, encode, seed

KEYS = ["long", "a", "long", "b", "long", "c", "long", "d"]
SAMPLES_PER_BATCH = 2000
# A batch's times are its number, followed by nine random digits.
BATCH_MS = 10**9
NUMBER = b"NNNNNNNN"
FIRST_NUMBER = 10 ** (len(NUMBER) - 1)
# Far more than a page holds, so that compaction finds no repetition.
VARIANTS = 31
MAX_FIRST_RANGE_S = 2
STREAMED_BATCHES = 1000


@functools.cache
def samples(variant: int) -> list[tuple[int, float]]:
    draw = random.Random(f"{seed()}/{variant}")
    offsets = sorted(draw.sample(range(BATCH_MS), SAMPLES_PER_BATCH))
    return [(it, draw.uniform(-1, 1) * 10 ** draw.randrange(-9, 9)) for it in offsets]


@functools.cache
def request(key: str, variant: int) -> bytes:
    words = ((key, NUMBER + b"%09d" % offset, value) for offset, value in samples(variant))
    return encode(["TS.MADD", *itertools.chain(*words)])


def start_of(batch: int) -> int:
    return (FIRST_NUMBER + batch) * BATCH_MS


def write(client: Client, stored_bytes: int) -> int:
    """Returns the number of batches that it took."""

    def stored() -> int:
        infos = client.pipeline([("TS.INFO", key) for key in set(KEYS)])
        return sum(it[it.index("memoryUsage") + 1] for it in infos)

    client.pipeline([("TS.CREATE", key) for key in ("counts", *set(KEYS))])
    client("TS.CREATERULE", "long", "counts", "AGGREGATION", "count", BATCH_MS)
    header, batch = b"*%d\r\n" % SAMPLES_PER_BATCH, 0
    reply_bytes = len(header) + len(b":%d\r\n" % start_of(0)) * SAMPLES_PER_BATCH
    while stored() < stored_bytes:
        for key in KEYS:
            number = b"%d" % (FIRST_NUMBER + batch)
            client.socket.sendall(request(key, batch % VARIANTS).replace(NUMBER, number))
            batch += 1
        for _ in KEYS:
            assert client.input.readline() == header
            assert b"-" not in (reply := client.input.read(reply_bytes - len(header))), reply[:200]
    print(f"{batch * SAMPLES_PER_BATCH} samples take {stored() >> 20} MiB")
    return batch


def batches_of(key: str, batches: int) -> list[int]:
    return [it for it in range(batches) if KEYS[it % len(KEYS)] == key]


def check_samples(client: Client, key: str, chosen: list[int]) -> None:
    rows = client("TS.RANGE", key, start_of(chosen[0]), start_of(chosen[-1] + 1) - 1)
    expected = [(start_of(it) + at, value) for it in chosen for at, value in samples(it % VARIANTS)]
    is_equal = [(at, float(value)) for at, value in rows] == expected
    assert is_equal, f"{key} has other samples from batch {chosen[0]} on"


def read_first_range(client: Client, batches: int) -> None:
    own = batches_of("long", batches)
    began = time.monotonic()
    check_samples(client, "long", [own[len(own) // 2]])
    print(f"the first range took {(seconds := time.monotonic() - began):.3f} s")
    assert seconds < MAX_FIRST_RANGE_S


def read_all(client: Client, batches: int) -> None:
    """Sums decode every sample. One reply has two million of them."""
    sums = [sum(value for _, value in samples(it)) for it in range(VARIANTS)]
    for key in set(KEYS):
        rows = client("TS.RANGE", key, "-", "+", "AGGREGATION", "sum", BATCH_MS)
        expected = [
            (start_of(it), pytest.approx(sums[it % VARIANTS])) for it in batches_of(key, batches)
        ]
        assert [(at, float(value)) for at, value in rows] == expected
    own = batches_of("long", batches)
    counts = [[start_of(it), str(SAMPLES_PER_BATCH)] for it in own]
    assert client("TS.RANGE", "counts", "-", "+", "LATEST") == counts
    check_samples(client, "long", own[:STREAMED_BATCHES])
