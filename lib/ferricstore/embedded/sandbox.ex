defmodule FerricStore.Embedded.Sandbox do
  @moduledoc """
  Databases of a store that tests have for themselves; see `FerricStore.Sandbox`.
  """

  alias FerricStore.Embedded.Scope

  @typedoc "Which process has which database, of one store. Belongs to the process that has made it."
  @type t :: :ets.table()

  @doc "Makes an empty one."
  @spec new() :: t()
  def new, do: :ets.new(__MODULE__, [:set, :public])

  @doc """
  The database that the calling process uses when it names this one. Database 0 stands for its
  test's own. Raises if another test has checked out the database.
  """
  @spec database(t() | nil, non_neg_integer()) :: non_neg_integer()
  def database(nil, database), do: database
  def database(table, 0), do: Enum.find_value(families(), 0, &owned(table, &1))

  def database(table, database) do
    for {_database, pid} <- :ets.lookup(table, database),
        Process.alive?(pid) and pid not in families(),
        do: raise(ArgumentError, "database #{database} is checked out by another test")

    database
  end

  @doc "Rewrites a command that reaches beyond its database, so that it spares other tests."
  @spec confine(Scope.site(), [binary(), ...]) :: [binary(), ...]
  def confine(%{parts: %{sandbox: nil}}, command), do: command

  def confine(%{parts: %{sandbox: table}} = site, [name | arguments] = command) do
    case {String.upcase(name, :ascii), arguments} do
      {"FLUSHALL", _mode} ->
        if site.database == site.db, do: command, else: ["FLUSHDB" | arguments]

      {"SWAPDB", numbers} ->
        [name | Enum.map(numbers, &number(table, &1))]

      {"MOVE", [key, to]} ->
        [name, key, number(table, to)]

      {"COPY", [from, to | options]} ->
        [name, from, to | Enum.map(options, &number(table, &1))]

      _other ->
        command
    end
  end

  @doc "Gives the calling process one of `databases` that nobody has, or `nil` if there is none."
  @spec claim(t(), Enumerable.t(pos_integer())) :: pos_integer() | nil
  def claim(table, databases), do: Enum.find(databases, &claim_one(table, &1))

  @doc "Gives back what the calling process has."
  @spec release(t()) :: :ok
  def release(table) do
    :ets.match_delete(table, {:_, self()})
    :ok
  end

  defp number(table, word) do
    case Integer.parse(word) do
      {named, ""} -> Integer.to_string(database(table, named))
      _not_a_number -> word
    end
  end

  defp claim_one(table, database) do
    case :ets.lookup(table, database) do
      [{_database, pid} = entry] -> Process.alive?(pid) || :ets.delete_object(table, entry)
      [] -> :ok
    end

    :ets.insert_new(table, {database, self()})
  end

  defp owned(table, pid) do
    case :ets.match(table, {:"$1", pid}) do
      [[database] | _] -> database
      [] -> nil
    end
  end

  # The process itself, those on whose behalf it runs, as Task notes them, and those that have started it.
  defp families do
    ancestors =
      for pid <- Process.get(:"$ancestors", []),
          do: if(is_atom(pid), do: Process.whereis(pid), else: pid)

    [self() | Process.get(:"$callers", []) ++ ancestors]
  end
end
