defmodule FerricStore.Cluster.MovePlan do
  @moduledoc """
  Checks moves of slots before the first one begins, and describes them to the operator.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Capacity, Groups, Peers, SlotStats, SplitPlan}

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

  @doc """
  Gives the groups that were measured the sum of their slots as their bytes. The figure of a store
  also has the changes that it has logged for its collections, which do not move.
  """
  @spec measured(leaders(), SlotStats.sizes()) :: leaders()
  def measured(leaders, sizes) do
    Map.new(leaders, fn {id, leader} ->
      %{bytes: bytes} = new({id, id, leader.record.slots}, sizes)
      {id, if(bytes > 0, do: %{leader | bytes: bytes}, else: leader)}
    end)
  end

  @doc "Checks that each target can hold what it receives. Returns warnings."
  @spec check([t()], leaders()) ::
          {:value, [Capacity.warning()]}
          | {:error | :not_yet, String.t()}
          | {:progress, String.t(), term()}
  def check(moves, leaders) do
    moves
    |> Enum.group_by(& &1.target)
    |> Enum.reduce_while({:value, []}, fn {id, received}, {:value, warnings} ->
      answers = conditions(id)
      # A node that does not answer catches up later, as after any outage.
      running = for {node, {:ok, _conditions}} <- answers, do: node
      sources = Enum.map(received, &leaders[&1.source])

      with :ok <- check_settings(id, leaders[id], sources),
           :ok <- check_durability(answers, sources),
           :ok <- check_replicas(id),
           {:ok, more} <- Capacity.check(id, needing_room(moves, id), running) do
        {:cont, {:value, warnings ++ more}}
      else
        failure -> {:halt, failure}
      end
    end)
  end

  @doc "Puts the moves to the groups that grow most first, so that full groups give before they get."
  @spec order([t()]) :: [t()]
  def order(moves), do: Enum.sort_by(moves, &{-growth(&1.target, moves), &1.target})

  @doc """
  The moves to a group, unless it has given away more before the first one. Its present limits say
  nothing about that time, so they are left to the running move.
  """
  @spec needing_room([t()], non_neg_integer()) :: [t()]
  def needing_room(moves, id) do
    earlier = Enum.take_while(moves, &(&1.target != id))
    received = Enum.filter(moves, &(&1.target == id))
    if growth(id, earlier ++ received) < 0, do: [], else: received
  end

  defp sum(moves, field), do: moves |> Enum.map(& &1[field]) |> Enum.sum()

  defp check_settings(id, target, sources) do
    case Enum.flat_map(sources, &(&1.settings -- target.settings)) do
      [] -> :ok
      [{name, _value} | _rest] -> {:error, "restart group #{id} with the other groups' #{name}"}
    end
  end

  defp conditions(id) do
    members = for %{id: ^id} = group <- Groups.list(), member <- group.members, do: member
    own = Cluster.status().name

    nodes =
      for {name, at} <- members,
          do: {name, if(name == own, do: :self, else: %{name: name, address: at})}

    Enum.zip(nodes, Peers.call_all(Enum.map(nodes, &elem(&1, 1)), {:groups, :conditions}))
  end

  defp check_durability(answers, sources) do
    durable? = Enum.any?(sources, &(&1.durability == :quorum))

    Enum.find_value(answers, :ok, fn
      {{name, _peer}, {:ok, {:ok, %{durability: :async}}}} when durable? ->
        {:error,
         "#{name} has the durability async, so a crash could lose acknowledged writes to the " <>
           "moved slots; restart it with FERRICSTORE_DURABILITY=quorum"}

      _fits ->
        nil
    end)
  end

  defp check_replicas(id) do
    with %{members: members} <- Enum.find(Groups.list(), :ok, &(&1.id == id)),
         do: SplitPlan.check_replicas(members, "group #{id}")
  end

  @doc "The lines that show a plan."
  @spec describe([t()], leaders(), [Capacity.warning()]) :: [String.t()]
  def describe(moves, leaders, warnings) do
    lines =
      for move <- moves do
        "move the slots #{move.slots} from group #{move.source} to group #{move.target}: " <>
          "about #{move.keys} keys and #{mebibytes(move.bytes)} MiB"
      end

    ids = moves |> Enum.flat_map(&[&1.source, &1.target]) |> Enum.uniq() |> Enum.sort()

    afterwards =
      Enum.map_join(ids, ", ", &"group #{&1} #{mebibytes(bytes_after(&1, moves, leaders))} MiB")

    lines ++ ["afterwards: #{afterwards}" | Enum.map(warnings, &"WARNING: #{elem(&1, 2)}")]
  end

  defp bytes_after(id, moves, leaders), do: max((leaders[id].bytes || 0) + growth(id, moves), 0)

  defp growth(id, moves) do
    gained = moves |> Enum.filter(&(&1.target == id)) |> sum(:bytes)
    lost = moves |> Enum.filter(&(&1.source == id)) |> sum(:bytes)
    gained - lost
  end

  defp mebibytes(bytes), do: div(bytes, @mebibyte)
end
