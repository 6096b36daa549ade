"""The soak's documents and cache. Both have a constant size, so that any growth is a leak."""

import random
import struct
import threading
import time
from collections import Counter
from collections.abc import Callable

from support import Client, Refused, Server, seed, wait_until

# Takes the name of a verdict and the reason for its failure.
Fail = Callable[[str, str], None]

DOCUMENTS = 1000
MAX_DATA_BYTES = 16 << 20
ENTRY_BYTES = 4096
STEPS_PER_CONNECTION = 50
INDEX = (
    "FT.CREATE documents PREFIX 1 document: SCHEMA version NUMERIC title TEXT"
    " vector VECTOR HNSW 6 TYPE FLOAT32 DIM 8 DISTANCE_METRIC L2"
)


def content(number: int, length: int) -> bytes:
    return random.Random(f"{seed()}.{number}").randbytes(length)


class Load:
    """Numbered steps on each node in turn. A step is repeated until it is acknowledged."""

    database = 0
    initial = 0

    def __init__(self, nodes: list[Server], fail: Fail) -> None:
        self.nodes = nodes
        self.fail = fail
        self.next = self.initial
        self.errors: Counter[str] = Counter()
        self.client: Client | None = None
        self.connections = 0
        self.is_retry = False

    def write(self, number: int) -> tuple:
        raise NotImplementedError

    def step(self, client: Client, number: int) -> None:
        raise NotImplementedError

    def connect(self, node: Server) -> Client:
        client = node.client()
        client("SELECT", self.database)
        return client

    def fill(self) -> None:
        self.connect(self.nodes[0]).pipeline([self.write(it) for it in range(self.initial)])

    def run(self, rate: int, stop: threading.Event) -> None:
        due = time.monotonic()
        while not stop.wait(max(0, due - time.monotonic())):
            self.is_retry = False
            wait_until(f"a step of {type(self).__name__} succeeds", self.attempt, 0.1)
            self.next += 1
            due = max(due + 1 / rate, time.monotonic())

    def attempt(self) -> bool:
        try:
            if not self.client or self.is_retry or self.next % STEPS_PER_CONNECTION == 0:
                self.connections += 1
                self.client = self.connect(self.nodes[self.connections % len(self.nodes)])
            self.step(self.client, self.next)
        except (OSError, Refused) as error:
            self.errors[str(error)] += 1
            self.is_retry = True
            raise
        return True


class Documents(Load):
    """A ring of indexed hashes. Each write returns what it replaces, so none hides a loss."""

    initial = DOCUMENTS

    @staticmethod
    def key(number: int) -> str:
        return f"document:{number % DOCUMENTS}"

    @staticmethod
    def vector(number: int) -> bytes:
        return struct.pack("<8f", *content(number, 8))

    @staticmethod
    def expected(number: int) -> list[str]:
        return [str(number), content(number, 500).hex()]

    def write(self, number: int) -> tuple:
        version, body = self.expected(number)
        # Each title has a new word, which the index must forget again.
        indexed = ("version", version, "title", f"note w{number}", "vector", self.vector(number))
        return ("HSET", self.key(number), "body", body, *indexed)

    def read(self, number: int) -> tuple:
        return ("HMGET", self.key(number), "version", "body")

    def step(self, client: Client, number: int) -> None:
        replies = client.pipeline([("MULTI",), self.read(number), self.write(number), ("EXEC",)])
        for reply in replies[-1]:
            if isinstance(reply, Refused):
                raise reply
        old = replies[-1][0]
        if not (self.is_retry and old == self.expected(number)):
            self.expect(old, number - DOCUMENTS, "documents")
        self.search(client, [number], "search")

    def expect(self, found: list[str], number: int, verdict: str) -> None:
        if found != self.expected(number):
            self.fail(verdict, f"{self.key(number)} lacks write {number}: it has {found!s:.40}")

    def search(self, client: Client, numbers: list[int], verdict: str) -> None:
        queries = [(f"@title:w{it} @version:[{it} {it}]",) for it in numbers]
        vector = self.vector(numbers[0])
        queries.append(("*=>[KNN 3 @vector $v]", "PARAMS", 2, "v", vector, "DIALECT", 2))
        *exact, nearest = client.pipeline(
            [("FT.SEARCH", "documents", *query, "NOCONTENT") for query in queries]
        )
        for number, found in zip(numbers, exact):
            if found != [1, self.key(number)]:
                self.fail(verdict, f"a query for version {number} finds {found}")
        if nearest[0] != 3:
            self.fail(verdict, f"a query for three neighbours finds {nearest}")

    def verify(self, node: Server, verdict: str | None = None) -> None:
        client = self.connect(node)
        numbers = list(range(self.next - DOCUMENTS, self.next))
        for number, found in zip(numbers, client.pipeline([self.read(it) for it in numbers])):
            self.expect(found, number, verdict or "documents")
        wait_until("the index answers", lambda: client("FT.SEARCH", "documents", "*", "NOCONTENT"))
        self.search(client, numbers, verdict or "search")


class Cache(Load):
    """New entries in a full async database. An entry may be missing, but never wrong."""

    database = 1
    initial = MAX_DATA_BYTES // ENTRY_BYTES
    hits = 0

    def write(self, number: int) -> tuple:
        expiry = () if number % 4 else ("EX", 5)
        return ("SET", number, content(number, ENTRY_BYTES), *expiry)

    def step(self, client: Client, number: int) -> None:
        earlier = number - random.Random(number).randrange(self.initial)
        found = client.pipeline([self.write(number), ("GET", earlier)])[1]
        if found is not None:
            self.hits += 1
            if found.encode("latin-1") != content(earlier, ENTRY_BYTES):
                self.fail("cache", f"entry {earlier} has a wrong value")
