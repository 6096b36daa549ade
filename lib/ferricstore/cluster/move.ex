defmodule FerricStore.Cluster.Move do
  @moduledoc """
  The operator's side of moving slots: confirming the plan, progress, and aborting a move.
  `FerricStore.Cluster.Mover` does the work, whether or not anybody waits for it.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Capacity, Groups, Membership, MovePlan, SlotStats, Split}

  @mebibyte 1024 * 1024
  # In MiB per second.
  @rate 128
  @max_rate 1_000_000

  @doc "See `FerricStore.Cluster.move/3`."
  @spec run(String.t(), non_neg_integer(), keyword()) :: Cluster.outcome()
  def run(text, target, options) do
    with :ok <- check_rate(options[:rate]),
         {:ok, slots} <- Native.slots_parse(text),
         :ok <- check_exists(target, options),
         :ok <- check_first_slot(slots, target),
         :ok <- await_idle(involved(slots, target), options),
         {:ok, leaders} <- repeat(options, fn -> owners(slots, target) end) do
      moves =
        for {id, %{record: record}} <- leaders,
            id != target,
            own = Groups.slots(record.slots),
            moved = own -- own -- slots,
            moved != [],
            do: {id, target, Native.slots_format(moved)}

      if moves == [],
        do: print(options, "group #{target} serves the slots #{Native.slots_format(slots)}"),
        else: measure_and_move(moves, leaders, options)
    end
  end

  defp check_first_slot([0 | _slots], target) when target != 0,
    do: {:error, "slot 0 stays in group 0, which holds the users; move the others"}

  defp check_first_slot(_slots, _target), do: :ok

  defp involved(slots, target) do
    owners = for group <- Groups.list(), slots -- Groups.slots(group.slots) != slots, do: group.id
    Enum.uniq([target | owners])
  end

  defp owners(slots, target) do
    with {:value, leaders} <- MovePlan.leaders(involved(slots, target)) do
      case Enum.reduce(leaders, slots, fn {_id, it}, rest ->
             rest -- Groups.slots(it.record.slots)
           end) do
        [] -> {:value, leaders}
        rest -> {:not_yet, "no group has the slots #{Native.slots_format(rest)}"}
      end
    end
  end

  defp measure_and_move(moves, leaders, options) do
    with {:ok, sizes} <- SlotStats.sizes(Enum.map(moves, &elem(&1, 0)), waiting(options)),
         leaders = MovePlan.measured(leaders, sizes),
         do: carry_out(Enum.map(moves, &MovePlan.new(&1, sizes)), leaders, options)
  end

  @doc "Whether the option `:rate` is valid."
  @spec check_rate(term()) :: Cluster.outcome()
  def check_rate(rate) when rate == nil or (rate >= 0 and rate <= @max_rate), do: :ok
  def check_rate(_rate), do: {:error, "the rate must be from 0 to #{@max_rate} MiB a second"}

  @doc "Whether this node knows a group with this ID."
  @spec check_exists(term(), keyword()) :: Cluster.outcome()
  def check_exists(id, options) do
    with {:ok, ids} <- repeat(options, fn -> {:value, Enum.map(Groups.list(), & &1.id)} end) do
      if id in ids,
        do: :ok,
        else: {:error, "there is no group #{id}; the groups are: #{Enum.join(ids, ", ")}"}
    end
  end

  @doc "Shows a plan, asks if the options say so, and carries out its moves one after another."
  @spec carry_out([MovePlan.t()], MovePlan.leaders(), keyword()) :: Cluster.outcome()
  def carry_out(moves, leaders, options) do
    with {:ok, warnings} <- repeat(options, fn -> MovePlan.check(moves, leaders) end) do
      Enum.each(MovePlan.describe(moves, leaders, warnings), &print(options, &1))

      cond do
        options[:dry_run] -> :ok
        options[:confirm] && not options[:confirm].() -> {:error, "nothing was changed"}
        true -> moves |> Stream.map(&move(&1, warnings, options)) |> Enum.find(:ok, &(&1 != :ok))
      end
    end
  end

  defp move(%{source: source, target: target} = move, warnings, options) do
    planned = Map.take(move, [:slots, :target, :bytes])
    rate = ceil((options[:rate] || @rate) * @mebibyte)
    id = :rand.uniform(Bitwise.bsl(1, 62))
    planned = Map.merge(planned, %{id: id, rate: rate, handed_over: false})

    with :ok <- await_idle([source, target], options),
         {:ok, :ok} <- repeat(options, fn -> Capacity.accept(warnings, target, id) end),
         {:ok, _record} <- ask(source, {:change, {:move, planned}}, options),
         do: follow(source, planned, options)
  end

  defp follow(source, %{id: id, target: target, slots: slots}, options) do
    moved = fn ->
      case Groups.call_id(source, :describe) do
        {:ok, %{record: %{outgoing: %{id: ^id}}}} = answer ->
          Split.progress([{%{id: source}, answer}])

        {:ok, %{record: record}} ->
          {:value, hd(Groups.slots(slots)) not in Groups.slots(record.slots)}

        {failure, reason} ->
          {failure, "group #{source}: #{reason}"}
      end
    end

    with {:ok, true} <- repeat(options, moved),
         :ok <- await_idle([source], options) do
      print(options, "group #{target} serves the slots #{slots}")
    else
      {:ok, false} -> {:error, "the move was aborted"}
      error -> error
    end
  end

  @doc "Waits until none of these groups takes part in a move, a split or a trim."
  @spec await_idle([non_neg_integer()], keyword()) :: Cluster.outcome()
  def await_idle(ids, options) do
    idle = fn ->
      answers = for id <- ids, do: {%{id: id}, Groups.call_id(id, :describe)}

      case Enum.reject(answers, &idle?/1) do
        [] -> {:value, :idle}
        busy -> Split.progress(busy)
      end
    end

    with {:ok, :idle} <- repeat(options, idle), do: :ok
  end

  defp idle?({_group, {:ok, %{record: record}}}),
    do: Enum.all?([:split, :trim, :outgoing, :incoming], &(record[&1] == nil))

  defp idle?(_failure), do: false

  @doc "See `FerricStore.Cluster.await_moves/1`."
  @spec await(keyword()) :: Cluster.outcome()
  def await(options) do
    with :ok <- check_rate(options[:rate]),
         {:ok, moves} <- repeat(options, fn -> {:value, running(Groups.call_all(:describe))} end),
         :ok <- each(moves, &change_rate(&1, options)),
         :ok <- each(moves, fn {source, move} -> follow(source, move, options) end),
         :ok <- await_idle(Enum.map(Groups.list(), & &1.id), options),
         do: print(options, "no move is in progress")
  end

  defp change_rate({source, _move}, options) do
    with rate when rate != nil <- options[:rate],
         {:ok, _record} <- ask(source, {:change, {:move_rate, ceil(rate * @mebibyte)}}, options) do
      print(
        options,
        "the rate is now #{if rate == 0, do: "unlimited", else: "#{number(rate)} MiB a second"}"
      )
    else
      nil -> :ok
      error -> error
    end
  end

  defp number(value) when value == trunc(value), do: trunc(value)
  defp number(value), do: value

  @doc "See `FerricStore.Cluster.abort_move/1`."
  @spec abort(keyword()) :: Cluster.outcome()
  def abort(options) do
    with {:ok, {source, move}} <- repeat(options, &find_move/0),
         {:ok, _record} <- give_up(source, move, options) do
      print(
        options,
        "the move is aborted; group #{source} keeps the slots #{move.slots}, and group " <>
          "#{move.target} deletes what it has received"
      )
    end
  end

  defp give_up(source, %{orphaned: true} = move, options) do
    print(options, "group #{source} does not answer, so group #{move.target} gives up the move")
    ask(move.target, {:abandon_move, source}, options)
  end

  defp give_up(source, _move, options), do: ask(source, {:change, :abort_move}, options)

  defp find_move do
    answers = Groups.call_all(:describe)
    moves = running(answers) ++ orphaned(answers)

    failures =
      for {group, {failure, why}} when failure != :ok <- answers, do: "group #{group.id}: #{why}"

    own = for group <- Groups.list(), Groups.own?(group), do: group.id

    case {Enum.filter(moves, fn {source, move} -> source in own or move.target in own end), moves} do
      {[found], _moves} ->
        {:value, found}

      {_own, [found]} ->
        {:value, found}

      {_own, []} when failures == [] ->
        {:error, "no move is in progress"}

      {_own, []} ->
        {:not_yet, List.first(failures)}

      _several ->
        {:error, "several moves are in progress; run this on a node that is in only one"}
    end
  end

  # The moves with their sources.
  defp running(answers),
    do: for({group, {:ok, %{record: %{outgoing: %{} = move}}}} <- answers, do: {group.id, move})

  # The same for those whose sources do not answer, as their targets know them.
  defp orphaned(answers) do
    answering = for {group, {:ok, _leader}} <- answers, do: group.id

    for {group, {:ok, %{record: %{incoming: {source, slots}}}}} <- answers,
        source not in answering,
        do: {source, %{target: group.id, slots: slots, orphaned: true}}
  end

  defp each(items, step), do: items |> Stream.map(step) |> Enum.find(:ok, &(&1 != :ok))

  @doc "Sends a request to a group's leader until it is answered."
  @spec ask(non_neg_integer(), term(), keyword()) :: {:ok, term()} | {:error, String.t()}
  def ask(id, request, options),
    do:
      repeat(options, fn -> with({:ok, it} <- Groups.call_id(id, request), do: {:value, it}) end)

  @doc "`FerricStore.Cluster.Membership.repeat/2`, for options that have those of a move too."
  @spec repeat(keyword(), (() -> tuple())) :: Cluster.outcome() | {:ok, term()}
  def repeat(options, step), do: Membership.repeat(waiting(options), step)

  @doc "The options without those of a move."
  @spec waiting(keyword()) :: keyword()
  def waiting(options), do: Keyword.drop(options, [:rate, :confirm, :dry_run])

  @doc "Reports a line of progress."
  @spec print(keyword(), String.t()) :: :ok
  def print(options, line) do
    if options[:progress], do: options[:progress].(line)
    :ok
  end
end
