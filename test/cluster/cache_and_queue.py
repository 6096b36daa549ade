"""The scenario of `scripts/check cache-and-queue`."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

from support import (
    HOST,
    TIMEOUT_S,
    Process,
    Server,
    form_cluster,
    free_port,
    wait_until,
)

HERE = Path(__file__).resolve().parent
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


def leads(node):
    url = f"http://{HOST}:{node.env['FERRICSTORE_HEALTH_PORT']}/health/leader"
    try:
        return build_opener(ProxyHandler({})).open(url, timeout=TIMEOUT_S).status == 200
    except HTTPError:
        return False


def start_client(cleanup, node, language, program):
    client = Process(f"{node.directory}.{language}")
    client.command = [f"bench/servers/workloads/{language}/run", HERE / program]
    client.env = {**os.environ, "SERVER_PORT": str(node.port)}
    cleanup.callback(client.kill)
    return client.launch()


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


def run(nodes):
    with ExitStack() as cleanup:
        for node in nodes:
            node.configure(health_port=free_port(), **SETTINGS)
            cleanup.callback(node.kill)
            node.launch()
        for node in nodes:
            node.connect()
        clients = [
            start_client(cleanup, nodes[0], "node", "bullmq.js"),
            start_client(cleanup, nodes[-1], "ruby", "sidekiq.rb"),
        ]
        locks = set()
        for stage in range(KILLS):
            node = nodes[stage % len(nodes)]
            await_jobs(node)
            leader = wait_until("a node leads", lambda: next(filter(leads, nodes), None))
            wait_until("the cache is full", lambda it=(node, stage): fill_cache(*it, locks))
            leader.kill()
            leader.launch().connect()
        await_jobs(nodes[0])
        assert nodes[0].connect()("EXISTS", *locks) == len(locks)
        print(f"{len(nodes)} node(s), {KILLS} kills: all {len(locks)} locks are held", flush=True)
        for client in clients:
            client.stop()
            subprocess.run(["grep", "-Ev", "^(begun|pause)", client.log], check=True)
            assert client.process.returncode == 0, client.log
            assert "eviction policy" not in Path(client.log).read_text().lower()


if __name__ == "__main__":
    program, directory = sys.argv[1:]
    run([Server(program, f"{directory}/single")])
    run(form_cluster([Server(program, f"{directory}/node{n}") for n in range(3)]))
