defmodule FerricStore.Cluster.Split do
  @moduledoc """
  The operator's side of a split: strict mode, confirming the plan, progress, and aborting it.
  `FerricStore.Cluster.Mover` adds the group and moves the slots, whether or not anybody waits.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, Membership, Peers, Rebalance, SplitPlan}

  # Keys per second.
  @trim_rate 50_000
  @max_trim_rate 1_000_000_000

  @doc "See `FerricStore.Cluster.strict/2`."
  @spec strict(boolean(), keyword()) :: Cluster.outcome()
  def strict(on?, options) when is_boolean(on?) do
    Membership.drive(options, fn leader ->
      with :ok <- SplitPlan.check_finalized(leader),
           {:ok, _record} <- Peers.call_leader({:groups, {:change, {:strict, on?}}}),
           do: {:done, "strict mode is #{if on?, do: "on", else: "off"}"}
    end)
  end

  @doc "Reports whether strict mode is on, and which commands it refuses or would refuse."
  @spec report_strict((String.t() -> any())) :: Cluster.outcome()
  def report_strict(print) do
    describe = fn ->
      with {:ok, it} <- Peers.call_leader({:groups, :describe}), do: {:value, it}
    end

    with {:ok, %{record: record}} <- Membership.repeat([], describe) do
      print.("strict mode is #{if Groups.strict?(record), do: "on", else: "off"}")
      Enum.each(violations(), print)
    end
  end

  @doc """
  Lists the commands that several groups refuse. Each node has counted those that it has executed,
  as a leader or in reads on a follower.
  """
  @spec violations() :: [String.t()]
  def violations do
    own = Cluster.status().name
    members = Groups.list() |> Enum.flat_map(& &1.members) |> Enum.uniq_by(&elem(&1, 0))
    peers = for {name, address} <- members, name != own, do: %{name: name, address: address}
    answers = Peers.call_all([:self | peers], {:groups, :violations})
    reports = for {:ok, {:ok, report}} <- answers, do: report
    silent = length(answers) - length(reports)
    total = reports |> Enum.map(&elem(&1, 0)) |> Enum.sum()

    kinds =
      for kind <- reports |> Enum.flat_map(&elem(&1, 1)) |> Enum.sort_by(&(-&1.count)) do
        "  #{kind.command}, #{kind.count} times, last #{div(kind.age_ms, 1000)} s ago: #{kind.reason}"
      end

    missing = if silent > 0, do: " (#{silent} did not answer)"
    ["commands that a split refuses, since the nodes started#{missing}: #{total}" | kinds]
  end

  @doc "See `FerricStore.Cluster.split/2`."
  @spec run([String.t()], keyword()) :: Cluster.outcome()
  def run(nodes, options) do
    {confirm, options} = Keyword.pop(options, :confirm)
    {slots, options} = Keyword.pop(options, :slots)
    {rate, options} = Keyword.pop(options, :trim_rate)
    valid? = rate == nil or rate in 0..@max_trim_rate

    with {:ok, nodes} <- parse_nodes(nodes),
         :ok <- check(valid?, "the trim rate must be from 0 to #{@max_trim_rate}") do
      id = :rand.uniform(Bitwise.bsl(1, 62))
      split = %{id: id, slots: slots || "", nodes: nodes, phase: :copying}

      if nodes == [] or trimming?(split),
        do: resume(nil, rate, options),
        else: begin(Map.put(split, :trim_rate, rate || @trim_rate), rate, confirm, options)
    end
  end

  defp begin(split, rate, confirm, options) do
    with {:ok, group} <- parent(split.slots),
         {:ok, plan} <- ask(group, {:plan, split}, options) do
      case plan do
        %{begun: begun} ->
          resume(begun, rate, options)

        %{record: record, split: %{bytes: _} = planned} ->
          lines =
            SplitPlan.describe(plan) ++ if(record.slots == "0-16383", do: violations(), else: [])

          Enum.each(lines, &print(options, &1))

          with :ok <- confirm(plan, confirm),
               {:ok, _record} <- ask(group, {:change, {:plan, planned}}, options),
               do: follow(planned, options)

        %{leader: name} ->
          {:error,
           "the leader #{name} runs an older version; upgrade it, or use `cluster add-group`"}
      end
    end
  end

  # An interrupted command may be run again when its nodes have become a group, too.
  defp trimming?(split) do
    made? = &(Enum.sort(&1.members) == Enum.sort(split.nodes) and split.slots in ["", &1.slots])

    Enum.any?(Groups.list(), &(&1.id != 0 and made?.(&1))) and
      Enum.any?(Groups.call_all(:describe), &match?({_group, {:ok, %{record: %{trim: %{}}}}}, &1))
  end

  defp resume(split, nil, options), do: follow(split, options)

  defp resume(split, rate, options) do
    with :ok <- Membership.repeat(options, fn -> change_rate(split, rate) end),
         do: follow(split, options)
  end

  defp change_rate(split, rate) do
    answers = involved(Groups.call_all(:describe), split)
    records = for {group, {:ok, %{record: record}}} <- answers, do: {group, record}
    busy = for {group, record} <- records, record.split || record.trim, do: group
    changes = for group <- busy, do: {group, Groups.call(group, {:trim_rate, rate})}

    case Enum.find(changes ++ answers, &(not match?({_group, {:ok, _answer}}, &1))) do
      {group, {failure, reason}} -> {failure, "group #{group.id}: #{reason}"}
      nil when busy == [] -> {:done, "no trim is running, so its rate has no effect"}
      nil when rate == 0 -> {:done, "the trim's rate is now unlimited"}
      nil -> {:done, "the trim's rate is now #{rate} keys a second"}
    end
  end

  defp new_id(split), do: split.slots |> Integer.parse() |> elem(0)

  defp print(options, line), do: if(options[:progress], do: options[:progress].(line))

  defp ask(group, request, options) do
    Membership.repeat(options, fn ->
      current = Enum.find(Groups.list(), group, &(&1.id == group.id))
      with {:ok, answer} <- Groups.call(current, request), do: {:value, answer}
    end)
  end

  @doc "The names and addresses of nodes as an operator gives them."
  @spec parse_nodes([String.t()]) :: {:ok, [{String.t(), String.t()}]} | {:error, String.t()}
  def parse_nodes(nodes) do
    Enum.reduce_while(Enum.reverse(nodes), {:ok, []}, fn node, {:ok, parsed} ->
      case Membership.peer(node) do
        {:ok, peer} -> {:cont, {:ok, [{peer.name, peer.address} | parsed]}}
        error -> {:halt, error}
      end
    end)
  end

  defp parent("") do
    group = Enum.find(Groups.list(), &Groups.own?/1)
    if group, do: {:ok, group}, else: {:error, "this node's group has no slots"}
  end

  defp parent(slots) do
    with {:ok, id} <- Native.group_owner(Cluster.node(), slots) do
      if group = Enum.find(Groups.list(), &(&1.id == id)), do: {:ok, group}, else: parent("")
    end
  end

  defp check(true, _problem), do: :ok
  defp check(false, problem), do: {:error, problem}

  defp confirm(_plan, nil), do: :ok

  defp confirm(%{record: %{strict: false, slots: "0-16383"}}, _confirm),
    do: {:error, "try the application with `cluster strict on` first, or add --yes"}

  defp confirm(_plan, confirm), do: check(confirm.(), "nothing was changed")

  # Waits until no group is splitting or trimming.
  defp follow(split, options) do
    Membership.repeat(options, fn ->
      answers = involved(Groups.call_all(:describe), split)
      done? = &match?({_group, {:ok, %{record: %{split: nil, trim: nil}}}}, &1)

      case Enum.reject(answers, done?) do
        [] -> outcome(split, answers)
        unfinished -> progress(unfinished)
      end
    end)
  end

  @doc "One line for the groups' descriptions, and a mark that changes while any of them works."
  @spec progress([{%{:id => non_neg_integer(), optional(atom()) => term()}, term()}]) ::
          {:progress, String.t(), term()}
  def progress(answers) do
    line =
      Enum.map_join(answers, "; ", fn
        {group, {:ok, leader}} -> "group #{group.id}: #{Groups.state(leader)}"
        {group, {_failure, reason}} -> "group #{group.id}: waiting for an answer (#{reason})"
      end)

    {:progress, line, for({_group, {:ok, it}} <- answers, do: {it.mark, it.record.trim})}
  end

  defp involved(answers, nil), do: answers

  # Groups that take no part in a split need not be running.
  defp involved(answers, split) do
    first = new_id(split)
    {:ok, owner} = Native.group_owner(Cluster.node(), "#{first}")

    Enum.filter(answers, fn
      {_group, {:ok, %{record: %{split: %{id: id}}}}} when id != split.id -> false
      {_group, {:ok, _leader}} -> true
      {group, _failure} -> group.id in [first, owner] or Groups.own?(group)
    end)
  end

  defp outcome(nil, answers) do
    groups = Enum.map_join(answers, ", ", fn {group, _answer} -> group.id end)
    {:done, "no split is in progress; the groups are: #{groups}"}
  end

  defp outcome(split, answers) do
    first = new_id(split)
    epochs = for {group, {:ok, leader}} <- answers, do: {group.epoch, leader.record.epoch}

    cond do
      Enum.any?(epochs, fn {known, actual} -> known < actual end) ->
        {:not_yet, "waiting for the map of groups"}

      Enum.any?(answers, fn {group, _answer} -> group.id == first and group.slot_count > 0 end) ->
        {:done, "group #{first} serves the slots #{split.slots}"}

      true ->
        {:error, "the split was aborted"}
    end
  end

  @doc "See `FerricStore.Cluster.abort_split/1`."
  @spec abort(keyword()) :: Cluster.outcome()
  def abort(options) do
    with {:ok, {group, split}} <- Membership.repeat(options, &find_split/0),
         {:ok, _record} <- ask(group, {:change, :abort}, options),
         {:ok, :ended} <- Membership.repeat(options, fn -> await_end(group) end),
         :ok <- remove_new_group(split, options) do
      names = Enum.map_join(split.nodes, ", ", &elem(&1, 0))
      print(options, "the split is aborted; stop #{names}, and empty their data directories")
      :ok
    end
  end

  defp await_end(group) do
    case Groups.call(group, :describe) do
      {:ok, %{record: %{split: nil}}} ->
        with {:ok, map} <- Groups.call(group, {:exchange, ""}),
             {:ok, _merged} <- Native.group_exchange(Cluster.node(), map),
             do: {:value, :ended}

      {:ok, leader} ->
        {:progress, leader.step, leader.mark}

      failure ->
        failure
    end
  end

  # It has become part of the cluster if the abort came between its last batch and the handover.
  defp remove_new_group(split, options) do
    with %{} = group <-
           Enum.find(Groups.list(), :ok, &(&1.id == new_id(split) and &1.slot_count == 0)) do
      down? = not match?({:ok, _leader}, Groups.call(group, :describe))
      Rebalance.remove_group(group.id, [force: down?] ++ options)
    end
  end

  defp find_split do
    answers = Groups.call_all(:describe)
    splits = for {group, {:ok, %{record: %{split: %{} = it}}}} <- answers, do: {group, it}
    own = Enum.filter(splits, fn {group, _split} -> Groups.own?(group) end)

    case {own, splits, Enum.find(answers, &(not match?({_group, {:ok, _leader}}, &1)))} do
      {[found], _splits, _failed} ->
        {:value, found}

      {[], [found], _failed} ->
        {:value, found}

      {[], [], nil} ->
        {:error, "no split is in progress"}

      {[], [], {_group, {_failure, reason}}} ->
        {:not_yet, reason}

      {[], _several, _failed} ->
        {:error, "several groups are splitting; run this on a node of one"}
    end
  end
end
