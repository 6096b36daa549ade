"""Runs BullMQ and Sidekiq beside a cache that is filled to three times maxmemory, through kills of
a single server and of a cluster's leaders. No job or lock may be lost.

  scripts/check cache-and-queue

Exits with status 77 if a client cannot be installed.
"""

import pytest
from support import (
    await_leader,
    clients,
    form_cluster,
    free_port,
    launch_all,
    wait_until,
)
from support.clients import NODE, PROGRAMS, RUBY

MAX_BYTES = 64 << 20
VALUE = b"x" * (32 << 10)
PIPELINE = 32
KILLS = 3
SETTINGS = {
    "max_data": MAX_BYTES,
    "eviction_policy": "allkeys-lru",
    "evictable_databases": 1,
    "async_databases": 1,
}


def await_jobs(node):
    def counts():
        replies = node.client().pipeline([("GET", "bull:mail:id"), ("LLEN", "queue:default")])
        return [int(reply or 0) for reply in replies]

    before = wait_until("the queues can be read", counts)
    wait_until("both queues grow", lambda: all(map(int.__gt__, counts(), before)))


def fill_cache(node, stage, locks):
    """Writes maxmemory bytes, and takes a lock for each pipeline."""
    client = node.connect()
    for batch in range(MAX_BYTES // len(VALUE) // PIPELINE):
        lock = f"lock:{stage}:{batch}"
        client.pipeline([("SELECT", 0), ("SET", lock, "held", "EX", 3600), ("SELECT", 1)])
        locks.add(lock)
        client.pipeline([("SET", f"{stage}:{batch}:{n}", VALUE) for n in range(PIPELINE)])
    assert 0 < client("DBSIZE") * len(VALUE) <= MAX_BYTES * 1.1
    return True


@pytest.mark.parametrize("size", [1, 3])
def test_no_job_or_lock_is_lost_beside_a_full_cache(server, tmp_path, size):
    clients.install(NODE, RUBY)
    nodes = [server(health_port=free_port(), **SETTINGS) for _ in range(size)]
    launch_all(form_cluster(nodes) if size > 1 else nodes)
    queues = [
        clients.start(tmp_path / "bullmq", NODE, PROGRAMS / "bullmq.js", SERVER_PORT=nodes[0].port),
        clients.start(tmp_path / "ruby", RUBY, PROGRAMS / "sidekiq.rb", SERVER_PORT=nodes[-1].port),
    ]
    locks = set()
    for stage in range(KILLS):
        node = nodes[stage % len(nodes)]
        await_jobs(node)
        leader = await_leader(nodes)
        wait_until("the cache is full", lambda it=(node, stage): fill_cache(*it, locks))
        leader.kill()
        leader.launch().connect()
    await_jobs(nodes[0])
    assert nodes[0].connect()("EXISTS", *locks) == len(locks)
    for queue in queues:
        assert "eviction policy" not in clients.finish(queue).lower()
