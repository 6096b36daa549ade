defmodule FerricStore.Embedded.Scope do
  @moduledoc """
  Routes a command according to where it is called: in a transaction, a pipeline or a test sandbox.

  A transaction takes over the process's commands for its database, and a pipeline collects their
  waits for the disk. The two are independent, so each can contain the other. A pipeline, and a
  transaction whose function has no argument, also tie the process to their database: calls need not
  name it, and cannot name another.
  """

  alias FerricStore.Embedded.{Deadline, Sandbox, Session}
  alias FerricStore.{Native, Store, Telemetry}

  @typedoc """
  One database of an open store. `db` is the number that the caller named, and `database` the one
  that is used, which differs in a sandbox.
  """
  @type site :: %{
          store: Store.name(),
          handle: Native.store(),
          parts: Store.parts(),
          db: non_neg_integer(),
          database: non_neg_integer()
        }

  # Keys of the process dictionary: the site to which the process is tied, a map from a store and
  # database to the site of its transaction and the function that takes its commands, and the log
  # position that a pipeline has to wait for.
  @site :ferric_site
  @transactions :ferric_transactions
  @position :ferric_position

  @compile {:inline, any?: 0, transaction?: 0}

  @doc "Runs a command in the store that has this entry."
  @spec run(Store.name(), {Native.store(), pid(), Store.parts()}, non_neg_integer(), [binary()]) ::
          term()
  def run(store, {handle, _owner, parts}, db, arguments) do
    case {any?(), parts} do
      {false, %{sandbox: nil, telemetry: false}} -> Session.run(store, handle, db, arguments)
      _other -> at(store, db, &run(&1, arguments))
    end
  end

  @doc "Runs a command at a site: as part of the transaction if there is one, else in a session."
  @spec run(site(), [binary()], Session.kind()) :: term()
  def run(site, arguments, kind \\ :shared) do
    Telemetry.command(site, arguments, fn ->
      arguments = Sandbox.confine(site, arguments)

      case transaction(site.store, site.db) do
        nil -> with {:ok, place} <- place(site, kind), do: reply(place, arguments)
        {_site, runner} -> runner.(arguments)
      end
    end)
  end

  @doc """
  Runs the commands of a pipeline as `run/3` does, but those for other nodes travel together. `kind`
  is asked each time, because a timeout closes the session.
  """
  @spec run_all(site(), [[binary()]], (() -> Session.kind())) :: [term()]
  def run_all(site, commands, kind \\ fn -> :shared end) do
    if transaction?(site) or site.parts.sandbox != nil,
      do: Enum.map(commands, &run(site, &1, kind.())),
      else: run_ahead(site, commands, kind, [])
  end

  defp run_ahead(_site, [], _kind, []), do: []

  defp run_ahead(site, [command | rest] = commands, kind, received) do
    {:replies, [reply | received]} =
      Telemetry.command(site, command, fn ->
        {:replies, with([] <- received, do: call_ahead(site, commands, kind.()))}
      end)

    [reply | run_ahead(site, rest, kind, received)]
  end

  defp call_ahead(site, commands, kind) do
    case place(site, kind) do
      {:ok, place} -> place |> Session.call_ahead(commands) |> defer_wait()
      error -> [error]
    end
  end

  @doc """
  Calls `fun` with a store's database, unless the store is being restarted. Raises if the enclosing
  scope is tied to another one.
  """
  @spec at(Store.name(), non_neg_integer(), (site() -> result)) :: result | {:error, String.t()}
        when result: term()
  def at(store, db, fun) do
    case Process.get(@site) || with({site, _runner} <- transaction(store, db), do: site) do
      nil ->
        case Store.lookup(store) do
          {handle, _owner, parts} ->
            database = Sandbox.database(parts.sandbox, db)
            fun.(%{store: store, handle: handle, parts: parts, db: db, database: database})

          :unavailable ->
            Store.unavailable(store)
        end

      %{store: ^store, db: ^db} = site ->
        fun.(site)

      site ->
        raise ArgumentError,
              "this transaction or pipeline can use only database #{site.db} of " <>
                inspect(site.store)
    end
  end

  @doc "The store, database and timeout of a call without options."
  @spec defaults() :: {Store.name(), non_neg_integer(), :infinity}
  def defaults do
    case :erlang.get(@site) do
      :undefined -> {FerricStore, 0, :infinity}
      %{store: store, db: db} -> {store, db, :infinity}
    end
  end

  @doc "Whether the calling process is inside a transaction or pipeline."
  @spec any?() :: boolean()
  def any?, do: :erlang.get(@site) != :undefined or transaction?()

  @doc "Whether the calling process is inside a pipeline."
  @spec pipeline?() :: boolean()
  def pipeline?, do: Process.get(@position) != nil

  @doc "Whether the calling process is inside a transaction on any store."
  @spec transaction?() :: boolean()
  def transaction?, do: :erlang.get(@transactions) != :undefined

  @doc "Whether it is inside one on this database."
  @spec transaction?(site() | {Store.name(), non_neg_integer()}) :: boolean()
  def transaction?({store, db}), do: transaction(store, db) != nil
  def transaction?(site), do: transaction(site.store, site.db) != nil

  defp transaction(store, db), do: Process.get(@transactions)[{store, db}]

  @doc "Raises inside a transaction. For functions whose effects could not be rolled back."
  @spec refuse_in_transaction!(String.t()) :: :ok
  def refuse_in_transaction!(what) do
    if transaction?(), do: raise(ArgumentError, "#{what} cannot be used inside a transaction")
    :ok
  end

  @doc "Whether the site's keys are spread over several groups."
  @spec sharded?(site()) :: boolean()
  def sharded?(site), do: site.parts.clustered and length(FerricStore.Cluster.Groups.list()) > 1

  @doc "The calling process's session at a site, unless the store has stopped since."
  @spec place(site(), Session.kind()) :: {:ok, Session.place()} | {:error, String.t()}
  def place(%{store: store, handle: handle} = site, kind) do
    case Store.entry_or_nil(store) do
      {^handle, _owner, _parts} -> {:ok, Session.cached(store, handle, site.database, kind)}
      _another_or_none -> Session.stopped()
    end
  end

  @doc "Runs a command in a session and waits for the disk, unless a pipeline will."
  @spec reply(Session.place(), [binary()]) :: term()
  def reply(place, arguments) do
    if Process.get(@position) do
      place |> Session.call(arguments) |> defer_wait()
    else
      Session.reply(place, arguments)
    end
  end

  @doc "Hands the commands that `fun` calls at this site to `runner`."
  @spec intercept(site(), ([binary()] -> term()), (() -> result)) :: result when result: term()
  def intercept(site, runner, fun) do
    outer = Process.get(@transactions, %{})
    put(@transactions, Map.put(outer, {site.store, site.db}, {site, runner}), fun)
  end

  @doc "Makes a site the default of the calls in `fun`, and the only one that they can use."
  @spec tie(site(), (() -> result)) :: result when result: term()
  def tie(site, fun), do: put(@site, site, fun)

  @doc """
  Runs `fun` and then waits for the disk once, for all of its commands. The deadline does not end
  that wait, because the result may hold what the commands have removed.
  """
  @spec defer(site(), (() -> result)) :: result | {:error, String.t()} when result: term()
  def defer(site, fun) do
    deferring = fn -> {fun.(), Process.get(@position)} end

    case tie(site, fn -> put(@position, 0, deferring) end) do
      {result, 0} ->
        result

      {result, at} ->
        wait = fn -> Session.await_durable(site.store, site.handle, at) end
        with :ok <- Deadline.without(wait), do: result
    end
  end

  defp defer_wait({result, position}) do
    Process.put(@position, Session.later(Process.get(@position), position))
    result
  end

  defp put(key, value, fun) do
    outer = Process.put(key, value)

    try do
      fun.()
    after
      if outer, do: Process.put(key, outer), else: Process.delete(key)
    end
  end
end
