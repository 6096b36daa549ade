defmodule FerricStore.Server do
  @moduledoc """
  Listens for Redis clients, over TCP, TLS and on a Unix socket, in front of an open store.

  It starts to listen when the store is open, and not before: a client that could connect earlier would only wait.
  When it stops it closes the listening sockets first, lets every connection finish the command it is executing, and
  then closes those that are left.

  An application that embeds a store can put this process behind it to let Redis clients in:

      children = [
        {FerricStore, data_dir: "data", name: MyStore},
        {FerricStore.Server, store: MyStore, port: 6379, bind: [{127, 0, 0, 1}]}
      ]
  """

  use GenServer
  alias FerricStore.{Native, Resident}
  alias FerricStore.REST.Credentials
  alias FerricStore.Server.{Acceptor, Address, DiscoveryPorts, ListeningSocket, Tls, UnixSocket}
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
    socket_buffers: 65_536,
    on_listening: nil,
    on_error: nil,
    on_shutdown: &:init.stop/0
  ]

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
    * `:socket_buffers` - bytes that the kernel keeps for each direction of a connection, 65536 by default; `:auto` lets it
      decide, which a client far away needs for large values
    * `:name` - name of this process, which tells several servers apart
    * `:on_listening` - called with the list of places, as text, when clients can connect
    * `:on_error` - called with a message when it cannot listen, instead of exiting
    * `:on_shutdown` - called when a client sends `SHUTDOWN`; stops the whole virtual machine by default
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    %{
      id: {__MODULE__, Keyword.get(options, :name, __MODULE__)},
      # Supervisors report what they have started, and TLS may have a passphrase.
      start: {__MODULE__, :start_link, [Resident.conceal(options)]},
      # Beyond the drain there is only closing sockets.
      shutdown: @drain_timeout + 5_000
    }
  end

  @doc "Starts the server; see `child_spec/1` for the options."
  @spec start_link(keyword() | (() -> keyword())) :: GenServer.on_start()
  def start_link(options) when is_function(options, 0), do: start_link(options.())

  def start_link(options) do
    options = options |> Keyword.validate!(@defaults) |> Map.new()
    GenServer.start_link(__MODULE__, options, name: options.name)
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
    state = Map.merge(options, %{network: nil, listeners: [], secured: nil, discovered: []})
    {:ok, state, {:continue, :listen}}
  end

  @impl GenServer
  def handle_continue(:listen, state) do
    :ok = Store.await(state.store)

    # So that terminate/2 runs, and drains, when the supervisor stops this process. While it waits for the store, there is
    # nothing to drain, and it ends at once.
    Process.flag(:trap_exit, true)
    # A store that is started anew is another one.
    Process.monitor(Store.owner(state.store))

    case Native.network(Store.handle(state.store)) do
      {:ok, network} -> listen_everywhere(%{state | network: network})
      {:error, message} -> fail(message, state)
    end
  end

  @impl GenServer
  def handle_call(:port, _from, state), do: {:reply, first_port(state.listeners), state}
  def handle_call(:tls_port, _from, state), do: {:reply, first_port(tls_places(state)), state}

  @impl GenServer
  def handle_info(:renew, state) do
    Process.send_after(self(), :renew, @renewal_interval)
    discovered = DiscoveryPorts.reload(state.discovered)
    {:noreply, %{state | secured: Tls.Ports.reload(state.secured), discovered: discovered}}
  end

  def handle_info(:sentinel, state) do
    Process.send_after(self(), :sentinel, @sentinel_interval)

    with {handle, _owner, _parts} <- Store.entry_or_nil(state.store),
         do: Native.publish_sentinel_events(handle)

    {:noreply, state}
  end

  # CONFIG SET of what only we know.
  def handle_info({:ferric_configure, number, changes}, state) do
    {wrong, state} =
      case change_tls(state, changes) do
        {:ok, secured} -> change_discovery(%{state | secured: secured}, changes)
        {:error, message} -> {message, state}
      end

    Native.configured(Store.handle(state.store), number, wrong)
    {:noreply, state}
  end

  def handle_info(:ferric_shutdown, state) do
    state.on_shutdown.()
    {:noreply, state}
  end

  # The supervisor starts anew: clients connect again.
  def handle_info(:ferric_network_failed, state), do: {:stop, :network_failed, state}

  def handle_info({:DOWN, _monitor, :process, _store, _reason}, state),
    do: {:stop, {:shutdown, :store_ended}, state}

  def handle_info(_other, state), do: {:noreply, state}

  # What a crash report says. The settings of TLS may have a key's passphrase.
  @impl GenServer
  def format_status(_reason, [_dictionary, state]) do
    state = %{state | discovery: [], discovered: DiscoveryPorts.describe(state.discovered)}
    %{state | tls: if(state.tls, do: state.tls.port), secured: tls_places(state)}
  end

  @impl GenServer
  def terminate(reason, state) do
    if state.secured, do: Store.announce_stop(state.store)
    Acceptor.forget(state.listeners)
    # Without a store no command comes to its end.
    timeout = if reason == {:shutdown, :store_ended}, do: 0, else: @drain_timeout
    if state.network, do: Native.network_stop(state.network, timeout)
  end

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
      Native.listens(Store.handle(state.store))
      Process.send_after(self(), :renew, @renewal_interval)
      if List.keymember?(state.discovery, :sentinel, 0), do: send(self(), :sentinel)
      if state.on_listening, do: state.on_listening.(places(state))
      {:noreply, state}
    else
      {:error, message} ->
        Native.network_stop(state.network, 0)
        fail(message, %{state | network: nil})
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
         {:ok, discovered} <- DiscoveryPorts.open(state.discovery, closed_ports(state)) do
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
    if state.tls, do: Tls.Ports.open(ports, state.tls), else: {:ok, ports}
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

  defp fail(message, %{on_error: nil} = state), do: {:stop, {:shutdown, message}, state}

  defp fail(message, %{on_error: on_error} = state) do
    on_error.(message)
    {:noreply, state}
  end
end
