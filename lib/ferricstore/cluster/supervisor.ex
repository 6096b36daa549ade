defmodule FerricStore.Cluster.Supervisor do
  @moduledoc """
  Supervises the processes that manage a cluster. They keep running while the store is reopened,
  and before there is one.
  """

  use Supervisor

  alias FerricStore.Cluster.{
    ClockSkew,
    EarlierSplit,
    MapKeeper,
    Monitor,
    Mover,
    Peers,
    Reconciler,
    Trimmer
  }

  @doc "Starts them, after `FerricStore.Cluster`. The options are `Reconciler`'s."
  @spec start_link(keyword()) :: Supervisor.on_start()
  def start_link(options), do: Supervisor.start_link(__MODULE__, options, name: __MODULE__)

  @impl Supervisor
  def init(options) do
    children = [{Task.Supervisor, name: Peers.Tasks}, Peers, ClockSkew, {Reconciler, options}]

    Supervisor.init(children ++ [MapKeeper, EarlierSplit, Mover, Trimmer, Monitor],
      strategy: :one_for_one
    )
  end
end
