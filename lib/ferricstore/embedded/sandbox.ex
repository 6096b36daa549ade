defmodule FerricStore.Embedded.Sandbox do
  @moduledoc """
  Databases of a store that tests have for themselves; see `FerricStore.Sandbox`.

  The checkouts are in one of `FerricStore.Embedded.Tables`, so they outlast a restart of the store. It has an
  entry `{{store, database}, pid, lease}` for the last checkout of each database, and an entry
  `{{store, pid}, database}` for each test that has not checked in. The latter stays when the test
  exits, so that its remaining processes are recognised. An entry
  `{{store, {:guest, pid | :all}}, test, lease}` lets other processes use a test's database for as long
  as that test is alive and has this checkout.
  """

  alias FerricStore.Embedded.Scope

  @typedoc "The name of a sandboxed store."
  @type t :: FerricStore.Store.name()

  @typedoc "One checkout of a database, or `nil` for a database that is shared."
  @type lease :: {t(), pos_integer(), reference()} | nil

  # How many generations of parents are searched for a test.
  @generations 32

  @doc """
  The database that the calling process uses when it names this one. Database 0 stands for its
  test's own. Raises if another test has checked out the database.
  """
  @spec database(t() | nil, non_neg_integer()) :: non_neg_integer()
  def database(nil, database), do: database
  def database(store, 0), do: Enum.find_value(tests(store), 0, &owned(store, &1))

  def database(store, database) do
    for {_key, pid, _lease} <- :ets.lookup(__MODULE__, {store, database}),
        Process.alive?(pid) and pid not in tests(store),
        do: raise(ArgumentError, "database #{database} is checked out by another test")

    database
  end

  @doc "The checkout under which the calling process uses a database."
  @spec lease(t() | nil, non_neg_integer()) :: lease()
  def lease(nil, _database), do: nil

  def lease(store, database) do
    case :ets.lookup(__MODULE__, {store, database}) do
      [{_key, pid, lease}] -> if pid in tests(store), do: {store, database, lease}
      [] -> nil
    end
  end

  @doc "Whether a database has been neither checked in nor given to another test since `lease/2`."
  @spec current?(lease()) :: boolean()
  def current?(nil), do: true

  def current?({store, database, lease}),
    do: match?([{_key, _pid, ^lease}], :ets.lookup(__MODULE__, {store, database}))

  @doc "Rewrites a command that reaches beyond its database, so that it spares other tests."
  @spec confine(Scope.site(), [binary(), ...]) :: [binary(), ...]
  def confine(%{parts: %{sandbox: nil}}, command), do: command

  def confine(%{parts: %{sandbox: store}} = site, [name | arguments] = command) do
    case {String.upcase(name, :ascii), arguments} do
      {"FLUSHALL", _mode} ->
        if site.database == site.db, do: command, else: ["FLUSHDB" | arguments]

      {"ONCE", [id, seconds, inner | rest]} ->
        [name, id, seconds | confine(site, [inner | rest])]

      {"SWAPDB", numbers} ->
        [name | Enum.map(numbers, &number(store, &1))]

      {"MOVE", [key, to]} ->
        [name, key, number(store, to)]

      {"COPY", [from, to | options]} ->
        [name, from, to | Enum.map(options, &number(store, &1))]

      _other ->
        command
    end
  end

  @doc "Gives the calling process one of `databases` that nobody has, or `nil` if there is none."
  @spec claim(t(), Enumerable.t(pos_integer())) :: pos_integer() | nil
  def claim(store, databases), do: Enum.find(databases, &claim_one(store, &1))

  @doc "Lets a process, or `:all` that have no database, use that of the calling process's test."
  @spec invite(t(), pid() | :all) :: :ok
  def invite(store, guest) do
    {_store, database, _reference} =
      lease =
      lease(store, database(store, 0)) ||
        raise ArgumentError, "this process has no sandbox database: call checkout/1 first"

    [{_key, test, _reference}] = :ets.lookup(__MODULE__, {store, database})
    key = {store, {:guest, guest}}

    for {_key, _test, earlier} = entry <- :ets.lookup(__MODULE__, key),
        not valid?(entry) or earlier == lease,
        do: :ets.delete_object(__MODULE__, entry)

    :ets.insert_new(__MODULE__, {key, test, lease}) ||
      raise ArgumentError,
            "another test already shares its database with #{inspect(guest)}; " <>
              "tests that share processes need async: false"

    :ok
  end

  @doc "Gives back what the calling process has."
  @spec release(t()) :: :ok
  def release(store) do
    for {_key, database} <- :ets.take(__MODULE__, {store, self()}),
        do: :ets.delete(__MODULE__, {store, database})

    :ok
  end

  defp number(store, word) do
    case Integer.parse(word) do
      {named, ""} -> Integer.to_string(database(store, named))
      _not_a_number -> word
    end
  end

  defp claim_one(store, database) do
    for {_key, pid, _lease} = entry <- :ets.lookup(__MODULE__, {store, database}),
        not Process.alive?(pid),
        do: :ets.delete_object(__MODULE__, entry)

    entries = [{{store, database}, self(), make_ref()}, {{store, self()}, database}]
    :ets.insert_new(__MODULE__, entries)
  end

  # The processes whose checkout the caller may use, the nearest first.
  defp tests(store),
    do: Enum.flat_map(families(), &[&1 | hosts(store, [&1])]) ++ hosts(store, [:all])

  defp hosts(store, guests) do
    for guest <- guests,
        {_key, test, _lease} = entry <- :ets.lookup(__MODULE__, {store, {:guest, guest}}),
        valid?(entry),
        do: test
  end

  defp valid?({_key, test, lease}), do: Process.alive?(test) and current?(lease)

  defp owned(store, pid) do
    case :ets.lookup(__MODULE__, {store, pid}) do
      [{_key, database}] -> still_owned(store, pid, database)
      [] -> nil
    end
  end

  defp still_owned(store, pid, database) do
    cond do
      match?([{_key, ^pid, _lease}], :ets.lookup(__MODULE__, {store, database})) ->
        database

      # It has checked in between the two lookups.
      not :ets.member(__MODULE__, {store, pid}) ->
        nil

      true ->
        raise ArgumentError,
              "this process has outlived the test that started it (#{inspect(pid)}), " <>
                "whose sandbox database has been given to another test"
    end
  end

  # The process itself, those on whose behalf it runs, and those that have started it.
  defp families do
    recorded = recorded(Process.get(:"$callers", []), Process.get(:"$ancestors", []))
    [self() | recorded] ++ parents()
  end

  defp recorded(callers, ancestors) do
    for name <- callers ++ ancestors,
        pid = if(is_atom(name), do: Process.whereis(name), else: name),
        do: pid
  end

  # A plain `spawn` records nothing. The result is kept, because it is lost when a parent exits.
  defp parents do
    with nil <- Process.get({__MODULE__, :parents}),
         do: tap(parents(self(), @generations), &Process.put({__MODULE__, :parents}, &1))
  end

  defp parents(pid, generations) do
    case info(pid, :parent) do
      parent when is_pid(parent) and generations > 0 ->
        entries = info(parent, :dictionary) || []
        [callers, ancestors] = for key <- [:"$callers", :"$ancestors"], do: entry(entries, key)
        [parent | recorded(callers, ancestors)] ++ parents(parent, generations - 1)

      _none ->
        []
    end
  end

  defp entry(entries, key), do: entries |> List.keyfind(key, 0, {key, []}) |> elem(1)

  defp info(pid, item) do
    with {^item, value} <- :erlang.process_info(pid, item), do: value
  rescue
    # The process is on another node, or this is OTP 24, which does not record parents.
    ArgumentError -> nil
  else
    :undefined -> nil
    value -> value
  end
end
