"""The client of `scripts/check memory-limit --collections`.

It writes small, medium and paged collections, and then uses them from 32 pipelining clients.
"""

import random
import time
import zlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from support import Client, noise, seed

CLIENTS = 32
PIPELINE = 32
LOAD_BYTES = 256 << 10
# A field or list element begins with this many bytes that each update changes.
VERSION_BYTES = 8
ADDITIONS = {"hash": "HSET", "zset": "ZADD", "set": "SADD", "list": "RPUSH"}

Command = tuple[object, ...]
# A command, and a test of its reply.
Step = tuple[Command, Callable[[object], bool]]


@dataclass(frozen=True)
class Group:
    """Collections of one type and size."""

    name: str
    kind: str
    # Its part of all data.
    share: float
    element_bytes: int
    # Of each key. 0 stands for a single key with all data of the group.
    elements: int


GROUPS = [
    Group("small", "hash", 0.10, 200, 4),
    Group("small", "zset", 0.05, 200, 20),
    Group("medium", "hash", 0.20, 500, 200),
    Group("medium", "zset", 0.05, 100, 1000),
    Group("medium", "set", 0.10, 500, 60),
    Group("medium", "list", 0.10, 500, 200),
    Group("paged", "hash", 0.15, 1000, 0),
    Group("paged", "zset", 0.05, 1000, 0),
    Group("paged", "set", 0.05, 1000, 0),
    Group("paged", "list", 0.15, 1000, 0),
]


def shape(group: Group, data_bytes: int) -> tuple[int, int]:
    """The number of its keys, and of the elements of each."""
    total = max(1, int(data_bytes * group.share) // group.element_bytes)
    return (max(1, total // group.elements), group.elements) if group.elements else (1, total)


def key_of(group: Group, number: int) -> bytes:
    return f"{group.name}:{group.kind}:{number}".encode()


def content(group: Group, key: bytes, element: int) -> bytes:
    """Incompressible, and different for each element."""
    tag = b"%08d" % element
    start = zlib.crc32(key + tag) % (len(noise()) - group.element_bytes)
    return tag + noise()[start : start + group.element_bytes - len(tag) - VERSION_BYTES]


def addition(group: Group, key: bytes, elements: range) -> Command:
    words: list[object] = []
    for element in elements:
        value = content(group, key, element)
        if group.kind == "hash":
            words += [element, bytes(VERSION_BYTES) + value]
        elif group.kind == "list":
            words.append(bytes(VERSION_BYTES) + value)
        else:
            words += [element, value] if group.kind == "zset" else [value]
    return (ADDITIONS[group.kind], key, *words)


def additions(group: Group, data_bytes: int) -> Iterator[list[Command]]:
    """Pipelines that create the group's collections."""
    keys, elements = shape(group, data_bytes)
    step = LOAD_BYTES // group.element_bytes
    keys_per_pipeline = max(1, step // elements)
    for first_key in range(0, keys, keys_per_pipeline):
        numbers = range(first_key, min(keys, first_key + keys_per_pipeline))
        for first in range(0, elements, step):
            part = range(first, min(elements, first + step))
            yield [addition(group, key_of(group, number), part) for number in numbers]


def random_step(group: Group, data_bytes: int, rng: random.Random) -> Step:
    keys, elements = shape(group, data_bytes)
    key, element = key_of(group, rng.randrange(keys)), rng.randrange(elements)
    value = content(group, key, element)
    if rng.random() < 0.3:
        updates: dict[str, tuple[Command, object]] = {
            "hash": (("HSET", key, element, rng.randbytes(VERSION_BYTES) + value), 0),
            "list": (("LSET", key, element, rng.randbytes(VERSION_BYTES) + value), "OK"),
            "zset": (("ZADD", key, rng.randrange(elements), value), 0),
            "set": (("SADD", key, rng.randbytes(20)), 1),
        }
        command, expected = updates[group.kind]
        return command, lambda reply: reply == expected

    def has_value(reply: object) -> bool:
        return isinstance(reply, bytes) and reply[VERSION_BYTES:] == value

    def has_three(reply: object) -> bool:
        return isinstance(reply, list) and len(reply) == min(3, elements - element)

    if group.kind == "zset" and rng.random() < 0.3:
        return ("ZRANGE", key, element, element + 2), has_three
    reads: dict[str, Step] = {
        "hash": (("HGET", key, element), has_value),
        "list": (("LINDEX", key, element), has_value),
        "zset": (("ZSCORE", key, value), lambda reply: isinstance(reply, bytes)),
        "set": (("SISMEMBER", key, value), lambda reply: reply == 1),
    }
    return reads[group.kind]


def use(port: int, data_bytes: int, end: float, number: int) -> int:
    """Runs one client until `end`, and returns the number of its commands."""
    client, rng, count = Client(port, is_binary=True), random.Random(seed() + number), 0
    while time.monotonic() < end:
        steps = [random_step(rng.choice(GROUPS), data_bytes, rng) for _ in range(PIPELINE)]
        for (command, test), reply in zip(steps, client.pipeline([it for it, _ in steps])):
            assert test(reply), f"wrong reply to {command[:2]}: {reply!r:.100}"
        count += PIPELINE
    return count


def write_and_use(
    port: int, data_bytes: int, seconds: int, unreclaimable: Callable[[], int]
) -> None:
    client, peak, began = Client(port), 0, time.monotonic()
    for group in GROUPS:
        for pipeline in additions(group, data_bytes):
            client.pipeline(pipeline)
            peak = max(peak, unreclaimable())
    print(f"write: {time.monotonic() - began:.0f} s, at most {peak >> 20} MiB", flush=True)
    end, peak = time.monotonic() + seconds, 0
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(use, port, data_bytes, end, number) for number in range(CLIENTS)]
        while not all(it.done() for it in clients):
            peak = max(peak, unreclaimable())
            time.sleep(0.05)
    commands = sum(it.result() for it in clients)
    print(f"use: {commands} commands, at most {peak >> 20} MiB that the kernel cannot reclaim")
    info = client.info("everything")
    assert info["stalled_commands"] == "0", f"{info['stalled_commands']} commands kept losing data"
    assert info["page_bytes"] != "0", "no collection has pages"
