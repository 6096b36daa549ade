"""Random commands for vector sets, on which Redis 8.8 and FerricStore must agree.

They avoid these faults of Redis. The code refers to them by name.

empty-attributes  `VADD ... SETATTR ''` gives a new element empty attributes instead of none.
uncounted         `VADD ... CAS SETATTR` does not count a new element's attributes. While the count
                  is 0, a dump has no attributes.
unreplicated      A VADD that replaces an element is not sent to replicas.
no-copy           COPY refuses a vector set.
zero-count        `VRANDMEMBER key 0` does not check the key's type.
"""

import json
import struct
from typing import NamedTuple

from support import Client, Refused
from support.differential import Draws, fields

Command = list

KEYS_PER_TAG = 6
QUANTIZATIONS = {"int8": "Q8", "f32": "NOQUANT", "bin": "BIN"}
# Around the widths of vector instructions, and of the words that hold BIN's bits.
DIMENSIONS = [1, 2, 3, 8, 17, 32, 63, 64, 65, 130]
ODD_NAMES = [b"", b"\0", b"a\0b", b"\xff\xfe", "é".encode(), b"e", b"E1", b"long" * 200]
GENRES = ["action", "drama", "Drama", "", "7", 'a "b"']
ODD_ATTRIBUTES = ["x", "{}", "[1]", '{"year": 1990', '{"year": {"a": 1}}', '{"year": "1995"}']
COMPARISONS = ["==", "!=", "<", "<=", ">", ">="]
SCRIPT = "return redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2))"
FAR_FUTURE_MS = 4_000_000_000_000


class Format(NamedTuple):
    """What the first VADD of a set fixes, and each later one must repeat."""

    quantization: str
    dimensions: int
    # 0 without REDUCE.
    reduced: int = 0
    links: int = 16


class Query(list):
    """A VSIM, with the parts that decide which replies are right."""

    def __init__(self, key: str, target: list, options: list = (), selection: list = ()):
        super().__init__(["VSIM", key, *target, *options])
        # Ranks the elements that it may return.
        self.exact = ["VSIM", key, *target, *selection, "TRUTH", "WITHSCORES", "WITHATTRIBS"]


def fp32(numbers: list[float]) -> list:
    return ["FP32", struct.pack(f"<{len(numbers)}f", *numbers)]


class Generator(Draws):
    """Asks the reference for the state of a key, so each step must run before the next is made."""

    def __init__(self, seed: str, reference: Client, tags: tuple[str, ...] = ("{a}",)):
        super().__init__(seed)
        self.reference, self.tags, self.tag = reference, tags, tags[0]
        self.keys = [f"{tag}{number}" for tag in tags for number in range(KEYS_PER_TAG)]
        # For a Redis that has a replica. Avoids: unreplicated.
        self.only_new_names = False

    def step(self) -> list[Command]:
        self.tag = self.pick(*self.tags)
        weights = {
            self.add: 20,
            self.add_many: 3,
            self.add_without_attributes: 0 if self.only_new_names else 1,
            self.remove: 6,
            self.remove_many: 1,
            self.set_attributes: 5,
            self.change_key: 1.5,
            self.read: 15,
            self.read_range: 5,
            self.describe: 8,
            self.query: 25,
            self.transaction: 3,
            self.script: 3,
        }
        return self.random.choices(list(weights), weights.values())[0](self.key())

    def key(self) -> str:
        return f"{self.tag}{self.random.randrange(KEYS_PER_TAG)}"

    def format_of(self, key: str) -> Format:
        """That of the set, or a new one."""
        [reply] = self.reference.exchange([["VINFO", key]])
        if reply is None or isinstance(reply, Refused):
            dimensions = self.pick(*DIMENSIONS)
            reduced = self.pick(0, 0, self.random.randint(1, dimensions))
            return Format(self.pick(*QUANTIZATIONS.values()), dimensions, reduced, self.pick(4, 16))
        info = fields(reply)
        stored, projected = info["vector-dim"], info["projection-input-dim"]
        quantization = QUANTIZATIONS[info["quant-type"]]
        return Format(quantization, projected or stored, projected and stored, info["hnsw-m"])

    def names(self, key: str) -> list[bytes]:
        [reply] = self.reference.exchange([["VRANGE", key, "-", "+"]])
        return [] if isinstance(reply, Refused) else [it.encode("latin-1") for it in reply]

    def name(self) -> bytes:
        if self.maybe(0.05, True):
            return self.pick(*ODD_NAMES)
        return b"e%d" % self.random.randrange(300)

    def member(self, key: str) -> bytes:
        """Mostly one that exists."""
        return self.pick(*self.maybe(0.85, *self.names(key)) or [self.name()])

    def vector(self, dimensions: int) -> list:
        scale = self.pick(1, 1, 1, 1e-3, 1e4)
        draws = {
            lambda: scale * self.random.gauss(0, 1): 40,
            # These give ties, and halves for the quantization to round.
            lambda: self.random.randint(-2, 2): 9,
            lambda: 0: 1,
        }
        draw = self.random.choices(list(draws), draws.values())[0]
        numbers = [draw() for _ in range(dimensions)]
        return self.pick(fp32(numbers), ["VALUES", dimensions, *numbers])

    def attributes(self) -> str:
        if self.maybe(0.1, True):
            return self.pick(*ODD_ATTRIBUTES)
        values = {
            "year": self.random.randrange(1980, 2000),
            "rating": round(self.random.uniform(0, 10), 1),
            "genre": self.pick(*GENRES),
            "tags": self.random.sample([1, 2, "new", "old", None, True], self.random.randrange(4)),
            "seen": self.pick(True, False, None),
            "plot": "x" * self.pick(0, 0, 0, 40, 2000),
        }
        return json.dumps({name: it for name, it in values.items() if self.maybe(0.9, True)})

    def condition(self, depth: int = 2) -> str:
        if depth and self.maybe(0.4, True):
            left, right = self.condition(depth - 1), self.condition(depth - 1)
            joined = f"{left} {self.pick('and', 'or', '&&', '||', *COMPARISONS)} {right}"
            return self.pick(joined, f"({joined})", f"not ({joined})")
        compare, genre = self.pick(*COMPARISONS), self.pick(*GENRES)
        return self.pick(
            f".year {compare} {self.random.randrange(1980, 2000)}",
            f".rating {self.pick('+', '-', '*', '/', '%', '**')} 2 {compare} 3.5",
            f".genre {compare} '{genre}'",
            f".genre in ['drama', 7, '{genre}']",
            f"{self.pick(1, 0, repr('new'))} in .tags",
            "'ram' in .genre",
            self.pick(".seen", "!.seen", ".seen == null ", ".missing", "1"),
        )

    def vadd(self, key: str, form: Format, vector: list, name: bytes, *options: list) -> Command:
        if self.only_new_names:
            name += b"-%x" % self.random.getrandbits(64)
        reduce = ["REDUCE", form.reduced] if form.reduced else []
        quantization = self.maybe(0.3 if form.quantization == "Q8" else 1, form.quantization)
        links = self.maybe(0.3 if form.links == 16 else 1, "M", form.links)
        return ["VADD", key, *reduce, *vector, name, *self.shuffled(quantization, links, *options)]

    def add(self, key: str) -> list[Command]:
        form = self.format_of(key)
        if self.maybe(0.05, True):
            changes = [{"quantization": "BIN"}, {"dimensions": 3}, {"reduced": 1}, {"links": 5}]
            form = form._replace(**self.pick(*changes))
        attributes = self.maybe(0.6, "SETATTR", self.attributes())
        # Avoids: uncounted.
        threads = self.maybe(0 if attributes else 0.4, "CAS")
        width = self.maybe(0.2, "EF", self.pick(10, 500))
        name = self.pick(self.name(), self.name(), self.member(key))
        vector = self.vector(form.dimensions)
        return [self.vadd(key, form, vector, name, attributes, threads, width)]

    def add_many(self, key: str) -> list[Command]:
        form = self.format_of(key)
        vectors = [self.vector(form.dimensions) for _ in range(40)]
        return [
            self.vadd(key, form, it, self.name(), ["SETATTR", self.attributes()]) for it in vectors
        ]

    def remove(self, key: str) -> list[Command]:
        return [["VREM", key, self.member(key)]]

    def remove_many(self, key: str) -> list[Command]:
        """The key goes with its last element."""
        share = self.pick(0.5, 0.9, 1)
        removals = [["VREM", key, it] for it in self.names(key) if self.maybe(share, True)]
        return [*removals, ["EXISTS", key]]

    def set_attributes(self, key: str) -> list[Command]:
        return [["VSETATTR", key, self.member(key), self.pick(*[self.attributes()] * 4, "")]]

    def add_without_attributes(self, key: str) -> list[Command]:
        """Avoids: empty-attributes."""
        form, names = self.format_of(key), self.names(key)
        vector = self.vector(form.dimensions)
        return [self.vadd(key, form, vector, self.pick(*names), ["SETATTR", ""])] if names else []

    def change_key(self, key: str) -> list[Command]:
        """Avoids: no-copy."""
        return self.pick(
            [["DEL", key]],
            [["RENAME", key, self.key()]],
            [["PEXPIREAT", key, FAR_FUTURE_MS]],
            [["PERSIST", key]],
            [["SET", key, "text"], *self.add(key), *self.read(key), ["UNLINK", key]],
        )

    def read(self, key: str) -> list[Command]:
        name = self.member(key)
        command = self.pick(
            ["VEMB", key, name],
            ["VEMB", key, name, "RAW"],
            ["VGETATTR", key, name],
            ["VISMEMBER", key, name],
            [self.pick("VCARD", "VDIM", "TYPE", "PEXPIRETIME"), key],
        )
        return [command]

    def read_range(self, key: str) -> list[Command]:
        names = sorted(self.member(key)[: self.pick(2, 1000)] for _ in range(2))
        ends = [self.pick(b"[" + it, b"(" + it, end) for it, end in zip(names, "-+")]
        return [["VRANGE", key, *ends, *self.maybe(0.6, self.pick(-1, 0, 1, 7, 1000))]]

    def describe(self, key: str) -> list[Command]:
        command = self.pick(
            ["VINFO", key],
            ["VLINKS", key, self.member(key), *self.maybe(0.5, "WITHSCORES")],
            ["VRANDMEMBER", key, *self.maybe(0.8, self.pick(-500, -3, 0, 1, 5, 60, 1000))],
        )
        return [command]

    def query(self, key: str) -> list[Command]:
        form = self.format_of(key)
        # A query may also have been reduced already.
        vector = self.vector(self.pick(form.dimensions, form.reduced or form.dimensions))
        selection = self.maybe(0.5, "FILTER", self.condition() + self.pick(*[""] * 30, " +", "@ 1"))
        options = self.shuffled(
            selection,
            self.maybe(0.7, "TRUTH"),
            self.maybe(0.6, "WITHSCORES"),
            self.maybe(0.4, "WITHATTRIBS"),
            self.maybe(0.7, "COUNT", self.pick(1, 3, 25, 1000)),
            self.maybe(0.2, "EPSILON", self.pick(0.05, 0.3, 0.45, 0.7, 2)),
            self.maybe(0.2, "EF", self.pick(1, 50, 1000)),
            self.maybe(0.2, "FILTER-EF", self.pick(1, 10_000)),
            self.maybe(0.3, "NOTHREAD"),
        )
        return [Query(key, self.pick(vector, ["ELE", self.member(key)]), options, selection)]

    def plain_command(self, key: str) -> Command:
        """One that has only one right reply."""
        kind = self.pick(self.add, self.remove, self.set_attributes, self.read, self.read_range)
        return kind(key)[0]

    def transaction(self, key: str) -> list[Command]:
        """Its query can find only the element that it has written."""
        form, name, mark = self.format_of(key), self.name(), self.random.getrandbits(40)
        attributes = ["SETATTR", json.dumps({"mark": mark})]
        commands = [
            *(self.plain_command(self.pick(key, self.key())) for _ in range(3)),
            self.vadd(key, form, self.vector(form.dimensions), name, attributes),
            ["VSIM", key, "ELE", name, "FILTER", f".mark == {mark}", "TRUTH"],
        ]
        return [["MULTI"], *commands, [self.pick("EXEC", "EXEC", "EXEC", "DISCARD")]]

    def script(self, key: str) -> list[Command]:
        name, _key, *arguments = self.plain_command(key)
        return [["EVAL", SCRIPT, 1, key, name, *arguments]]


class Cloud:
    """A set that is large enough to need its graph. Its vectors form clusters."""

    CLUSTERS = 20
    GROUPS = 100

    def __init__(self, generator: Generator, key: str, form: Format):
        self.generator, self.key, self.form = generator, key, form
        self.move_centers()

    def move_centers(self) -> None:
        """Afterwards, links that were right for the old vectors lead nowhere near the new."""
        gauss, axes = self.generator.random.gauss, range(self.form.dimensions)
        self.centers = [[gauss(0, 1) for _ in axes] for _ in range(self.CLUSTERS)]

    def vector(self) -> list:
        gauss = self.generator.random.gauss
        return fp32([gauss(it, 1) for it in self.generator.pick(*self.centers)])

    def put(self, numbers: range) -> list[Command]:
        def put_one(number: int) -> Command:
            attributes = ["SETATTR", json.dumps({"group": number % self.GROUPS})]
            name = b"p%d" % number
            return self.generator.vadd(self.key, self.form, self.vector(), name, attributes)

        return list(map(put_one, numbers))

    def remove(self, numbers: range) -> list[Command]:
        return [["VREM", self.key, f"p{number}"] for number in numbers]

    def query(self, groups: int = GROUPS) -> Query:
        """For the ten nearest among that many groups."""
        selection = ["FILTER", f".group < {groups}"] if groups < self.GROUPS else []
        # By default, Redis gives up on a rare condition before it has found enough.
        effort = ["FILTER-EF", 100_000] if groups < 10 else []
        options = ["WITHSCORES", "EF", 100, *selection, *effort]
        return Query(self.key, self.vector(), options, selection)
