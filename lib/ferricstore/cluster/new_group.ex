defmodule FerricStore.Cluster.NewGroup do
  @moduledoc """
  Adds a group without slots. Group 0 reserves its ID and describes its first store, from which the
  new nodes form a cluster as they would from a backup. The groups then exchange their maps. The
  group of a split gets its ID and its first store from the group that is split.
  """

  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, Move, MovePlan, Peers, Split, SplitPlan}

  @doc "See `FerricStore.Cluster.add_group/2`."
  @spec add([String.t()], keyword()) :: Cluster.outcome()
  def add([], _options), do: {:error, "a new group needs nodes"}

  def add(nodes, options) do
    with {:ok, nodes} <- Split.parse_nodes(nodes),
         {:ok, first} <- Move.ask(0, :describe, options),
         :ok <- if(formed?(nodes, first), do: :ok, else: found(nodes, first, options)),
         do: Move.repeat(options, fn -> join(nodes) end)
  end

  # An interrupted command may be run again.
  defp formed?([node | _others] = nodes, first) do
    with {:ok, %{cluster: cluster, members: members} = status} when cluster != nil <-
           Peers.call(peer(node), :status),
         true <- Enum.sort(Enum.map(members, & &1.name)) == Enum.sort(names(nodes)),
         true <- status.tag != Enum.find(Groups.list(), &(&1.id == 0)).tag do
      case Groups.call(as_group(nodes, status), :describe) do
        {:ok, %{record: record}} -> record[:family] == first.record[:family] and record.id != 0
        _electing -> true
      end
    else
      _blank_or_other -> false
    end
  end

  defp found([node | _others] = nodes, first, options) do
    with {:ok, _leaders} <- Move.repeat(options, fn -> MovePlan.leaders([0]) end),
         {:ok, warnings} <- Move.ask(0, {:check_new_nodes, nodes}, options),
         :ok <- confirm(nodes, first.record, warnings, options),
         origin = :rand.uniform(Bitwise.bsl(1, 62)),
         {:ok, {_id, contents}} <- Move.ask(0, {:reserve, origin}, options) do
      with {:not_yet, reason} <- send_store(node, {:found, names(nodes), contents}),
           do: {:error, "#{reason}; run this again"}
    end
  end

  defp send_store({name, _address} = node, request) do
    case Peers.call(peer(node), {:groups, request}) do
      {:ok, {:ok, :ok}} -> :ok
      {:ok, {_failure, reason}} -> {:error, "#{name}: #{reason}"}
      {:error, reason} -> {:not_yet, "cannot reach #{name}: #{reason}"}
    end
  end

  @doc """
  On the leader of a group that is being split: takes the next step of adding the new group, and
  returns that once all of its nodes have joined. It needs no state, so any later leader continues.
  """
  @spec add_for(map()) :: {:ok, Groups.contact()} | {:error | :not_yet, String.t()}
  def add_for(%{nodes: nodes} = split) do
    answers = Enum.zip(names(nodes), Peers.call_all(Enum.map(nodes, &peer/1), :status))

    joined =
      for {_name, {:ok, %{cluster: cluster} = status}} when cluster != nil <- answers, do: status

    failures = for {name, {:error, reason}} <- answers, do: "cannot reach #{name}: #{reason}"

    case {joined, failures} do
      {[status | _others], _failures} ->
        case names(nodes) -- Enum.map(status.members, & &1.name) do
          [name | _others] when split.phase == :copying ->
            {:error, "#{status.name} belongs to a cluster without #{name}; abort the split"}

          _none ->
            check_started(as_group(nodes, status), split)
        end

      {[], [failure | _others]} ->
        {:not_yet, failure}

      {[], []} ->
        with {:ok, contents} <- Native.group_seed(Cluster.node(), split.id),
             :ok <- send_store(hd(nodes), {:found_at, nodes, contents}) do
          Logger.notice("splitting off the slots #{split.slots}: the new group has its store")
          {:not_yet, "it is starting"}
        end
    end
  end

  defp check_started(group, split) do
    with {:ok, leader} <- Groups.call(group, :describe) do
      cond do
        leader.record[:origin] != split.id ->
          {:error, "#{leader.leader} belongs to another cluster or split; abort this one"}

        leader.learners != [] and split.phase == :copying ->
          {:not_yet, "#{Enum.join(leader.learners, ", ")} must join it first"}

        true ->
          {:ok, %{group | leader: leader.leader}}
      end
    end
  end

  defp confirm(nodes, record, warnings, options) do
    first? = not record.strict and record.slots == "0-16383"

    Move.print(
      options,
      "a new group without slots gets the nodes #{Enum.join(names(nodes), ", ")}"
    )

    if first? do
      Move.print(
        options,
        "afterwards a transaction, script or multi-key command needs keys of one slot"
      )

      Enum.each(Split.violations(), &Move.print(options, &1))
    end

    Enum.each(warnings, &Move.print(options, "WARNING: #{&1}"))

    cond do
      options[:confirm] == nil -> :ok
      first? -> {:error, "try the application with `cluster strict on` first, or add --yes"}
      options[:confirm].() -> :ok
      true -> {:error, "nothing was changed"}
    end
  end

  defp join([node | _others] = nodes) do
    with {:ok, %{cluster: cluster} = status} when cluster != nil <-
           Peers.call(peer(node), :status),
         group = as_group(nodes, status),
         {:ok, %{record: record, learners: []}} <- Groups.call(group, :describe),
         {:ok, own} <- Native.group_exchange(Cluster.node(), ""),
         {:ok, merged} <- Groups.call(group, {:exchange, own}),
         {:ok, merged} <- Groups.call_id(0, {:exchange, merged}),
         {:ok, _map} <- Native.group_exchange(Cluster.node(), merged) do
      outcome(record, Enum.find(Groups.list(), &(&1.id == record.id)), status)
    else
      {:ok, %{learners: names}} -> {:not_yet, "waiting for #{Enum.join(names, ", ")} to join"}
      {:ok, %{problem: problem}} -> {:not_yet, "#{elem(node, 0)}: #{problem}"}
      {_failure, reason} -> {:not_yet, "waiting for the new group to start (#{reason})"}
    end
  end

  defp outcome(record, known, status) do
    cond do
      record.id in elem(Native.group_history(Cluster.node()), 0) ->
        {:error, "group #{record.id} has been removed; empty the data directories of its nodes"}

      known == nil or known.tag != status.tag ->
        {:not_yet, "waiting for the map of groups"}

      record.slots == "" ->
        {:done, "group #{record.id} has been added; `cluster rebalance` gives it slots"}

      true ->
        {:done, "these nodes are group #{record.id}"}
    end
  end

  defp as_group(nodes, status),
    do: %{id: "of the new nodes", tag: status.tag, leader: status.leader, members: nodes}

  defp peer({name, address}), do: %{name: name, address: address}
  defp names(nodes), do: Enum.map(nodes, &elem(&1, 0))

  @doc "On the leader of group 0: checks the nodes of a new group, and returns warnings."
  @spec check([{String.t(), String.t()}]) :: {:ok, [String.t()]} | {:error | :not_yet, String.t()}
  def check(nodes) do
    with {:ok, _record} <- Groups.record(),
         [] <- names(nodes) -- Enum.uniq(names(nodes)),
         {:ok, warnings} <- SplitPlan.check_new_nodes(nodes, Cluster.status(), 0),
         :ok <- check_lists(nodes) do
      voters = Enum.count(Cluster.status().members, & &1.voter)
      fewer = "the new group has fewer nodes than the #{voters} of group 0"
      {:ok, if(length(nodes) < voters, do: [fewer | warnings], else: warnings)}
    else
      [name | _others] -> {:error, "#{name} is named twice"}
      failure -> failure
    end
  end

  defp check_lists(nodes) do
    answers = Enum.zip(names(nodes), Peers.call_all(Enum.map(nodes, &peer/1), :status))

    Enum.find_value(answers, :ok, fn
      {name, {:ok, status}} ->
        missing = names(nodes) -- [name | Enum.map(status.peers, & &1.name)]

        missing != [] &&
          {:error,
           "restart #{name} with #{Enum.join(missing, ", ")} in FERRICSTORE_CLUSTER_NODES"}

      {name, {:error, reason}} ->
        {:not_yet, "cannot reach #{name}: #{reason}"}
    end)
  end
end
