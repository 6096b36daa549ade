"""Sends random documents, queries and aggregations to FerricStore and to Redis Stack 7.4, in
dialects 1 to 3, and fails if a result differs. FERRIC_TEST_SEED is the seed.

  scripts/check search-differential [--rounds N] [--stack DIR]

A round has its own schema, 40 documents and 500 commands. test/search/differences.py lists
the intended differences. --stack names a folder with Stack's bin/redis-server, and its
modules in lib. Without it, scripts/lib/peers installs them, or the check exits with status 77.
"""

import json
import shlex
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import differences
from generate import DOCUMENTS, Command, Round
from peers import redis_stack
from support import Client, Refused, seed
from support.machine import peer, positive

COMMANDS_PER_ROUND = 500
MAX_SHOWN = 12
# The name of an index of one document, and the key of that.
ALONE = "alone"
# One of these begins the options that do not decide which documents match.
AFTER_QUERY = ("RETURN", "SORTBY", "NOCONTENT", "LOAD", "GROUPBY", "WITHSORTKEYS")


def pytest_addoption(parser):
    parser.addoption("--stack", type=Path)
    parser.addoption("--rounds", type=positive, default=100)


def value_of(text: Any) -> Any:
    """Numbers and JSON are compared by their values, with the digits that both servers keep."""
    try:
        return json.loads(text, parse_float=lambda digits: float(f"{float(digits):.6g}"))
    except (TypeError, ValueError):
        return text


def comparable(command: Sequence[str | bytes], reply: Any) -> Any:
    """Without what is unspecified: the order of fields, and of hits that are ranked by score."""
    if isinstance(reply, Refused):
        return str(reply)
    if command[0] == "FT.SYNDUMP":
        # Our lower case has only one sigma. The client reads each byte as a character.
        final, sigma = (it.encode().decode("latin-1") for it in "ςσ")
        return {word.replace(final, sigma): groups for word, groups in zip(reply[::2], reply[1::2])}
    total, *items = reply
    if "NOCONTENT" in command and "WITHSORTKEYS" in command:
        return total, dict(zip(items[::2], items[1::2]))
    if "NOCONTENT" in command:
        return total, sorted(items)
    for at, item in enumerate(items):
        if isinstance(item, list):
            items[at] = dict(zip(item[::2], map(value_of, item[1::2])))
    # Redis's total of an aggregation depends on how it buffers rows.
    return items if command[0] == "FT.AGGREGATE" else (total, items)


class Comparison:
    def __init__(self, reference: Client, ours: Client) -> None:
        self.clients = reference, ours
        self.counts: Counter[str] = Counter()
        self.failures: list[str] = []

    def prepare(self, commands: Sequence[Sequence[str | bytes]]) -> None:
        for client in self.clients:
            client.pipeline([["FLUSHALL"], *commands])

    def replies(self, commands: Sequence[Command]) -> list[tuple[Command, Any, Any]]:
        reference, ours = (client.exchange(commands) for client in self.clients)
        return [
            (command, comparable(command, theirs), comparable(command, own))
            for command, theirs, own in zip(commands, reference, ours)
        ]

    def fail(self, where: str, command: Command, theirs: Any, own: Any) -> None:
        line = shlex.join(it if isinstance(it, str) else repr(it) for it in command)
        self.failures.append(f"{where}: {line}\n  Redis Stack: {theirs}\n  FerricStore: {own}")

    def check_lists(self) -> None:
        self.prepare([shlex.split(line) for line in differences.SETUP])
        lines = [f"FT.SEARCH i {arguments} NOCONTENT" for arguments in differences.INTENDED]
        for command, theirs, own in self.replies([[*shlex.split(it)] for it in lines]):
            if theirs == own:
                self.fail("listed as a difference", command, theirs, own)
        for command, theirs, own in self.replies([[*shlex.split(it)] for it in differences.ERRORS]):
            if theirs != own or not isinstance(own, str):
                self.fail("error text", command, theirs, own)

    def agrees_on_single_documents(
        self, command: Command, setup: list[Command], documents: list[Command]
    ) -> bool:
        """Whether the queries' matches differ, and Redis takes our side for each document alone."""
        end = next((at for at, it in enumerate(command) if it in ("PARAMS", "DIALECT")), None)
        own_options = [it in AFTER_QUERY for it in command].index(True)
        query = [*command[2:own_options], "NOCONTENT", "LIMIT", "0", str(DOCUMENTS)]
        query += command[end:] if end else []
        # Otherwise a disputed document also displaces one that both servers match.
        query[0] = str(query[0]).replace("[KNN 5 ", f"[KNN {DOCUMENTS} ")
        _, theirs, own = self.replies([["FT.SEARCH", "i", *query]])[0]
        if isinstance(theirs, str) or isinstance(own, str) or theirs == own:
            return False
        for write, key, *contents in documents:
            if (key in theirs[1]) != (key in own[1]):
                alone = ["FT.SEARCH", ALONE, *(ALONE if it == key else it for it in query)]
                create = [[ALONE if it in ("i", "d") else it for it in step] for step in setup]
                steps = [*create, [write, ALONE, *contents], alone, ["FT.DROPINDEX", ALONE, "DD"]]
                if self.clients[0].pipeline([*steps, ["DEL", ALONE]])[-3][0] != (key in own[1]):
                    return False
        return True

    def check_round(self, number: int) -> None:
        generator = Round(f"{seed()}/{number}")
        schema, documents = generator.schema(), [*map(generator.document, range(DOCUMENTS))]
        synonyms = generator.synonyms()
        early = documents[:5] if "SKIPINITIALSCAN" in schema else []
        self.prepare([*early, schema, *synonyms, *documents[len(early) :]])
        commands = [generator.command() for _ in range(COMMANDS_PER_ROUND)]
        # The synonyms and documents of the index, about which there can be no dispute.
        contents: list[Command] = [["FT.SYNDUMP", "i"]]
        # Redis cannot sort by `n` if a JSON document has an array there.
        for key in "mk" if generator.is_json else "mkn":
            contents += [["FT.SEARCH", "i", "*", "NOCONTENT", "WITHSORTKEYS", "SORTBY", key]]
            contents[-1] += ["LIMIT", "0", str(DOCUMENTS)]
        for command, theirs, own in self.replies(contents):
            if theirs != own:
                self.fail(f"round {number}", command, theirs, own)
        # A disputed document is in the index, and is tested alone under another key.
        at = schema.index("FILTER") if "FILTER" in schema else len(schema)
        setup = [schema[:at] + schema[at + 2 :], *synonyms]
        for command, theirs, own in self.replies(commands):
            if isinstance(theirs, str) and theirs.startswith("Syntax error"):
                self.counts[
                    "refused by both" if isinstance(own, str) else "accepted only here"
                ] += 1
            elif theirs != own and self.agrees_on_single_documents(command, setup, documents):
                self.counts["equal for single documents"] += 1
            elif theirs != own:
                self.fail(f"round {number}", command, theirs, own)
            elif isinstance(own, str):
                self.counts["refused by both"] += 1
            else:
                self.counts["equal and empty" if own in ((0, []), []) else "equal"] += 1


def test_replies_equal_those_of_redis_stack(server, options):
    with closing(redis_stack(options.stack or Path(peer("stack")).parents[1])) as stack:
        comparison = Comparison(stack.launch().connect(), server().launch().connect())
        comparison.check_lists()
        for number in range(options.rounds):
            comparison.check_round(number)
    # The shortest are the easiest to understand.
    for failure in sorted(comparison.failures, key=lambda it: it.index("\n"))[:MAX_SHOWN]:
        print(failure)
    print(", ".join(f"{count} {outcome}" for outcome, count in comparison.counts.most_common()))
    assert len(comparison.failures) == 0, "replies differ"
    enough = options.rounds * COMMANDS_PER_ROUND / 2
    assert comparison.counts["equal"] >= enough, "too few commands had a result"
