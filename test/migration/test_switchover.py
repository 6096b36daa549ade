"""Runs BullMQ through ten switchovers between regions that are 80 ms apart. No job may be lost or
repeated, and neither side may need a copy. A FlowProducer, a publisher and subscribers have to
follow too. Prints each pause of the writers. Needs root.

  scripts/check switchover
  scripts/check switchover --nodes N                  in each region (1)
  scripts/check switchover --switchovers N --jobs N   N jobs between two of them (1000)
  scripts/check switchover --max-pause SECONDS        1, or inf for a busy machine
"""

import time

import distance
from balancer import Balancer
from distance import FAR
from scenario import await_jobs, expect_smooth_moves, start_bullmq, verify
from servers import Node
from support import HOST, clients, form_cluster, launch_all, run, wait_until


def pytest_addoption(parser):
    parser.addoption("--nodes", type=int, default=1)
    parser.addoption("--switchovers", type=int, default=10)
    parser.addoption("--jobs", type=int, default=1000)
    parser.addoption("--max-pause", type=float, default=1)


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


def test_no_job_is_lost_or_repeated_and_no_copy_is_needed(release, options, tmp_path):
    clients.install(clients.NODE)
    distance.open_link()
    settings = {"serve_replicas": "on", "election_ms": 3000, **distance.SETTINGS}
    size = options.nodes
    nodes = [Node(tmp_path, release, "256mb", n, **settings) for n in range(2 * size)]
    if size > 1:
        form_cluster(nodes[:size])
        form_cluster(nodes[size:])
    launch_all(nodes)
    source, standby = nodes[0], nodes[-1]
    address = Balancer([source.port])
    address.follow_master([source.port, standby.port])
    bullmq = start_bullmq(tmp_path / "bullmq", address.port)
    flows = start_bullmq(tmp_path / "flows", address.port, "flows.js")
    link = ["--follow", f"{FAR}:{source.port}", "--until-synced"]
    run(release, "import", "-p", standby.port, *link)
    periods = {}
    for number in range(1, options.switchovers + 1):
        await_jobs(source, options.jobs)
        began = time.time()
        # The operator stays in the first region.
        sides = [f"{HOST if it is nodes[0] else FAR}:{it.port}" for it in (source, standby)]
        run(release, "switchover", *sides, "--follow", f"{FAR}:{standby.port}")
        periods[f"switchover {number}"] = (began, time.time())
        source, standby = standby, source
        assert standby.status()["full_syncs"] == 0
        await_flows_and_messages(source)
    await_jobs(source, options.jobs)
    flows.stop()
    expect_smooth_moves(bullmq, periods, options.max_pause)
    verify(release, source, standby)
