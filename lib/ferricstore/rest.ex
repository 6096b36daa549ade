defmodule FerricStore.REST do
  @moduledoc """
  The data over HTTP, for whoever has no Redis client: serverless functions, browsers' back ends, `curl`.

  Each request is a command, in the way of Upstash's REST API, so its clients work unchanged:

      curl localhost:6382/set/greeting/hello?EX=60
      curl localhost:6382 -d '["GET", "greeting"]'            # {"result":"hello"}
      curl localhost:6382/pipeline -d '[["INCR","a"],["GET","a"]]'
      curl localhost:6382/multi-exec -d '[["INCR","a"],["INCR","b"]]'
      curl localhost:6382/subscribe/news                      # server-sent events

  Or a key is a resource, see `FerricStore.REST.KeyHandler`:

      curl localhost:6382/v1/keys/user:1 -X PUT -H 'content-type: application/json' -d '{"name":"Ada"}'

  Users are those of the store: `authorization: Bearer name:password`, the default user's password alone, or a token of
  `FERRICSTORE.TOKEN`.
  """

  alias FerricStore.HTTP.Listeners
  alias FerricStore.REST.{BodyBudget, Connection, CORS, KeysHandler, NotFoundHandler, OpenAPI}
  alias FerricStore.REST.{Credentials, Spans, StreamHandler, SubscriptionHandler, Upload}
  alias FerricStore.Server.{Listener, Tls}

  # Well below the minute after which most proxies close a silent connection.
  @heartbeat_ms 15_000

  @max_count 2 ** 32 - 1
  @max_streams 256

  @defaults [
    store: FerricStore,
    name: __MODULE__,
    bind: [{127, 0, 0, 1}],
    port: 6382,
    tls: nil,
    max_connections: 10_000,
    cors_origins: [],
    heartbeat_ms: @heartbeat_ms,
    linger_ms: 1_000,
    tracing: nil,
    leader: nil,
    on_error: nil
  ]

  @doc """
  A child specification. Options:

    * `:store` - its name
    * `:name` - of this process
    * `:bind` - addresses, as tuples
    * `:port` - 0 for any free one, nil for none
    * `:tls` - a map of `:port` and `t:FerricStore.Server.Tls.settings/0`. Files that change are
      reloaded within a second or two
    * `:max_connections`
    * `:cors_origins` - origins whose pages may call the API; see `FerricStore.REST.CORS`
    * `:heartbeat_ms` - the interval between heartbeats on a subscription
    * `:linger_ms` - how long a connection that the server ends waits for the client to close it
    * `:tracing` - the name of a `FerricStore.Tracing`, and the share of requests without a
      `traceparent` that are traced
    * `:leader` - see `t:FerricStore.REST.Relay.leader/0`
    * `:on_error` - called with a message when the port cannot be opened
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options), do: Listeners.child_spec(__MODULE__, options)

  @doc "Starts to listen; see `child_spec/1` for the options."
  @spec start_link(keyword() | (() -> keyword())) :: Supervisor.on_start()
  def start_link(options), do: Listeners.start_link(options, @defaults, types(), &listeners/1)

  defp types do
    [
      port: {:optional, :port},
      tls: Tls.option_type(:port),
      max_connections: {:either, [{:integer, 1..@max_count}, {:one_of, [:infinity]}]},
      cors_origins: {:list, :string},
      heartbeat_ms: {:time, :millisecond, 1..@max_count},
      linger_ms: {:time, :millisecond, 0..@max_count},
      tracing: {:optional, {:tuple, [:atom, :ratio]}},
      leader: {:optional, {:function, 0}}
    ]
  end

  @doc "The port it listens on."
  @spec port(Supervisor.supervisor()) :: :inet.port_number()
  def port(server \\ __MODULE__), do: Listeners.port(server)

  @doc "The routes of what `FerricStore.REST.StreamHandler` does not answer, as `:cowboy_router` takes them."
  @spec routes(atom(), pos_integer()) :: [{String.t(), module(), term()}]
  def routes(store, heartbeat_ms \\ @heartbeat_ms) do
    [
      {"/v1/keys", KeysHandler, store},
      {"/v1/openapi.json", OpenAPI, store},
      {"/subscribe/:channel", SubscriptionHandler, {store, "SUBSCRIBE", heartbeat_ms}},
      {"/psubscribe/:channel", SubscriptionHandler, {store, "PSUBSCRIBE", heartbeat_ms}}
    ]
  end

  defp listeners(options) do
    budget = Module.concat(BodyBudget, inspect(options.name))
    places = if options.port, do: Enum.map(options.bind, &{&1, options.port}), else: []

    with {:ok, origins} <- CORS.normalize(options.cors_origins),
         protocol = {Connection, protocol_options(options, origins, budget)},
         {:ok, plain} <-
           Listener.child_specs(options.name, places, protocol, options.max_connections),
         {:ok, secured} <- secured(options, protocol, options.max_connections),
         do: {:ok, [BodyBudget.child_spec({budget, 2 * Upload.max_bytes()}) | plain ++ secured]}
  end

  defp protocol_options(options, origins, budget) do
    routes = routes(options.store, options.heartbeat_ms) ++ [{:_, NotFoundHandler, nil}]
    handlers = [options.tracing && Spans, origins != [] && CORS, StreamHandler, :cowboy_stream_h]

    %{
      env: %{dispatch: :cowboy_router.compile(_: routes)},
      stream_handlers: Enum.filter(handlers, & &1),
      ferric_body_budget: budget,
      ferric_cors_origins: origins,
      ferric_forces_upgrades?: Connection.forces_upgrades?(),
      ferric_leader: options.leader,
      ferric_linger_ms: options.linger_ms,
      ferric_store: options.store,
      ferric_tracing: options.tracing,
      # Longer than the minute for which load balancers keep an idle connection, so that they never
      # send on one that is being closed.
      request_timeout: 75_000,
      idle_timeout: 300_000,
      max_keepalive: :infinity,
      max_concurrent_streams: @max_streams,
      # Beyond this, the messages for an HTTP/2 subscriber wait in the store, which limits them.
      max_stream_buffer_size: 64 * 1024,
      # Out of reach, because Cowboy never resumes a stream that both limits have stopped.
      max_connection_buffer_size: Bitwise.bsl(1, 40),
      # Disconnecting all subscribers of a connection but one must not look like a flood of resets.
      max_reset_stream_rate: {2 * @max_streams, 10_000},
      # Reads of up to 16 KiB each that may arrive before flow control takes effect.
      active_n: 2
    }
  end

  defp secured(%{tls: nil}, _protocol, _most), do: {:ok, []}

  defp secured(%{tls: settings} = options, {module, argument}, most) do
    name = Credentials.name(options.name)
    places = Enum.map(options.bind, &{&1, settings.port})
    protocol = {module, Map.put(argument, :ferric_credentials, name)}

    with {:ok, credentials} <- Credentials.load(settings),
         {:ok, listeners} <- Listener.child_specs({options.name, :tls}, places, protocol, most),
         do: {:ok, [Credentials.child_spec({name, options.store, credentials}) | listeners]}
  end
end
