defmodule FerricStore.Embedded.Optimistic do
  @moduledoc """
  Optimistic concurrency control with `WATCH`, `MULTI` and `EXEC`.

  Transactions, locks and `FerricStore.fetch/3` are built on this. The store detects all conflicts,
  so the guarantees hold against every client, not only against this VM's processes. After a
  conflict, a transaction waits for its turn on its keys, in a queue that all nodes share.
  """

  alias FerricStore.Embedded.{Attempt, Contention, Deadline, Levels, Scope, Session}
  alias FerricStore.Error

  @type error :: {:error, String.t()}
  @type command :: [binary(), ...]

  @typedoc "Given the reply to a read, returns a result and the commands that are to follow it."
  @type decide :: (term() -> {result :: term(), [command()]})

  @typedoc """
  A transaction's function, which gets the ID of its level. `keys` are those that it is going to
  write. `committed` makes the outcome from its result and the replies of its commit.
  """
  @type plan :: %{
          required(:mode) => Attempt.mode(),
          required(:body) => (reference() -> term()),
          optional(:keys) => [binary()],
          optional(:committed) => (term(), [term()] -> {:ok, term()} | error())
        }

  @typedoc "The error of a rollback is tagged `:returned`."
  @type outcome :: {:ok, term()} | {:returned, {:error, term()}} | error()

  @scripted ~w(EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO FUNCTION SCRIPT)

  @doc "Runs a transaction. Inside another one, a rollback undoes only its own writes."
  @spec run(Scope.site(), plan()) :: outcome()
  def run(site, plan) do
    cond do
      not Scope.transaction?(site) ->
        retry(site, plan, Contention.new(Map.get(plan, :keys, [])))

      plan.mode == :previewed ->
        what = "a transaction whose function takes an argument"
        Attempt.previewed(site, what, fn -> savepoint(site, plan) end)

      true ->
        savepoint(site, plan)
    end
  end

  @doc """
  Reads a key and atomically runs the commands that `decide` derives from the reply, as part of the
  enclosing transaction if there is one.
  """
  @spec update(Scope.site(), command(), decide()) :: term() | error()
  def update(site, read, decide),
    do: with({:ok, result} <- run(site, update_plan(site, read, decide)), do: result)

  @doc "The transaction of `update/3`."
  @spec update_plan(Scope.site(), command(), decide()) :: plan()
  def update_plan(site, [_name, key] = read, decide) do
    outermost? = not Scope.transaction?(site)

    body = fn _level ->
      if unseen_write(site, key), do: refuse_own_write!(key)

      with reply when not is_tuple(reply) <- Scope.run(site, read),
           {result, commands} = decide.(reply),
           :ok <- if(outermost?, do: Attempt.make_strict(site), else: :ok) do
        commands |> Enum.map(&Scope.run(site, &1)) |> Enum.find(result, &match?({:error, _}, &1))
      end
    end

    %{mode: :updating, body: body, keys: [key]}
  end

  @doc "Raises because the result of a call would depend on a queued write of `key`."
  @spec refuse_own_write!(binary()) :: no_return()
  def refuse_own_write!(key) do
    raise ArgumentError,
          "this transaction has already written #{inspect(key)}, and cannot read its own writes"
  end

  @doc "The enclosing transaction's last write of `key`, if its reads do not see that."
  @spec unseen_write(Scope.site(), binary()) :: Attempt.write() | nil
  def unseen_write(site, key) do
    case Attempt.get(site) do
      %{mode: mode} = attempt when mode != :previewed -> Attempt.last_write(attempt, key)
      _none_or_previewed -> nil
    end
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

  defp savepoint(site, plan) do
    earlier = Attempt.get(site)

    try do
      Levels.run(site, if(plan.mode == :updating, do: :update, else: :transaction), plan.body)
    catch
      kind, reason ->
        Attempt.rewind(site, earlier)
        :erlang.raise(kind, reason, __STACKTRACE__)
    else
      {:ok, result} ->
        {:ok, result}

      {:rollback, reason} ->
        Attempt.rewind(site, earlier)
        {:returned, {:error, reason}}
    end
  end

  defp retry(site, plan, contention) do
    levels = Levels.all()
    enclosing = Enum.map(levels, &{&1, Attempt.get(&1)})

    with {:ok, place} <- Scope.place(site, :shared),
         {:conflict, attempt, ran_ms} <- attempt(site, place, plan, contention),
         # A rollback of an enclosing transaction may have rested on what this attempt has read.
         :ok <- Levels.restore(levels),
         # The next attempt repeats its writes to the transactions of other stores.
         :ok <- Enum.each(enclosing, fn {level, earlier} -> Attempt.rewind(level, earlier) end),
         {:ok, contention} <- Contention.after_conflict(contention, attempt, ran_ms) do
      if Deadline.passed?(), do: timed_out(), else: retry(site, plan, contention)
    end
  end

  defp attempt(site, place, plan, contention) do
    with :ok <- Contention.await_turn(place, contention) do
      began_ms = System.monotonic_time(:millisecond)
      Attempt.begin(site, plan.mode, contention.keys)

      outcome =
        try do
          Scope.intercept(site, &Attempt.take(site, place, &1), fn -> savepoint(site, plan) end)
        catch
          kind, reason -> {:raised, kind, reason, __STACKTRACE__}
        end

      attempt = Attempt.finish(site)

      with :conflict <- conclude(site, place, plan, attempt, outcome),
           do: {:conflict, attempt, System.monotonic_time(:millisecond) - began_ms}
    end
  after
    if Session.cached?(place), do: call(place, ["UNWATCH"])
  end

  defp conclude(site, place, plan, %{failure: nil} = attempt, {:ok, result}) do
    with nil <- if(Deadline.passed?(), do: conclude(site, place, plan, attempt, timed_out())),
         {:ok, _place} <- Scope.place(site, :shared),
         :ok <- if(plan.mode == :previewed, do: :ok, else: yield_to_turns(place, attempt)),
         replies when is_list(replies) <- commit(place, Enum.reverse(attempt.queue)) || :conflict,
         nil <- Enum.find(replies, &match?({:error, _message}, &1)) do
      if committed = plan[:committed], do: committed.(result, replies), else: {:ok, result}
    end
  end

  # A function that gives up may have done so because it read a state that never existed, unless
  # each of its previews has checked all earlier reads. Asking the leader also ends the turn there.
  defp conclude(site, place, _plan, attempt, outcome) do
    broken? = Session.cached?(place) and watches(site, place) == :broken

    case {outcome, attempt.failure} do
      {_outcome, :conflict} -> :conflict
      _other when broken? and attempt.lists? -> :conflict
      {{:ok, _result}, failure} -> failure
      _other when broken? and attempt.mode != :previewed -> :conflict
      {{:raised, kind, reason, stack}, _failure} -> :erlang.raise(kind, reason, stack)
      {{:returned, failure}, failure} -> failure
      {{:returned, {:error, %Error{message: text}}}, {:error, text}} -> {:error, text}
      {outcome, _failure} -> outcome
    end
  end

  # Queued writes have had no preview, which would have done this.
  defp yield_to_turns(place, attempt) do
    keys = attempt.keys |> Enum.filter(&is_map_key(attempt.written, &1)) |> Enum.uniq()
    Attempt.watch(place, keys, 0, 0)
  end

  defp timed_out,
    do: {:error, "TIMEOUT the transaction did not commit in time; nothing was written"}

  defp call(place, command), do: place |> Session.call(command) |> elem(0)
end
