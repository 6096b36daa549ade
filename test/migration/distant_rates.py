"""The program of `scripts/check distance`: rates over a round trip of 80 ms, beside Redis's."""

import argparse
import random
import time
from collections.abc import Callable
from contextlib import ExitStack

import distance
from distance import FAR, NEAR
from scenario import launch
from servers import Source
from support import HOST, Client, Process, Server, wait_until

VALUE_BYTES = 100_000
VALUES_PER_MB = 10
REPLY_MB = 10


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


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check distance")
    parser.add_argument("--server", required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--redis", default="redis-server")
    parser.add_argument("--megabytes", type=int, default=200)
    parser.add_argument("--min-ratio", type=float, default=0.8)
    options = parser.parse_args()
    distance.open_link()
    paths = [f"{options.directory}/{n}" for n in range(4)]
    flags = ["--bind", HOST, NEAR, "--protected-mode", "no"]
    flags += ["--client-output-buffer-limit", "replica 0 0 0"]
    pairs: list[list[Process]] = [
        [
            Server(options.server, it, None, serve_replicas="on", **distance.SETTINGS)
            for it in paths[:2]
        ],
        [Source(it, options.redis, flags) for it in paths[2:]],
    ]
    rates = []
    for pair in pairs:
        with ExitStack() as cleanup:
            launch(cleanup, pair)
            rates.append(measure(pair[0], pair[1], options.megabytes))
    ours, theirs = rates
    for kind, rate in ours.items():
        print(f"{kind}: {rate:.1f} MB/s, Redis {theirs[kind]:.1f}, ratio {rate / theirs[kind]:.2f}")
    assert all(rate >= options.min_ratio * theirs[kind] for kind, rate in ours.items())


main()
