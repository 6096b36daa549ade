"""The loads, and how one run of each is measured."""

import json
import subprocess
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from typing import Literal

from systems import System

# What load.c prints, and the counters of the system per request.
Run = dict[str, float]

WARM_UP_S = 0.2
CAPACITY_S = 1
BULK_REQUESTS = 70_000
AFTER_BULK_S = 2
QUEUE_RATE = 500


@dataclass(frozen=True)
class Row:
    name: str
    clients: int
    depth: int = 1
    value_bytes: int = 100
    is_half_load: bool = False
    is_forwarded: bool = False
    # The load goes to an async database, beside synced writes to another.
    is_cache: bool = False
    # Each begins with a bulk load.
    event: Literal["bulk", "compaction", "snapshot"] | None = None

    def needs_cluster(self) -> bool:
        return self.is_forwarded or self.event == "snapshot"


SETS = [Row(f"SET c{clients}", clients) for clients in (1, 4, 16, 50)]
PIPELINED = Row("1 KB c50", 50, 16, 1000)
ROWS = [
    *SETS,
    Row("half load", 50, 1000, is_half_load=True),
    *(Row(f"after bulk c{row.clients}", row.clients, event="bulk") for row in SETS),
    PIPELINED,
    Row("1 KB c1", 1, 800, 1000),
    Row("1 KB c1 follower", 1, 800, 1000, is_forwarded=True),
    Row("half load compaction", 50, 1000, is_half_load=True, event="compaction"),
    Row("half load snapshot", 50, 1000, is_half_load=True, event="snapshot"),
    Row("cache c50", 50, is_cache=True),
    Row("cache c50 pipelined", 50, 16, is_cache=True),
    Row("cache 1 KB", 50, 16, 1000, is_cache=True),
]
QUEUE = Row("queue", 4, 1000)


@contextmanager
def load(
    options: Namespace, port: int, row: Row, rate: float = 0, requests: int = 0
) -> Iterator[Run]:
    """Lasts for the block, or for `requests`. The result is filled in afterwards."""
    words = [options.directory / "load", port, row.clients, row.depth, row.value_bytes]
    command = list(map(str, [*words, rate, requests, int(row.is_cache)]))
    result: Run = {}
    with subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        try:
            client.stdout.readline()
            yield result
            output = client.communicate()[0]
        finally:
            client.kill()
    if client.returncode:
        raise SystemExit(f"the load '{row.name}' has failed")
    result.update(json.loads(output))


def half_capacity(options: Namespace, system: System) -> float:
    with system.turn(), load(options, system.node().port, SETS[-1]) as result:
        time.sleep(CAPACITY_S)
    return result["rate"] / 2


def measure(options: Namespace, system: System, row: Row, rate: float) -> Run:
    node = system.node(row.is_forwarded)
    if row.is_cache:
        node.client()("CONFIG", "SET", "async-databases", 1)
    if row.event:
        with load(options, node.port, PIPELINED, requests=BULK_REQUESTS):
            pass
    else:
        with load(options, node.port, row, rate):
            time.sleep(WARM_UP_S)
    if row.event == "compaction":
        system.await_compaction()
    elif row.event == "snapshot":
        system.empty_follower()

    before = system.counters()
    queue = load(options, node.port, QUEUE, QUEUE_RATE) if row.is_cache else nullcontext({})
    with queue as queued, load(options, node.port, row, rate) as result:
        if row.event == "compaction":
            node.client()("BGREWRITEAOF")
        time.sleep(AFTER_BULK_S if row.event == "bulk" else options.seconds)
        if row.event == "compaction":
            system.await_compaction()
        elif row.event == "snapshot":
            system.await_ready()
    result["queue_p99"] = queued.get("p99", 0)
    for name, value in system.counters().items():
        result[name] = (value - before[name]) / result["requests"]
    return result
