defmodule FerricStore.Cluster.Splitter do
  @moduledoc """
  Carries out a split while this node leads its group, and keeps the node's map of groups.

  Each step is derived from the committed record and the answers of the new nodes, so any later
  leader continues where this one has stopped. `native/sharding` reads the answers and makes
  the decisions.
  """

  use GenServer
  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{ClockSkew, Groups, Meeting, Peers}

  # In milliseconds.
  @interval 100
  # Longer than connecting to a node and asking it can take.
  @answer_timeout 10_000
  # Between two attempts to find the groups of slots that have no known owner.
  @search_interval 2_000

  @progress __MODULE__.Progress

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @doc "What the split is doing, and a value that changes while it makes progress."
  @spec progress() :: {String.t(), term()}
  def progress do
    :ets.lookup_element(@progress, :step, 2)
  rescue
    ArgumentError -> {"starting", nil}
  end

  @impl GenServer
  def init(nil) do
    :ets.new(@progress, [:named_table])
    {:ok, %{logged: nil, searched_at: now()}, @interval}
  end

  @impl GenServer
  def handle_info(_timeout, state) do
    state = state |> tend() |> search()

    case Cluster.standing() == :leader and Groups.record() do
      {:ok, %{split: %{} = split, inherited: false}} ->
        {:noreply, state, step(split)}

      _no_split ->
        :ets.delete(@progress, :step)
        {:noreply, state, @interval}
    end
  end

  defp tend(state) do
    case Native.group_tend(Cluster.node()) do
      {:error, reason} when reason not in [state.logged, "this node is not the leader"] ->
        Logger.warning(reason)
        %{state | logged: reason}

      {:error, _reason} ->
        state

      {:ok, :ok} ->
        %{state | logged: nil}
    end
  end

  # If all nodes of a group have lost their maps, the listed nodes may still know the others.
  defp search(state) do
    if now() - state.searched_at >= @search_interval do
      if Enum.sum(Enum.map(Groups.list(), & &1.slot_count)) < 16_384 do
        for {name, address} <- Application.get_env(:ferricstore, :cluster)[:nodes] || [],
            do: Task.start(fn -> Meeting.exchange(%{name: name, address: address}) end)
      end

      %{state | searched_at: now()}
    else
      state
    end
  end

  # Returns the time until the next step.
  defp step(split) do
    asked = System.os_time(:millisecond)
    answers = ask(split)

    with :ok <- check_clocks(answers, asked, split),
         {:ok, next} <-
           Native.group_next_step(Cluster.node(), split.id, responses(answers, split)) do
      case perform(next.step, split) do
        {:ok, text} -> report(text, make_ref(), 0)
        {_waiting, reason} -> report(reason, next.work, next.pause_ms)
      end
    else
      {:error, reason} -> report(reason, nil, @interval)
    end
  end

  defp report(text, mark, pause) do
    :ets.insert(@progress, {:step, {text, mark}})
    pause
  end

  # One of the new nodes is about to lead, and its clock then expires keys.
  defp check_clocks(answers, asked, %{phase: :copying}) do
    checks = for {_name, {:ok, {:ok, node}}} <- answers, do: ClockSkew.check(node, asked)
    Enum.find(checks, :ok, &(&1 != :ok))
  end

  defp check_clocks(_answers, _asked, _split), do: :ok

  defp ask(split) do
    if round_ends?(%{}, split) do
      %{}
    else
      inbox = :erlang.alias()

      for {name, address} <- split.nodes do
        peer = %{name: name, address: address}
        Task.start(fn -> send(inbox, {inbox, name, Peers.call(peer, {:groups, :progress})}) end)
      end

      answers = collect(inbox, %{}, split)
      :erlang.unalias(inbox)
      answers
    end
  end

  defp collect(inbox, answers, split) do
    receive do
      {^inbox, name, answer} ->
        answers = Map.put(answers, name, answer)
        if round_ends?(answers, split), do: answers, else: collect(inbox, answers, split)
    after
      @answer_timeout -> answers
    end
  end

  # An error ends it too, and is met again by the step.
  defp round_ends?(answers, split),
    do:
      Native.group_round_ends(Cluster.node(), split.id, responses(answers, split)) != {:ok, false}

  defp responses(answers, split), do: for({name, _} <- split.nodes, do: response(answers[name]))

  defp response(nil), do: :pending

  defp response({:ok, {:ok, node}}) do
    {:answer,
     %{
       id: String.to_integer(node.id, 16),
       cluster: node.cluster && node.tag,
       leader: node.leader,
       last: node.last,
       healthy: node.can_vote and node.disk == :healthy,
       record: summary(node.record)
     }}
  end

  defp response(_failure), do: :failed

  defp summary({:ok, %{split: %{phase: :frozen, id: id}} = it}), do: {it.id, it.inherited, id}
  defp summary({:ok, record}), do: {record.id, record.inherited, nil}
  defp summary(_not_leader), do: nil

  defp perform({:wait, reason}, _split), do: {:not_yet, reason}
  defp perform({:add, name, _address} = operation, _split), do: run(operation, "adding #{name}")
  defp perform({:replace, name} = operation, _split), do: run(operation, "adding #{name} again")
  defp perform({:remove, name} = operation, _split), do: run(operation, "releasing #{name}")

  defp perform(:fork, split),
    do: run({:fork, Enum.map(split.nodes, &elem(&1, 0))}, "starting the new group")

  defp perform({:commit, :abort}, _split) do
    with {:ok, _record} <- Native.group_change(Cluster.node(), :abort) do
      Logger.error("aborting the split, because its new group has not started")
      {:ok, "aborting"}
    end
  end

  defp perform({:commit, change}, split) do
    with {:ok, _record} <- Native.group_change(Cluster.node(), change) do
      text =
        case change do
          {:freeze, _id} -> "pausing the slots #{split.slots}"
          {:hand_over, _id, _tag} -> "the new group owns the slots #{split.slots}"
          {:finish, _id} -> "the split has ended"
        end

      Logger.notice(text)
      {:ok, text}
    end
  end

  defp perform({:activate, name, address, owns_archive?}, split) do
    with {:ok, map} <- Native.group_exchange(Cluster.node(), ""),
         request = {:groups, {:activate, split.id, owns_archive?, map}},
         {:ok, {:ok, _record}} <- Peers.call(%{name: name, address: address}, request) do
      {:ok, "the new group serves its slots"}
    else
      {:ok, {_failure, reason}} -> {:not_yet, "#{name}: #{reason}"}
      {:error, reason} -> {:not_yet, "cannot reach #{name}: #{reason}"}
    end
  end

  defp run(operation, text) do
    case Native.cluster_run(Cluster.node(), operation) do
      :ok -> {:ok, text}
      # The split's previous step is still being committed.
      {_failure, "another membership change" <> _rest} -> {:not_yet, text}
      failure -> failure
    end
  end

  defp now, do: System.monotonic_time(:millisecond)
end
