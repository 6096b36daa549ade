defmodule FerricStore.Cluster.EarlierSplit do
  @moduledoc """
  Ends a split that release 0.2.0 or 0.3.0 has begun, while this node leads its group. Such a split
  has its new nodes as learners. It is finished if it has handed over its slots, and undone otherwise.
  """

  use GenServer
  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, Peers, Report}

  # In milliseconds.
  @interval 250

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @doc "What is being done about the split in a record, in the form of a move's progress."
  @spec progress(map()) :: {String.t(), nil}
  def progress(%{split: %{phase: :handed_over, nodes: nodes}}),
    do: {"waiting for the new group of #{names(nodes)} to take its slots", nil}

  def progress(%{split: %{}}), do: {"undoing the split of an earlier release", nil}
  def progress(_record), do: {"starting", nil}

  @doc """
  This node's state, for a parent's leader of those releases. Only a node that is in the new group
  already has one, so that leader does not pause its slots for a node that cannot leave it.
  """
  @spec node_state() :: {:ok, map()} | {:error, String.t()}
  def node_state do
    status = Report.local()

    if Enum.any?(status.members, &(&1.name == status.name and &1.voter)),
      do: {:ok, Map.put(status, :record, if(status.standing == :leader, do: Groups.record()))},
      else: {:error, "this node cannot take part in a split of an earlier release"}
  end

  @impl GenServer
  def init(nil), do: {:ok, nil, @interval}

  @impl GenServer
  def handle_info(_timeout, logged) do
    with :leader <- Cluster.standing(),
         {:ok, %{split: %{} = split, outgoing: nil, inherited: false}} <- Groups.record(),
         {:error, reason} <- step(split) do
      if reason != logged, do: Logger.warning("cannot end the split yet: #{reason}")
      {:noreply, reason, @interval}
    else
      _no_failure -> {:noreply, nil, @interval}
    end
  end

  defp step(%{phase: :handed_over} = split), do: with(:ok <- activate(split), do: release(split))
  defp step(%{phase: :aborting} = split), do: release(split)
  defp step(_split), do: Native.group_change(Cluster.node(), :abort)

  # A forced recovery may have changed the new group's tag, so its leader is found by its record.
  defp activate(split) do
    [id | _slots] = Groups.slots(split.slots)

    with {:ok, map} <- Native.group_exchange(Cluster.node(), ""),
         {:ok, owns_archive?} <- Native.group_owns_archive(Cluster.node()) do
      answers = Peers.call_all(peers(split), {:groups, {:activate, split.id, owns_archive?, map}})

      if Enum.any?(answers, &match?({:ok, {:ok, %{id: ^id, inherited: false}}}, &1)),
        do: :ok,
        else: {:error, "the new group has no leader; start #{names(split.nodes)}"}
    end
  end

  defp release(split) do
    status = Cluster.status()
    learner = Enum.find(status.members, &List.keymember?(split.nodes, &1.name, 0))

    cond do
      status.changing -> :ok
      learner -> Native.cluster_run(Cluster.node(), {:remove, learner.name})
      true -> finish(split)
    end
  end

  defp finish(split) do
    with {:ok, _record} <- Native.group_change(Cluster.node(), {:finish, split.id}),
         do: Logger.warning("the split of an earlier release " <> outcome(split))
  end

  defp outcome(%{phase: :handed_over, nodes: nodes}) do
    "is finished. If one of #{names(nodes)} is not ready, empty its data directory, and run " <>
      "`cluster replace` for it in the new group"
  end

  defp outcome(%{nodes: nodes}) do
    "is undone. To repeat it, start #{names(nodes)} with empty data directories, unless this " <>
      "group is a restored copy and they belong to the original"
  end

  defp peers(split), do: for({name, address} <- split.nodes, do: %{name: name, address: address})
  defp names(nodes), do: Enum.map_join(nodes, ", ", &elem(&1, 0))
end
