"""Reads the workloads of Redis's benchmark specification, and scales them to one small machine."""

import argparse
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

PREFIX = "memtier_benchmark-"
MAX_CONNECTIONS = 50
PRELOAD_BYTES_PER_REQUEST = 1000
# A smaller range of keys is the point of its workload, and stays as it is.
MAX_UNSCALED_KEYS = 10_000
# Patterns of the names that are left out.
LEFT_OUT = (
    # They need other servers, settings or users.
    "cluster|replica-only|fullsync|eviction|config-set|auth-reconnect",
    # They measure snapshots, or run at a fixed rate.
    "bgsave|debug-reload|rdb-load|rdb-save|rate-limited",
    # They need features that one of the servers, or the client, lacks.
    "template|array-ar|himport|zscan.*incremental",
)


@dataclass
class Workload:
    name: str
    # The arguments of memtier_benchmark. `preload` may be empty.
    preload: list[str]
    load: list[str]
    # The commands between the two.
    setup: list[list[str]]


class Invocation:
    """The arguments of one run of memtier_benchmark, with its defaults."""

    def __init__(self, text: str) -> None:
        parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        parser.add_argument("-c", "--clients", type=int, default=50)
        parser.add_argument("-t", "--threads", type=int, default=4)
        parser.add_argument("-n", "--requests", default="10000")
        parser.add_argument("--pipeline", type=int, default=1)
        parser.add_argument("--key-minimum", type=int, default=0)
        parser.add_argument("--key-maximum", type=int, default=10_000_000)
        for dropped in ("--test-time", "--run-count", "--print-percentiles"):
            parser.add_argument(dropped)
        self.given, self.others = parser.parse_known_args(shlex.split(text))
        self.connections: int = self.given.clients * self.given.threads
        self.key_span: int = self.given.key_maximum - self.given.key_minimum

    def requests(self) -> int:
        if self.given.requests == "allkeys":
            return self.key_span + 1
        return int(self.given.requests) * self.connections

    def bytes_per_request(self) -> int:
        """An estimate of the memory that a request fills. Literal elements have much overhead."""
        text = " ".join(self.others)
        sizes = re.findall(r"(?:--data-size|-d)[ =](\d+)", text) or [32]
        return int(sizes[0]) * (text.count("__data__") or 1) + 3 * len(text)

    def scaled(self, share: float, **options: int) -> list[str]:
        """The arguments for one thread and this share of the keys."""
        span = int(self.key_span * share) if self.key_span > MAX_UNSCALED_KEYS else self.key_span
        first = self.given.key_minimum
        options |= {"threads": 1, "key_minimum": first or 1, "key_maximum": max(first + span, 2)}
        return self.others + [f"--{name.replace('_', '-')}={it}" for name, it in options.items()]


def setup_commands(database: dict[str, Any]) -> list[list[str]]:
    def items(field: str) -> list[Any]:
        value = database.get(field) or []
        return value if isinstance(value, list) else [value]

    commands = [shlex.split(it) if isinstance(it, str) else it for it in items("init_commands")]
    return commands + [["EVAL", script, "0"] for script in items("init_lua")]


def read_all(folder: Path, pattern: str, size: int, seconds: int) -> Iterator[Workload]:
    """The workloads whose names match. A preload has at most `size` requests."""
    for path in sorted(folder.glob(f"{PREFIX}*.yml")):
        name = path.stem.removeprefix(PREFIX)
        if not re.search(pattern, name) or re.search("|".join(LEFT_OUT), name):
            continue
        document = yaml.load(path.read_bytes(), yaml.CSafeLoader)
        database = document["dbconfig"]
        # These need a download, or several clients at once.
        if "dataset" in database or "clientconfig" not in document:
            continue
        share = 1.0
        preload = []
        if database.get("preload_tool"):
            tool = Invocation(database["preload_tool"]["arguments"])
            fitting = size * PRELOAD_BYTES_PER_REQUEST // tool.bytes_per_request()
            requests = max(1, min(tool.requests(), size, fitting))
            share = requests / tool.requests()
            preload = tool.scaled(share, clients=1, pipeline=100, requests=requests)
        tool = Invocation(document["clientconfig"]["arguments"])
        clients = min(tool.connections, MAX_CONNECTIONS)
        load = tool.scaled(share, clients=clients, pipeline=tool.given.pipeline, test_time=seconds)
        yield Workload(name, preload, load, setup_commands(database))
