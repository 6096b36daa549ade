"""Measures a standby's first copy, its stream and a client's large replies over a round trip of
80 ms, with default settings, beside Redis. Needs root.

  scripts/check distance
  scripts/check distance --redis PROGRAM --megabytes N   of each transfer (200)
  scripts/check distance --min-ratio RATIO               of Redis's rate (0.8)
"""

import random
import time
from collections.abc import Callable

import distance
from distance import FAR, NEAR
from servers import Source
from support import HOST, Client, Process, launch_all, wait_until

VALUE_BYTES = 100_000
VALUES_PER_MB = 10
REPLY_MB = 10


def pytest_addoption(parser):
    parser.addoption("--redis", default="redis-server")
    parser.addoption("--megabytes", type=int, default=200)
    parser.addoption("--min-ratio", type=float, default=0.8)


def measure(source: Process, follower: Process, megabytes: int) -> dict[str, float]:
    """Returns MB/s by kind of transfer."""
    value = random.randbytes(VALUE_BYTES)

    def write(prefix: str) -> None:
        client = source.client()
        for n in range(megabytes):
            client.pipeline([("SET", f"{prefix}:{n}:{it}", value) for it in range(VALUES_PER_MB)])
        client("SET", prefix, 1)

    def await_key(key: str) -> None:
        client = follower.client()
        wait_until("it follows", lambda: client.info("replication")["master_link_status"] == "up")
        wait_until("the last write arrives", lambda: client("EXISTS", key))

    def copy() -> None:
        follower.client()("REPLICAOF", FAR, source.port)
        await_key("copied")

    def stream() -> None:
        write("streamed")
        await_key("streamed")

    def read() -> None:
        client = Client(source.port, is_binary=True, host=FAR)
        for first in range(0, megabytes, REPLY_MB):
            part = range(first, min(megabytes, first + REPLY_MB))
            client("MGET", *(f"copied:{n}:{it}" for n in part for it in range(VALUES_PER_MB)))

    def rate(work: Callable[[], None]) -> float:
        began = time.monotonic()
        work()
        return megabytes / (time.monotonic() - began)

    write("copied")
    return {"first copy": rate(copy), "stream": rate(stream), "large replies": rate(read)}


def test_transfers_keep_up_with_those_of_redis(server, options, tmp_path):
    distance.open_link()
    flags = ["--bind", HOST, NEAR, "--protected-mode", "no"]
    flags += ["--client-output-buffer-limit", "replica 0 0 0"]
    stores = [server(serve_replicas="on", **distance.SETTINGS) for _ in range(2)]
    ours = measure(*launch_all(stores), options.megabytes)
    for store in stores:
        store.kill()
    peers = [Source(tmp_path / name, options.redis, flags) for name in ("source", "follower")]
    theirs = measure(*launch_all(peers), options.megabytes)
    for kind, rate in ours.items():
        print(f"{kind}: {rate:.1f} MB/s, Redis {theirs[kind]:.1f}, ratio {rate / theirs[kind]:.2f}")
    assert all(rate >= options.min_ratio * theirs[kind] for kind, rate in ours.items())
