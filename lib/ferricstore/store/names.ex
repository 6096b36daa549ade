defmodule FerricStore.Store.Names do
  @moduledoc false
  # Finds the processes of a store by its name, and tells a store that has stopped from one that
  # has never been started.

  alias FerricStore.Store

  @typedoc "The module that a process of the store runs."
  @type role :: Store | Store.Messenger | Store.Audit

  @doc "The name of the store's top process. A `:via` or `:global` name is registered as it is."
  @spec supervisor(Store.name()) :: GenServer.name()
  def supervisor(store) when is_atom(store), do: Module.concat(Store.Supervisor, store)
  def supervisor(store), do: store

  @doc "Registers a process. Only atoms get a derived name, since other names are often dynamic."
  @spec register(Store.name(), role(), pid()) :: :ok
  def register(store, role, pid) when is_atom(store) do
    Process.register(pid, Module.concat(role, store))
    :ok
  end

  def register(store, role, pid), do: :persistent_term.put({__MODULE__, store, role}, pid)

  @doc "The process with this role, if it is alive."
  @spec whereis(Store.name(), role()) :: pid() | nil
  def whereis(store, role) when is_atom(store), do: Process.whereis(Module.concat(role, store))

  def whereis(store, role) do
    pid = :persistent_term.get({__MODULE__, store, role}, nil)
    if pid && Process.alive?(pid), do: pid
  end

  @doc "Records the process that has started the store."
  @spec put_parent(Store.name(), pid()) :: :ok
  def put_parent(store, parent), do: :persistent_term.put({__MODULE__, store, :parent}, parent)

  @doc "The process that has last started the store, if it is alive."
  @spec parent(Store.name()) :: pid() | nil
  def parent(store) do
    pid = :persistent_term.get({__MODULE__, store, :parent}, nil)
    if pid && Process.alive?(pid), do: pid
  end

  @doc "Whether a store of this name has ever been started in this VM."
  @spec started?(Store.name()) :: boolean()
  def started?(store), do: :persistent_term.get({__MODULE__, store, :parent}, nil) != nil

  @doc """
  Waits for processes that have outlived a killed supervisor. They are shutting down, and still hold
  their names and the data directory. One that takes too long is killed, as its supervisor would.
  """
  @spec await_exits([pid() | nil]) :: :ok
  def await_exits(pids) do
    for pid <- pids, pid != nil do
      monitor = Process.monitor(pid)

      receive do
        {:DOWN, ^monitor, :process, ^pid, _reason} -> :ok
      after
        Store.Supervisor.shutdown_timeout() ->
          Process.demonitor(monitor, [:flush])
          Process.exit(pid, :kill)
          await_exits([pid])
      end
    end

    :ok
  end
end
