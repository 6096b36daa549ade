"""The scene in which the old release leaves a split unfinished."""

import json

from servers import POLL_INTERVAL_S, Cluster, Node, Upgrade
from support import wait_until

SLOTS = "8192-16383"
KEYS = [f"key:{number}" for number in range(200)]

# Stops the old release's own driver, and takes its steps until the condition holds.
ADVANCE = """
alias FerricStore.{Cluster, Native}
alias FerricStore.Cluster.{Groups, Membership, Splitter}
# In 0.2.0 the supervisor has no name.
call = {:supervisor, Cluster.Supervisor, 1}
supervisor = Enum.find(Process.list(), &(:proc_lib.translate_initial_call(&1) == call))
:ok = Supervisor.terminate_child(supervisor, Splitter)
nodes = for text <- ~w(NODES), {:ok, it} = Membership.peer(text), do: {it.name, it.address}
split = %{id: 7, slots: "SLOTS", nodes: nodes, trim_rate: 0, phase: :copying}
record = fn -> Enum.find(Stream.repeatedly(&Groups.record/0), &match?({:ok, _}, &1)) end
if elem(record.(), 1).split == nil,
  do: {:ok, _} = Native.group_change(Cluster.node(), {:plan, split})
Task.await(Task.async(fn ->
  {:ok, state, _} = Splitter.init(nil)
  Enum.find(Stream.interval(20), fn _ ->
    Splitter.handle_info(:timeout, state)
    CONDITION
  end)
end), :infinity)
"""
MOMENTS = {
    "copying": "length(Cluster.status().members) > 1",
    "frozen": "match?({:ok, %{split: %{phase: :frozen}}}, record.())",
    "forked": 'elem(Splitter.progress(), 0) == "starting the new group"',
    "handed-over": "match?({:ok, %{split: %{phase: :handed_over}}}, record.())",
    "activated": 'elem(Splitter.progress(), 0) == "the new group serves its slots"',
}


class Split:
    """A parent of one node, and its new nodes."""

    def __init__(self, upgrade: Upgrade, name: str, count: int = 1) -> None:
        print(f"  {name}", flush=True)
        names = [f"{name}{number}" for number in range(1 + count)]
        self.all = Cluster([upgrade.server(it, election_ms=2000) for it in names])
        self.parent, *self.new = self.all.nodes
        own, *self.listed = self.parent.env["FERRICSTORE_CLUSTER_NODES"].split(",")
        self.parent.configure(cluster_nodes=own)
        for node in self.all.nodes:
            node.launch_as(upgrade.old)
        self.parent.await_ready()
        client = self.parent.connect()
        client.pipeline([("SET", key, key) for key in KEYS])
        self.cursor = client("FERRICSTORE.CHANGES", "$")[0]

    def advance(self, *moments: str) -> None:
        code = ADVANCE.replace("NODES", " ".join(self.listed)).replace("SLOTS", SLOTS)
        for moment in moments:
            self.parent.run("rpc", code.replace("CONDITION", MOMENTS[moment]))

    def await_groups(self, ids: list[int]) -> None:
        """Waits for the end of the split. These groups must then have each key once."""
        self.parent.await_ready()
        self.parent.run("cluster", "split")
        groups = json.loads(self.parent.run("cluster", "status", "--json"))["groups"]
        assert [group["id"] for group in groups] == ids, groups
        assert sum(group["keys"] for group in groups) == len(KEYS), groups
        assert self.parent.connect()("MGET", *KEYS) == KEYS

    def check_finished(self) -> None:
        self.await_groups([0, 8192])
        client = self.parent.connect()
        client("SET", "a", "later")
        client("FERRICSTORE.GROUP", "USE", 0)
        [event] = [it for it in client("FERRICSTORE.CHANGES", self.cursor)[1] if it[1] == "split"]
        client("FERRICSTORE.GROUP", "USE", 8192)
        events = client("FERRICSTORE.CHANGES", event[-1])[1]
        assert [it[-1] for it in events if it[1] != "commit"] == ["later"], events


def start_empty(upgrade: Upgrade, node: Node) -> None:
    node.kill()
    node.replace_data()
    node.launch_as(upgrade.new)
    wait_until("it waits", lambda: "no cluster yet" in node.output(), POLL_INTERVAL_S)


def undone(upgrade: Upgrade, *moments: str) -> None:
    split = Split(upgrade, moments[-1])
    split.advance(*moments)
    if "forked" in moments:
        wait_until("it has left", lambda: "has left" in split.new[0].output(), POLL_INTERVAL_S)
    split.all.kill()
    for node in split.all.nodes:
        node.launch_as(upgrade.new)
    split.await_groups([0])
    split.parent.run("cluster", "finalize")
    start_empty(upgrade, split.new[0])
    split.parent.run("cluster", "split", "--yes", "--slots", SLOTS, *split.listed)
    split.check_finished()
    split.all.kill()


def finished(upgrade: Upgrade, moment: str, *releases: str) -> None:
    split = Split(upgrade, "-".join((moment, *releases)))
    split.advance(moment)
    split.all.kill()
    for node, release in zip(split.all.nodes, releases, strict=True):
        node.launch_as(getattr(upgrade, release))
    split.check_finished()
    split.all.kill()


def with_a_late_node(upgrade: Upgrade) -> None:
    split = Split(upgrade, "late", count=3)
    split.advance("frozen")
    late = split.new[-1]
    late.kill()
    split.advance("handed-over")
    split.all.kill()
    for node in split.all.nodes:
        node.launch_as(upgrade.new)
    split.check_finished()
    start_empty(upgrade, late)
    split.new[0].run("cluster", "replace", late.name)
    late.await_ready()


def unfinished(upgrade: Upgrade) -> None:
    undone(upgrade, "copying")
    undone(upgrade, "frozen")
    undone(upgrade, "frozen", "forked")
    finished(upgrade, "handed-over", "new", "old")
    finished(upgrade, "handed-over", "old", "new")
    finished(upgrade, "activated", "new", "new")
    with_a_late_node(upgrade)
