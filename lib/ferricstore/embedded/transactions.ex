defmodule FerricStore.Embedded.Transactions do
  @moduledoc """
  Transactions, which apply several commands atomically, and pipelines, which share one wait for the
  disk.
  """

  use FerricStore.Embedded.Family, group: "Transactions and pipelines"
  alias FerricStore.Embedded.{Argument, Attempt, Levels, Once, Optimistic, Raw, Scope}
  alias FerricStore.{Embedded, Error, Telemetry, Transaction}

  @type error :: Embedded.error()

  @doc """
  Runs `fun` as a transaction, and returns `{:ok, result}` with its result. Its writes take effect
  together, both for other clients and in a crash.

  `fun` gets the transaction, and passes it to its calls as their `:store`. They return their usual
  results, and see the earlier writes:

      iex> FerricStore.mset(%{"ada" => 100, "grace" => 5})
      iex> pay = fn tx ->
      ...>   left = FerricStore.decrby("ada", 70, store: tx)
      ...>   FerricStore.incrby("grace", 70, store: tx)
      ...>   if left < 0, do: {:error, :too_poor}, else: left
      ...> end
      iex> FerricStore.transaction(pay)
      {:ok, 30}
      iex> FerricStore.transaction(pay)
      {:error, :too_poor}
      iex> FerricStore.mget(["ada", "grace"])
      ["30", "75"]

  Nothing is written if `fun` raises, returns `{:error, reason}` or calls `rollback/2`. The same
  holds if one of its commands fails, and the transaction then returns that error.

  If another client changes a key that it has used, `fun` is stopped at its next call and runs again,
  so it should have no side effects. Transactions that conflict take turns, also across nodes. If
  ordinary writes keep beating one, they wait for its next attempts, for at most a second each. After
  100 attempts, or when the `:timeout` has passed, the transaction returns an error.

  Reads that name no key count too. `keys/2`, `scan/2`, `dbsize/1` and `randomkey/1` conflict when a
  key that matches their pattern is created or deleted, and `search/3` or a query of time series by
  label when its result has changed by the commit. The commit of such a transaction makes all other
  writes wait. If it takes a second or more, it gives up after 10 attempts.

  A call in `fun` that names the same store and database is part of the transaction too, so helper
  functions need not be given it. Calls to other stores or databases, and calls of other processes,
  take effect at once. `lock/3` and the functions that change subscriptions raise. Messages are
  published at the commit, but a TTL counts from its call.

  Transactions nest. A rollback or exception in the inner one discards only its own writes, whereas
  a failed command always ends the outermost:

      iex> FerricStore.transaction(fn tx ->
      ...>   FerricStore.set("outer", 1, store: tx)
      ...>   inner = fn tx -> {:error, FerricStore.incr("inner", store: tx)} end
      ...>   {:error, 1} = FerricStore.transaction(inner, store: tx)
      ...>   FerricStore.mget(["outer", "inner"], store: tx)
      ...> end)
      {:ok, ["1", nil]}

  With `once: id`, the transaction commits at most once. A retry does not call `fun`, and returns
  the result of the attempt that committed, which is stored as a term of at most 1 MiB. Inside another
  transaction, the id is used only if that one commits.

  ## A function without an argument

  This older form behaves like `WATCH` and `MULTI` in Redis. Its calls use the transaction's database
  without naming it, and cannot use another. A module with `use FerricStore` logs a warning about it.

    * Reads run at once, and do not see the transaction's writes.
    * Writes, scripts and `publish/3` return `:queued`, which is truthy.
    * `cas/4`, `rate_limit/4`, `extend_lock/4`, `fetch/3` and `FerricStore.Term.update/4` return
      their usual results, but raise on a key that the transaction has otherwise written.
    * `once:` raises on a nested transaction, update or pipeline.
    * Only a raise or `rollback/2` discards the writes. If a command fails at the commit, the
      transaction returns its error, but the other commands are applied.

  For example:

      iex> FerricStore.transaction(fn -> {FerricStore.incr("n"), FerricStore.get("n")} end)
      {:ok, {:queued, nil}}
  """
  @spec transaction((Transaction.t() -> result) | (() -> result), Embedded.target()) ::
          {:ok, result} | {:error, term()}
        when result: term()
  def transaction(fun, options \\ []), do: Error.untag(transact(fun, options))

  @doc """
  Same as `transaction/2`, but raises `FerricStore.Error` if the store returns an error. After
  `rollback/2` it still returns `{:error, reason}`.
  """
  @spec transaction!((Transaction.t() -> result) | (() -> result), Embedded.target()) ::
          {:ok, result} | {:error, term()}
        when result: term()
  def transaction!(fun, options \\ []), do: Error.untag!(transact(fun, options))

  # Same as `transaction/2`, but a rollback is tagged `:returned`, unlike an error of the store.
  @doc false
  @spec transact(function(), keyword()) :: term()
  def transact(fun, options) when is_function(fun, 0) or is_function(fun, 1) do
    {once, target} = Once.pop(options)

    Embedded.at(target, fn site ->
      plan = plan(site, fun)

      run = fn ->
        if once == nil, do: Optimistic.run(site, plan), else: Once.transaction(site, once, plan)
      end

      if Scope.transaction?(site), do: run.(), else: Telemetry.batch(site, :transaction, run)
    end)
  end

  defp plan(site, fun) when is_function(fun, 0),
    do: %{mode: :queued, body: fn _level -> Scope.tie(site, fun) end}

  defp plan(site, fun) do
    body = fn level ->
      with {:error, reason} <- fun.(Attempt.transaction(site, level)),
           do: Levels.rollback(reason, &(&1.id == level))
    end

    %{mode: :previewed, body: body}
  end

  @doc """
  Aborts the innermost transaction. Its writes are discarded, and `transaction/2` returns
  `{:error, reason}`.

      iex> FerricStore.transaction(fn tx ->
      ...>   FerricStore.set("a", 1, store: tx)
      ...>   FerricStore.rollback(:changed_my_mind)
      ...> end)
      {:error, :changed_my_mind}
      iex> FerricStore.get("a")
      nil

  With `store: tx` it aborts that transaction, and with a store's name or `:db` the innermost one
  there. Updates and other transactions in between are aborted with it. Raises if there is no such
  transaction.
  """
  @spec rollback(term(), store: FerricStore.Store.name() | Transaction.t(), db: non_neg_integer()) ::
          no_return()
  def rollback(reason, options \\ []) do
    named =
      Enum.map(Keyword.validate!(options, [:store, :db]), fn
        {:store, %Transaction{level: level}} -> {:id, level}
        other -> other
      end)

    Levels.rollback(reason, &Enum.all?(named, fn {field, value} -> &1[field] == value end))
  end

  @doc """
  Whether the calling process's calls with these options are part of a transaction or an update.

      iex> FerricStore.in_transaction?()
      false
      iex> FerricStore.transaction(fn _tx -> FerricStore.in_transaction?() end)
      {:ok, true}
  """
  @spec in_transaction?(Embedded.target()) :: boolean()
  def in_transaction?(options \\ []) do
    case options[:store] do
      %Transaction{} = transaction -> Attempt.open?(transaction)
      _name -> Scope.transaction?(Embedded.place(options))
    end
  end

  @doc """
  Runs several commands and waits for the disk once, after the last. A hundred writes take little
  longer than one.

  Given a list of commands, it returns their replies:

      iex> FerricStore.pipeline([["SET", "a", 1], ["INCR", "a"], ["GET", "a"]])
      [:ok, 2, "2"]

  Given a function, it returns the function's result. Calls inside it return their usual results,
  but their writes are guaranteed durable only when `pipeline/2` returns:

      iex> FerricStore.pipeline(fn -> for n <- 1..3, do: FerricStore.rpush("list", n) end)
      [1, 2, 3]

  In a cluster, prefer a list: its commands travel to their leaders together. Each call in a function
  needs its result, so it waits for its own commit unless this node is its leader.

  Other clients can see some of the writes before the rest. With `atomic: true`, a list of commands
  runs as one `MULTI`/`EXEC` transaction. All commands use the pipeline's database.

  A list of commands can be retried with `once: id`: each of them runs at most once.

  Inside a transaction, the commands of a pipeline are part of that transaction. A transaction inside
  a pipeline commits as usual, and leaves the wait for the disk to the pipeline.
  """
  @spec pipeline([[Argument.t()]] | (() -> term()), keyword()) :: term() | error()
  def pipeline(commands, options \\ []), do: Error.untag(pipe(commands, options))

  @doc """
  Same as `pipeline/2`, but raises `FerricStore.Error` if the pipeline as a whole fails. The replies,
  or the result of the function, are returned unchanged.
  """
  @spec pipeline!([[Argument.t()]] | (() -> term()), keyword()) :: term()
  def pipeline!(commands, options \\ []), do: Error.untag!(pipe(commands, options))

  # Same as `pipeline/2`, but a function's result is tagged `:returned`.
  @doc false
  @spec pipe([[Argument.t()]] | (() -> term()), keyword()) :: term()
  def pipe([], _options), do: []

  def pipe(commands, options) when is_list(commands) do
    {atomic?, target} = Keyword.pop(options, :atomic, false)
    {once, target} = Once.pop(target)
    commands = Enum.map(commands, &Embedded.binaries/1)

    Embedded.at(target, fn site ->
      cond do
        once != nil -> Once.with_id(site, once, &pipe_once(site, &1, commands, atomic?))
        atomic? -> together(site, commands)
        true -> batch(site, fn -> Raw.run_all(site, commands) end)
      end
    end)
  end

  def pipe(fun, options) when is_function(fun, 0),
    do: Embedded.at(options, &batch(&1, fn -> {:returned, fun.()} end))

  defp pipe_once(site, once, commands, atomic?) do
    cond do
      Scope.transaction?(site) ->
        Attempt.previewed(site, "once:", fn -> each_once(site, once, commands) end)

      atomic? ->
        with [:ok | replies] <- together(site, [Once.mark(once) | commands]), do: replies

      true ->
        each_once(site, once, commands)
    end
  end

  defp each_once(site, once, commands) do
    batch(site, fn ->
      with claimed when is_binary(claimed) <- Scope.run(site, Once.claim(once, commands)) do
        Scope.run_all(site, Enum.with_index(commands, &Once.wrap(Once.step(once, &2), &1)))
      end
    end)
  end

  defp batch(site, fun) do
    if Scope.pipeline?() or Scope.transaction?(site) do
      Scope.tie(site, fun)
    else
      Telemetry.batch(site, :pipeline, fn -> Scope.defer(site, fn -> Raw.enclose(fun) end) end)
    end
  end

  defp together(site, commands) do
    with {:ok, confined} <- Raw.atomic(site, commands) do
      if Scope.transaction?(site),
        do: Enum.map(commands, &Scope.run(site, &1)),
        else: batch(site, fn -> commit(site, confined) end)
    end
  end

  defp commit(site, commands) do
    Telemetry.command(site, ["EXEC"], fn ->
      with :ok <- Optimistic.check_scripting(site, commands),
           {:ok, place} <- Scope.place(site, Raw.kind(site)),
           do: Optimistic.commit(place, commands)
    end)
  end
end
