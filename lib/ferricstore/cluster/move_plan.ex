defmodule FerricStore.Cluster.MovePlan do
  @moduledoc """
  Checks moves of slots before the first one begins, and describes them to the operator.
  """

  alias FerricStore.{Cluster, Embedded, Native}
  alias FerricStore.Cluster.{Groups, Peers, SlotStats, SplitPlan}

  @typedoc "What the leaders of the groups have answered to `:describe`, by ID."
  @type leaders :: %{non_neg_integer() => map()}

  @typedoc "One move."
  @type t :: %{
          source: non_neg_integer(),
          target: non_neg_integer(),
          slots: String.t(),
          keys: non_neg_integer(),
          bytes: non_neg_integer()
        }

  # As in native/cluster/src/configuration.rs.
  @version_with_moves 4
  @mebibyte 1024 * 1024
  # See "The budget" in docs/operations/memory.md.
  @index_bytes_per_key 20
  @min_index_bytes 112 * @mebibyte

  @doc """
  Describes the groups. Those in `needed` must answer, and so must all others until slots have
  moved, because a group that is not finalized could not read the map afterwards.
  """
  @spec leaders([non_neg_integer()] | :all) ::
          {:value, leaders()} | {:error | :not_yet, String.t()}
  def leaders(needed) do
    {_retired, has_moves?} = Native.group_history(Cluster.node())

    Enum.reduce_while(Groups.call_all(:describe), {:value, %{}}, fn
      {group, {:ok, %{cluster_version: version} = leader}}, {:value, all}
      when version >= @version_with_moves ->
        {:cont, {:value, Map.put(all, group.id, leader)}}

      {group, {:ok, _leader}}, _all ->
        advice = "upgrade all nodes and run `cluster finalize`"
        {:halt, {:error, "group #{group.id} is not finalized; #{advice}"}}

      {group, {failure, reason}}, all ->
        if has_moves? and needed != :all and group.id not in needed,
          do: {:cont, all},
          else: {:halt, {failure, "group #{group.id}: #{reason}"}}
    end)
  end

  @doc "A move with the size of its slots."
  @spec new({non_neg_integer(), non_neg_integer(), String.t()}, SlotStats.sizes()) :: t()
  def new({source, target, slots}, sizes) do
    {keys, bytes} = sizes |> Map.take(Groups.slots(slots)) |> Map.values() |> Enum.unzip()
    %{source: source, target: target, slots: slots, keys: Enum.sum(keys), bytes: Enum.sum(bytes)}
  end

  @doc "Checks that each target can hold what it receives. Returns warnings."
  @spec check([t()], leaders()) :: {:value, [String.t()]} | {:error | :not_yet, String.t()}
  def check(moves, leaders) do
    moves
    |> Enum.group_by(& &1.target)
    |> Enum.reduce_while({:value, []}, fn {id, received}, {:value, warnings} ->
      {keys, bytes} = {sum(received, :keys), sum(received, :bytes)}
      sources = Enum.map(received, &leaders[&1.source])

      with :ok <- check_settings(id, leaders[id], sources),
           :ok <- check_nodes(id, bytes, sources),
           :ok <- check_replicas(id),
           :ok <- check_index(id, leaders[id], keys),
           {:ok, more} <- check_limit(id, (leaders[id].bytes || 0) + bytes) do
        {:cont, {:value, warnings ++ more}}
      else
        failure -> {:halt, failure}
      end
    end)
  end

  defp sum(moves, field), do: moves |> Enum.map(& &1[field]) |> Enum.sum()

  defp check_settings(id, target, sources) do
    case Enum.flat_map(sources, &(&1.settings -- target.settings)) do
      [] -> :ok
      [{name, _value} | _rest] -> {:error, "restart group #{id} with the other groups' #{name}"}
    end
  end

  # A node that does not answer catches up later, as after any outage.
  defp check_nodes(id, bytes, sources) do
    members = for %{id: ^id} = group <- Groups.list(), member <- group.members, do: member
    own = Cluster.status().name

    peers =
      for {name, at} <- members, do: if(name == own, do: :self, else: %{name: name, address: at})

    answers = Enum.zip(members, Peers.call_all(peers, {:groups, :conditions}))
    durable? = Enum.any?(sources, &(&1.durability == :quorum))

    Enum.find_value(answers, :ok, fn
      {{name, _address}, {:ok, {:ok, %{durability: :async}}}} when durable? ->
        {:error,
         "#{name} has the durability async, so a crash could lose acknowledged writes to the " <>
           "moved slots; restart it with FERRICSTORE_DURABILITY=quorum"}

      {{name, _address}, {:ok, {:ok, %{free_bytes: free}}}} when free < bytes ->
        {:error,
         "#{name} has #{mebibytes(free)} MiB of free disk space, and would receive " <>
           "#{mebibytes(bytes)} MiB; free some space or enlarge its disk"}

      _fits ->
        nil
    end)
  end

  defp check_replicas(id) do
    with %{members: members} <- Enum.find(Groups.list(), :ok, &(&1.id == id)),
         do: SplitPlan.check_replicas(members, "group #{id}")
  end

  defp check_index(id, target, keys) do
    bytes = ((target.keys || 0) + keys) * @index_bytes_per_key

    if bytes <= max(target.max_memory || bytes, @min_index_bytes),
      do: :ok,
      else:
        {:error,
         "the index of group #{id} would need #{mebibytes(bytes)} MiB; raise its " <>
           "FERRICSTORE_MAX_MEMORY, or move fewer slots"}
  end

  defp check_limit(id, bytes) do
    problem = "group #{id} would have #{mebibytes(bytes)} MiB, which is more than maxmemory"

    # CONFIG may be a disabled command.
    with %{"maxmemory" => limit, "maxmemory-policy" => policy} <-
           Embedded.command(~w(CONFIG GET maxmemory maxmemory-policy), []),
         limit when limit > 0 and limit < bytes <- String.to_integer(limit) do
      if policy == "noeviction",
        do: {:error, "#{problem}; raise it, or move fewer slots"},
        else: {:ok, ["#{problem}, so it will evict keys"]}
    else
      _no_limit -> {:ok, []}
    end
  end

  @doc "The lines that show a plan."
  @spec describe([t()], leaders(), [String.t()]) :: [String.t()]
  def describe(moves, leaders, warnings) do
    lines =
      for move <- moves do
        "move the slots #{move.slots} from group #{move.source} to group #{move.target}: " <>
          "about #{move.keys} keys and #{mebibytes(move.bytes)} MiB"
      end

    ids = moves |> Enum.flat_map(&[&1.source, &1.target]) |> Enum.uniq() |> Enum.sort()

    afterwards =
      Enum.map_join(ids, ", ", &"group #{&1} #{mebibytes(bytes_after(&1, moves, leaders))} MiB")

    lines ++ ["afterwards: #{afterwards}" | Enum.map(warnings, &"WARNING: #{&1}")]
  end

  defp bytes_after(id, moves, leaders) do
    gained = moves |> Enum.filter(&(&1.target == id)) |> sum(:bytes)
    lost = moves |> Enum.filter(&(&1.source == id)) |> sum(:bytes)
    max((leaders[id].bytes || 0) + gained - lost, 0)
  end

  defp mebibytes(bytes), do: div(bytes, @mebibyte)
end
