"""Transfers leadership again and again under BullMQ and many connections to all three nodes. No
client may see an error, lose its connection or miss a message, and every write must count once.

  scripts/check leader-transfers      100 transfers and 1,000 connections, about two minutes
  scripts/check leader-transfers --transfers N --connections N
  scripts/check leader-transfers --restarts     restart a third node gracefully instead, with
                                                clients on the other two; it leads each time

Exits with status 77 if BullMQ cannot be installed.
"""

import resource

from support import await_leader, await_ready, clients, free_port, wait_until
from support.machine import positive

# The clients check all their results then.
FINISH_TIMEOUT_S = 300


def pytest_addoption(parser):
    parser.addoption("--transfers", type=positive, default=100)
    parser.addoption("--connections", type=positive, default=1000)
    parser.addoption("--restarts", action="store_true")


def test_no_client_notices_a_change_of_leader(cluster, options, tmp_path):
    def await_writes():
        """So that the clients work under each leader."""
        frames = nodes[0].metric("cluster_frames_total") + 30
        wait_until("the clients write", lambda: nodes[0].metric("cluster_frames_total") >= frames)

    def has_begun():
        assert program.process.poll() is None, "the clients have ended"
        return any(line.startswith("begun") for line in program.output().splitlines())

    clients.install(clients.NODE)
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    # A busy machine must not cause an election, which would fail writes as it should.
    nodes = cluster(election_ms=3000)
    for node in nodes:
        node.configure(health_port=free_port())
        node.launch()
    await_ready(nodes)
    first = nodes.index(await_leader(nodes))
    served = ",".join(str(it.port) for it in (nodes[:2] if options.restarts else nodes))
    command = (clients.NODE, clients.PROGRAMS / "transfers.js")
    variables = {"SERVER_PORTS": served, "CONNECTIONS": options.connections}
    program = clients.start(tmp_path / "clients", *command, **variables)
    wait_until("the clients have begun", has_begun)

    for number in range(1, options.transfers + 1):
        node = nodes[2 if options.restarts else (first + number) % 3]
        node.tool("cluster", "transfer-leader", node.name)
        await_writes()
        if options.restarts:
            node.stop()
            assert node.process.returncode == 0
            node.launch()
            await_ready(nodes)
            await_leader(nodes)
            await_writes()
    program.process.terminate()
    assert program.process.wait(FINISH_TIMEOUT_S) == 0
    clients.report(program)
