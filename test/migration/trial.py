"""The scenario of `scripts/check trial`: the steps of docs/guides/trial.md under BullMQ."""

import argparse
import time
from contextlib import ExitStack

from balancer import Balancer
from scenario import await_jobs, follow, launch, start_bullmq, stop_bullmq, verify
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


def longest_pause(report: str, begin: float, end: float) -> float:
    """The longest time without a reply that overlaps this period, as BullMQ saw it."""
    lines = [line.split() for line in report.splitlines() if line.startswith("pause ")]
    pauses = [(float(since), float(until)) for _, since, until in lines]
    return max(until - since for since, until in pauses if since < end and until > begin)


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
    pause_until_replicated(new)
    old("REPLICAOF", "NO", "ONE")
    move_clients(address, new, redis.port)
    periods["cutting back"] = (began, time.time())
    node.stop()
    await_jobs(redis, options.jobs)

    report = stop_bullmq(bullmq)
    assert " 0 more added without a reply" in report, "a job was added twice"
    assert " 0 jobs were lost by the worker" in report, "a job was run twice"
    for step, period in periods.items():
        pause_s = longest_pause(report, *period)
        print(f"  {step} paused the writers for {pause_s:.3f} s", flush=True)
        assert pause_s <= options.max_pause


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
