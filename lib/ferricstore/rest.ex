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

  use Supervisor

  alias FerricStore.REST.{KeysHandler, NotFoundHandler, OpenAPI}
  alias FerricStore.REST.{Relay, Spans, StreamHandler, SubscriptionHandler}
  alias FerricStore.Server.{Listener, Tls}

  @defaults [
    store: FerricStore,
    name: __MODULE__,
    bind: [{127, 0, 0, 1}],
    port: 6382,
    tls: nil,
    max_connections: 10_000,
    tracing: nil,
    leader: nil,
    on_error: nil
  ]

  @doc """
  A child specification. Options: `:store` (its name), `:bind` (addresses as tuples), `:port` (0 for any that is free, nil for none),
  `:tls` (a port for TLS, `port:`, with the settings of `t:FerricStore.Server.Tls.settings/0`, as a map), `:max_connections`, `:name` of
  this process, `:tracing` (the name of a `FerricStore.Tracing`, and the share of requests without a `traceparent` that are traced),
  `:leader` (see `t:FerricStore.REST.Relay.leader/0`), and `:on_error`, called with a message when it cannot listen.
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    %{
      id: {__MODULE__, Keyword.get(options, :name, __MODULE__)},
      start: {__MODULE__, :start_link, [options]},
      type: :supervisor
    }
  end

  @doc "Starts to listen; see `child_spec/1` for the options."
  @spec start_link(keyword()) :: Supervisor.on_start()
  def start_link(options) do
    options
    |> Keyword.validate!(@defaults)
    |> Map.new()
    |> Listener.start_supervisor(__MODULE__, &listeners/1)
  end

  @doc "The port it listens on."
  @spec port(Supervisor.supervisor()) :: :inet.port_number()
  def port(server \\ __MODULE__), do: Listener.port_of(server)

  @doc "The routes of what `FerricStore.REST.StreamHandler` does not answer, as `:cowboy_router` takes them."
  @spec routes(atom()) :: [{String.t(), module(), term()}]
  def routes(store) do
    [
      {"/v1/keys", KeysHandler, store},
      {"/v1/openapi.json", OpenAPI, store},
      {"/subscribe/:channel", SubscriptionHandler, {store, "SUBSCRIBE"}},
      {"/psubscribe/:channel", SubscriptionHandler, {store, "PSUBSCRIBE"}}
    ]
  end

  @impl Supervisor
  def init(listeners), do: Supervisor.init(listeners, strategy: :one_for_one)

  defp listeners(options) do
    with :ok <- Listener.start_library(:cowboy, "~> 2.9") do
      protocol = %{
        env: %{
          dispatch:
            :cowboy_router.compile(_: routes(options.store) ++ [{:_, NotFoundHandler, nil}])
        },
        stream_handlers: List.wrap(options.tracing && Spans) ++ [StreamHandler, :cowboy_stream_h],
        ferric_tracing: options.tracing,
        ferric_leader: options.leader,
        ferric_store: options.store,
        # Longer than the minute for which balancers keep an idle connection, so that they never send on one that is being closed.
        request_timeout: 75_000,
        idle_timeout: 300_000,
        max_keepalive: :infinity
      }

      module = if options.leader, do: Relay, else: :cowboy_clear
      most = options.max_connections
      plain = if options.port, do: Enum.map(options.bind, &{&1, options.port}), else: []

      with {:ok, plain} <-
             Listener.child_specs(options.name, plain, {module, protocol}, most),
           {:ok, secured} <- secured(options, protocol, most),
           do: {:ok, plain ++ secured}
    end
  end

  defp secured(%{tls: nil}, _protocol, _most), do: {:ok, []}

  defp secured(%{tls: settings} = options, protocol, most) do
    case Tls.load(settings) do
      {:ok, tls} ->
        places = Enum.map(options.bind, &{&1, settings.port})
        Listener.child_specs({options.name, :tls}, places, {:cowboy_tls, protocol}, most, tls)

      {:error, {setting, allowed}} ->
        {:error, "#{setting} of TLS must be #{allowed}"}
    end
  end
end
