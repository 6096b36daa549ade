defmodule FerricStore.Application do
  @moduledoc """
  The OTP application.

  In a release, where `FerricStore.Config.Provider` sets `serve: true`, it runs one store with its
  health port and listeners. Otherwise it only forwards the native log and watches certificates,
  and an application that embeds FerricStore starts stores under its own supervisor (see
  `FerricStore`).

  Children stop in reverse order, which makes shutdown graceful: the listeners finish the commands
  that they have received, the health port closes, and the store syncs its log.
  """

  use Application
  require Logger
  alias FerricStore.Config.Provider
  alias FerricStore.Native
  alias FerricStore.Server.Tls

  @impl Application
  def start(_type, _arguments) do
    with :ok <- Native.Library.check(),
         :ok <- FerricStore.Store.Options.configure_threads(),
         do: start_children()
  end

  defp start_children do
    serves? = Application.get_env(:ferricstore, :serve, false)
    if serves?, do: preload()
    children = [FerricStore.NativeLog, Tls.Expiry | if(serves?, do: serving(), else: [])]

    # If one of them dies, those that were started after it hold its sessions and have to go with it. Until its cluster
    # is finalized, the store of a node ends whenever the leader changes.
    often = if clustered?(), do: [max_restarts: 60, max_seconds: 60], else: []
    options = [strategy: :rest_for_one, name: FerricStore.Supervisor] ++ often

    with {:ok, supervisor} <- Supervisor.start_link(children, options),
         do: {:ok, supervisor, serves?}
  end

  # Called when somebody wants a stop, and when the supervisor has given up. Then Erlang would end too, but with a crash
  # dump and a message that nobody understands.
  @impl Application
  def prep_stop(serves?) do
    if serves? and Process.whereis(FerricStore.Supervisor) == nil,
      do: end_with("FerricStore has ended: a component failed repeatedly; see the log above")

    if serves? and clustered?(), do: FerricStore.Cluster.hand_over()
    serves?
  end

  defp clustered?, do: Provider.options(:cluster) != nil

  defp preload do
    # Interactive mode would also look for modules in the working directory.
    :code.del_path(~c".")
    rest = Provider.options(:rest) || []
    tracing = Provider.options(:tracing)
    features = [server: true, http_api: rest[:port], https: rest[:tls], tracing: tracing]

    for {feature, configured} <- features, configured do
      with {:error, message} <- FerricStore.Preload.load(feature), do: abort(message)
    end
  end

  defp serving do
    for warning <- Application.get_env(:ferricstore, :warnings, []), do: Logger.warning(warning)
    for notice <- Application.get_env(:ferricstore, :notices, []), do: Logger.notice(notice)

    cluster = Provider.options(:cluster)

    store = [
      name: FerricStore,
      standalone: true,
      background: true,
      on_open_error: &abort_store/1,
      clustered: cluster != nil
    ]

    http = Application.fetch_env!(:ferricstore, :http)
    http_options = [store: FerricStore, on_error: &abort/1, listening?: &listening?/0] ++ http

    rest = Provider.options(:rest) || []
    tracing = Provider.options(:tracing)

    https = if rest[:tls], do: FerricStore.REST
    server = [store: FerricStore, on_listening: &announce/1, on_error: &abort/1, https: https]

    rest_options =
      [
        store: FerricStore,
        on_error: &abort/1,
        tracing: if(tracing, do: {FerricStore.Tracing, tracing[:ratio]}),
        leader: if(cluster, do: fn -> http_of_leader(rest[:port]) end)
      ] ++ rest

    [
      FerricStore.Signals,
      control(),
      systemd(),
      if(tracing, do: {FerricStore.Tracing, Keyword.delete(tracing, :ratio)}),
      if(cluster,
        do:
          {FerricStore.Cluster,
           [on_error: &abort_store/1] ++ Keyword.delete(cluster, :auto_replace) ++ cloud_tier()}
      ),
      if(cluster, do: {FerricStore.Cluster.Supervisor, Keyword.take(cluster, [:auto_replace])}),
      {FerricStore.Store, store ++ Provider.options(:store)},
      # Without a port there is none.
      if(http[:port], do: {FerricStore.HTTP, http_options}),
      if(rest[:port] || rest[:tls], do: {FerricStore.REST, rest_options}),
      {FerricStore.Server, server ++ Provider.options(:server)}
    ]
    |> Enum.reject(&is_nil/1)
  end

  defp cloud_tier,
    do: FerricStore.Store.CloudTier.cluster_options(Provider.options(:store))

  # The start script names the socket.
  defp control do
    with options when options != nil <- Provider.options(:control) do
      health = fn -> FerricStore.HTTP.HealthHandler.check(:ready, FerricStore, &listening?/0) end
      own = [health: health, after: FerricStore.Supervisor, on_error: &abort/1]
      {FerricStore.Control, own ++ options}
    end
  end

  defp systemd do
    if socket = Application.get_env(:ferricstore, :notify_socket),
      do: {FerricStore.Systemd, socket: socket, status: &start_status/0}
  end

  defp start_status do
    if FerricStore.Cluster.standing() == :blank,
      do: "Waiting for the other nodes of the cluster",
      else: "Opening the store"
  end

  @doc "Returns the server's node name, which `node/0` knows only with Erlang distribution."
  @spec node_name() :: String.t()
  def node_name, do: Application.get_env(:ferricstore, :node_name) || Atom.to_string(node())

  # For `doctor`, which runs this without a server. The provider has checked the files.
  @doc false
  @spec print_certificate_metrics() :: :ok
  def print_certificate_metrics do
    server = Provider.options(:server)
    discovery = Enum.map(server[:discovery], &elem(&1, 2))

    # All ports have the same files.
    if settings = Enum.find([server[:tls], Provider.options(:rest)[:tls] | discovery], & &1) do
      {:ok, credentials} = Tls.read(settings)
      IO.write(FerricStore.HTTP.Metrics.certificates(Tls.Expiry.of(credentials, settings)))
    else
      :ok
    end
  end

  # For the relay of a cluster that is not finalized, and forwards no commands yet.
  # Nodes tell each other only their port for Redis clients. Where that is the same, they are on different hosts and set up alike.
  defp http_of_leader(http_port) do
    own = to_string(Provider.options(:server)[:port])

    with %{finalized: false, standing: :follower, leader_address: address} when address != nil <-
           FerricStore.Cluster.status(),
         [host, ^own] <- String.split(address, ":") do
      {host, http_port}
    else
      _here_or_unknown -> nil
    end
  end

  defp listening?,
    do:
      :persistent_term.get({__MODULE__, :listener}, :none) == Process.whereis(FerricStore.Server)

  @doc """
  Shuts down gracefully and restarts the release in the same OS process, so that a process
  supervisor sees no exit. Returns immediately.

  This is faster than `System.restart/0`, which takes many seconds to unload all code.
  """
  @spec restart() :: :ok
  def restart do
    spawn(fn ->
      # Whoever has asked may be gone before there is something to say.
      Process.group_leader(self(), Process.whereis(:user))
      Application.stop(:ferricstore)
      Logger.flush()

      # The new program would know nothing of a stop that was requested meanwhile.
      if FerricStore.Signals.stopping?(),
        do: :init.stop(),
        else: abort("the release could not be restarted: #{Native.run_anew()}")
    end)

    :ok
  end

  # One line for the operator instead of the reports of a dozen processes that fail after each other.
  defp abort(message), do: end_with("FerricStore cannot start: #{message}")

  defp abort_store(message) do
    directory = Provider.options(:store)[:data_dir]
    abort(FerricStore.Store.DataDirectory.with_remedy(message, directory))
  end

  defp end_with(message) do
    FerricStore.NativeLog.flush()
    IO.puts(:stderr, message)
    System.halt(1)
  end

  defp announce(places) do
    :persistent_term.put({__MODULE__, :listener}, self())
    FerricStore.Systemd.ready()
    stats = FerricStore.Store.stats(FerricStore)

    IO.puts(
      "FerricStore #{stats.version} is ready: listening on #{Enum.join(places, ", ")}; " <>
        "data directory #{stats.data_dir}, durability #{stats.durability}, I/O back end #{stats.io}, " <>
        "memory budget #{div(stats.max_memory, 1_048_576)} MiB, " <>
        "recovery #{stats.recovery}, #{stats.recovery_ms} ms"
    )
  end
end
