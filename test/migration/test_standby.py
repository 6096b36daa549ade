"""Makes one cluster the standby of another, with 80 ms of delay in each direction, under BullMQ and
transfers between accounts. Both fail over and lose their link, the standby is promoted, and the
source takes over again. The accounts must balance, and the queue must have a prefix of its jobs.

  scripts/check standby
  scripts/check standby --jobs N   N jobs between two faults (1000)

These are the steps of docs/operations/regions.md.
"""

import random
import threading
import time
from contextlib import suppress
from pathlib import Path

from balancer import Balancer, spawn
from scenario import await_jobs, follow, start_bullmq, verify
from servers import Node
from support import (
    HOST,
    Client,
    Refused,
    clients,
    form_cluster,
    launch_all,
    leader_among,
    seed,
    wait_until,
)

DELAY_S = 0.08
ACCOUNTS = 20
# A transfer changes three types, which reach the standby in three different ways.
TRANSFER = """
local from, to, amount = ARGV[1], ARGV[2], ARGV[3]
redis.call('DECRBY', 'account:' .. from, amount)
redis.call('JSON.NUMINCRBY', 'savings', '$.accounts[' .. to .. ']', amount)
return redis.call('RPUSH', 'ledger', table.concat(ARGV, ' '))
"""


def pytest_addoption(parser):
    parser.addoption("--jobs", type=int, default=1000)


def transfer(client: Client, entry: str) -> int:
    """Returns the transfer's place in the ledger. An entry is also its own id."""
    return client("ONCE", entry, 3600, "EVAL", TRANSFER, 0, *entry.split())


def keep_transferring(port: int, stop: threading.Event) -> None:
    generator = random.Random(seed())
    while not stop.wait(0.1):
        with suppress(OSError, Refused):
            client = Client(port)
            while not stop.wait(0.01):
                limits = (ACCOUNTS, ACCOUNTS, 100, 1 << 60)
                transfer(client, " ".join(str(generator.randrange(it)) for it in limits))


def balanced_ledger(client: Client) -> list[str]:
    """Returns the ledger, after checking that every account is what the ledger makes it."""
    reads = [("MGET", *(f"account:{it}" for it in range(ACCOUNTS)))]
    reads += [("JSON.GET", "savings", "$.accounts[*]"), ("LRANGE", "ledger", 0, -1)]
    accounts, savings, ledger = client.pipeline([("MULTI",), *reads, ("EXEC",)])[-1]
    rest = [int(it or 0) for it in accounts + savings.strip("[]").split(",")]
    for entry in ledger:
        payer, payee, amount, _ = map(int, entry.split())
        rest[payer] += amount
        rest[ACCOUNTS + payee] -= amount
    assert not any(rest), f"the accounts differ from the ledger by {rest}"
    return ledger


def job_count(client: Client) -> int:
    """Checks that the queue has its first jobs without a gap, each in exactly one state."""
    states = [("LRANGE", "wait"), ("LRANGE", "active"), ("ZRANGE", "completed")]
    states += [("ZRANGE", "failed")]
    reads = [(read, f"bull:mail:{state}", 0, -1) for read, state in states]
    # The last commands of a killed worker may still be running.
    last, *lists = client.pipeline([("MULTI",), ("GET", "bull:mail:id"), *reads, ("EXEC",)])[-1]
    ids = sorted(int(it) for listed in lists for it in listed)
    assert ids == list(range(1, int(last) + 1)), f"{len(ids)} states for {last} jobs"
    assert client("EXISTS", *(f"bull:mail:{it}" for it in ids)) == len(ids)
    return len(ids)


def by_role(nodes: list[Node]) -> list[Node]:
    """The leader comes first."""
    leader = leader_among(nodes)
    return sorted(nodes, key=lambda node: node is not leader)


def ports(nodes: list[Node]) -> list[int]:
    return [node.port for node in nodes]


def await_status(node: Node, what: str, field: str, values: range) -> None:
    wait_until(what, lambda: node.status()[field] in values, interval=0.1)


class Regions:
    def __init__(self, release: str, directory: Path, jobs: int) -> None:
        self.release, self.directory, self.jobs = release, directory, jobs
        settings = {"serve_replicas": "on", "election_ms": 3000}
        nodes = [Node(directory, release, "256mb", n, **settings) for n in range(6)]
        self.source = form_cluster(nodes[:3])
        self.standby = form_cluster(nodes[3:])
        launch_all(nodes)
        self.link = Balancer(ports(by_role(self.source)), DELAY_S)
        self.connections = -1

    def run(self) -> None:
        client = self.source[0].client()
        document = f'{{"accounts":{[0] * ACCOUNTS},"note":"{"x" * 20_000}"}}'
        client("JSON.SET", "savings", "$", document)
        client("FT.CREATE", "jobs", "PREFIX", 1, "bull:mail:", "SCHEMA", "name", "TAG")
        self.standby[0].client()("ACL", "SETUSER", "operator", "on", ">own", "+@all")
        address = Balancer(ports(self.source))
        stop = threading.Event()
        bank = spawn(keep_transferring, address.port, stop)
        bullmq = start_bullmq(f"{self.directory}/bullmq", address.port)
        await_jobs(self.source[0], self.jobs)
        follow(self.release, self.standby[0], self.link.port)
        client("ACL", "SETUSER", "shop", "on", ">copied", "~*", "+@all")
        self.follows_after("the full copy")

        self.fail_over(self.source, "the source's failover")
        self.fail_over(self.standby, "the standby's failover")
        self.outage()

        self.link.is_silent = True
        await_jobs(self.source[0], self.jobs)
        await_status(self.standby[0], "the lag grows", "lag_seconds", range(2, 3600))
        bullmq.kill()
        stop.set()
        bank.join()
        self.promote()
        self.fail_back()

    def follows_after(self, event: str) -> None:
        node = by_role(self.standby)[0]
        await_status(node, "the standby resumes", "partial_syncs", range(self.connections + 1, 999))
        await_status(node, "the standby catches up", "lag_seconds", range(2))
        await_jobs(node, self.jobs)
        transfers = len(balanced_ledger(node.client()))
        status = node.status()
        assert status["full_syncs"] == 1, status
        self.connections = status["partial_syncs"]
        print(f"after {event}: {transfers} transfers, lag {status['lag_ms']} ms", flush=True)

    def fail_over(self, nodes: list[Node], event: str) -> None:
        leader = by_role(nodes)[0]
        leader.kill()
        self.follows_after(event)
        leader.launch().connect()

    def outage(self) -> None:
        """The next leader keeps the log for the standby, and a follower continues the stream."""
        self.link.route([])
        leader = by_role(self.source)[0]
        client = leader.client()
        for _ in range(40):
            client("SET", "garbage", random.randbytes(1 << 20))
        leader.kill()
        *others, follower = by_role([node for node in self.source if node is not leader])
        leader.launch().connect()
        # The earlier leader may be discarding uncommitted frames, and the standby does not use it.
        for node in [follower, *others]:
            node.connect()("FERRICSTORE.MERGE", "NOW")
        [before] = follower.client()("FERRICSTORE.CONSUMER", "LIST")
        self.link.route(ports([follower, *others]))
        self.follows_after("an outage with a failover and compaction")

        def is_released() -> bool:
            [after] = follower.client()("FERRICSTORE.CONSUMER", "LIST")
            return after[after.index("cursor") + 1] != before[before.index("cursor") + 1]

        wait_until("the source releases the log", is_released, interval=0.1)

    def promote(self) -> None:
        client = by_role(self.standby)[1].client()
        client("AUTH", "operator", "own")
        began = time.monotonic()
        client("REPLICAOF", "NO", "ONE")
        print(f"promoted in {time.monotonic() - began:.3f} s", flush=True)
        client("AUTH", "shop", "copied")
        lost = self.source[0].client()
        ledger = balanced_ledger(client)
        whole = balanced_ledger(lost)
        assert 0 < len(ledger) < len(whole) and ledger == whole[: len(ledger)]
        jobs = job_count(client)
        assert 0 < jobs < job_count(lost)
        assert client("FT.SEARCH", "jobs", "@name:{welcome}", "LIMIT", 0, 0) == [jobs]
        print(f"it has the first {len(ledger)} of {len(whole)} transfers, and {jobs} jobs")

        # Clients that retry everything repeat nothing.
        client = self.standby[0].client()
        for entry in [whole[0], *whole[len(ledger) - 1 :]]:
            transfer(client, entry)
        assert balanced_ledger(client) == whole
        name = f"{self.directory}/bullmq.promoted"
        bullmq = start_bullmq(name, self.standby[0].port)
        await_jobs(self.standby[0], self.jobs)
        clients.finish(bullmq)

    def fail_back(self) -> None:
        link = Balancer(ports(self.standby), DELAY_S)
        old = by_role(self.source)[0]
        client = old.client()
        client("REPLICAOF", HOST, link.port)
        error = wait_until("it stops", lambda: client.info("replication")["migration_error"])
        assert "data of its own" in error, error
        follow(self.release, old, link.port, "--replace")
        client("REPLICAOF", "NO", "ONE")
        verify(self.release, old, by_role(self.standby)[0])
        print("failed back, and verify found no difference")


def test_a_standby_follows_through_faults_is_promoted_and_fails_back(release, options, tmp_path):
    clients.install(clients.NODE)
    Regions(release, tmp_path, options.jobs).run()
