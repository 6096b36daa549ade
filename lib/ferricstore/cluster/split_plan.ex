defmodule FerricStore.Cluster.SplitPlan do
  @moduledoc """
  Checks a split on the leader of its group before it begins, and describes it to the operator.
  """

  alias FerricStore.{Cluster, Embedded, Native}
  alias FerricStore.Cluster.{ClockSkew, Groups, MovePlan, Peers}

  # As in native/cluster/src/configuration.rs.
  @max_nodes 15
  @version_with_groups 3
  @mebibyte 1024 * 1024
  # The plan warns if one side has more than this share of the bytes.
  @uneven 0.8

  @typedoc "What a node answers to `{:groups, :conditions}`. Release 0.2.0 does not."
  @type conditions :: %{bootstrap: boolean(), durability: atom(), free_bytes: integer() | nil}

  @doc "Checks a split, and chooses its slots if it has none. To be repeated after `:progress`."
  @spec make(map()) ::
          {:ok, map()} | {:progress, String.t(), term()} | {:error | :not_yet, String.t()}
  def make(split) do
    with {:ok, %{record: record} = parent} <- Groups.answer(:describe) do
      # An interrupted command may be run again.
      if record.split && Enum.sort(record.split.nodes) == Enum.sort(split.nodes) &&
           record.split.phase != :aborting,
         do: {:ok, %{begun: record.split}},
         else: make(Map.put(split, :bytes, 0), parent, Cluster.status())
    end
  end

  defp make(split, parent, leader) do
    with {:value, _leaders} <- MovePlan.leaders([parent.record.id]),
         {:ok, kept, moved} <- measure(split),
         :ok <-
           check(length(split.nodes) <= @max_nodes, "a group has at most #{@max_nodes} nodes"),
         {:ok, warnings} <- check_new_nodes(split.nodes, leader, moved.bytes),
         :ok <- first_failure(split.nodes, &check_release/1) do
      plan = %{
        split: %{split | slots: moved.slots, bytes: moved.bytes},
        count: moved.slot_count,
        voters: Enum.count(leader.members, & &1.voter),
        sides: {kept, moved},
        warnings: warnings
      }

      {:ok, Map.merge(parent, plan)}
    end
  end

  @doc "On a leader: checks the nodes of a new group that each receive so many bytes."
  @spec check_new_nodes([{String.t(), String.t()}], map(), non_neg_integer()) ::
          {:ok, warnings :: [String.t()]} | {:error | :not_yet, String.t()}
  def check_new_nodes(nodes, leader, bytes) do
    with :ok <- check_replicas(nodes, "the new group"),
         :ok <- first_failure(nodes, &check_node(&1, leader)),
         new = conditions(for {name, address} <- nodes, do: %{name: name, address: address}),
         own = Cluster.conditions(),
         :ok <- first_failure(new, &check_conditions(&1, own, bytes)),
         do: {:ok, warnings([{leader.name, own} | conditions(leader.peers)] ++ new, own)}
  end

  defp measure(split) do
    case Native.group_plan(Cluster.node(), split) do
      {:ok, {:sides, kept, moved}} -> {:ok, kept, moved}
      {:ok, {:measuring, keys}} -> {:progress, "measuring the slots: #{keys} keys so far", keys}
      {:error, reason} -> Groups.failure(reason)
    end
  end

  defp first_failure(items, check), do: items |> Stream.map(check) |> Enum.find(:ok, &(&1 != :ok))

  @doc "Whether a leader's cluster has the version that strict mode needs."
  @spec check_finalized(map()) :: :ok | {:error, String.t()}
  def check_finalized(leader) do
    check(
      leader.cluster_version >= @version_with_groups,
      "the cluster is not finalized; upgrade all nodes and run `cluster finalize`"
    )
  end

  defp check_release({name, address}) do
    case Peers.call(%{name: name, address: address}, {:groups, :splits_by_move}) do
      {:ok, {:ok, true}} -> :ok
      {:ok, _unsupported} -> {:error, "#{name} runs an older version"}
      {:error, reason} -> {:not_yet, "cannot reach #{name}: #{reason}"}
    end
  end

  @doc "Checks that a group of these nodes would not refuse every write to its slots."
  @spec check_replicas(list(), String.t()) :: :ok | {:error, String.t()}
  def check_replicas(nodes, group) do
    case Embedded.command(~w(CONFIG GET min-replicas-to-write), []) do
      %{"min-replicas-to-write" => text} ->
        check(
          length(nodes) > String.to_integer(text),
          "min-replicas-to-write is #{text}, so #{group} needs more nodes"
        )

      # CONFIG may be a disabled command.
      {:error, _message} ->
        :ok
    end
  end

  defp check_node({name, address}, leader) do
    group = Enum.find(Groups.list(), &List.keymember?(&1.members, name, 0))
    empty = "stop it, and start it with an empty data directory and a member in its node list"

    asked = System.os_time(:millisecond)

    case group || Peers.call(%{name: name, address: address}, :status) do
      %{id: id} ->
        {:error, "#{name} is already a member of group #{id}"}

      {:error, reason} ->
        {:not_yet, "the leader cannot reach #{name} at #{address}: #{reason}"}

      {:ok, %{cluster: nil} = node} ->
        with :ok <- check_version(node, leader),
             :ok <- ClockSkew.check(node, asked),
             do: check_settings(%{name: name, address: address})

      {:ok, _node} ->
        {:error, "#{name} belongs to a cluster; #{empty}"}
    end
  end

  defp check_version(node, leader) do
    check(
      is_map_key(node, :tag) and node.max_cluster_version >= leader.cluster_version,
      "#{node.name} runs an older version"
    )
  end

  defp check_settings(peer) do
    {:ok, own} = Groups.answer(:settings)

    case Peers.call(peer, {:groups, :settings}) do
      {:ok, {:ok, theirs}} ->
        names = Enum.map_join(own -- theirs, " and ", &elem(&1, 0))
        check(names == "", "restart #{peer.name} with this group's #{names}")

      _failure ->
        {:not_yet, "#{peer.name} does not answer"}
    end
  end

  defp conditions(peers) do
    answers = Enum.zip(peers, Peers.call_all(peers, {:groups, :conditions}))
    for {peer, {:ok, {:ok, conditions}}} <- answers, do: {peer.name, conditions}
  end

  @doc "Whether a new node can take a copy of so many bytes, and keeps this group's promises."
  @spec check_conditions({String.t(), conditions()}, conditions(), non_neg_integer()) ::
          :ok | {:error, String.t()}
  def check_conditions({name, %{durability: :async}}, %{durability: :quorum}, _bytes) do
    {:error,
     "#{name} has the durability async, so a crash could lose acknowledged writes to the moved " <>
       "slots; restart it with FERRICSTORE_DURABILITY=quorum, like this group"}
  end

  def check_conditions({name, %{free_bytes: free}}, _own, bytes) do
    check(
      free == nil or free >= bytes,
      "#{name} has #{mebibytes(free)} MiB of free disk space, and would receive " <>
        "#{mebibytes(bytes)} MiB; free some space or enlarge its disk"
    )
  end

  defp warnings(nodes, own) do
    differing = for {name, it} <- nodes, it.durability != own.durability, do: name
    bootstrapping = for {name, %{bootstrap: true}} <- nodes, do: name

    for {[_ | _] = names, before, rest} <- [
          {differing, "the durability of", " is not #{own.durability}, unlike the leader's"},
          {bootstrapping, "set FERRICSTORE_CLUSTER_BOOTSTRAP=off on",
           ", or a group that starts without its volumes may answer for all slots"}
        ],
        do: "#{before} #{Enum.join(names, ", ")}#{rest}"
  end

  @doc "The lines that show a plan."
  @spec describe(map()) :: [String.t()]
  def describe(%{record: record, split: split} = plan) do
    names = Enum.map_join(split.nodes, ", ", &elem(&1, 0))

    fewer =
      if length(split.nodes) < plan.voters,
        do: ["the new group has fewer nodes than the #{plan.voters} of this one"]

    List.flatten([
      "group #{record.id} has the slots #{record.slots}, and #{plan.keys} keys",
      "a new group of #{names} takes #{plan.count} slots: #{split.slots}",
      describe_sides(plan.sides, record.id),
      "afterwards a transaction, script or multi-key command needs keys of one slot",
      "the change feed is then read per group, and each named consumer continues in both groups",
      Enum.map(
        (fewer || []) ++ uneven(plan.sides) ++ plan.warnings,
        &"WARNING: #{&1}"
      )
    ])
  end

  defp describe_sides({kept, moved}, id) do
    "the new group gets about #{moved.keys} keys and #{mebibytes(moved.bytes)} MiB, and group " <>
      "#{id} keeps about #{kept.keys} keys and #{mebibytes(kept.bytes)} MiB in #{kept.slots}"
  end

  defp uneven({kept, moved}) do
    {larger, total} = {max(kept.bytes, moved.bytes), kept.bytes + moved.bytes}

    if total >= @mebibyte and larger > @uneven * total,
      do: ["one group will have #{div(100 * larger, total)} % of the data"],
      else: []
  end

  defp mebibytes(bytes), do: div(bytes || 0, @mebibyte)

  defp check(true, _problem), do: :ok
  defp check(false, problem), do: {:error, problem}
end
