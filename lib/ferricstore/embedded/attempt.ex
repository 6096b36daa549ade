defmodule FerricStore.Embedded.Attempt do
  @moduledoc """
  One run of a transaction's function: what it has read and written so far, and what becomes of its
  next command.

  Writes always wait for the commit. The mode decides what the function sees until then:

    * `:previewed` - the store says at once what each command replies after the earlier ones
      (native/executor/src/execution/preview.rs), and any error fails the attempt
    * `:queued` - writes return `:queued`, and reads do not see them
    * `:updating` - the same for the function of an update, whose writes must not conflict. They are
      previewed only when a nested transaction has to see them
  """

  alias FerricStore.Embedded.{CommandKind, Levels, Scope, Session}
  alias FerricStore.Error.Table
  alias FerricStore.{Native, Transaction}

  @type mode :: :previewed | :updating | :queued
  @type command :: [binary(), ...]
  @type error :: {:error, String.t()}

  @typedoc "The step that has last written a key, or the term that it is known to store."
  @type write :: pos_integer() | {:ok, term()}

  @typedoc """
  `queue` has the commands for the commit, last first. `writes` counts those that the store has
  previewed, and `unseen` the last ones that it has not been shown. `flushed` is the last step that has
  written all keys. `lists?` is set by a read of keys that it does not name. After a `failure`, the
  attempt cannot commit.
  """
  @type t :: %{
          id: reference(),
          mode: mode(),
          steps: non_neg_integer(),
          queue: [command()],
          writes: non_neg_integer(),
          unseen: non_neg_integer(),
          written: %{binary() => write()},
          flushed: pos_integer() | nil,
          keys: [binary()],
          lists?: boolean(),
          failure: error() | :conflict | nil
        }

  # Reads that may use other keys than they name.
  @indirect ~w(EVAL_RO EVALSHA_RO FCALL_RO SORT_RO)

  @doc "Begins an attempt that watches `keys` already."
  @spec begin(Scope.site(), mode(), [binary()]) :: :ok
  def begin(site, mode, keys) do
    writes = %{queue: [], writes: 0, unseen: 0, written: %{}, flushed: nil}
    attempt = %{id: make_ref(), mode: mode, steps: 0, keys: keys, lists?: false, failure: nil}
    Process.put(key(site), Map.merge(attempt, writes))
    :ok
  end

  @doc "Returns the calling process's attempt at a site, if it has one."
  @spec get(Scope.site() | Transaction.t() | Levels.t()) :: t() | nil
  def get(site), do: Process.get(key(site))

  @doc "Ends the attempt, and returns it."
  @spec finish(Scope.site()) :: t()
  def finish(site), do: Process.delete(key(site))

  @doc "Discards the writes since `get/1` has returned `earlier`."
  @spec rewind(Scope.site() | Levels.t(), t()) :: :ok
  def rewind(site, earlier),
    do: change(site, &Map.merge(&1, Map.take(earlier, ~w(queue writes unseen written flushed)a)))

  @doc "Runs `fun` in the mode `:previewed`. Raises if writes are queued, and says that `what` cannot be."
  @spec previewed(Scope.site(), String.t(), (() -> result)) :: result when result: term()
  def previewed(site, what, fun) do
    %{mode: mode} = get(site)

    if mode == :queued do
      raise ArgumentError,
            "#{what} cannot be used inside a transaction whose function takes no argument"
    end

    try do
      change(site, &%{&1 | mode: :previewed})
      preview_unseen(site)
      fun.()
    after
      change(site, &%{&1 | mode: mode})
    end
  end

  defp preview_unseen(site) do
    %{queue: queue, unseen: count} = get(site)

    with true <- count > 0, {:ok, place} <- fail(site, Scope.place(site, :shared)) do
      {unseen, seen} = Enum.split(queue, count)
      change(site, &%{&1 | queue: seen, unseen: 0})
      for command <- Enum.reverse(unseen), do: take(site, place, command)
    end
  end

  @doc "Makes the commit write nothing if one of the writes without a preview fails."
  @spec make_strict(Scope.site()) :: :ok | error()
  def make_strict(site) do
    with %{unseen: count, keys: keys, failure: nil} when count > 0 <- get(site),
         {:ok, place} <- fail(site, Scope.place(site, :shared)) do
      case call(place, ["FERRICSTORE.PREVIEW", List.first(keys, ""), "0", "STRICT"]) do
        # A leader of release 0.5 or earlier applies the other writes, as it always has.
        {:error, "ERR unknown command" <> _} -> :ok
        {:error, _message} = error -> refused(site, error)
        :ok -> :ok
      end
    else
      %{} -> :ok
      error -> error
    end
  end

  @doc "Returns the value that stands for a level of the attempt."
  @spec transaction(Scope.site(), reference()) :: Transaction.t()
  def transaction(site, level),
    do: %Transaction{store: site.store, db: site.db, id: get(site).id, level: level}

  @doc "Whether this is the calling process's current attempt."
  @spec open?(Transaction.t()) :: boolean()
  def open?(%Transaction{id: id} = transaction), do: match?(%{id: ^id}, get(transaction))

  @doc "Raises unless `open?/1`."
  @spec check_open!(Transaction.t()) :: :ok
  def check_open!(transaction) do
    unless open?(transaction),
      do: raise(ArgumentError, "the transaction has ended, or belongs to another process")

    :ok
  end

  @doc "Adds a command to the commit, without a preview."
  @spec enqueue(Scope.site(), command()) :: :queued
  def enqueue(site, [name | _arguments] = command) do
    change(site, fn attempt ->
      attempt = %{attempt | queue: [command | attempt.queue]}

      if String.upcase(name, :ascii) in ~w(FLUSHDB FLUSHALL SWAPDB) do
        %{attempt | written: %{}, flushed: attempt.steps}
      else
        written = Map.new(Native.command_keys(command), &{&1, attempt.steps})
        %{attempt | written: Map.merge(attempt.written, written)}
      end
    end)

    :queued
  end

  @doc "Records the term that the last write stores at a key."
  @spec remember(Scope.site(), binary(), term()) :: :ok
  def remember(site, key, term),
    do: change(site, &%{&1 | written: Map.put(&1.written, key, {:ok, term})})

  @doc "The attempt's last write that may have changed a key."
  @spec last_write(t(), binary()) :: write() | nil
  def last_write(attempt, key), do: Map.get(attempt.written, key, attempt.flushed)

  @doc "Counts keys as used. The first of them chooses the attempt's group."
  @spec note_keys(Scope.site(), [binary()]) :: :ok
  def note_keys(site, keys), do: change(site, &%{&1 | keys: keys ++ &1.keys})

  @doc """
  Watches keys once it is this session's turn on them. It claims a turn of `claim_ms`, or with 0 only
  if other transactions have claimed one. See `FERRICSTORE.WATCH` for `exclusive`.
  """
  @spec watch(Session.place(), [binary()], non_neg_integer(), 0..2) :: :ok | error()
  def watch(_place, [], _claim_ms, _exclusive), do: :ok

  def watch(place, keys, claim_ms, exclusive) do
    turn = [Integer.to_string(claim_ms), Integer.to_string(exclusive)]

    # A leader of release 0.4 or earlier has no turns.
    with {:error, "ERR unknown command" <> _} <-
           call(place, ["FERRICSTORE.WATCH" | keys] ++ turn),
         do: call(place, ["WATCH" | keys])
  end

  @doc "Takes a command of the transaction's function, and returns its reply."
  @spec take(Scope.site(), Session.place(), command()) :: term()
  def take(site, place, command) do
    change(site, &%{&1 | steps: &1.steps + 1})
    attempt = get(site)

    case {attempt.failure || CommandKind.of(place, command), attempt.mode} do
      {:conflict, _mode} ->
        restart(site)

      {{:error, _message} = error, _mode} ->
        fail(site, error)

      {:query, :previewed} ->
        fail(site, Scope.reply(place, command))

      {:query, _mode} ->
        query(site, place, command)

      {kind, :previewed} ->
        settle(site, command, kind, preview(site, place, command, kind))

      {kind, _mode} ->
        read_or_queue(site, place, command, kind)
    end
  end

  @doc "Returns an error if the store has scripting turned off."
  @spec check_scripting(Session.place()) :: :ok | error()
  def check_scripting(place) do
    case call(place, ["EVAL", "return 1", "0"]) do
      {:error, "TIMEOUT" <> _} = error -> error
      reply -> if Table.name(reply) == :scripting_off, do: reply, else: :ok
    end
  end

  defp preview(site, place, command, kind) do
    named = Native.command_keys(command)
    note_keys(site, named)
    %{keys: keys, writes: writes} = get(site)
    request = ["FERRICSTORE.PREVIEW", List.first(keys, ""), Integer.to_string(writes) | command]
    outcome = Scope.reply(place, request)

    with [_reply, writes] <- outcome do
      lists? = kind == :read and unnamed_keys?(command, named)
      change(site, &%{&1 | writes: writes, lists?: &1.lists? or lists?})
    end

    # Only a key may choose the transaction's group.
    with %{keys: [], writes: 0, lists?: lists?} <- get(site),
         true <- Session.cached?(place) and (not lists? or Scope.sharded?(site)),
         do: call(place, ["UNWATCH"])

    outcome
  end

  defp unnamed_keys?([name | _arguments], named),
    do: named == [] or String.upcase(name, :ascii) in @indirect

  defp settle(site, command, kind, [reply, _writes]) do
    if kind != :read, do: enqueue(site, command)
    fail(site, reply)
  end

  defp settle(site, _command, _kind, nil), do: restart(site)
  defp settle(site, _command, _kind, error), do: refused(site, error)

  # A preview has no effect, so its outcome is never in doubt.
  defp refused(site, error) do
    case Table.name(error) do
      name when name in [:leader_changed, :deposed] ->
        restart(site)

      :stopped_in_doubt ->
        fail(site, Session.stopped())

      :sync_timeout ->
        fail(site, Table.error(:command_timeout))

      :log_failed ->
        fail(site, {:error, "MISCONF the reply depends on a write that cannot be synced"})

      _other ->
        fail(site, explain(error))
    end
  end

  defp explain({:error, "ERR unknown command 'FERRICSTORE.PREVIEW'" <> _}),
    do: {:error, "ERR this form of transaction needs a leader of release 0.5 or later"}

  defp explain({:error, "ERR 'once' cannot be part of" <> _ = message}),
    do: {:error, message <> "; once: in a transaction needs a leader of release 0.6 or later"}

  defp explain(error), do: error

  # The function must not go on with what it has read, which may be a state that never existed.
  @spec restart(Scope.site()) :: no_return()
  defp restart(site) do
    change(site, &%{&1 | failure: :conflict})
    throw({__MODULE__, :conflict})
  end

  defp read_or_queue(site, _place, command, :write), do: enqueue_unseen(site, command)

  defp read_or_queue(site, place, command, :script),
    do: with(:ok <- fail(site, check_script(place, command)), do: enqueue_unseen(site, command))

  # Only a preview makes the commit validate keys that a read does not name.
  defp read_or_queue(site, place, command, :read) do
    case unnamed_keys?(command, Native.command_keys(command)) and
           preview(site, place, command, :read) do
      [reply, _writes] -> reply
      {:error, "TIMEOUT" <> _} = error -> refused(site, error)
      _named_or_refused -> read(site, place, command)
    end
  end

  defp enqueue_unseen(site, command) do
    change(site, &%{&1 | unseen: &1.unseen + 1})
    enqueue(site, command)
  end

  defp read(site, place, command) do
    keys = Native.command_keys(command)
    note_keys(site, keys)

    with :ok <- if(keys == [], do: :ok, else: fail(site, call(place, ["WATCH" | keys]))),
         do: query(site, place, command)
  end

  defp query(site, place, command) do
    with {:error, "TIMEOUT" <> _} = error <- Scope.reply(place, command), do: fail(site, error)
  end

  # EXEC applies the other commands even if one fails, so what is bound to fail is found first.
  defp check_script(place, [name | rest]) do
    case {check_scripting(place), String.upcase(name, :ascii), rest} do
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

  defp fail(site, reply) do
    if match?({:error, _message}, reply), do: change(site, &%{&1 | failure: reply})
    reply
  end

  defp change(site, fun) do
    Process.put(key(site), fun.(get(site)))
    :ok
  end

  defp key(site), do: {__MODULE__, site.store, site.db}
  defp call(place, command), do: place |> Session.call(command) |> elem(0)
end
