"""Sends the same commands to Redis 8.8 and to another server, and compares the replies.

Most must have the same bytes. VSIM may round its scores otherwise and order ties otherwise, and
without TRUTH it may miss elements. VLINKS, VRANDMEMBER and VINFO's figures of the graph are checked
by their properties.
"""

import math
import re
from collections import Counter
from itertools import pairwise
from typing import NamedTuple

from generate import Cloud, Command, Generator, Query
from support import Process, seed
from support.differential import RawClient, fields, text

# A reply, as RawClient reads it.
Reply = list[bytes]

OK = [b"+OK\r\n"]
# Scores are sums of up to 130 products in single precision.
ROUNDING = 1e-5
GRAPH_FIGURES = {b"+max-level\r\n", b"+vset-uid\r\n", b"+hnsw-max-node-uid\r\n"}
WRONG_ARITY = b"-ERR wrong number of arguments"
LONG_NUMBER = re.compile(rb"\$\d\d\r\n(-?\d+\.\d+(e-?\d+)?)\r\n")
BATCH_COMMANDS = 500
MIN_RECALL = 0.95


class Hit(NamedTuple):
    """An element in a reply. The parts that were not asked for are None."""

    name: bytes
    score: float | None
    attributes: bytes | None


def content(element: bytes) -> bytes:
    """Of a bulk string or a double."""
    return element.partition(b"\r\n")[2][:-2] if element[:1] == b"$" else element[1:-2]


def hits(reply: Reply, command: Command) -> list[Hit]:
    leaves = iter([it for it in reply if it[:1] not in b"*%"])
    return [
        Hit(
            name,
            float(content(next(leaves))) if "WITHSCORES" in command else None,
            next(leaves) if "WITHATTRIBS" in command else None,
        )
        for name in leaves
    ]


def is_collection(reply: Reply) -> bool:
    return reply[0][:1] in b"*%" and reply[0] != b"*-1\r\n"


def by_value(reply: Reply) -> list:
    """If two texts of 16 or 17 digits are equally near to a double, Redis may choose the other."""
    numbers = (LONG_NUMBER.fullmatch(it) for it in reply)
    return [float(number[1]) if number else it for number, it in zip(numbers, reply)]


def structure(reply: Reply) -> Reply:
    """Without names and attributes, which depend on the order of ties."""
    return [it if it[:1] in b"*%" else it[:1] for it in reply if it[:1] not in b"$_"]


def option(command: Command, name: str, default: float) -> float:
    return command[command.index(name) + 1] if name in command else default


def check_hits(found: list[Hit], ranking: list[Hit]) -> list[float]:
    """Each is a distinct element of the ranking. Returns their scores in it."""
    known = {it.name: it for it in ranking}
    assert len({it.name for it in found}) == len(found), "an element is repeated"
    for hit in found:
        assert hit.name in known, f"{hit.name} does not belong here"
        true = known[hit.name]
        assert hit.score is None or abs(hit.score - true.score) <= ROUNDING, f"{hit} is not {true}"
        assert hit.attributes in (None, true.attributes), f"{hit} is not {true}"
    return [known[it.name].score for it in found]


def check_query(query: Query, own: Reply, theirs: Reply, ranking: list[Hit]) -> float:
    """Returns the recall. An element that ties with a true neighbor counts as one."""
    found = hits(own, query)
    assert own[0][:1] == theirs[0][:1], "the type differs"
    if len(found) == len(hits(theirs, query)):
        assert structure(own) == structure(theirs), "the structure differs"
    scores = check_hits(found, ranking)
    assert all(a >= b - ROUNDING for a, b in pairwise(scores)), f"not in order: {scores}"
    count, lowest = option(query, "COUNT", 10), 1 - option(query, "EPSILON", math.inf)
    assert len(found) <= count, "more than COUNT"
    assert all(it >= lowest - ROUNDING for it in scores), "beyond EPSILON"
    best = [it.score for it in ranking[:count] if it.score > lowest + ROUNDING]
    if "TRUTH" in query:
        assert len(scores) >= len(best), "elements are missing"
        assert all(a >= b - ROUNDING for a, b in zip(scores, best)), f"{scores} are not {best}"
    return sum(it >= best[-1] - ROUNDING for it in scores[: len(best)]) / len(best) if best else 1


def check_info(own: Reply, theirs: Reply) -> None:
    def comparable(reply: Reply) -> list:
        pairs = fields(reply[1:]).items()
        figures = [value for name, value in pairs if name in GRAPH_FIGURES]
        assert all(it[:1] == b":" and int(it[1:]) >= 0 for it in figures)
        return [reply[0][:1], *(it[0] if it[0] in GRAPH_FIGURES else it for it in pairs)]

    assert comparable(own) == comparable(theirs), "the fields differ"


class Comparison:
    """The protocols take turns."""

    def __init__(
        self, reference: Process, server: Process, name: str = "", tags: tuple[str, ...] = ("{a}",)
    ):
        self.generator = Generator(f"{seed()}/{name}", reference.connect(), tags)
        self.reference = {protocol: RawClient(reference, protocol) for protocol in (2, 3)}
        self.counts: Counter[str] = Counter()
        self.clouds: list[Cloud] = []
        self.use(server)

    def use(self, server: Process) -> None:
        """Continues with another server, or after a restart."""
        self.client = server.connect()
        self.other = {protocol: RawClient(server, protocol) for protocol in (2, 3)}

    def send(self, commands: list[Command], protocol: int = 2) -> None:
        """No write may follow a command whose check asks the reference for its state."""
        for start in range(0, len(commands), BATCH_COMMANDS):
            batch = commands[start : start + BATCH_COMMANDS]
            replies = [it[protocol].exchange(batch) for it in (self.other, self.reference)]
            for command, own, theirs in zip(batch, *replies):
                self.counts["refused" if theirs[0].startswith(b"-") else "answered"] += 1
                try:
                    self.check(command, own, theirs, protocol)
                except AssertionError as difference:
                    raise AssertionError(
                        f"RESP{protocol}: {difference}: {command!r:.900}\n"
                        f"expected: {text(theirs):.600}\n   found: {text(own):.600}"
                    ) from None

    def check(self, command: Command, own: Reply, theirs: Reply, protocol: int) -> None:
        name, has_elements = command[0], is_collection(own) and is_collection(theirs)
        if isinstance(command, Query) and has_elements:
            found = hits(own, command)
            recall = check_query(command, own, theirs, self.ranking(command, found, protocol))
            self.counts.update(queries=1, recall=recall, hits=len(found))
        elif name == "VINFO" and has_elements:
            check_info(own, theirs)
        elif name == "VLINKS" and has_elements:
            self.check_links(command, own, theirs)
        elif name == "VRANDMEMBER" and len(command) == 2 and theirs[0][:1] == b"$":
            names = self.generator.names(command[1])
            assert content(own[0]) in names if names else own == theirs, "not an element"
        elif name == "VRANDMEMBER" and has_elements and own != theirs:
            assert own[0] == theirs[0], "the number differs"
            drawn = list(map(content, own[1:]))
            assert set(drawn) <= set(self.generator.names(command[1])), "not an element"
            assert int(command[2]) < 0 or len(set(drawn)) == len(drawn), "an element is repeated"
        elif theirs[0].startswith(WRONG_ARITY):
            # Redis names the commands of its modules in upper case.
            assert own[0].lower() == theirs[0].lower(), "the errors differ"
        else:
            assert own == theirs or by_value(own) == by_value(theirs), "the replies differ"

    def ranking(self, query: Query, found: list[Hit], protocol: int) -> list[Hit]:
        """The nearest elements. Reading all of them is slow, so only a distant hit does that."""
        for count in (option(query, "COUNT", 10) + 20, 1_000_000):
            ranking = hits(self.reference[protocol](*query.exact, "COUNT", count), query.exact)
            if {it.name for it in found} <= {it.name for it in ranking}:
                break
        return ranking

    def check_links(self, command: Command, own: Reply, theirs: Reply) -> None:
        key, name = command[1:3]
        starts = [at for at, it in enumerate(own) if at and it[:1] in b"*%"]
        assert own[0] == b"*%d\r\n" % len(starts) and starts, "no list of layers"
        others = set(self.generator.names(key)) - {name}
        for start, end in pairwise([*starts, len(own)]):
            assert own[start][:1] == theirs[1][:1], "the type of a layer differs"
            links = hits(own[start:end], command)
            linked = {content(it.name) for it in links}
            assert len(linked) == len(links) and linked <= others, "not distinct other elements"
            assert all(it.score is None or -ROUNDING <= it.score <= 1 + ROUNDING for it in links)

    def run(self, steps: int) -> None:
        for _ in range(steps):
            self.send(self.generator.step(), self.generator.pick(2, 3))

    def check_key(self, key: str) -> None:
        reads = [["VINFO", key], ["VRANGE", key, "-", "+"], ["PEXPIRETIME", key]]
        for name in self.generator.names(key):
            reads += [["VEMB", key, name, "RAW"], ["VGETATTR", key, name]]
        self.send(reads)

    def check_contents(self) -> None:
        for key in (*self.generator.keys, *(it.key for it in self.clouds)):
            self.check_key(key)

    def check_recall(self, cloud: Cloud, groups: int = Cloud.GROUPS, queries: int = 30) -> None:
        before = self.counts["recall"]
        self.send([cloud.query(groups) for _ in range(queries)])
        recall = (self.counts["recall"] - before) / queries
        assert recall >= MIN_RECALL, f"recall {recall:.3f} in {groups} groups of {cloud.form}"

    def exchange_dumps(self, key: str, spare: Process) -> None:
        """A spare Redis loads and queries our dump, and we continue with the reference's."""
        if not self.generator.names(key):
            return
        theirs, own = (content(it[2]("DUMP", key)[0]) for it in (self.reference, self.other))
        self.send([["PERSIST", key]])
        assert self.other[2]("RESTORE", key, 0, theirs, "REPLACE") == OK
        self.check_key(key)
        ours = self.client, self.other
        self.use(spare)
        assert self.other[2]("RESTORE", key, 0, own, "REPLACE") == OK
        self.check_key(key)
        self.send([query for _ in range(5) for query in self.generator.query(key)])
        for cloud in self.clouds:
            if cloud.key == key:
                self.check_recall(cloud)
        self.client, self.other = ours
