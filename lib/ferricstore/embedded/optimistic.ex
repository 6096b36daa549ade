defmodule FerricStore.Embedded.Optimistic do
  @moduledoc """
  Optimistic concurrency control with `WATCH`, `MULTI` and `EXEC`.

  Transactions, locks and `FerricStore.fetch/3` are built on this. The store detects all conflicts,
  so the guarantees hold against every client, not only against this VM's processes. After a
  conflict, a transaction waits for its turn on its keys, in a queue that all nodes share.
  """

  alias FerricStore.Embedded.{Attempt, Deadline, Scope, Session}
  alias FerricStore.Error.Table
  alias FerricStore.{Error, Native}

  @type error :: {:error, String.t()}
  @type command :: [binary(), ...]

  @typedoc "Given the reply to a read, returns a result and the commands that are to follow it."
  @type decide :: (term() -> {result :: term(), [command()]})

  @attempts 100

  @scripted ~w(EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO FUNCTION SCRIPT)

  # After so many conflicts, other writes wait for a transaction. Its own writes have results, so it
  # could otherwise never add to a busy queue. If that does not help, they should not wait any more.
  @exclusive_after 2..9

  # The range of the random pause before an attempt doubles up to this.
  @longest_pause_ms 128

  @doc """
  Runs `fun` as a transaction. Inside another one, a rollback undoes only its own writes. The error
  of a rollback is tagged `:returned`.
  """
  @spec run(Scope.site(), Attempt.mode(), (() -> result)) ::
          {:ok, result} | {:returned, {:error, term()}} | error()
        when result: term()
  def run(site, mode, fun) do
    if Scope.transaction?(site),
      do: savepoint(site, fun),
      else: retry(site, mode, fun, %{conflicts: 0, keys: [], claim_ms: 0})
  end

  @doc "Aborts the innermost transaction."
  @spec rollback(term()) :: no_return()
  def rollback(reason), do: throw({__MODULE__, reason})

  @doc """
  Reads a key and atomically runs the commands that `decide` derives from the reply, as part of the
  enclosing transaction if there is one.
  """
  @spec update(Scope.site(), command(), decide()) :: term() | error()
  def update(site, read, decide) do
    with {:ok, result} <- run(site, :queued, fn -> step(site, read, decide) end), do: result
  end

  @doc "Same as `update/3`, for a caller that has opened the transaction."
  @spec step(Scope.site(), command(), decide()) :: term() | error()
  def step(site, [_name, key] = read, decide) do
    if last_write(site, key), do: refuse_own_write!(key)

    with reply when not is_tuple(reply) <- Scope.run(site, read) do
      {result, commands} = decide.(reply)
      commands |> Enum.map(&Scope.run(site, &1)) |> Enum.find(result, &match?({:error, _}, &1))
    end
  end

  @doc "Raises because the result of a call would depend on a queued write of `key`."
  @spec refuse_own_write!(binary()) :: no_return()
  def refuse_own_write!(key) do
    raise ArgumentError,
          "this transaction has already written #{inspect(key)}, and cannot read its own writes"
  end

  @doc """
  The enclosing transaction's last write of `key` that its reads do not see: a term that has been
  recorded, another command that may change it, or nothing.
  """
  @spec last_write(Scope.site(), binary()) :: {:ok, term()} | :unknown | nil
  def last_write(site, key) do
    unseen =
      case Attempt.get(site) do
        %{mode: :queued, queue: queue} -> queue
        _none_or_previewed -> []
      end

    Enum.find_value(unseen, fn
      {remembered, term} ->
        if remembered == key, do: {:ok, term}

      [name | arguments] = command ->
        if String.upcase(name, :ascii) in ~w(FLUSHDB FLUSHALL SWAPDB) or
             (key in arguments and key in Native.command_keys(command)),
           do: :unknown
    end)
  end

  @doc """
  Runs `fun` with a session of its own that watches `key`. Other calls of the process, including
  transactions, leave that watch alone. `timeout` applies only to starting the watch.
  """
  @spec watching(Scope.site(), binary(), timeout(), (Session.place() -> result)) ::
          result | error()
        when result: term()
  def watching(site, key, timeout \\ :infinity, fun) do
    place = Session.connect(site.store, site.handle, site.database)

    try do
      with :ok <- Deadline.within(timeout, fn -> call(place, ["WATCH", key]) end), do: fun.(place)
    after
      Session.close(place)
    end
  end

  @doc """
  Runs commands atomically and returns their replies, or `nil` if a watched key has changed. `reply`
  executes `EXEC`, and so decides when the caller waits for the disk.
  """
  @spec commit(Session.place(), [command()], (Session.place(), command() -> term())) ::
          [term()] | nil | error()
  def commit(place, commands, reply \\ &Scope.reply/2) do
    with :ok <- call(place, ["MULTI"]) do
      case Enum.find_value(commands, &with("QUEUED" <- call(place, &1), do: nil)) do
        nil ->
          reply.(place, ["EXEC"])

        # The session has been closed.
        {:error, "TIMEOUT" <> _} = error ->
          error

        refusal ->
          call(place, ["DISCARD"])
          refusal
      end
    end
  end

  @doc "Ends a session's watches, and tells whether a watched key had changed."
  @spec watches(Scope.site(), Session.place()) :: :intact | :broken | :unknown
  def watches(site, place) do
    case with({:ok, _place} <- Scope.place(site, :shared), do: commit(place, [], &call/2)) do
      [] -> :intact
      nil -> :broken
      {:error, _message} -> :unknown
    end
  end

  @doc "Returns an error if one of the commands needs scripting and the store has it turned off."
  @spec check_scripting(Scope.site(), [command()]) :: :ok | error()
  def check_scripting(site, commands) do
    if Enum.any?(commands, &(String.upcase(hd(&1), :ascii) in @scripted)),
      do: with({:ok, place} <- Scope.place(site, :shared), do: Attempt.check_scripting(place)),
      else: :ok
  end

  defp savepoint(site, fun) do
    earlier = Attempt.get(site)

    try do
      {:ok, fun.()}
    catch
      kind, reason ->
        Attempt.rewind(site, earlier)

        case {kind, reason} do
          {:throw, {__MODULE__, reason}} -> {:returned, {:error, reason}}
          _other -> :erlang.raise(kind, reason, __STACKTRACE__)
        end
    end
  end

  defp retry(_site, _mode, _fun, %{conflicts: @attempts}), do: Table.error(:conflict)

  defp retry(site, mode, fun, earlier) do
    with {:ok, place} <- Scope.place(site, :shared),
         began_ms = System.monotonic_time(:millisecond),
         {:conflict, keys} <- attempt(site, place, mode, fun, earlier) do
      claim_ms = 2 * (System.monotonic_time(:millisecond) - began_ms) + 1
      # A pause may avoid the writes of other clients.
      range = min(2 ** earlier.conflicts, @longest_pause_ms)
      Process.sleep(Deadline.limit(:rand.uniform(range) - 1))
      next = %{conflicts: earlier.conflicts + 1, keys: Enum.uniq(keys), claim_ms: claim_ms}
      if Deadline.passed?(), do: timed_out(), else: retry(site, mode, fun, next)
    end
  end

  defp attempt(site, place, mode, fun, earlier) do
    exclusive? = mode == :previewed and earlier.conflicts in @exclusive_after

    with :ok <- Attempt.watch(place, earlier.keys, earlier.claim_ms, exclusive?) do
      Attempt.begin(site, mode, earlier.keys)

      outcome =
        try do
          Scope.intercept(site, &Attempt.take(site, place, &1), fn -> savepoint(site, fun) end)
        catch
          kind, reason -> {:raised, kind, reason, __STACKTRACE__}
        end

      conclude(site, place, Attempt.finish(site), outcome)
    end
  after
    if Session.cached?(place), do: call(place, ["UNWATCH"])
  end

  defp conclude(site, place, %{failure: nil} = attempt, {:ok, result}) do
    with nil <- if(Deadline.passed?(), do: conclude(site, place, attempt, timed_out())),
         {:ok, _place} <- Scope.place(site, :shared) do
      case commit(place, attempt.queue |> Enum.filter(&is_list/1) |> Enum.reverse()) do
        nil -> {:conflict, attempt.keys}
        {:error, _message} = error -> error
        replies -> Enum.find(replies, {:ok, result}, &match?({:error, _message}, &1))
      end
    end
  end

  # A function that gives up may have done so because it read a state that never existed. Asking the
  # leader also ends the turn there.
  defp conclude(site, place, attempt, outcome) do
    broken? = Session.cached?(place) and watches(site, place) == :broken

    case {outcome, attempt.failure} do
      {_outcome, :conflict} -> {:conflict, attempt.keys}
      {{:ok, _result}, failure} -> failure
      _other when broken? and attempt.mode == :queued -> {:conflict, attempt.keys}
      {{:raised, kind, reason, stack}, _failure} -> :erlang.raise(kind, reason, stack)
      {{:returned, failure}, failure} -> failure
      {{:returned, {:error, %Error{message: text}}}, {:error, text}} -> {:error, text}
      {outcome, _failure} -> outcome
    end
  end

  defp timed_out,
    do: {:error, "TIMEOUT the transaction did not commit in time; nothing was written"}

  defp call(place, command), do: place |> Session.call(command) |> elem(0)
end
