defmodule FerricStore.Sandbox do
  @moduledoc """
  Gives each test its own database, so that tests with `async: true` do not see each other's keys.

  Start an in-memory store with `sandbox: true`. It opens in milliseconds and leaves no files
  behind:

      children = [{FerricStore, data_dir: :memory, sandbox: true}]

  Each test checks out a database, which the tasks and processes that it starts also use. All other
  processes share the first database.

      setup do: FerricStore.Sandbox.checkout()

  Your application's own processes were not started by the test. `allow/2` lets one of them use the
  test's database, and `share/1` all of them.

  The test's database takes the place of database 0, also in `FerricStore.move/3`,
  `FerricStore.copy/3`, `FerricStore.swapdb/3` and key events. `FerricStore.flushall/1` empties only
  that database. Other database numbers are not isolated, and naming one that another test has
  checked out raises. Pub/Sub channels, function libraries and settings belong to the whole store.

  A checkout outlasts a restart of the store. A process that outlives its test keeps that test's
  database until another test gets it. From then on its calls raise, and it receives no key events.
  Checking in also ends the key events of the database.
  """

  alias FerricStore.Embedded.{Sandbox, Scope}
  alias FerricStore.Store

  # So many tests have one at the same time, unless the store was given another number of databases.
  @databases 64

  @doc "Returns the default number of databases in a sandboxed store."
  @spec databases() :: pos_integer()
  def databases, do: @databases

  @doc "Assigns an empty database to the calling process until it exits or checks it in."
  @spec checkout(Store.name()) :: :ok
  def checkout(store \\ FerricStore) do
    sandbox = sandbox(store)
    :ok = checkin(store)

    count =
      String.to_integer(FerricStore.command(store, ["CONFIG", "GET", "databases"])["databases"])

    # From the top, because applications name the low numbers themselves.
    case Sandbox.claim(sandbox, (count - 1)..1//-1) do
      nil ->
        raise "all #{count - 1} databases of #{inspect(store)} are in use; raise its :databases option"

      _database ->
        :ok = FerricStore.flushdb(store: store)
    end
  end

  @doc """
  Lets a process, and those that it starts, use the calling test's database until the test ends.
  Raises if another running test has allowed the same process.
  """
  @spec allow(GenServer.server(), Store.name()) :: :ok
  def allow(process, store \\ FerricStore) do
    case GenServer.whereis(process) do
      pid when is_pid(pid) -> Sandbox.invite(sandbox(store), pid)
      _none -> raise ArgumentError, "there is no local process #{inspect(process)}"
    end
  end

  @doc """
  Lets every process that has no database of its own use the calling test's, until the test ends.
  One test at a time can do that, so it needs `async: false`.
  """
  @spec share(Store.name()) :: :ok
  def share(store \\ FerricStore), do: Sandbox.invite(sandbox(store), :all)

  @doc "Releases the calling process's database."
  @spec checkin(Store.name()) :: :ok
  def checkin(store \\ FerricStore), do: Sandbox.release(sandbox(store))

  defp sandbox(store) do
    if Scope.any?(),
      do: raise(ArgumentError, "the sandbox cannot change inside a transaction or pipeline")

    {_handle, _owner, parts} = Store.entry(store)
    parts.sandbox || raise ArgumentError, "#{inspect(store)} was started without sandbox: true"
  end
end
