defmodule FerricStore.Embedded.Tables do
  @moduledoc """
  The ETS tables that the embedded API keeps for all stores.

  They last as long as the VM. They have to outlast a restart of a store, and a release task or
  `mix test --no-start` may start a store without this application.
  """

  alias FerricStore.Embedded.{Flights, LockQueue, Locks, Sandbox}

  @tables [
    {Flights, [:set, write_concurrency: true]},
    {Flights.Waiting, [:bag, write_concurrency: true]},
    {Locks, [:set, write_concurrency: true]},
    {LockQueue, [:ordered_set, write_concurrency: true]},
    {Sandbox, [:set, read_concurrency: true]}
  ]

  @doc "Creates the tables that do not exist yet."
  @spec prepare() :: :ok
  def prepare do
    with [_ | _] = missing <- Enum.filter(@tables, &(:ets.whereis(elem(&1, 0)) == :undefined)) do
      # It waits in a module that is never reloaded.
      owner = detach(spawn(:timer, :sleep, [:infinity]))
      Enum.each(missing, &create(&1, owner))
    end

    :ok
  end

  @doc "Keeps a process from being killed when the application that has started it stops."
  @spec detach(pid()) :: pid()
  def detach(pid), do: tap(pid, &Process.group_leader(&1, Process.whereis(:init)))

  defp create({name, options}, owner) do
    name |> :ets.new([:named_table, :public | options]) |> :ets.give_away(owner, nil)
  rescue
    # Another store is starting too.
    ArgumentError -> :exists
  end
end
