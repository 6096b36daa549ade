"""For tests that send the same commands to a reference and to FerricStore."""

import random
import shlex
from collections.abc import Callable, Sequence
from typing import Any

from support import Client, Process, incompressible

# The configurations in which a type must give the same replies.
SETTINGS = {
    "defaults": {},
    "tiny_pages": {"page_size": 64},
    "tiny_budget": {"max_memory": "16mb", "page_size": 1024},
}


class RawClient(Client):
    """Returns a reply as the list of its elements, each with all its bytes."""

    def __init__(self, server: Process, protocol: int):
        super().__init__(server.port)
        self("HELLO", protocol)

    def read(self) -> list[bytes]:
        elements, missing = [], 1
        while missing:
            if not (line := self.input.readline()):
                raise ConnectionError("the server has closed the connection")
            kind, missing = line[:1], missing - 1
            if kind in b"*~%":
                missing += max(0, int(line[1:])) * (2 if kind == b"%" else 1)
            elif kind in b"$=" and int(line[1:]) >= 0:
                line += self.input.read(int(line[1:]) + 2)
            elif kind == b"," and len(line) > 18:
                # Redis sometimes has a 17th digit where 16 give the same double.
                line = b",%r\r\n" % float(line[1:])
            elements.append(line)
        return elements


def text(elements: Sequence[bytes]) -> str:
    return b"".join(elements).replace(b"\r\n", b" ").decode(errors="replace")


def fields(flat: Sequence) -> dict:
    return dict(zip(flat[::2], flat[1::2]))


class Draws:
    """The random choices from which a generator makes commands."""

    def __init__(self, seed: str):
        self.random = random.Random(seed)

    def pick(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def maybe(self, chance: float, *words: Any) -> list:
        return list(words) if self.random.random() < chance else []

    def shuffled(self, *options: Sequence) -> list:
        return [word for option in self.random.sample(options, len(options)) for word in option]


def check_mistakes(table: str, compare: Callable[[list[str]], object]) -> None:
    """Reports all differences at once. A line is `BEGINNING: ENDING | ENDING | ...`."""
    differences = []
    for beginning, endings in (line.split(":") for line in table.strip().splitlines()):
        for ending in endings.split("|"):
            try:
                compare(shlex.split(beginning + " " + ending))
            except AssertionError as difference:
                differences.append(str(difference))
    assert not differences, "\n".join(differences)


def push_out_of_memory(client: Client) -> None:
    """Uses other keys, with more data than the tiny budget."""
    for number in range(400):
        key = f"filler{number}"
        client.pipeline([("SET", key, incompressible(number, 60_000)), ("GET", key)])
