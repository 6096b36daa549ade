defmodule FerricStore.Cluster.PreferredZone do
  @moduledoc """
  Decides when a leader hands over to a voter in the zone `cluster-preferred-zone`.

  A transfer aborts `WATCH` and clears client caches. So the successor must have been healthy for a
  minute, and each attempt of the last day doubles that time. However a node flaps, each of the
  others thus makes at most 11 attempts a day.
  """

  alias FerricStore.Cluster.Health

  @typedoc "Since when each candidate has been healthy, and the times of recent attempts."
  @type t :: %__MODULE__{healthy_since: %{tuple() => integer()}, attempts: [integer()]}
  defstruct healthy_since: %{}, attempts: []

  @first_wait_ms :timer.minutes(1)
  @memory_ms :timer.hours(24)

  @doc """
  Returns the node that is to lead now, if any. `group` is `nil` unless this node leads it and is
  free to hand over.
  """
  @spec decide(t(), Health.t() | nil, integer()) :: {String.t() | nil, t()}
  def decide(state, group, now_ms) do
    attempts = Enum.filter(state.attempts, &(now_ms - &1 < @memory_ms))
    wait_ms = @first_wait_ms * 2 ** length(attempts)
    since = Map.new(candidates(group), &{&1, Map.get(state.healthy_since, &1, now_ms)})

    case Enum.find(since, fn {_candidate, since_ms} -> now_ms - since_ms >= wait_ms end) do
      nil -> {nil, %__MODULE__{healthy_since: since, attempts: attempts}}
      {{name, _run, _term}, _since_ms} -> {name, %__MODULE__{attempts: [now_ms | attempts]}}
    end
  end

  # After a restart or an election between two looks, a node is a new candidate.
  defp candidates(%{leader: %{zone: own, preferred_zone: zone, changing: false} = leader} = group)
       when zone not in [nil, "", own] do
    for %{status: %{zone: ^zone} = status} = node <- group.nodes,
        Health.dependable?(node) and not chosen_by_operator?(group),
        not Enum.any?(group.faults, &(&1.node == node.name and &1.kind != :lost_writes)),
        do: {node.name, status.run, leader.term}
  end

  defp candidates(_group), do: []

  # The previous leader forgets its resignation when it restarts, as after its maintenance.
  defp chosen_by_operator?(%{leader: leader, nodes: nodes}),
    do: Enum.any?(nodes, &(&1.status[:resigned] == {leader.term - 1, leader.preferred_zone}))
end
