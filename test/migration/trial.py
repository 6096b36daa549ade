"""The scenario of `scripts/check trial`: the steps of docs/guides/trial.md under BullMQ."""

import argparse
import time
from contextlib import ExitStack

from balancer import Balancer
from scenario import (
    await_jobs,
    expect_smooth_moves,
    follow,
    launch,
    start_bullmq,
    tool,
    verify,
)
from servers import Node, Source, cut_over
from support import HOST, TIMEOUT_S, Client, wait_until


def pause_until_replicated(store: Client) -> None:
    def has_everything() -> bool:
        fields = store.info("replication").get("served_replica0", "").split(",")
        return "state=online" in fields and "lag_bytes=0" in fields

    store("CLIENT", "PAUSE", 1000 * TIMEOUT_S, "WRITE")
    wait_until("Redis has the last write", has_everything, interval=0.002)


def move_clients(address: Balancer, old: Client, port: int) -> None:
    address.targets = [port]
    old("CLIENT", "KILL", "TYPE", "normal")
    old("CLIENT", "KILL", "TYPE", "pubsub")


def run(cleanup: ExitStack, options: argparse.Namespace, program: str, directory: str) -> None:
    redis = Source(directory, program, ["--propagation-error-behavior", "panic"])
    node = Node(directory, options.server, "256mb")
    launch(cleanup, [redis, node])
    old = redis.client()
    new = node.client()
    new("CONFIG", "SET", "serve-replicas", "yes")
    new("CONFIG", "REWRITE")
    address = Balancer([redis.port])
    bullmq = start_bullmq(cleanup, f"{directory}/bullmq", address.port)
    await_jobs(redis, options.jobs)
    periods = {}

    follow(options.server, node, redis.port)
    await_jobs(node, options.jobs)
    began = time.time()
    cut_over(old, new)
    move_clients(address, old, node.port)
    periods["moving in"] = (began, time.time())

    old("REPLICAOF", HOST, node.port)
    old("CLIENT", "UNPAUSE")
    wait_until("Redis follows", lambda: old.info("replication")["master_link_status"] == "up")
    await_jobs(redis, options.jobs)
    pause_until_replicated(new)
    verify(options.server, node, redis)
    new("CLIENT", "UNPAUSE")
    await_jobs(redis, options.jobs)

    began = time.time()
    tool(options.server, "switchover", node.port, redis.port)
    move_clients(address, node.client(), redis.port)
    periods["cutting back"] = (began, time.time())
    node.stop()
    await_jobs(redis, options.jobs)

    expect_smooth_moves(bullmq, periods, options.max_pause)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check trial")
    parser.add_argument("--server", required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--sources", required=True)
    parser.add_argument("--jobs", type=int, default=2000)
    parser.add_argument("--max-pause", type=float, default=1)
    options = parser.parse_args()
    for number, program in enumerate(options.sources.split(",")):
        print(program, flush=True)
        with ExitStack() as cleanup:
            run(cleanup, options, program, f"{options.directory}/{number}")


main()
