"""`scripts/check upgrade --groups`. Arguments: the start scripts of the older and this release.

Two groups of three nodes are split by the older release, upgraded one node of each group at a time,
rolled back and upgraded again, while clients write through every node.
"""

import itertools
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from support import HOST, TIMEOUT_S, Server, form_cluster, free_port, wait_until
from upgrade import Writer

OLD, NEW = sys.argv[1:]
WORK = tempfile.mkdtemp(prefix="ferric-upgrade-")
# The first is in group 0, and the second in the other one.
KEYS = ("b", "a")
# Each step reads back all writes so far, through six nodes.
PAUSE_S, ROUNDS_PER_STEP = 0.3, 5
ROUNDS = itertools.count(1)


class Node(Server):
    def __init__(self, number: int) -> None:
        self.health_port = free_port()
        settings = {"max_memory": "256mb", "shard_count": 2, "health_port": self.health_port}
        super().__init__(OLD, f"{WORK}/{number}", **settings)

    def is_ready(self) -> bool:
        url = f"http://{HOST}:{self.health_port}/health/ready"
        return build_opener(ProxyHandler({})).open(url, timeout=TIMEOUT_S).status == 200

    def cluster(self, *arguments: str) -> None:
        command = [self.program, "cluster", *arguments]
        subprocess.run(command, env=self.env, timeout=TIMEOUT_S, check=True, stdout=sys.stderr)

    def name(self) -> str:
        return self.env["FERRICSTORE_NODE_NAME"]

    def restart(self, program: str) -> None:
        self.stop()
        self.program, self.command = program, [program, "start"]
        self.launch()


def await_ready(nodes: list[Node]) -> None:
    for node in nodes:
        wait_until(f"{node.log} is ready", node.is_ready, interval=0.2)


def start_groups() -> tuple[list[Node], list[Node]]:
    first, second = (form_cluster([Node(start + n) for n in range(3)]) for start in (1, 4))
    listed = [nodes[0].env["FERRICSTORE_CLUSTER_NODES"] for nodes in (first, second)]
    for node in second:
        node.configure(cluster_nodes=",".join(listed))
    for node in first:
        node.launch()
    await_ready(first)
    for node in second:
        node.launch()
        wait_until("it has started", lambda it=node: "no cluster yet" in Path(it.log).read_text())
    first[0].cluster("split", "--yes", "--slots", "8192-16383", *listed[1].split(","))
    await_ready(second)
    return first, second


def check_features(node: Node, other: Node) -> None:
    """What goes to all groups works through `node`, and takes effect on `other`."""
    number = next(ROUNDS)
    library = f"#!lua name=lib\nredis.register_function('round', function() return {number} end)"
    wait_until("the library loads", lambda: node.client()("FUNCTION", "LOAD", "REPLACE", library))
    user = ("ACL", "SETUSER", "app", "on", "resetpass", f">secret-{number}", "+@all", "~*")
    wait_until("the user changes", lambda: node.client()(*user))
    wait_until("the user can log in", lambda: other.client()("AUTH", "app", f"secret-{number}"))
    for key in KEYS:
        answer = other.client()("FCALL", "round", 1, key)
        assert answer == number, f"the group of {key} runs library {answer}, not {number}"
        subscriber = other.client()
        subscriber("SUBSCRIBE", key)
        wait_until("it is subscribed", lambda it=key: node.client()("PUBLISH", it, number))
        assert subscriber.read() == ["message", key, str(number)]
        subscriber.socket.close()


def main() -> None:
    first, second = start_groups()
    nodes = first + second
    writers = [Writer(node.port, PAUSE_S) for node in nodes]
    for writer in writers:
        writer.start()
    for program in (NEW, OLD, NEW):
        for step, pair in enumerate(zip(first, second)):
            for node in pair:
                node.restart(program)
            await_ready(nodes)
            # Each release leads the other one, in its own group and across groups.
            if step < 2:
                pair[step].cluster("transfer-leader", pair[step].name())
                await_ready(nodes)
            for writer in writers:
                writer.await_rounds(ROUNDS_PER_STEP)
            check_features(first[0], second[2])
            check_features(second[2], first[0])
            check_features(first[2], second[0])
            count = sum(writer.verify() for writer in writers)
            releases = " ".join("new" if node.program == NEW else "old" for node in nodes)
            print(f"{releases}: {count} writes verified", flush=True)
    for node in nodes:
        node.kill()
    shutil.rmtree(WORK)
    print("no acknowledged write was lost")


print(f"logs and data are in {WORK} until the check has passed", flush=True)
main()
