defmodule FerricStore.Embedded.Optimistic do
  @moduledoc """
  Optimistic concurrency control with `WATCH`, `MULTI` and `EXEC`.

  Transactions, locks and `FerricStore.fetch/3` are built on this. The store detects all conflicts,
  so the guarantees hold against every client, not only against this VM's processes.
  """

  alias FerricStore.Embedded.{CommandKind, Deadline, Scope, Session, Turns}
  alias FerricStore.Error.Table

  @type error :: {:error, String.t()}
  @type command :: [binary(), ...]

  @typedoc "Given the reply to a read, returns a result and the commands that are to follow it."
  @type decide :: (term() -> {result :: term(), [command()]})

  # In the process dictionary: the current attempt's queued commands and remembered terms, last
  # first, the keys that it has read, and the error that has doomed it.
  @queue :ferric_queue
  @read :ferric_read
  @failure :ferric_failure

  @attempts 100

  @scripted ~w(EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO FUNCTION SCRIPT)

  # After so many conflicts, a transaction claims its keys.
  @claim_after 3

  @doc """
  Runs `fun` as a transaction. Inside another one, a rollback undoes only its own writes. The error
  of a rollback is tagged `:returned`.
  """
  @spec run(Scope.site(), (() -> result)) ::
          {:ok, result} | {:returned, {:error, term()}} | error()
        when result: term()
  def run(site, fun) do
    if Scope.transaction?() do
      savepoint(fun)
    else
      try do
        retry(site, fun, 1)
      after
        Turns.release()
      end
    end
  end

  @doc "Aborts the innermost transaction."
  @spec rollback(term()) :: no_return()
  def rollback(reason), do: throw({__MODULE__, reason})

  @doc """
  Reads a key and atomically runs the commands that `decide` derives from the reply, as part of the
  enclosing transaction if there is one.
  """
  @spec update(Scope.site(), command(), decide()) :: term() | error()
  def update(site, [_name, key] = read, decide) do
    if last_write(site, key), do: refuse_own_write!(key)

    step = fn ->
      with reply when not is_tuple(reply) <- Scope.run(site, read) do
        {result, commands} = decide.(reply)
        Enum.each(commands, &Scope.run(site, &1))
        result
      end
    end

    with {:ok, result} <- run(site, step), do: result
  end

  @doc "Raises because the result of a call would depend on a queued write of `key`."
  @spec refuse_own_write!(binary()) :: no_return()
  def refuse_own_write!(key) do
    raise ArgumentError,
          "this transaction has already written #{inspect(key)}, and cannot read its own writes"
  end

  @doc "Adds a command to the enclosing transaction, even one that would run at once."
  @spec queue(command()) :: :queued
  def queue(command), do: enqueue(command)

  @doc "Records the term that the last queued command stores at `key`."
  @spec remember(binary(), term()) :: :queued
  def remember(key, term), do: enqueue({key, term})

  @doc """
  What the enclosing transaction, if any, has last queued for `key`: a term that `remember/2` has
  recorded, another command that may change it, or nothing.
  """
  @spec last_write(Scope.site(), binary()) :: {:ok, term()} | :unknown | nil
  def last_write(site, key) do
    Enum.find_value(Process.get(@queue, []), fn
      {remembered, term} ->
        if remembered == key, do: {:ok, term}

      [name | arguments] = command ->
        if String.upcase(name, :ascii) in ~w(FLUSHDB FLUSHALL SWAPDB) or
             (key in arguments and names?(site, command, key)),
           do: :unknown
    end)
  end

  defp names?(site, command, key) do
    keys = Scope.run(site, ["COMMAND", "GETKEYS" | command])
    is_list(keys) and key in keys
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
      do: with({:ok, place} <- Scope.place(site, :shared), do: scripting(place)),
      else: :ok
  end

  defp savepoint(fun) do
    queue = Process.get(@queue)

    try do
      {:ok, fun.()}
    catch
      kind, reason ->
        Process.put(@queue, queue)

        case {kind, reason} do
          {:throw, {__MODULE__, reason}} -> {:returned, {:error, reason}}
          _other -> :erlang.raise(kind, reason, __STACKTRACE__)
        end
    end
  end

  defp retry(site, fun, number) do
    case with({:ok, place} <- Scope.place(site, :shared), do: attempt(site, place, fun)) do
      {:conflict, _keys} when number == @attempts ->
        {:error, "ERR the transaction conflicted with other writes #{@attempts} times"}

      {:conflict, keys} ->
        Turns.release()
        Turns.back_off(number)
        if number >= @claim_after, do: Turns.claim(site, keys)
        if Deadline.passed?(), do: timed_out(), else: retry(site, fun, number + 1)

      outcome ->
        outcome
    end
  end

  defp attempt(site, place, fun) do
    Process.put(@queue, [])

    try do
      Scope.intercept(site, &take(site, place, &1), fn -> savepoint(fun) end)
    catch
      kind, reason -> conflict(site, place) || :erlang.raise(kind, reason, __STACKTRACE__)
    else
      {:ok, result} -> finish(site, place, result)
      rollback -> conflict(site, place) || rollback
    end
  after
    Process.delete(@queue)
    Process.delete(@read)
    Process.delete(@failure)
    if Session.cached?(place), do: call(place, ["UNWATCH"])
  end

  defp finish(site, place, result) do
    with nil <- Process.get(@failure) || if(Deadline.passed?(), do: timed_out()),
         {:ok, _place} <- Scope.place(site, :shared) do
      case commit(place, Process.get(@queue) |> Enum.filter(&is_list/1) |> Enum.reverse()) do
        nil -> {:conflict, Process.get(@read, [])}
        {:error, _message} = error -> error
        replies -> Enum.find(replies, {:ok, result}, &match?({:error, _message}, &1))
      end
    end
  end

  # A function that gives up may have done so because it read a state that never existed.
  defp conflict(site, place) do
    if Session.cached?(place) and watches(site, place) == :broken,
      do: {:conflict, Process.get(@read, [])}
  end

  defp timed_out,
    do: {:error, "TIMEOUT the transaction did not commit in time; nothing was written"}

  defp take(site, place, command) do
    case Process.get(@failure) || CommandKind.of(place, command) do
      :query -> read(place, command)
      :read -> with :ok <- fail(watch(site, place, command)), do: read(place, command)
      :write -> enqueue(command)
      :script -> with :ok <- fail(check_script(place, command)), do: enqueue(command)
      error -> fail(error)
    end
  end

  defp enqueue(command) do
    Process.put(@queue, [command | Process.get(@queue)])
    :queued
  end

  defp fail(:ok), do: :ok
  defp fail({:error, _message} = error), do: tap(error, &Process.put(@failure, &1))

  defp watch(site, place, command) do
    case call(place, ["COMMAND", "GETKEYS" | command]) do
      [_ | _] = keys ->
        Turns.yield(site, keys)
        Process.put(@read, keys ++ Process.get(@read, []))
        call(place, ["WATCH" | keys])

      {:error, "ERR unknown" <> _} = disabled ->
        disabled

      {:error, "TIMEOUT" <> _} = error ->
        error

      # It has no keys, or it is malformed and will say so itself.
      _none ->
        :ok
    end
  end

  defp read(place, command) do
    with {:error, "TIMEOUT" <> _} = error <- Scope.reply(place, command), do: fail(error)
  end

  # EXEC applies the other commands even if one fails, so what is bound to fail is found first.
  defp check_script(place, [name | rest]) do
    case {scripting(place), String.upcase(name, :ascii), rest} do
      {:ok, "EVALSHA", [digest | _]} ->
        case call(place, ["SCRIPT", "EXISTS", digest]) do
          [0] -> {:error, "NOSCRIPT No matching script. Please use EVAL."}
          {:error, "TIMEOUT" <> _} = error -> error
          _known -> :ok
        end

      {outcome, _name, _rest} ->
        outcome
    end
  end

  defp scripting(place) do
    case call(place, ["EVAL", "return 1", "0"]) do
      {:error, "TIMEOUT" <> _} = error -> error
      reply -> if Table.name(reply) == :scripting_off, do: reply, else: :ok
    end
  end

  defp call(place, command), do: place |> Session.call(command) |> elem(0)
end
