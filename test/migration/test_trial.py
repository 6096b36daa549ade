"""Moves a running BullMQ from Redis 7.0, Redis 8 and Valkey 9 to FerricStore and back, as
docs/guides/trial.md describes. No job may be lost or repeated, and `verify` must find no
difference. Prints for how long each move has paused the writers.

  scripts/check trial
  scripts/check trial [redis7 | redis8 | valkey]...
  scripts/check trial --jobs N              N jobs between two steps (2000)
  scripts/check trial --max-pause SECONDS   1, or inf for a busy machine
"""

import time

from balancer import Balancer
from scenario import await_jobs, expect_smooth_moves, follow, start_bullmq, verify
from servers import Node, Source, cut_over
from support import HOST, TIMEOUT_S, Client, clients, launch_all, run, wait_until


def pytest_addoption(parser):
    parser.addoption("--jobs", type=int, default=2000)
    parser.addoption("--max-pause", type=float, default=1)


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


def test_a_running_queue_moves_in_and_back(release, reference, options, tmp_path):
    clients.install(clients.NODE)
    _, program = reference
    redis = Source(tmp_path, program, ["--propagation-error-behavior", "panic"])
    node = Node(tmp_path, release, "256mb")
    launch_all([redis, node])
    old = redis.client()
    new = node.client()
    new("CONFIG", "SET", "serve-replicas", "yes")
    new("CONFIG", "REWRITE")
    address = Balancer([redis.port])
    bullmq = start_bullmq(tmp_path / "bullmq", address.port)
    await_jobs(redis, options.jobs)
    periods = {}

    follow(release, node, redis.port)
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
    verify(release, node, redis)
    new("CLIENT", "UNPAUSE")
    await_jobs(redis, options.jobs)

    began = time.time()
    run(release, "switchover", node.port, redis.port)
    move_clients(address, node.client(), redis.port)
    periods["cutting back"] = (began, time.time())
    node.stop()
    await_jobs(redis, options.jobs)

    expect_smooth_moves(bullmq, periods, options.max_pause)
