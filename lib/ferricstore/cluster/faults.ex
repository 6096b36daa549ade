defmodule FerricStore.Cluster.Faults do
  @moduledoc "Lists what is wrong with a group and its nodes, and what the operator can do next."

  @typedoc "`node` is `nil` for a fault of a whole group. Scripts can rely on the `kind`."
  @type t :: %{kind: atom(), node: String.t() | nil, reason: String.t(), remedy: String.t()}

  @same_cookie "give all nodes the same cookie, and restart those that had another"

  @doc "The kinds that `of_group/1` returns."
  @spec kinds() :: [atom()]
  def kinds do
    ~w(no_leader unreachable wrong_data no_data removed disk not_ready)a ++
      ~w(corruption lost_writes clock zone_majority leader_zone)a
  end

  @doc "The faults of a group that `FerricStore.Cluster.Health` is judging, the gravest first."
  @spec of_group(map()) :: [t()]
  def of_group(group) do
    of_nodes =
      for node <- group.nodes,
          fault <- [availability(node, group) | warnings(node)],
          fault != nil,
          do: %{fault | node: node.name}

    Enum.reject(
      [leadership(group)] ++ of_nodes ++ [zone_majority(group), leader_zone(group)],
      &is_nil/1
    )
  end

  @doc "The fault of a group whose move waits for another, given the summaries of all groups."
  @spec of_move(map(), [map()]) :: [t()]
  def of_move(group, groups) do
    for %{leader: nil, id: id} <- groups, id in [group.move[:to], group.receiving_from] do
      abort = unless group.move[:handed_over], do: ", or run `cluster move --abort`"
      new(:stalled_move, "its move waits for group #{id}", "bring that group back#{abort}")
    end
  end

  @doc "A fault that concerns no single node."
  @spec new(atom(), String.t(), String.t()) :: t()
  def new(kind, reason, remedy), do: %{kind: kind, node: nil, reason: reason, remedy: remedy}

  @doc "Rewrites a node's advice to run a command *here*, for a reader on any node."
  @spec name_node(String.t(), String.t()) :: String.t()
  def name_node(problem, name), do: String.replace(problem, "` here", "` on #{name}")

  @doc "What to do instead of a forced recovery if a voter already serves another cluster."
  @spec superseded([map()]) :: String.t() | nil
  def superseded(nodes) do
    with %{name: name} <- Enum.find(nodes, &(&1.voter and &1.foreign and &1.status.leader)) do
      "#{name} is in another cluster that has a leader. If that one has replaced this one, " <>
        "start this one's nodes with empty directories, and run `cluster add` for each on " <>
        "#{name}. Otherwise stop #{name} first"
    end
  end

  defp rejects_cookie?(node), do: node.status == nil and node.problem =~ "FERRICSTORE_COOKIE"

  defp leadership(%{leader: %{}}), do: nil

  defp leadership(%{nodes: nodes, voters: voters}) do
    running = for %{voter: true, foreign: false, role: :follower} = it <- nodes, do: it.status
    voting = Enum.count(running, &(&1[:can_vote] != false))
    no_leader = &new(:no_leader, "no leader answers", &1)

    cond do
      # A leader of cluster version 1 answers no requests.
      Enum.any?(nodes, &(&1.role == :leader and &1.status == nil)) ->
        nil

      Enum.any?(nodes, &(&1.voter and rejects_cookie?(&1))) ->
        no_leader.(@same_cookie)

      running == [] ->
        no_leader.("start all its nodes; if it had data and that is lost, restore its backup")

      2 * voting > voters or length(running) == voters or Enum.any?(running, & &1.leader) ->
        no_leader.("wait for an election; if this lasts, check the network between the nodes")

      advice = superseded(nodes) ->
        no_leader.(advice)

      true ->
        no_leader.(
          "start the missing voters; if they are lost for good, run `cluster recover` on " <>
            Enum.max_by(running, &{&1.term, &1.last}).name
        )
    end
  end

  defp availability(%{status: nil} = node, group) do
    remedy =
      cond do
        rejects_cookie?(node) -> @same_cookie
        node.heard or node.role == :leader -> "check its version, and the network from here to it"
        group.leader == nil -> "start it, or restore its network"
        node.voter -> "start it; if its data is lost, #{replacement(node, group)}"
        true -> "start it, or #{run("remove #{node.name}", group)}"
      end

    new(:unreachable, node.problem, remedy)
  end

  defp availability(%{status: %{wrong_data: text}} = node, _group) when text != nil,
    do: explained(:wrong_data, name_node(text, node.name))

  defp availability(%{foreign: true, voter: true} = node, %{leader: %{}} = group),
    do: new(:wrong_data, node.problem, "mount its own volume, or #{replacement(node, group)}")

  # A blank node may list the nodes of several groups.
  defp availability(%{foreign: true, voter: false, lag: nil}, _group), do: nil

  defp availability(%{foreign: true} = node, _group),
    do: new(:wrong_data, node.problem, "run `cluster status` on it, and read its log")

  defp availability(%{role: :removed} = node, _group),
    do: new(:removed, node.problem, "stop it, and delete its data")

  defp availability(%{role: :blank} = node, %{leader: %{} = leader} = group) do
    remedy =
      cond do
        Enum.any?(leader.members, &(&1.id == node.status.id)) -> "wait for its snapshot"
        node.voter -> "mount its volume, or #{run("replace #{node.name}", group)}"
        true -> "mount its volume; if it is new, name it in `cluster add` or `cluster add-group`"
      end

    new(:no_data, "it has no data", remedy)
  end

  defp availability(%{role: :blank} = node, _group), do: explained(:no_data, node.problem)

  defp availability(%{status: %{disk: :full}}, _group),
    do: new(:disk, "its disk is full", "enlarge its volume, or delete keys")

  defp availability(%{status: %{disk: disk}} = node, group) when disk != :healthy do
    otherwise = if group.leader && group.voters > 2, do: ", or #{replacement(node, group)}"
    new(:disk, "its disk has #{disk}", "repair the disk and restart it#{otherwise}")
  end

  defp availability(%{problem: nil}, _group), do: nil
  defp availability(node, _group), do: explained(:not_ready, node.problem)

  # A node that knows a remedy for its problem states it after a semicolon.
  defp explained(kind, problem) do
    case String.split(problem, "; ", parts: 2) do
      [reason, remedy] -> new(kind, reason, remedy)
      [reason] -> new(kind, reason, "wait; if this lasts, check its log and its network")
    end
  end

  defp replacement(node, group),
    do: "start it with an empty directory and #{run("replace #{node.name}", group)}"

  # These commands act on the group of the node that runs them.
  defp run(command, group), do: "run `cluster #{command}` on #{group.leader.name}"

  defp warnings(%{status: status, skew: skew}) do
    repair = "keep an intact node running, from which it repairs itself, and check its disk"
    salvage = ~s(follow "A node has diverged" in the cluster runbook)

    [
      status[:corruption] && new(:corruption, status.corruption, repair),
      skew && new(:clock, "its clock is #{skew}", "synchronize the clocks of all nodes")
      | for(
          store <- status[:diverged_stores] || [],
          do: new(:lost_writes, "#{store} has writes that the group has lost", salvage)
        )
    ]
  end

  # Half of the voters is enough: the other half is no majority.
  defp zone_majority(%{nodes: nodes, voters: voters}) do
    counts = Enum.frequencies(for %{voter: true, zone: zone} <- nodes, zone != nil, do: zone)
    {zone, count} = Enum.max_by(counts, &elem(&1, 1), fn -> {nil, 0} end)

    if count > 1 and 2 * count >= voters do
      new(
        :zone_majority,
        "zone #{zone} has #{count} of the #{voters} voters, so there is no majority without it",
        "spread the voters over three zones, with `cluster add` and then `cluster remove`"
      )
    end
  end

  defp leader_zone(%{leader: %{zone: own, preferred_zone: zone}} = group)
       when zone not in [nil, "", own] do
    voters = Enum.filter(group.nodes, &(&1.voter and &1.zone == zone))
    ready = Enum.find(voters, &(&1.problem == nil))

    remedy =
      cond do
        ready -> "to move it now, #{run("transfer-leader #{ready.name}", group)}"
        voters != [] -> "bring #{hd(voters).name} back"
        true -> "no voter is known there; correct `cluster-preferred-zone` or `availability-zone`"
      end

    new(:leader_zone, "the leader is outside the preferred zone #{zone}", remedy)
  end

  defp leader_zone(_group), do: nil
end
