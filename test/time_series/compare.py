"""Sends the same commands to a reference and to another server, and compares the replies' bytes."""

import math
import shlex
from collections import Counter

from generate import Generator
from support import Process, differential, seed
from support.differential import text

# They describe the format in which samples are stored.
SIZES = (b"+memoryUsage\r\n", b"+chunkCount\r\n")
OK = [b"+OK\r\n"]


class RawClient(differential.RawClient):
    """Hides the sizes."""

    def read(self):
        elements = super().read()
        pairs = zip([None, *elements], elements)
        return [b":size\r\n" if before in SIZES else it for before, it in pairs]


def are_close(one, other):
    def is_close(left, right):
        try:
            return math.isclose(float(left[1:]), float(right[1:]), rel_tol=1e-9, abs_tol=1e-9)
        except ValueError:
            return False

    pairs = [it for it in zip(one, other) if it[0] != it[1]]
    return all(it[0][:1] == it[1][:1] in b"+," and is_close(*it) for it in pairs)


class Comparison:
    """The protocols take turns."""

    def __init__(self, reference: Process, server: Process, name: object = "", tags=("{a}",)):
        self.generator = Generator(f"{seed()}/{name}", reference.connect(), tags)
        self.reference = [RawClient(reference, protocol) for protocol in (2, 3)]
        self.counts = Counter()
        self.watched = list(self.generator.keys)
        self.use(server)

    def use(self, server: Process) -> None:
        """Continues with another server, or after a restart."""
        server.connect()
        self.other = [RawClient(server, protocol) for protocol in (2, 3)]

    def send(self, commands, protocol=2):
        expected = self.reference[protocol - 2].exchange(commands)
        for command, theirs, own in zip(
            commands, expected, self.other[protocol - 2].exchange(commands)
        ):
            self.counts["refused" if theirs[0].startswith(b"-") else "answered"] += 1
            if own != theirs and not ("GROUPBY" in command and are_close(own, theirs)):
                at = next(at for at, pair in enumerate(zip(own, theirs)) if pair[0] != pair[1])
                near = slice(max(0, at - 6), at + 9)
                raise AssertionError(
                    f"RESP{protocol}, element {at} of: {shlex.join(map(str, command)):.900}\n"
                    f"expected: {text(theirs[near])}\n   found: {text(own[near])}"
                )
        return expected

    def run(self, steps: int) -> None:
        for _ in range(steps):
            self.send(self.generator.step(), self.generator.pick(2, 3))

    def check_contents(self) -> None:
        """LATEST shows the rules' open buckets."""
        for key in self.watched:
            reads = [["TS.INFO", key], ["TS.RANGE", key, "-", "+", "LATEST"], ["PEXPIRETIME", key]]
            self.send(reads)
        self.send([["TS.QUERYINDEX", "kind=(heat,load)"]])

    def exchange_dumps(self, reader: Process) -> None:
        """The server continues with the reference's dump of a key, and a spare Stack with ours.

        Avoids: crash-loaded.
        """
        info = self.generator.info(key := self.generator.key())
        if not info:
            return
        reference, other, spare = self.reference[0], self.other[0], RawClient(reader, 2)
        theirs, own = (it("DUMP", key)[0].partition(b"\r\n")[2][:-2] for it in (reference, other))
        assert spare.exchange([["FLUSHALL"], ["RESTORE", key, 0, own]]) == [OK, OK]
        read = ["TS.RANGE", key, "-", "+"]
        assert spare(*read) == reference(*read)
        # A dump has no rules.
        if info["rules"] or info["sourceKey"]:
            return
        self.send([["PERSIST", key]])
        assert other("RESTORE", key, 0, theirs, "REPLACE") == OK
        time = self.generator.future(self.generator.newest(key))
        commands = [["TS.INFO", key], ["TS.ADD", key, time, 1.25], read]
        assert spare.exchange(commands) == self.send(commands)
