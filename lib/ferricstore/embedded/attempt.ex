defmodule FerricStore.Embedded.Attempt do
  @moduledoc """
  One run of a transaction's function: what it has read and written so far, and what becomes of its
  next command.

  Writes always wait for the commit. In the mode `:previewed`, the store says at once what each
  command replies after the earlier ones (native/executor/src/execution/preview.rs). In the mode
  `:queued`, writes return `:queued`, and reads do not see them.
  """

  alias FerricStore.Embedded.{CommandKind, Scope, Session}
  alias FerricStore.Error.Table
  alias FerricStore.{Native, Transaction}

  @type mode :: :previewed | :queued
  @type command :: [binary(), ...]
  @type error :: {:error, String.t()}

  @typedoc """
  `queue` has the commands for the commit and the remembered terms, last first, and `writes` counts
  those that the store has previewed. After a `failure`, the attempt cannot commit.
  """
  @type t :: %{
          id: reference(),
          mode: mode(),
          queue: [command() | {binary(), term()}],
          writes: non_neg_integer(),
          keys: [binary()],
          failure: error() | :conflict | nil
        }

  @doc "Begins an attempt that watches `keys` already."
  @spec begin(Scope.site(), mode(), [binary()]) :: :ok
  def begin(site, mode, keys) do
    attempt = %{id: make_ref(), mode: mode, queue: [], writes: 0, keys: keys, failure: nil}
    Process.put(key(site), attempt)
    :ok
  end

  @doc "Returns the calling process's attempt at a site, if it has one."
  @spec get(Scope.site() | Transaction.t()) :: t() | nil
  def get(site), do: Process.get(key(site))

  @doc "Ends the attempt, and returns it."
  @spec finish(Scope.site()) :: t()
  def finish(site), do: Process.delete(key(site))

  @doc "Discards the writes since `get/1` has returned `earlier`."
  @spec rewind(Scope.site(), t()) :: :ok
  def rewind(site, earlier),
    do: change(site, &%{&1 | queue: earlier.queue, writes: earlier.writes})

  @doc "Returns the value that stands for the attempt."
  @spec transaction(Scope.site()) :: Transaction.t()
  def transaction(site) do
    case get(site) do
      %{mode: :previewed, id: id} ->
        %Transaction{store: site.store, db: site.db, id: id}

      _queued ->
        raise ArgumentError,
              "a transaction whose function takes an argument cannot be nested in an update, or " <>
                "in a transaction whose function takes none"
    end
  end

  @doc "Raises unless this is the calling process's current attempt."
  @spec check_open!(Transaction.t()) :: :ok
  def check_open!(%Transaction{id: id} = transaction) do
    unless match?(%{id: ^id}, get(transaction)),
      do: raise(ArgumentError, "the transaction has ended, or belongs to another process")

    :ok
  end

  @doc "Adds a command to the commit, or records the term that the last one stores at a key."
  @spec enqueue(Scope.site(), command() | {binary(), term()}) :: :queued
  def enqueue(site, entry) do
    change(site, &%{&1 | queue: [entry | &1.queue]})
    :queued
  end

  @doc """
  Watches keys once it is this session's turn on them. It claims a turn of `claim_ms`, or with 0 only
  if other transactions have claimed one. During an exclusive turn, all writes of the keys wait.
  """
  @spec watch(Session.place(), [binary()], non_neg_integer(), boolean()) :: :ok | error()
  def watch(_place, [], _claim_ms, _exclusive?), do: :ok

  def watch(place, keys, claim_ms, exclusive?) do
    turn = [Integer.to_string(claim_ms), if(exclusive?, do: "1", else: "0")]

    # A leader of release 0.4 or earlier has no turns.
    with {:error, "ERR unknown command" <> _} <-
           call(place, ["FERRICSTORE.WATCH" | keys] ++ turn),
         do: call(place, ["WATCH" | keys])
  end

  @doc "Takes a command of the transaction's function, and returns its reply."
  @spec take(Scope.site(), Session.place(), command()) :: term()
  def take(site, place, command) do
    attempt = get(site)

    case {attempt.failure || CommandKind.of(place, command), attempt.mode} do
      {:conflict, _mode} -> restart(site)
      {{:error, _message} = error, _mode} -> fail(site, error)
      {:query, :previewed} -> fail(site, Scope.reply(place, command))
      {kind, :previewed} -> preview(site, place, command, kind)
      {kind, :queued} -> read_or_queue(site, place, command, kind)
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
    note_keys(site, command)
    %{keys: keys, writes: writes} = get(site)
    request = ["FERRICSTORE.PREVIEW", List.first(keys, ""), Integer.to_string(writes) | command]

    case Scope.reply(place, request) do
      [reply, writes] ->
        change(site, &%{&1 | writes: writes})
        if kind != :read, do: enqueue(site, command)
        # Only a key may choose the transaction's group.
        if keys == [] and writes == 0, do: call(place, ["UNWATCH"])
        fail(site, reply)

      nil ->
        restart(site)

      {:error, "ERR unknown command 'FERRICSTORE.PREVIEW'" <> _} ->
        fail(
          site,
          {:error, "ERR this form of transaction needs a leader of release 0.5 or later"}
        )

      # A preview has no effect, so its outcome is never in doubt.
      error ->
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
            fail(site, error)
        end
    end
  end

  # The function must not go on with what it has read, which may be a state that never existed.
  @spec restart(Scope.site()) :: no_return()
  defp restart(site) do
    change(site, &%{&1 | failure: :conflict})
    throw({__MODULE__, :conflict})
  end

  defp read_or_queue(site, _place, command, :write), do: enqueue(site, command)

  defp read_or_queue(site, place, command, :script),
    do: with(:ok <- fail(site, check_script(place, command)), do: enqueue(site, command))

  defp read_or_queue(site, place, command, :read) do
    with :ok <- fail(site, watch(place, note_keys(site, command), 0, false)),
         do: read_or_queue(site, place, command, :query)
  end

  defp read_or_queue(site, place, command, :query) do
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

  defp note_keys(site, command) do
    keys = Native.command_keys(command)
    change(site, &%{&1 | keys: keys ++ &1.keys})
    keys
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
