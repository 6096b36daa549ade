defmodule FerricStore.Cluster.Capacity do
  @moduledoc """
  Asks the sources of moves what their slots need, and the nodes of the target whether they can take
  that. The rules are in native/server/src/features/groups/capacity.rs.

  Only release 0.3.0 answers these requests with `{:error, _}`, because it does not know them.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, MovePlan, Peers}

  @typedoc "What the operator accepts with a plan, about the group with this ID."
  @type warning :: {:evicts | :unchecked, non_neg_integer(), String.t()}

  @nothing %{keys: 0, bytes: 0, name_bytes: 0, evictable_bytes: 0, search_bytes: 0}

  @doc "Checks moves to one group on these of its nodes, by name."
  @spec check(non_neg_integer(), [MovePlan.t()], [{String.t(), Peers.peer()}]) ::
          {:ok, [warning()]} | {:error | :not_yet, String.t()} | {:progress, String.t(), term()}
  def check(id, moves, nodes) do
    with {:ok, demand} <- Enum.reduce_while(moves, {:ok, @nothing}, &add_demand/2) do
      {names, peers} = Enum.unzip(nodes)
      answers = Peers.call_all(peers, {:groups, {:capacity, {:check, demand}}})

      Enum.reduce_while(Enum.zip(names, answers), {:ok, []}, fn {name, answer}, {:ok, all} ->
        case judge(id, name, answer) do
          {:ok, warnings} -> {:cont, {:ok, all ++ warnings}}
          failure -> {:halt, failure}
        end
      end)
    end
  end

  defp add_demand(move, {:ok, sum}) do
    add = &{:cont, {:ok, Map.merge(sum, &1, fn _field, a, b -> a + b end)}}

    case Groups.call_id(move.source, {:capacity, {:demand, move.slots}}) do
      {:ok, {:demand, demand}} -> add.(demand)
      {:ok, {:measuring, keys}} -> {:halt, measuring(move.source, keys)}
      {:not_yet, reason} -> {:halt, {:not_yet, "group #{move.source}: #{reason}"}}
      # What an older source cannot say is left to the checks of the running move.
      {:error, _} -> add.(%{keys: move.keys, bytes: move.bytes, evictable_bytes: move.bytes})
    end
  end

  defp judge(_id, _name, {:ok, {:ok, :fits}}), do: {:ok, []}
  defp judge(id, _name, {:ok, {:ok, {:measuring, keys}}}), do: measuring(id, keys)

  defp judge(id, _name, {:ok, {:ok, {:evicts, problem}}}),
    do: {:ok, [{:evicts, id, "group #{id} will evict keys: #{problem}"}]}

  defp judge(id, name, {:ok, {:ok, {:refused, reason}}}),
    do: {:error, "#{name} of group #{id} cannot take the slots: #{reason}, or move fewer slots"}

  defp judge(id, name, {:ok, {:error, _unknown}}) do
    risk = "so the move may fill its disk or evict keys; upgrade it first"
    {:ok, [{:unchecked, id, "#{name} is too old to check its limits, #{risk}"}]}
  end

  defp judge(id, name, {:ok, {:not_yet, reason}}), do: judge(id, name, {:error, reason})

  defp judge(id, name, {:error, reason}),
    do: {:ok, [{:unchecked, id, "#{name} has not checked its limits: #{reason}"}]}

  defp measuring(id, keys), do: {:progress, "measuring group #{id}: #{keys} keys so far", keys}

  @doc "Lets the move with this ID evict keys of its target, if the accepted plan warned of that."
  @spec accept([warning()], non_neg_integer(), pos_integer()) ::
          {:value, :ok} | {:not_yet, String.t()}
  def accept(warnings, target, id) do
    if Enum.any?(warnings, &match?({:evicts, ^target, _text}, &1)),
      do: allow_eviction(target, id),
      else: {:value, :ok}
  end

  defp allow_eviction(group, id) do
    case Groups.call_id(group, {:capacity, {:allow_eviction, id}}) do
      {:not_yet, reason} -> {:not_yet, "group #{group}: #{reason}"}
      # An older leader needs no permission.
      {outcome, _detail} when outcome in [:ok, :error] -> {:value, :ok}
    end
  end

  @doc "Answers a request of this module."
  @spec answer(tuple()) :: {:ok, term()} | {:not_yet, String.t()}
  def answer(request), do: with({:error, reason} <- run(request), do: {:not_yet, reason})

  defp run({:demand, slots}), do: Native.move_demand(Cluster.node(), slots)
  defp run({:check, demand}), do: Native.move_capacity(Cluster.node(), demand)
  defp run({:allow_eviction, id}), do: Native.move_allow_eviction(Cluster.node(), id)
end
