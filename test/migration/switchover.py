"""The scenario of `scripts/check switchover`: BullMQ through switchovers between two regions."""

import argparse
import time
from contextlib import ExitStack

import distance
from balancer import Balancer
from distance import FAR
from scenario import await_jobs, expect_smooth_moves, launch, start_bullmq, tool, verify
from servers import Node
from support import HOST, form_cluster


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
    await_jobs(source, options.jobs)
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
