defmodule FerricStore.HTTP do
  @moduledoc """
  The HTTP port, for those who watch over a store. It listens while the store is still recovering.

  | Path | Answer |
  |---|---|
  | `GET /health/live` | 200 unless the process is stuck |
  | `GET /health/ready` | 200, which also says when the disk is full; 503 with the reason while recovering or stopping, during a full sync, or after the log has failed |
  | `GET /health/leader` | 200 on the node of a cluster that leads, and on a server by itself; else 503 |
  | `GET /metrics` | the store's figures in Prometheus's text format |
  | `GET /` | with `dashboard: true`, `FerricStore.Dashboard` |
  """

  alias FerricStore.Dashboard
  alias FerricStore.HTTP.{HealthHandler, Listeners, MetricsHandler}
  alias FerricStore.Server.Listener

  @defaults [
    store: FerricStore,
    name: __MODULE__,
    bind: [{127, 0, 0, 1}],
    port: 6380,
    dashboard: false,
    listening?: nil,
    on_error: nil
  ]

  @types [port: :port, dashboard: :flag, listening?: {:optional, {:function, 0}}]

  # Health checks and scrapes are few; more than this are not what the port is for.
  @max_connections 1024

  @doc """
  A child specification. Options: `:store` (its name), `:bind` (addresses as tuples), `:port` (0 for any that is
  free), `:name` of this process, `:dashboard`, `:listening?` (says whether clients can connect; until then the store
  is not ready), and `:on_error`, called with a message when it cannot listen.
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options), do: Listeners.child_spec(__MODULE__, options)

  @doc "Starts to listen; see `child_spec/1` for the options."
  @spec start_link(keyword() | (() -> keyword())) :: Supervisor.on_start()
  def start_link(options), do: Listeners.start_link(options, @defaults, @types, &listeners/1)

  @doc "The port it listens on."
  @spec port(Supervisor.supervisor()) :: :inet.port_number()
  def port(server \\ __MODULE__), do: Listeners.port(server)

  defp listeners(options) do
    protocol = {:cowboy_clear, %{env: %{dispatch: dispatch(options)}}}
    places = Enum.map(options.bind, &{&1, options.port})
    Listener.child_specs(options.name, places, protocol, @max_connections)
  end

  defp dispatch(%{store: store} = options) do
    checks =
      for check <- [:live, :ready, :leader],
          do:
            {"/health/#{check}", HealthHandler,
             %{check: check, store: store, listening?: options.listening?}}

    dashboard = if options.dashboard, do: Dashboard.routes(store), else: []

    :cowboy_router.compile(
      _: [{"/metrics", MetricsHandler, %{store: store}} | checks] ++ dashboard
    )
  end
end
