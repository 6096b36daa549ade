defmodule Tickets.Application do
  @moduledoc "Starts this node's part of the clustered store, and then the processes that use it."

  use Application

  @nodes "a@127.0.0.1:7381,b@127.0.0.1:7382,c@127.0.0.1:7383"

  @impl Application
  def start(_type, _arguments) do
    name = System.fetch_env!("TICKETS_NODE")

    cluster = [
      name: name,
      nodes: "TICKETS_NODES" |> System.get_env(@nodes) |> String.split(","),
      secret: System.fetch_env!("TICKETS_SECRET")
    ]

    data_dir = Path.join(System.get_env("TICKETS_DATA", "data"), name)

    children = [
      {FerricStore, data_dir: data_dir, max_memory: "64mb", cluster: cluster},
      Tickets.Display
    ]

    # A failover restarts nothing, so the application can afford to allow no restarts.
    options = [strategy: :rest_for_one, max_restarts: 0, name: Tickets.Supervisor]
    Supervisor.start_link(children, options)
  end
end
