"""The losses and leaks of `scripts/check soak --faults`."""

import os
from pathlib import Path

from loads import Cache, Documents
from support import Client, Server

LEAK_BYTES = 32 << 20
CONNECTIONS = 16


def leak(node: Server, period: int) -> list[Client]:
    """Leaves a file, and returns connections whose long names the node must hold."""
    Path(node.directory, f"leak{period}").write_bytes(os.urandom(LEAK_BYTES))
    clients = [node.client() for _ in range(CONNECTIONS)]
    for client in clients:
        client("CLIENT", "SETNAME", "x" * (LEAK_BYTES // CONNECTIONS))
    return clients


def lose_writes(node: Server, documents: Documents, cache: Cache) -> None:
    client = node.connect()
    # The load overwrites the first soon. Only the final verification reaches the second.
    client("DEL", documents.key(documents.next + 20), documents.key(documents.next - 1))
    # As if the last jobs had never been added.
    client("DECRBY", "bull:mail:id", 5)
    recent = range(cache.next - cache.initial // 2, cache.next)
    cache.connect(node).pipeline([("SET", number, "wrong") for number in recent])
