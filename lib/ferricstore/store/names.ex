defmodule FerricStore.Store.Names do
  @moduledoc false
  # Finds the processes of a store by its name, and tells a store that is about to come back from
  # one that does not exist.

  alias FerricStore.Store

  @typedoc "The module that a process of the store runs."
  @type role :: Store | Store.Messenger | Store.Audit

  # A supervisor that does not answer in this time is busy starting or stopping its children.
  @answer_timeout_ms 1_000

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

  @doc """
  Whether a store that is not open is expected to open: it is starting, or its supervisor is
  restarting it or keeps it as a terminated child.
  """
  @spec expected?(Store.name()) :: boolean()
  def expected?(store) do
    parent = parent(store)
    parent != nil and (whereis(store, Store) != nil or lists_store?(parent, store))
  end

  defp lists_store?(parent, store) do
    match?({:supervisor, _module, _arity}, :proc_lib.translate_initial_call(parent)) and
      (Enum.any?(GenServer.call(parent, :which_children, @answer_timeout_ms), &stopped_store?/1) or
         whereis(store, Store) != nil)
  catch
    :exit, _busy_or_gone -> Process.alive?(parent)
  end

  # The supervisor may not have noticed yet that its child is dead.
  defp stopped_store?({_id, child, _type, modules}),
    do: modules == [Store] and not (is_pid(child) and Process.alive?(child))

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
