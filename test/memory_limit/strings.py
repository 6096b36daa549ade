"""The client of `scripts/check memory-limit`: write|read PORT KEYS CONTROL_GROUP."""

import hashlib
import random
import sys

from support import Client, seed

VALUE_BYTES = 1024
PIPELINE = 1024
# Every key of the first tenth is written twice, so that compaction runs too.
OVERWRITTEN_PART = 10
MAX_READS = 100_000

phase, port, keys, group = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4]
client = Client(port, is_binary=True)
noise = random.Random(seed()).randbytes(1 << 20)
peak = 0


def value(number):
    """Incompressible, and different for each key."""
    tag = hashlib.md5(b"%d" % number).digest()
    start = int.from_bytes(tag[:4], "little") % (len(noise) - VALUE_BYTES)
    return tag + noise[start : start + VALUE_BYTES - len(tag)]


def unreclaimable():
    """Bytes in the control group that the kernel cannot take back, by the names of either version."""
    with open(f"{group}/memory.stat") as lines:
        stat = dict(line.split() for line in lines)
    return sum(int(stat.get(name, 0)) for name in ("rss", "anon", "shmem"))


def run(numbers, command, expected):
    global peak
    for first in range(0, len(numbers), PIPELINE):
        batch = numbers[first : first + PIPELINE]
        for number, reply in zip(batch, client.pipeline([command(number) for number in batch])):
            if reply != expected(number):
                sys.exit(f"{phase}: wrong reply for key {number}: {reply!r:.100}")
        peak = max(peak, unreclaimable())


if phase == "write":
    for count in (keys, keys // OVERWRITTEN_PART):
        run(range(count), lambda n: ("SET", b"k%011d" % n, value(n)), lambda _: "OK")
    run([0], lambda _: ("SAVE",), lambda _: "OK")
else:
    sample = random.Random(seed()).sample(range(keys), min(keys // 4, MAX_READS))
    run(sample, lambda n: ("GET", b"k%011d" % n), value)
    run([0], lambda _: ("DBSIZE",), lambda _: keys)
print(f"{phase}: at most {peak >> 20} MiB of memory that the kernel cannot reclaim")
