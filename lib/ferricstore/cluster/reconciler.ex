defmodule FerricStore.Cluster.Reconciler do
  @moduledoc """
  Completes membership changes while this node leads: it promotes learners that have caught up,
  and with `auto_replace: true` replaces members that have lost their data.

  It has no state besides the replicated configuration, so any later leader goes on where this one
  stopped. The node itself refuses whatever would be unsafe.
  """

  use GenServer
  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.Groups

  # In milliseconds.
  @interval 250

  @doc false
  @spec start_link(keyword()) :: GenServer.on_start()
  def start_link(options), do: GenServer.start_link(__MODULE__, options)

  @doc "The operations that are due, most urgent first, given the leader's status."
  @spec due(map(), boolean()) :: [{:promote | :replace, String.t()}]
  def due(%{standing: :leader, changing: false} = status, auto_replace?) do
    ids = Enum.map(status.members, & &1.id)
    promotions = for %{voter: false, name: name} <- status.members, do: {:promote, name}
    lost = for %{blank: true} = peer <- status.peers, auto_replace?, peer.id not in ids, do: peer
    Enum.map(lost, &{:replace, &1.name}) ++ promotions
  end

  def due(_status, _auto_replace?), do: []

  @impl GenServer
  def init(options) do
    {:ok, %{auto_replace?: Keyword.get(options, :auto_replace, false), logged: []}, @interval}
  end

  @impl GenServer
  def handle_info(_timeout, state) do
    refusals =
      Cluster.status()
      |> due(state.auto_replace?)
      |> Enum.filter(&(Groups.check_change(&1) == :ok))
      |> Enum.flat_map(&run/1)

    Enum.each(refusals -- state.logged, &Logger.warning/1)
    {:noreply, %{state | logged: refusals}, @interval}
  end

  defp run({verb, name} = operation) do
    case Native.cluster_run(Cluster.node(), operation) do
      {:error, reason} -> ["cannot #{verb} #{name}: #{reason}"]
      _started_or_not_yet -> []
    end
  end
end
