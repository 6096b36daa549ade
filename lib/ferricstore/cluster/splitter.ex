defmodule FerricStore.Cluster.Splitter do
  @moduledoc """
  Carries out a split while this node leads its group, and keeps the node's map of groups.

  Each step is derived from the committed record and the answers of the new nodes, so any later
  leader continues where this one has stopped. `native/sharding` makes the decisions.
  """

  use GenServer
  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{ClockSkew, Groups, Meeting, Peers}

  # In milliseconds. Clients wait during the steps that follow at the short interval.
  @interval 100
  @short_interval 5
  # How long the moving slots may wait for a new group that does not start.
  @max_frozen 60_000
  # Longer than connecting to a node and asking it can take.
  @answer_timeout 10_000
  # Between two attempts to find the groups of slots that have no known owner.
  @search_interval 2_000

  # A learner with more frames to apply would prolong the pause.
  @max_lag 200
  @mebibyte 1024 * 1024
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
    {:ok, %{logged: nil, frozen: nil, searched_at: now()}, @interval}
  end

  @impl GenServer
  def handle_info(_timeout, state) do
    state = state |> tend() |> search()

    case Cluster.standing() == :leader and Groups.record() do
      {:ok, %{split: %{} = split, inherited: false}} ->
        state = limit_freeze(state, split)
        {:noreply, state, step(split)}

      _no_split ->
        :ets.delete(@progress, :step)
        {:noreply, %{state | frozen: nil}, @interval}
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

  defp limit_freeze(%{frozen: {id, since}} = state, %{id: id, phase: :frozen}) do
    if now() - since >= @max_frozen do
      Logger.error("aborting the split, because its new group has not started")
      Native.group_change(Cluster.node(), :abort)
    end

    state
  end

  defp limit_freeze(state, %{id: id, phase: :frozen}), do: %{state | frozen: {id, now()}}
  defp limit_freeze(state, _split), do: %{state | frozen: nil}

  # Returns the time until the next step.
  defp step(split) do
    peers = for {name, address} <- split.nodes, do: %{name: name, address: address}
    # Clients are waiting, and the fork needs no answers.
    forks? = split.phase == :frozen and Cluster.status().fork == nil
    asked = System.os_time(:millisecond)
    answers = if forks?, do: Enum.map(peers, & &1.name), else: ask(peers, split)
    # Read last, because another leader may have changed the members while the nodes were asked.
    leader = Cluster.status()
    nodes = Enum.zip_with(peers, answers, &report(&1, &2, split, leader))
    observed = %{changing: leader.changing, fork: leader.fork, nodes: nodes}

    outcome =
      with :ok <- check_clocks(answers, asked, split),
           {:ok, step} <- Native.group_next_step(Cluster.node(), split.id, observed),
           do: perform(step, split)

    case outcome do
      {:ok, text} ->
        :ets.insert(@progress, {:step, {text, make_ref()}})
        0

      {_waiting, reason} ->
        :ets.insert(@progress, {:step, copying(peers, leader, split) || {reason, nil}})
        if split.phase in [:frozen, :handed_over], do: short_interval(nodes), else: @interval
    end
  end

  # One of the new nodes is about to lead, and its clock then expires keys.
  defp check_clocks(answers, asked, %{phase: :copying}) do
    checks = for {:ok, {:ok, node}} <- answers, do: ClockSkew.check(node, asked)
    Enum.find(checks, :ok, &(&1 != :ok))
  end

  defp check_clocks(_answers, _asked, _split), do: :ok

  # Once the new group serves, only a node that has missed the fork is waited for.
  defp short_interval(nodes) do
    if Enum.any?(nodes, &match?({_member?, {:elsewhere, _tag, _leads?, true}}, &1)),
      do: @interval,
      else: @short_interval
  end

  defp ask(peers, split) do
    inbox = :erlang.alias()

    for peer <- peers do
      Task.start(fn -> send(inbox, {inbox, peer.name, Peers.call(peer, {:groups, :progress})}) end)
    end

    answers = collect(inbox, %{}, split)
    :erlang.unalias(inbox)
    Enum.map(peers, &answers[&1.name])
  end

  defp collect(inbox, answers, split) do
    receive do
      {^inbox, name, answer} ->
        answers = Map.put(answers, name, answer)
        if enough?(answers, split), do: answers, else: collect(inbox, answers, split)
    after
      @answer_timeout -> answers
    end
  end

  @doc """
  Whether the new nodes' answers suffice for the next step. While clients wait, a node that hangs
  must not delay it: a majority is enough, together with the leader that it names.
  """
  @spec enough?(%{String.t() => term()}, map()) :: boolean()
  def enough?(answers, split) do
    nodes = for {_name, {:ok, {:ok, node}}} <- answers, do: node
    silent = Enum.map(split.nodes, &elem(&1, 0)) -- Map.keys(answers)
    active? = Enum.any?(nodes, &match?({:ok, %{inherited: false}}, &1.record))

    silent == [] or
      (split.phase in [:frozen, :handed_over] and not active? and
         2 * length(nodes) > length(split.nodes) and not Enum.any?(nodes, &(&1.leader in silent)))
  end

  defp report(peer, answer, split, leader) do
    member? = Enum.any?(leader.members, &(&1.name == peer.name))

    case answer do
      {:ok, {:ok, node}} -> {member?, node_state(node, split, leader)}
      _none -> {member?, :unreachable}
    end
  end

  defp node_state(%{cluster: nil} = node, _split, leader),
    do: if(Enum.any?(leader.members, &(&1.id == node.id)), do: :copying, else: :blank)

  defp node_state(%{cluster: cluster} = node, _split, %{cluster: cluster} = leader) do
    replica = Enum.find_value(leader.peers, &(&1.id == node.id && &1.replica))
    in_contact? = replica && not replica.silent && not replica.recovering
    current? = in_contact? && replica.lag <= @max_lag && node.last > 0
    if current? && node.can_vote && node.disk == :healthy, do: :caught_up, else: :copying
  end

  # Only a log that has the freeze of this very split has all writes to the moving slots.
  defp node_state(node, %{id: id} = split, _leader) do
    {first, _rest} = Integer.parse(split.slots)

    case node.record do
      {:ok, %{split: %{id: ^id, phase: :frozen}}} -> {:elsewhere, node.tag, true, false}
      {:ok, %{id: ^first, inherited: false}} -> {:elsewhere, node.tag, true, true}
      _other -> {:elsewhere, node.tag, false, false}
    end
  end

  defp copying(peers, leader, %{phase: :copying}) do
    Enum.find_value(leader.peers, fn %{name: name} = peer ->
      case Enum.any?(peers, &(&1.name == name)) and peer do
        %{snapshot: %{sent_bytes: sent, total_bytes: total}} ->
          {"copying to #{name}: #{div(sent, @mebibyte)} of #{div(total, @mebibyte)} MiB", sent}

        %{blank: false, replica: %{silent: false, lag: lag}} when lag > @max_lag ->
          {"#{name} is catching up: #{lag} frames behind", lag}

        %{blank: true} ->
          {"#{name} is waiting for a snapshot; if that lasts, see its log and disk space", nil}

        _other ->
          nil
      end
    end)
  end

  defp copying(_peers, _leader, _split), do: nil

  defp perform({:wait, reason}, _split), do: {:not_yet, reason}
  defp perform({:add, name, _address} = operation, _split), do: run(operation, "adding #{name}")
  defp perform({:replace, name} = operation, _split), do: run(operation, "adding #{name} again")
  defp perform({:remove, name} = operation, _split), do: run(operation, "releasing #{name}")

  defp perform(:fork, split),
    do: run({:fork, Enum.map(split.nodes, &elem(&1, 0))}, "starting the new group")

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
