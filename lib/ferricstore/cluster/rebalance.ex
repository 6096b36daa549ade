defmodule FerricStore.Cluster.Rebalance do
  @moduledoc """
  Plans and carries out the moves that even out the groups, or that empty a group for its removal.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, Move, MovePlan, SlotStats}

  # With less data, slots are counted instead: it says nothing about what is to come.
  @min_bytes 1024 * 1024
  @min_commands 100
  # In milliseconds.
  @load_time 5_000

  @doc "See `FerricStore.Cluster.rebalance/1`."
  @spec run(keyword()) :: Cluster.outcome()
  def run(options) do
    {by, options} = Keyword.pop(options, :by, :bytes)

    with :ok <- if(by in [:bytes, :load], do: :ok, else: {:error, "rebalance by bytes or load"}),
         {:ok, leaders, sizes} <- survey(options),
         {:ok, weights} <- weights(by, sizes, options) do
      case plan(leaders, sizes, weights, nil) do
        [] -> Move.print(options, "no move would make the groups more even")
        moves -> Move.carry_out(moves, leaders, options)
      end
    end
  end

  defp survey(options) do
    with :ok <- Move.check_rate(options[:rate]),
         {:ok, leaders} <- Move.repeat(options, fn -> MovePlan.leaders(:all) end),
         :ok <- Move.await_idle(Map.keys(leaders), options),
         {:ok, leaders} <- Move.repeat(options, fn -> MovePlan.leaders(:all) end),
         :ok <- check_coverage(leaders),
         {:ok, sizes} <- SlotStats.sizes(Map.keys(leaders), Move.waiting(options)),
         do: {:ok, MovePlan.measured(leaders, sizes), sizes}
  end

  defp check_coverage(leaders) do
    owned = Enum.flat_map(leaders, fn {_id, leader} -> Groups.slots(leader.record.slots) end)

    case Enum.to_list(0..16_383) -- owned do
      [] ->
        :ok

      missing ->
        {:error,
         "no group that answers has the slots #{Native.slots_format(missing)}; start or restore theirs"}
    end
  end

  defp weights(:bytes, sizes, _options),
    do: {:ok, {for({slot, {_keys, bytes}} <- sizes, do: {slot, bytes}), @min_bytes}}

  defp weights(:load, _sizes, options) do
    Move.print(options, "counting commands for #{div(@load_time, 1000)} s")

    with {:ok, commands} <- SlotStats.commands(@load_time, Move.waiting(options)) do
      if Enum.sum(Map.values(commands)) >= @min_commands,
        do: {:ok, {Map.to_list(commands), @min_commands}},
        else: {:error, "there were too few commands to measure; run this under the usual load"}
    end
  end

  defp plan(leaders, sizes, {weights, min_total}, leaving) do
    groups = for {id, %{record: it}} <- leaders, not it.closed, do: {id, Groups.slots(it.slots)}

    groups
    |> Native.move_plan(weights, min_total, leaving)
    |> Enum.map(&MovePlan.new(&1, sizes))
    |> MovePlan.order()
  end

  @doc "See `FerricStore.Cluster.remove_group/2`."
  @spec remove_group(non_neg_integer(), keyword()) :: Cluster.outcome()
  def remove_group(0, _options), do: {:error, "group 0 holds the users, so it stays"}

  def remove_group(id, options) do
    {force?, options} = Keyword.pop(options, :force, false)

    with {:ok, false} <- Move.repeat(options, fn -> {:value, retired?(id)} end),
         :ok <- Move.check_exists(id, options),
         group = Enum.find(Groups.list(), &(&1.id == id)),
         {:ok, handovers} <- if(force?, do: give_up(group, options), else: empty(id, options)),
         {:ok, _record} <- Move.ask(0, {:change, {:retire, id, handovers}}, options) do
      names = Enum.map_join(group.members, ", ", &elem(&1, 0))
      done = "group #{id} is removed; stop #{names}, and empty their data directories"

      Move.repeat(options, fn ->
        if retired?(id), do: {:done, done}, else: {:not_yet, "removing"}
      end)
    else
      {:ok, true} -> Move.print(options, "group #{id} has been removed")
      outcome -> outcome
    end
  end

  defp retired?(id), do: id in elem(Native.group_history(Cluster.node()), 0)

  # Returns the group's number of handovers, or `:ok` after a dry run.
  defp empty(id, options) do
    with :ok <- check_answers(id),
         {:ok, leaders, sizes} <- survey(options),
         {:ok, weights} <- weights(:bytes, sizes, options),
         :ok <- leaders |> plan(sizes, weights, id) |> move_out(id, leaders, options),
         :go_on <- if(options[:dry_run], do: :ok, else: :go_on),
         {:ok, record} <- Move.ask(id, {:change, :close}, options),
         do: {:ok, record.handovers}
  end

  defp check_answers(id) do
    case {Enum.find(Groups.list(), &(&1.id == id)), Groups.call_id(id, :describe)} do
      {%{slot_count: 0}, {failure, reason}} when failure != :ok ->
        {:error, "#{reason}; it has no slots, so if its nodes are gone, add --force"}

      _other ->
        :ok
    end
  end

  defp move_out([], id, _leaders, options) do
    Move.print(options, "group #{id} has no slots")
    if options[:dry_run], do: :ok, else: confirm(options)
  end

  defp move_out(moves, _id, leaders, options), do: Move.carry_out(moves, leaders, options)

  defp confirm(options) do
    if options[:confirm] == nil or options[:confirm].(),
      do: :ok,
      else: {:error, "nothing was changed"}
  end

  # Without the group's word, all other groups have to vouch that it has no slots, and gets none.
  defp give_up(group, options) do
    others = for other <- Groups.list(), other.id != group.id, do: other.id

    with :ok <- check_is_down(group),
         :ok <- Move.await_idle(Enum.reject(others, &waits_for?(&1, group.id)), options),
         {:ok, leaders} <- Move.repeat(options, fn -> MovePlan.leaders(others) end),
         :ok <- check_coverage(leaders),
         :ok <- check_no_move(leaders, group.id),
         :ok <- move_out([], group.id, leaders, options),
         :go_on <- if(options[:dry_run], do: :ok, else: :go_on),
         do: {:ok, group.handovers}
  end

  defp waits_for?(id, lost) do
    case Groups.call_id(id, :describe) do
      {:ok, %{record: %{outgoing: %{target: ^lost}}}} -> true
      {:ok, %{record: %{incoming: {^lost, _slots}}}} -> true
      _other -> false
    end
  end

  defp check_is_down(group) do
    case Groups.call(group, :describe) do
      {:ok, _leader} -> {:error, "group #{group.id} is running; remove it without --force"}
      _failure -> :ok
    end
  end

  defp check_no_move(leaders, id) do
    if Enum.any?(leaders, &match?({_id, %{record: %{outgoing: %{target: ^id}}}}, &1)),
      do: {:error, "slots are moving to group #{id}; run `cluster move --abort` first"},
      else: :ok
  end
end
