defmodule FerricStore.Embedded.Transactions do
  @moduledoc """
  Transactions, which apply several commands atomically, and pipelines, which share one wait for the
  disk.
  """

  use FerricStore.Embedded.Family, group: "Transactions and pipelines"
  alias FerricStore.Embedded.{Argument, Once, Optimistic, Raw, Scope}
  alias FerricStore.{Embedded, Error, Telemetry}

  @type error :: Embedded.error()

  @doc """
  Runs `fun` and applies its writes atomically, both for other clients and in a crash.

  Reads execute immediately. Writes, scripts and `publish/3` return `:queued`, take effect at the
  commit and are not visible inside `fun`. If another client changes a key that was read, nothing is
  written and `fun` runs again after a growing random pause, so it should have no side effects. After
  100 attempts, or when the `:timeout` has passed, the transaction returns an error. Otherwise it
  returns `{:ok, result}` with the result of `fun`.

      iex> FerricStore.mset(%{"ada" => 100, "grace" => 5})
      iex> FerricStore.transaction(fn ->
      ...>   if String.to_integer(FerricStore.get("ada")) >= 30 do
      ...>     FerricStore.decrby("ada", 30)
      ...>     FerricStore.incrby("grace", 30)
      ...>     :paid
      ...>   end
      ...> end)
      {:ok, :paid}
      iex> FerricStore.mget(["ada", "grace"])
      ["70", "35"]

  If `fun` raises, nothing is written and the exception propagates. `rollback/1` aborts with
  `{:error, reason}`. In both cases `fun` runs again instead if a key that it read has changed.

  A command that is rejected while being queued aborts with its error. A command that fails during
  execution, such as `incr/2` on a non-integer, also returns an error, but the other commands are
  applied, as in Redis.

  Transactions nest. A rollback or exception in the inner one discards only its own writes, and the
  rest are committed with the outermost:

      iex> FerricStore.transaction(fn ->
      ...>   FerricStore.set("outer", 1)
      ...>   FerricStore.transaction(fn ->
      ...>     FerricStore.set("inner", 1)
      ...>     FerricStore.rollback(:no)
      ...>   end)
      ...> end)
      {:ok, {:error, :no}}
      iex> FerricStore.mget(["outer", "inner"])
      ["1", nil]

  `cas/4`, `rate_limit/4`, `extend_lock/4` and `fetch/3` return their usual results, and write at the
  commit. `lock/3` and the functions that change subscriptions raise. Reads that name no key, such as
  `keys/2` and `dbsize/1`, cause no retry.

  With `once: id`, the transaction commits at most once. A retry does not call `fun`, and returns
  the result of the attempt that committed, which is stored as a term of at most 1 MiB.

  `:queued` is truthy, so `if setnx!(…)` is always true here. Use `cas/4` or a read as a condition.

  All commands use the database selected by the `:store` and `:db` options, and need not name it
  again. Calls from other processes, including tasks that `fun` starts, are not part of the
  transaction.
  """
  @spec transaction((() -> result), Embedded.target()) :: {:ok, result} | {:error, term()}
        when result: term()
  def transaction(fun, options \\ []), do: Error.untag(transact(fun, options))

  @doc """
  Same as `transaction/2`, but raises `FerricStore.Error` if the store returns an error. After
  `rollback/1` it still returns `{:error, reason}`.
  """
  @spec transaction!((() -> result), Embedded.target()) :: {:ok, result} | {:error, term()}
        when result: term()
  def transaction!(fun, options \\ []), do: Error.untag!(transact(fun, options))

  defp transact(fun, options) when is_function(fun, 0) do
    {once, target} = pop_once(options)

    Embedded.at(target, fn site ->
      run = fn ->
        if once == nil, do: Optimistic.run(site, fun), else: Once.transaction(site, once, fun)
      end

      if Scope.transaction?(), do: run.(), else: Telemetry.batch(site, :transaction, run)
    end)
  end

  defp pop_once(options) do
    {once, target} = Keyword.pop(options, :once)
    if once != nil, do: Scope.refuse_in_transaction!("once: on a transaction or pipeline")
    {once, target}
  end

  @doc """
  Aborts the innermost transaction. Its writes are discarded, and `transaction/2` returns
  `{:error, reason}`.

      iex> FerricStore.transaction(fn ->
      ...>   FerricStore.set("a", 1)
      ...>   FerricStore.rollback(:changed_my_mind)
      ...> end)
      {:error, :changed_my_mind}
      iex> FerricStore.get("a")
      nil
  """
  @spec rollback(term()) :: no_return()
  def rollback(reason) do
    unless Scope.transaction?(), do: raise(ArgumentError, "there is no transaction to roll back")
    Optimistic.rollback(reason)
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

  defp pipe([], _options), do: []

  defp pipe(commands, options) when is_list(commands) do
    {atomic?, target} = Keyword.pop(options, :atomic, false)
    {once, target} = pop_once(target)
    commands = Enum.map(commands, &Embedded.binaries/1)

    Embedded.at(target, fn site ->
      cond do
        once != nil -> pipe_once(site, Once.new(once, site), commands, atomic?)
        atomic? -> together(site, commands)
        true -> batch(site, fn -> Raw.run_all(site, commands) end)
      end
    end)
  end

  defp pipe(fun, options) when is_function(fun, 0),
    do: Embedded.at(options, &batch(&1, fn -> {:returned, fun.()} end))

  defp pipe_once(site, once, commands, true = _atomic?) do
    with [:ok | replies] <- together(site, [Once.mark(once) | commands]), do: replies
  end

  defp pipe_once(site, once, commands, _atomic?) do
    batch(site, fn ->
      with claimed when is_binary(claimed) <- Scope.run(site, Once.claim(once, commands)) do
        Scope.run_all(site, Enum.with_index(commands, &Once.wrap(Once.step(once, &2), &1)))
      end
    end)
  end

  defp batch(site, fun) do
    if Scope.current() do
      fun.()
    else
      Telemetry.batch(site, :pipeline, fn -> Scope.defer(site, fn -> Raw.enclose(fun) end) end)
    end
  end

  defp together(site, commands) do
    with {:ok, confined} <- Raw.atomic(site, commands) do
      if Scope.transaction?(),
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
