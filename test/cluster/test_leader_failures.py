"""Tests that a leader's failure is only a pause for clients of other nodes. The leader is killed
and cut off in turn, under redis-py and ioredis with retries off. They must see no error, and each
increment, push and blocking pop must take effect once. Prints their pauses. Needs root.

  scripts/check leader-failures              25 kills and 25 partitions
  scripts/check leader-failures --faults N

On a very busy machine, raise FERRICSTORE_ELECTION_MS, which also lengthens the pauses.

A client takes HOST, PORT and NAME, and repeats each kind of call on a connection of its own. It
prints `[kind, seconds, values]` for each call, and any other line is an error. It finishes its
calls and exits once it pops from the list NAME:stop.
"""

import json
import os
import statistics
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from support import (
    TIMEOUT_S,
    Process,
    form_cluster,
    launch_all,
    leader_among,
    wait_until,
)
from support.machine import isolate, positive, prepare

HERE = Path(__file__).parent
INSTALLED = HERE.parents[1] / "target/compat"
LIBRARIES = {
    "redis-py": ["python3", HERE / "no_retries.py"],
    "ioredis": ["node", HERE / "no_retries.cjs"],
}
COUNTERS = ("incr", "pipeline", "transaction", "script")
KINDS = (*COUNTERS, "push", "pop")
CALLS_AS_PROGRESS = 5


def pytest_addoption(parser):
    parser.addoption("--faults", type=positive, default=50)


def ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True, timeout=TIMEOUT_S)


def connect_by_bridge(nodes):
    """Gives each node a network namespace, which is named after its address."""
    # A fixed MAC address, because a bridge otherwise takes that of one of its ports.
    ip("link add switch address 02:00:00:00:00:64 up type bridge")
    ip("addr add 10.77.0.100/24 dev switch")
    for number, node in enumerate(nodes, 1):
        node.host = f"10.77.0.{number}"
        ip(f"netns add {node.host}")
        ip(f"link add to-{node.host} type veth peer name eth0 netns {node.host}")
        ip(f"link set to-{node.host} master switch up")
        ip(f"-n {node.host} addr add {node.host}/24 dev eth0")
        ip(f"-n {node.host} link set eth0 up")
        ip(f"-n {node.host} link set lo up")
        node.command = ["nsenter", f"--net=/run/netns/{node.host}", *node.command]
        node.configure(bind=node.host, protected_mode="false", cookie="leader-failures")
    return nodes


def cut_off(node):
    # The link stays up, so packets vanish in both directions and no connection is reset.
    ip(f"link set to-{node.host} nomaster")


def reconnect(node):
    ip(f"link set to-{node.host} master switch")


FAULTS = (("kill", Process.kill, Process.launch), ("partition", cut_off, reconnect))


class Application(Process):
    """A client, and the account of its replies, which continues when it moves to another node."""

    def __init__(self, directory, program):
        super().__init__(directory)
        self.name = directory.name
        self.program = program
        self.env = os.environ | {
            "PYTHONPATH": str(INSTALLED / "redis_py"),
            "NODE_PATH": str(INSTALLED / "ioredis/node_modules"),
        }
        self.node = None
        self.read_bytes = 0
        self.longest_write_s = 0
        self.calls = Counter()
        self.counters = Counter()
        self.jobs = {"push": Counter(), "pop": Counter()}

    def start_on(self, node):
        self.node = node
        self.command = [*self.program, node.host, node.port, self.name]
        self.launch()

    def finish(self):
        self.node.client()("RPUSH", f"{self.name}:stop", "now")
        status = self.process.wait(TIMEOUT_S)
        self.check_replies()
        assert status == 0

    def check_replies(self):
        with open(self.log, "rb") as log:
            log.seek(self.read_bytes)
            *lines, _incomplete = log.read().split(b"\n")
        for line in lines:
            self.read_bytes += len(line) + 1
            if not line.startswith(b"["):
                pytest.fail(f"{self.name} on {self.node.host} saw an error in {line.decode()}")
            self.check_reply(*json.loads(line))

    def check_reply(self, kind, seconds, values):
        self.calls[kind] += 1
        # A pop also waits for its job.
        if kind != "pop":
            self.longest_write_s = max(self.longest_write_s, seconds)
        if kind in self.jobs:
            self.jobs[kind].update(values)
            return
        for value in values:
            self.counters[kind] += 1
            assert value == self.counters[kind], f"a gap or repeat in {self.name}:{kind}"

    def has_made(self, calls):
        status = self.process.poll()
        self.check_replies()
        assert status is None, f"{self.name} has exited"
        return self.calls >= calls


def wait_for_progress(applications):
    for it in applications:
        it.check_replies()
    goals = {it: it.calls + Counter(KINDS * CALLS_AS_PROGRESS) for it in applications}
    for it in applications:
        wait_until(f"all calls of {it.name} return", lambda it=it: it.has_made(goals[it]))


def wait_until_caught_up(node, leader):
    marker = str(leader.client()("INCR", "marker"))
    node.connect()
    local_read = [("READONLY",), ("GET", "marker")]
    wait_until("the node has caught up", lambda: node.client().pipeline(local_read)[1] == marker)


def vacate(leader, nodes, applications):
    """The other follower's clients stay, so their connections live through several faults."""
    for unused in set(nodes) - {it.node for it in applications} - {leader}:
        for it in applications:
            if it.node is leader:
                it.finish()
                it.start_on(unused)
    wait_for_progress(applications)


def assert_applied_once(applications, client):
    for it in applications:
        assert {kind: int(client("GET", f"{it.name}:{kind}")) for kind in COUNTERS} == it.counters
    pushed = sum((it.jobs["push"] for it in applications), Counter())
    popped = sum((it.jobs["pop"] for it in applications), Counter())
    # The last client can push after its last pop.
    popped.update(client("LRANGE", "jobs", 0, -1))
    lost = list(pushed - popped)
    repeated = list(popped - pushed)
    assert not lost and not repeated, f"lost jobs: {lost}; repeated jobs: {repeated}"


def report(applications, pauses):
    increments = sum(it.counters.total() for it in applications)
    jobs = sum(it.jobs["pop"].total() for it in applications)
    print(f"\n{increments} increments and {jobs} jobs. The longest wait of a write in each fault:")
    for name, seconds in pauses.items():
        median = statistics.median(seconds)
        print(f"  {len(seconds)} {name}s: median {median:.2f} s, maximum {max(seconds):.2f} s")


def test_clients_of_other_nodes_see_only_a_pause(server, options, tmp_path):
    prepare("scripts/lib/setup iproute2")
    for library in ("redis_py", "ioredis"):
        prepare(f"INSTALL_ONLY=1 test/compat/{library}/run")
    isolate()
    nodes = launch_all(form_cluster(connect_by_bridge([server() for _ in range(3)])))
    applications = []
    for number, node in enumerate(nodes[:2], 1):
        for library, program in LIBRARIES.items():
            applications.append(Application(tmp_path / f"{library}-{number}", program))
            applications[-1].start_on(node)

    pauses = {}
    for number in range(options.faults):
        name, cause, repair = FAULTS[number % len(FAULTS)]
        # A busy machine can cause an election while the clients move.
        vacated = None
        while (leader := leader_among(nodes)) is not vacated:
            vacate(leader, nodes, applications)
            vacated = leader
        print(f"fault {number + 1}: {name} of {leader.host}")
        for it in applications:
            it.longest_write_s = 0
        cause(leader)
        successor = leader_among([it for it in nodes if it is not leader])
        wait_for_progress(applications)
        pauses.setdefault(name, []).append(max(it.longest_write_s for it in applications))
        repair(leader)
        wait_until_caught_up(leader, successor)

    for it in applications:
        it.finish()
    assert_applied_once(applications, nodes[0].client())
    report(applications, pauses)
