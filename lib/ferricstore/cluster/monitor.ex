defmodule FerricStore.Cluster.Monitor do
  @moduledoc """
  Keeps a recent health report of this node's group, so that probes and metrics never wait for
  another node. On a leader, it also carries out what `FerricStore.Cluster.PreferredZone` decides.
  """

  use GenServer
  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, Health, Peers, PreferredZone, Report}

  @interval_ms 5_000
  # While there is no leader that serves, since the followers' readiness depends on the next one.
  @short_interval_ms 1_000

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil, name: __MODULE__)

  @doc "The latest report, or `nil` before the first."
  @spec group() :: Health.t() | nil
  def group, do: lookup(:group)

  @doc """
  Adds what this process knows to the node's status. With `:peer_zones`, a report still has the
  zone of a node that is down.
  """
  @spec complete(map()) :: map()
  def complete(status) do
    group = group()
    zones = Map.new(group[:nodes] || [], &{&1.name, &1.zone})

    status
    |> Map.merge(%{peer_zones: zones, run: lookup(:run), resigned: lookup(:resigned)})
    |> Health.inherit(if(status.leader != status.name, do: group[:leader]))
  end

  @doc "Notes that an operator has made this node, with this status, give up its leadership."
  @spec note_resignation(map()) :: :ok
  def note_resignation(status),
    do: GenServer.cast(__MODULE__, {:resigned, {status.term, status.preferred_zone}})

  defp lookup(key) do
    :ets.lookup_element(__MODULE__, key, 2)
  rescue
    # This process is not running, or has not stored the key yet.
    ArgumentError -> nil
  end

  @impl GenServer
  def init(nil) do
    :ets.new(__MODULE__, [:named_table])
    :ets.insert(__MODULE__, run: System.os_time())
    Process.send_after(self(), :look, @short_interval_ms)
    {:ok, %PreferredZone{}}
  end

  @impl GenServer
  def handle_cast({:resigned, _occasion} = entry, preference) do
    :ets.insert(__MODULE__, entry)
    {:noreply, preference}
  end

  @impl GenServer
  def handle_info(:look, preference) do
    group = look(Report.local())
    Enum.each(zone_warnings(group) -- zone_warnings(group()), &Logger.warning/1)
    :ets.insert(__MODULE__, group: group)

    now_ms = System.monotonic_time(:millisecond)
    led = if may_hand_over?(group), do: group
    {successor, preference} = PreferredZone.decide(preference, led, now_ms)
    if successor, do: hand_over(successor)

    serves? = match?(%{leader: %{standing: :leader, problem: nil}}, group)
    Process.send_after(self(), :look, if(serves?, do: @interval_ms, else: @short_interval_ms))
    {:noreply, preference}
  end

  def handle_info(_other, preference), do: {:noreply, preference}

  # One at a time, because a request to a dead node holds a dirty scheduler until it times out.
  defp look(%{cluster: cluster, removed: false} = own) when cluster != nil,
    do: Health.of_own_group(own, Enum.map(own.peers, &Peers.call(&1, :status)))

  defp look(_no_member), do: nil

  defp zone_warnings(group),
    do:
      for(%{kind: :zone_majority} = it <- group[:faults] || [], do: "#{it.reason}; #{it.remedy}")

  # A new leader would have to copy the slots of a move again.
  defp may_hand_over?(group) do
    Enum.any?(group[:faults] || [], &(&1.kind == :leader_zone)) and
      Cluster.standing() == :leader and
      match?({:ok, %{outgoing: nil, incoming: nil}}, Groups.record())
  end

  defp hand_over(name) do
    case Native.cluster_run(Cluster.node(), {:transfer, name}) do
      :ok -> Logger.notice("transferring leadership to #{name}, which is in the preferred zone")
      {_refusal, reason} -> Logger.warning("cannot transfer leadership to #{name}: #{reason}")
    end
  end
end
