"""The scenario of `scripts/check switchover`: BullMQ through switchovers between two regions."""

import argparse
import time
from contextlib import ExitStack

import distance
from balancer import Balancer
from distance import FAR
from scenario import (
    BULLMQ,
    await_jobs,
    expect_smooth_moves,
    launch,
    start_bullmq,
    tool,
    verify,
)
from servers import Node
from support import HOST, form_cluster, wait_until


def await_flows_and_messages(source: Node) -> None:
    """Waits until new flows and messages arrive at this server, and not at the old source."""

    def counts() -> list[int]:
        client = source.client()
        received = client("MGET", "received:first", "received:second")
        return [client("LLEN", "bull:steps:wait"), *(int(it or 0) for it in received)]

    before = wait_until("the counts can be read", counts)
    wait_until(
        "flows and messages arrive",
        lambda: all(now >= old + 10 for now, old in zip(counts(), before, strict=True)),
        interval=0.1,
    )


def run(cleanup: ExitStack, options: argparse.Namespace) -> None:
    distance.open_link()
    settings = {"serve_replicas": "on", "election_ms": 3000, **distance.SETTINGS}
    size = options.nodes
    nodes = [
        Node(options.directory, options.server, "256mb", n, **settings) for n in range(2 * size)
    ]
    if size > 1:
        form_cluster(nodes[:size])
        form_cluster(nodes[size:])
    launch(cleanup, nodes)
    source, standby = nodes[0], nodes[-1]
    address = Balancer([source.port])
    address.follow_master([source.port, standby.port])
    bullmq = start_bullmq(cleanup, f"{options.directory}/bullmq", address.port)
    script = BULLMQ.with_name("flows.js")
    flows = start_bullmq(cleanup, f"{options.directory}/flows", address.port, script)
    link = ["--follow", f"{FAR}:{source.port}", "--until-synced"]
    tool(options.server, "import", "-p", standby.port, *link)
    periods = {}
    for number in range(1, options.switchovers + 1):
        await_jobs(source, options.jobs)
        began = time.time()
        # The operator stays in the first region.
        sides = [f"{HOST if it is nodes[0] else FAR}:{it.port}" for it in (source, standby)]
        tool(options.server, "switchover", *sides, "--follow", f"{FAR}:{standby.port}")
        periods[f"switchover {number}"] = (began, time.time())
        source, standby = standby, source
        assert standby.status()["full_syncs"] == 0
        await_flows_and_messages(source)
    await_jobs(source, options.jobs)
    flows.stop()
    expect_smooth_moves(bullmq, periods, options.max_pause)
    verify(options.server, source, standby)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check switchover")
    parser.add_argument("--server", required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--switchovers", type=int, default=10)
    parser.add_argument("--jobs", type=int, default=1000)
    parser.add_argument("--max-pause", type=float, default=1)
    with ExitStack() as cleanup:
        run(cleanup, parser.parse_args())


main()
