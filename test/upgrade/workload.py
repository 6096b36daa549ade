"""Checked writes: writers that continue during restarts, and values of every type."""

import json
import random
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from servers import Node, Upgrade
from support import Client, Refused, wait_until

Command = tuple[object, ...]

ROUNDS_PER_STEP = 5
ROUNDS_PER_READ = 100
WRITER_PAUSE_S = 0.2
# The year 2100.
FAR_FUTURE_MS = 4_102_444_800_000
SHORT_TTL_MS = 20
# The first round makes the collections large enough for pages.
FIRST_ELEMENTS = 1500
ELEMENTS_PER_ROUND = 50
BULK_VALUE_BYTES = 30_000


def expect(node: Node, expected: dict[Command, object]) -> None:
    """Repeats the reads after an error, because the leader may change, but not a wrong reply."""
    commands = list(expected)
    replies = wait_until(f"{node.directory} answers", lambda: node.client().pipeline(commands))
    for command, reply in zip(commands, replies, strict=True):
        wanted = expected[command]
        if isinstance(wanted, set):
            reply = set(reply)
        elif isinstance(wanted, dict):
            reply = dict(zip(reply[::2], reply[1::2], strict=True))
        assert reply == wanted, f"{command!r:.80} returned {reply!r:.200}, not {wanted!r:.200}"


def value_of(name: str) -> str:
    # Some are long enough to be compressed.
    return name * (400 if name.endswith("0") else 2)


def writes_of(name: str) -> list[Command]:
    value = value_of(name)
    return [
        ("SET", f"plain:{name}", value),
        ("SET", f"lasting:{name}", value, "PXAT", FAR_FUTURE_MS),
        ("SET", f"expired:{name}", value, "PX", SHORT_TTL_MS),
        ("SET", f"persisted:{name}", value, "EX", 3600),
        ("PERSIST", f"persisted:{name}"),
        ("SET", f"deleted:{name}", value, "EX", 3600),
        ("DEL", f"deleted:{name}"),
        ("HSET", "hash", name, name),
        ("ZADD", "sorted", 1, name),
    ]


def expectations_of(name: str) -> dict[Command, object]:
    value = value_of(name)
    return {
        ("GET", f"plain:{name}"): value,
        ("GET", f"lasting:{name}"): value,
        ("PEXPIRETIME", f"lasting:{name}"): FAR_FUTURE_MS,
        ("GET", f"expired:{name}"): None,
        ("GET", f"persisted:{name}"): value,
        ("TTL", f"persisted:{name}"): -1,
        ("GET", f"deleted:{name}"): None,
        ("HGET", "hash", name): name,
        ("ZSCORE", "sorted", name): "1",
    }


class Writer(threading.Thread):
    """Writes through one node, also while that or any other restarts."""

    def __init__(self, node: Node) -> None:
        super().__init__(daemon=True)
        self.node = node
        self.acknowledged: list[str] = []
        self.stopping = threading.Event()
        self.is_paused = False

    def run(self) -> None:
        client: Client | None = None
        number = 0
        while not self.stopping.wait(WRITER_PAUSE_S):
            if self.is_paused:
                continue
            number += 1
            name = f"{self.node.port}.{number}"
            try:
                client = client or self.node.client()
                client.pipeline(writes_of(name))
                self.acknowledged.append(name)
            except (OSError, Refused):
                client = None

    def await_rounds(self) -> None:
        wanted = len(self.acknowledged) + ROUNDS_PER_STEP
        wait_until(f"{self.node.directory} takes writes", lambda: len(self.acknowledged) >= wanted)

    def verify(self) -> int:
        names = list(self.acknowledged)
        expired_at = time.time() + 2 * SHORT_TTL_MS / 1000
        wait_until("the short TTLs have run out", lambda: time.time() > expired_at)
        for start in range(0, len(names), ROUNDS_PER_READ):
            expected: dict[Command, object] = {}
            for name in names[start : start + ROUNDS_PER_READ]:
                expected |= expectations_of(name)
            expect(self.node, expected)
        return len(names) * len(writes_of(""))


def element(number: int) -> str:
    return f"{number:06}" + random.Random(number).randbytes(60).hex()


@dataclass(frozen=True)
class Sample:
    """One value of every type, after `rounds` changes.

    Each release changes the same keys, so its deltas follow another release's bases and deltas.
    """

    rounds: int = 0

    @property
    def numbers(self) -> range:
        return range(FIRST_ELEMENTS + self.rounds * ELEMENTS_PER_ROUND if self.rounds else 0)

    def extend(self, node: Node) -> "Sample":
        """Verifies the values, and returns them as they are after one more round."""
        if self.rounds:
            self.verify(node)
        after = Sample(self.rounds + 1)
        commands = after.changes(after.numbers[len(self.numbers) :])

        def commit_once() -> bool:
            client = node.client()
            client("WATCH", "{s}rounds")
            if client("GET", "{s}rounds") == str(after.rounds):
                return True
            replies = client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]
            errors = [reply for reply in replies or [] if isinstance(reply, Refused)]
            assert not errors, errors
            return replies is not None

        wait_until(f"{node.directory} commits round {after.rounds}", commit_once)
        after.verify(node)
        return after

    def changes(self, added: range) -> list[Command]:
        commands: list[Command] = []
        if self.rounds == 1:
            commands += [
                ("XGROUP", "CREATE", "{s}stream", "workers", 0, "MKSTREAM"),
                ("JSON.SET", "{s}json", "$", "[]"),
                ("CMS.INITBYDIM", "{s}count-min", 100, 4),
                ("TOPK.RESERVE", "{s}top", 5),
                ("TDIGEST.CREATE", "{s}digest"),
            ]
        for number in added:
            text = element(number)
            commands += [
                ("RPUSH", "{s}list", text),
                ("HSET", "{s}hash", number, text),
                ("SADD", "{s}set", text),
                ("ZADD", "{s}sorted", number, text),
                ("XADD", "{s}stream", f"{number}-1", "text", text),
            ]
        # Each round removes one of the oldest elements.
        oldest = self.rounds - 1
        return [
            *commands,
            ("LPOP", "{s}list"),
            ("HDEL", "{s}hash", oldest),
            ("SREM", "{s}set", element(oldest)),
            ("ZPOPMIN", "{s}sorted"),
            ("XDEL", "{s}stream", f"{oldest}-1"),
            ("XREADGROUP", "GROUP", "workers", "ada", "COUNT", 1, "STREAMS", "{s}stream", ">"),
            ("HSET", "{s}fields", self.rounds, "x"),
            ("HPEXPIREAT", "{s}fields", FAR_FUTURE_MS, "FIELDS", 1, self.rounds),
            ("APPEND", "{s}text", "".join(map(element, added))),
            ("SETBIT", "{s}bits", self.rounds * 100_000, 1),
            ("PFADD", "{s}visitors", self.rounds),
            ("JSON.ARRAPPEND", "{s}json", "$", self.rounds),
            ("BF.ADD", "{s}bloom", self.rounds),
            ("CF.ADD", "{s}cuckoo", self.rounds),
            ("CMS.INCRBY", "{s}count-min", "rounds", 1),
            ("TOPK.ADD", "{s}top", "rounds"),
            ("TDIGEST.ADD", "{s}digest", self.rounds),
            ("INCR", "{s}rounds"),
        ]

    def verify(self, node: Node) -> None:
        rounds = list(range(1, self.rounds + 1))
        kept = {number: element(number) for number in self.numbers[self.rounds :]}
        entries = [[f"{number}-1", ["text", text]] for number, text in kept.items()]
        pending = [self.rounds, "1-1", f"{self.rounds}-1", [["ada", str(self.rounds)]]]
        expiry_times = [FAR_FUTURE_MS] * self.rounds
        expected: dict[Command, object] = {
            ("GET", "{s}rounds"): str(self.rounds),
            ("LRANGE", "{s}list", 0, -1): list(kept.values()),
            ("HGETALL", "{s}hash"): {str(number): text for number, text in kept.items()},
            ("SMEMBERS", "{s}set"): set(kept.values()),
            ("ZRANGE", "{s}sorted", 0, -1): list(kept.values()),
            ("XRANGE", "{s}stream", "-", "+"): entries,
            ("XPENDING", "{s}stream", "workers"): pending,
            ("HPEXPIRETIME", "{s}fields", "FIELDS", self.rounds, *rounds): expiry_times,
            ("GET", "{s}text"): "".join(map(element, self.numbers)),
            ("BITCOUNT", "{s}bits"): self.rounds,
            ("PFCOUNT", "{s}visitors"): self.rounds,
            ("JSON.GET", "{s}json"): json.dumps(rounds, separators=(",", ":")),
            ("BF.MEXISTS", "{s}bloom", *rounds, "absent"): [1] * self.rounds + [0],
            ("CF.MEXISTS", "{s}cuckoo", *rounds, "absent"): [1] * self.rounds + [0],
            ("CMS.QUERY", "{s}count-min", "rounds"): [self.rounds],
            ("TOPK.LIST", "{s}top", "WITHCOUNT"): ["rounds", self.rounds],
            ("TDIGEST.MAX", "{s}digest"): str(self.rounds),
        }
        expect(node, expected)


class Load:
    """A writer for each node, and a sample that is extended through each node in turn."""

    def __init__(self, upgrade: Upgrade, nodes: list[Node]) -> None:
        self.writers = {node: Writer(node) for node in nodes}
        self.sample = Sample()
        for writer in self.writers.values():
            writer.start()
        upgrade.cleanup.callback(self.stop)

    def check(self, state: str) -> None:
        """Writes through every node, and reads back all that was ever acknowledged."""
        nodes = list(self.writers)
        self.sample = self.sample.extend(nodes[self.sample.rounds % len(nodes)])
        for writer in self.writers.values():
            writer.await_rounds()
        count = sum(writer.verify() for writer in self.writers.values())
        print(f"  {state}: {count} writes verified", flush=True)

    @contextmanager
    def paused(self) -> Iterator[None]:
        for writer in self.writers.values():
            writer.is_paused = True
        yield
        for writer in self.writers.values():
            writer.is_paused = False

    def stop(self) -> None:
        for writer in self.writers.values():
            writer.stopping.set()


def bulk_value(number: int) -> str:
    return random.Random(number).randbytes(BULK_VALUE_BYTES // 2).hex()


def write_bulk(node: Node, numbers: range) -> None:
    """Writes values that fill segments, for the cloud tier."""
    for start in numbers[::100]:
        commands = [("SET", f"bulk{it}", bulk_value(it)) for it in range(start, start + 100)]
        wait_until("it takes writes", lambda it=commands: node.client().pipeline(it))


def verify_bulk(node: Node, numbers: range) -> None:
    for start in numbers[::100]:
        expect(node, {("GET", f"bulk{it}"): bulk_value(it) for it in range(start, start + 100)})
