"""For tests that move the values of one type between servers while they are written."""

import subprocess
from collections.abc import Callable

from archive.servers import node_with

from support import HOST, Process, Server, form_cluster, wait_until

# The settings of a FerricStore that has replicas.
SOURCE = {"serve_replicas": "yes", "serve_replicas_modules": "yes", "page_size": 256}
# The options of a Redis that starts a full copy without delay, and crashes on a refused write.
AT_ONCE = ["--repl-diskless-sync-delay", 0, "--propagation-error-behavior", "panic"]
# The slot of the tag {a} is among these, and that of {b} is not.
SLOTS = ["--slots", "8192-16383"]


def repeat_during(work: Callable[[], object], *command: object, env: dict | None = None) -> None:
    with subprocess.Popen(list(map(str, command)), env=env) as program:
        while program.poll() is None:
            work()
    assert program.returncode == 0


def follow(source: Process, target: Server, work: Callable[[], object]) -> None:
    """Repeats `work` until the target has a full copy."""
    options = ["--follow", f"{HOST}:{source.port}", "--until-synced"]
    repeat_during(work, target.program, "import", "-p", target.port, *options)


def await_copy(source: Process, copy: Process) -> None:
    marker = str(source.client()("INCR", "marker"))
    wait_until("the copy has the last write", lambda: copy.connect()("GET", "marker") == marker)


def leader_of(nodes: list[Server]) -> Server:
    return node_with(nodes, "ferricstore_cluster_role", "leader")


def start_two_clusters(server: Callable[..., Server]) -> tuple[Server, Server, str]:
    """One that serves, and a node that waits to become a group of it, with that node's address."""
    first, second = (form_cluster([server(page_size=256)])[0] for _ in range(2))
    spec = second.setting("cluster_nodes")
    second.configure(cluster_nodes=f"{first.setting('cluster_nodes')},{spec}")
    first.launch().connect()
    second.launch()
    wait_until("the node has started", lambda: "no cluster yet" in second.output())
    return first, second, spec
