defmodule FerricStore.Server do
  @moduledoc """
  Listens for Redis clients, over TCP, TLS and on a Unix socket, in front of an open store.

  It starts to listen when the store is open, and not before: a client that could connect earlier would only wait.
  When it stops it closes the listening sockets first, lets every connection finish the command it is executing, and
  then closes those that are left. While its store is being restarted it does not listen, and
  afterwards it listens again.

  An application that embeds a store can put this process behind it to let Redis clients in:

      children = [
        {FerricStore, data_dir: "data", name: MyStore},
        {FerricStore.Server, store: MyStore, port: 6379, bind: [{127, 0, 0, 1}]}
      ]
  """

  use GenServer
  require Logger
  alias FerricStore.{Native, Options, Resident}
  alias FerricStore.REST.Credentials
  alias FerricStore.Server.{Acceptor, Address, DiscoveryPorts, Listener, ListeningSocket}
  alias FerricStore.Server.{Tls, UnixSocket}
  alias FerricStore.Store

  # Not System.stop/0: it passes a status on, and then the virtual machine unloads all of its code before it ends, which
  # takes minutes where there is little CPU time.
  @defaults [
    store: FerricStore,
    name: __MODULE__,
    bind: [{127, 0, 0, 1}],
    port: 6379,
    unix_socket: nil,
    unix_socket_mode: nil,
    unix_socket_group: nil,
    tls: nil,
    https: nil,
    discovery: [],
    socket_buffers: :auto,
    on_listening: nil,
    on_error: nil,
    on_shutdown: &:init.stop/0
  ]

  @closed %{handle: nil, monitor: nil, network: nil, listeners: [], secured: nil, discovered: []}

  # How often to look for a store that has no process, in milliseconds.
  @store_poll_interval 20

  # How long connections may take to finish their command when the server stops, in milliseconds.
  @drain_timeout 5_000

  # How often to look whether the files of TLS have changed, in milliseconds.
  @renewal_interval 1_000

  # How often the Sentinel looks for changes to tell its subscribers of, in milliseconds.
  @sentinel_interval 50

  @doc """
  A child specification.

  ## Options

    * `:store` - name of the store, `FerricStore` by default
    * `:bind` - list of IPv4 or IPv6 addresses as tuples, `[{127, 0, 0, 1}]` by default
    * `:port` - TCP port; 0 for any that is free (see `port/1`), nil for none
    * `:tls` - a port for TLS, `port:`, with the settings of `t:FerricStore.Server.Tls.settings/0`, as a map; none by
      default. Certificates and keys that change on disk are taken for new clients within a second or two
    * `:https` - the name of a `FerricStore.REST` with TLS, to which `CONFIG SET tls-…` also applies
    * `:discovery` - a list of `t:FerricStore.Server.DiscoveryPorts.setting/0`. The store needs the
      same numbers among its `:parameters`, such as `{"redis-cluster-port", "7379"}`
    * `:unix_socket` - path of a Unix socket, none by default
    * `:unix_socket_mode` - its permissions, such as `0o770`; by default only its owner can connect
    * `:unix_socket_group` - its group, by name or number
    * `:socket_buffers` - bytes that the kernel keeps for each direction of a connection; `:auto`, the default, lets it
      decide, which a client far away needs for large values
    * `:name` - name of this process, which tells several servers apart
    * `:on_listening` - called with the list of places, as text, when clients can connect
    * `:on_error` - called with a message when it cannot listen, instead of exiting
    * `:on_shutdown` - called when a client sends `SHUTDOWN`; stops the whole virtual machine by default
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    %{
      id: {__MODULE__, Keyword.get(Options.keyword!(options), :name, __MODULE__)},
      # Supervisors report what they have started, and TLS may have a passphrase.
      start: {__MODULE__, :start_link, [Resident.conceal(options)]},
      # Replicas catch up, clients drain, and then there is only closing sockets.
      shutdown: 2 * @drain_timeout + 5_000
    }
  end

  @doc """
  Starts the server; see `child_spec/1` for the options. Raises `ArgumentError` if one is invalid.
  Returns `{:error, {:shutdown, message}}` if it cannot listen, or if the store has not been started.
  """
  @spec start_link(keyword() | (() -> keyword())) :: GenServer.on_start()
  def start_link(options) when is_function(options, 0), do: start_link(options.())

  def start_link(options) do
    options = Options.validate!(options, @defaults, types())

    if options.bind == [] and options.unix_socket == nil,
      do: raise(ArgumentError, "bind: must have at least one address, unless :unix_socket is set")

    {secrets, options} = Map.split(options, [:tls, :discovery])
    # A crash report shows the state, and TLS may have a passphrase.
    state = Map.put(options, :secrets, Resident.conceal(secrets))
    GenServer.start_link(__MODULE__, state, name: options.name)
  end

  defp types do
    kinds = {:one_of, [:cluster, :sentinel, :sentinel_data]}

    [
      store: :name,
      name: {:optional, :name},
      bind: {:list, :ip_address},
      port: {:optional, :port},
      unix_socket: {:optional, :path},
      unix_socket_mode: {:optional, {:integer, 0..0o7777}},
      unix_socket_group: {:optional, {:either, [:string, {:integer, 0..(2 ** 32 - 1)}]}},
      tls: Tls.option_type(:port),
      https: {:optional, :name},
      discovery: {:list, {:tuple, [kinds, :port, Tls.option_type({:optional, :port})]}},
      socket_buffers: {:either, [{:integer, 1..(2 ** 31 - 1)}, {:one_of, [:auto]}]},
      on_listening: {:optional, {:function, 1}},
      on_error: {:optional, {:function, 1}},
      on_shutdown: {:function, 0}
    ]
  end

  @doc "The TCP port of the first address the server listens on. Waits until it listens."
  @spec port(GenServer.server()) :: :inet.port_number()
  def port(server \\ __MODULE__), do: GenServer.call(server, :port, :infinity)

  @doc "As `port/1`, the one for TLS; 0 without one."
  @spec tls_port(GenServer.server()) :: :inet.port_number()
  def tls_port(server \\ __MODULE__), do: GenServer.call(server, :tls_port, :infinity)

  @impl GenServer
  def init(options) do
    Resident.await_reloads()
    # So that terminate/2 runs, and drains, when the supervisor stops this process.
    Process.flag(:trap_exit, true)
    state = options |> Map.merge(@closed) |> Map.merge(%{request: nil, callers: []})
    Process.send_after(self(), :renew, @renewal_interval)
    if List.keymember?(state.secrets.().discovery, :sentinel, 0), do: send(self(), :sentinel)

    with :ok <- check_start(state),
         {:ok, state} <- attach(state) do
      {:ok, state}
    else
      {:error, message} ->
        if fail(message, state), do: {:ok, state}, else: {:stop, {:shutdown, message}}
    end
  end

  @impl GenServer
  def handle_call(question, from, %{request: request} = state) when request != nil,
    do: {:noreply, %{state | callers: [{question, from} | state.callers]}}

  def handle_call(question, _from, state), do: {:reply, answer(question, state), state}

  @impl GenServer
  def handle_info(:renew, state) do
    Process.send_after(self(), :renew, @renewal_interval)
    discovered = DiscoveryPorts.reload(state.discovered)
    secured = state.secured && Tls.Ports.reload(state.secured)
    state = %{state | secured: secured, discovered: discovered}
    report_expiries(state)
    {:noreply, state}
  end

  def handle_info(:sentinel, state) do
    Process.send_after(self(), :sentinel, @sentinel_interval)
    if state.handle, do: Native.publish_sentinel_events(state.handle)
    {:noreply, state}
  end

  def handle_info(:look_for_store, state), do: reattach(state)

  # Other messages meanwhile come from the store that has ended.
  def handle_info(message, %{request: request} = state) when request != nil do
    if request == :polling or :gen_server.check_response(message, request) == :no_reply,
      do: {:noreply, state},
      else: reattach(state)
  end

  # CONFIG SET of what only we know.
  def handle_info({:ferric_configure, number, changes}, state) do
    {wrong, state} =
      case change_tls(state, changes) do
        {:ok, secured} -> change_discovery(%{state | secured: secured}, changes)
        {:error, message} -> {message, state}
      end

    report_expiries(state)
    Native.configured(state.handle, number, wrong)
    {:noreply, state}
  end

  def handle_info(:ferric_shutdown, state) do
    state.on_shutdown.()
    {:noreply, state}
  end

  # The supervisor starts anew: clients connect again.
  def handle_info(:ferric_network_failed, state), do: {:stop, :network_failed, state}

  # Exiting would cost the supervisor a restart, and many more for as long as the store is away.
  def handle_info({:DOWN, monitor, :process, _store, _reason}, %{monitor: monitor} = state) do
    # Without a store no command comes to its end.
    close(state, 0)
    reattach(Map.merge(state, @closed))
  end

  def handle_info(_other, state), do: {:noreply, state}

  @impl GenServer
  def terminate(_reason, state) do
    if state.secured, do: Store.announce_stop(state.store)
    close(state, @drain_timeout)
  end

  defp close(state, timeout) do
    Acceptor.forget(state.listeners)
    if state.network, do: Native.network_stop(state.network, timeout)
    Enum.each(tls_ports(state), &Tls.Ports.retire/1)
  end

  defp tls_ports(state),
    do: for(%Tls.Ports{} = ports <- [state.secured | Keyword.values(state.discovered)], do: ports)

  defp report_expiries(state),
    do: Tls.Expiry.report(state.store, Enum.flat_map(tls_ports(state), & &1.expiries))

  # A store may take minutes to recover, and a mistake should not show only then. A caller with
  # `:on_error` is told of it at any time.
  defp check_start(%{store: store} = state) do
    cond do
      open_store(store) != nil -> :ok
      Store.Names.parent(store) == nil -> {:error, no_store(store)}
      state.on_error != nil -> :ok
      true -> check_places(state)
    end
  end

  defp no_store(store) do
    "no FerricStore is called #{inspect(store)}: start the store before the server, " <>
      "and name it in the option :store"
  end

  defp check_places(state) do
    %{tls: tls, discovery: discovery} = state.secrets.()
    ports = [state.port, tls[:port] | Enum.map(discovery, &elem(&1, 1))]
    places = for port <- ports, port != nil, address <- state.bind, do: {address, port}

    case tls && Tls.read(tls) do
      {:error, refusal} ->
        {:error, Tls.describe(refusal)}

      _usable ->
        Enum.find_value(places, :ok, &with(:ok <- Listener.try_place(&1, :auto), do: nil))
    end
  end

  defp open_store(store) do
    with {_handle, owner, _parts} = entry <- Store.entry_or_nil(store),
         do: if(Process.alive?(owner) and Store.status(store) != :recovering, do: entry)
  end

  # Listens if the store is open, and otherwise arranges for a message when it may be.
  defp attach(state) do
    case {open_store(state.store), Store.whereis(state.store)} do
      {{handle, owner, _parts}, _process} ->
        with {:ok, network} <- Native.network(handle),
             {:ok, state} <- listen_everywhere(%{state | handle: handle, network: network}) do
          {:ok, %{state | monitor: Process.monitor(owner)}}
        else
          :ended -> attach(state)
          error -> error
        end

      {nil, nil} ->
        Process.send_after(self(), :look_for_store, @store_poll_interval)
        {:ok, %{state | request: :polling}}

      {nil, process} ->
        {:ok, %{state | request: :gen_server.send_request(process, :await)}}
    end
  end

  defp reattach(state) do
    state = %{state | request: nil}

    case attach(state) do
      {:ok, state} ->
        {:noreply, answer_callers(state)}

      {:error, message} ->
        if fail(message, state),
          do: {:noreply, answer_callers(state)},
          else: {:stop, {:shutdown, message}, state}
    end
  end

  defp answer_callers(%{request: nil} = state) do
    for {question, from} <- state.callers, do: GenServer.reply(from, answer(question, state))
    %{state | callers: []}
  end

  defp answer_callers(state), do: state

  defp answer(:port, state), do: first_port(state.listeners)
  defp answer(:tls_port, state), do: first_port(tls_places(state))

  defp change_tls(%{https: nil} = state, changes), do: Tls.Ports.change(state.secured, changes)

  defp change_tls(state, changes) do
    with {:ok, commit} <- Credentials.prepare(Credentials.name(state.https), changes),
         {:ok, secured} <- Tls.Ports.change(state.secured, changes),
         :ok <- commit.(),
         do: {:ok, secured}
  end

  defp change_discovery(state, changes) do
    case DiscoveryPorts.change(state.discovered, changes) do
      {:ok, discovered} -> {nil, %{state | discovered: discovered}}
      {:error, message} -> {message, state}
    end
  end

  defp listen_everywhere(state) do
    with {:ok, listeners} <- listen(state),
         {:ok, state} <- complete(%{state | listeners: listeners}) do
      report_expiries(state)
      Native.listens(state.handle)
      Store.announce_start(state.store)
      if state.on_listening, do: state.on_listening.(places(state))
      {:ok, state}
    else
      {:error, _message} = error ->
        Native.network_stop(state.network, 0)
        error
    end
  end

  defp listen(%{bind: addresses, port: port, unix_socket: path} = state) do
    remote = if port, do: Enum.map(addresses, &{&1, port}), else: []
    local = if path, do: [{:local, path}], else: []
    Acceptor.open_all(state.network, remote ++ local, state.socket_buffers)
  end

  defp complete(state) do
    with :ok <- share_unix_socket(state),
         {:ok, secured} <- listen_secured(state),
         {:ok, discovered} <- DiscoveryPorts.open(state.secrets.().discovery, closed_ports(state)) do
      {:ok, %{state | secured: secured, discovered: discovered}}
    else
      {:error, _message} = error ->
        Acceptor.forget(state.listeners)
        error
    end
  end

  defp share_unix_socket(%{unix_socket: nil}), do: :ok

  defp share_unix_socket(%{unix_socket: path} = state) do
    with {:error, reason} <-
           UnixSocket.share(path, state.unix_socket_mode, state.unix_socket_group),
         do: {:error, ListeningSocket.explain({:local, path}, reason)}
  end

  defp listen_secured(state) do
    ports = closed_ports(state)
    %{tls: tls} = state.secrets.()
    if tls, do: Tls.Ports.open(ports, tls), else: {:ok, ports}
  end

  defp closed_ports(state),
    do: %Tls.Ports{network: state.network, bind: state.bind, buffers: state.socket_buffers}

  defp tls_places(%{secured: nil}), do: []
  defp tls_places(%{secured: secured}), do: Tls.Ports.places(secured)

  defp first_port([{address, port} | _others]) when address != :local, do: port
  defp first_port(_none), do: 0

  defp places(state) do
    plain = Enum.map(state.listeners, &Address.to_text/1)
    secured = for place <- tls_places(state), do: Address.to_text(place) <> " (TLS)"
    plain ++ secured ++ DiscoveryPorts.describe(state.discovered)
  end

  # Returns whether the process stays. Supervisors do not log a `:shutdown` reason.
  defp fail(message, %{on_error: nil}) do
    Logger.error("FerricStore.Server: #{message}")
    false
  end

  defp fail(message, %{on_error: on_error}) do
    on_error.(message)
    true
  end
end
