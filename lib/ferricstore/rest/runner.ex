defmodule FerricStore.REST.Runner do
  @moduledoc """
  Runs the commands of a request, and writes their replies as JSON: `{"result": …}` or `{"error": "…"}` for each. With `encoded?` texts
  are in base64. Nothing is returned before the log is as durable as the store promises.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.Native
  alias FerricStore.REST.{Client, JSON, Overhead, Results}

  @type outcome :: {:ok, iodata()} | {:error, String.t()}

  # Bytes of replies after which a pipeline runs no more commands. The session of an HTTP client
  # has the same limit for transactions.
  @max_reply_bytes 256 * 1024 * 1024

  # Common writes whose replies take a few bytes, unless they have the option GET.
  @short_writes ~w(SET SETEX PSETEX SETNX MSET MSETNX APPEND INCR INCRBY DECR DECRBY DEL UNLINK EXPIRE
                   PEXPIRE EXPIREAT PEXPIREAT PERSIST HSET HMSET HSETNX HINCRBY HDEL LPUSH RPUSH LTRIM
                   SADD SREM ZADD ZINCRBY ZREM XADD XACK SETBIT PFADD GEOADD JSON.SET PUBLISH)
  @max_batch_arguments 4096

  @out_of_memory "OOM not run: the replies before it fill the memory budget; " <>
                   "send a shorter pipeline, or raise FERRICSTORE_MAX_MEMORY"

  # They would change the session for the next request, which behind a proxy may be somebody else's, or have it wait for messages.
  @refused ~w(AUTH HELLO QUIT RESET SELECT MULTI EXEC DISCARD WATCH UNWATCH SUBSCRIBE PSUBSCRIBE SSUBSCRIBE MONITOR SHUTDOWN FERRICSTORE.REPLAY)
  @refused_of_client ~w(REPLY TRACKING CACHING NO-TOUCH)

  @doc "One command."
  @spec one(Session.place(), Native.command(), boolean()) :: outcome()
  def one(place, words, encoded?) do
    with :ok <- admit(words), do: Results.one(place, reply(place, words), encoded?)
  end

  @doc "`Session.reply/2`, unless memory has no room for the reply."
  @spec reply(Session.place(), Native.command()) :: term()
  def reply(place, words), do: place |> call(words) |> Session.confirm(place, words)

  @doc """
  The same for `Session.call/2`. A read is refused once its reply is known to be long. Another
  command is refused before it runs, because its reply may be the only copy of what it has removed.
  """
  @spec call(Session.place(), Native.command()) :: {term(), Native.wait()}
  def call(place, words) do
    if Overhead.room?() or short_write?(words) or repeatable?(words) do
      {reply, wait} = Session.call(place, words)
      {Overhead.admit_reply(reply, fn -> repeatable?(words) end), wait}
    else
      {Overhead.refuse(), 0}
    end
  end

  # Reading from a search cursor changes no data, but advances the cursor.
  defp repeatable?([name | _] = words),
    do: not Native.may_write(words) and upper(name) != "FT.CURSOR"

  defp repeatable?(_json), do: false

  @doc "An enumerable of `t:FerricStore.REST.JSON.command/0`, which wait for the disk together."
  @spec pipeline(Session.place(), Enumerable.t(), boolean()) :: outcome()
  def pipeline(place, commands, encoded?) do
    commands
    |> Stream.chunk_while({[], 0}, &gather/2, &{:cont, Enum.reverse(elem(&1, 0)), {[], 0}})
    |> run_batches(place, encoded?, fn
      [words], _index -> in_list(call(place, words))
      batch, _index -> Session.call_ahead(place, batch)
    end)
  end

  @doc "The same with a function that is given each command and its index, and calls it."
  @spec pipeline(Session.place(), Enumerable.t(), boolean(), caller) :: outcome()
        when caller: (Native.command(), non_neg_integer() -> {term(), Native.wait()})
  def pipeline(place, commands, encoded?, caller) do
    commands
    |> Stream.map(&[&1])
    |> run_batches(place, encoded?, fn [words], index -> in_list(caller.(words, index)) end)
  end

  defp in_list({reply, wait}), do: {[reply], wait}

  # A batch may travel to a leader as a whole. So that a long reply can still stop the pipeline, any
  # command that may have one is a batch of its own. `room` counts arguments.
  defp gather(command, {batch, room}) do
    cond do
      not short_write?(command) -> {:cont, Enum.reverse(batch), {[command], 0}}
      length(command) <= room -> {:cont, {[command | batch], room - length(command)}}
      true -> {:cont, Enum.reverse(batch), {[command], @max_batch_arguments - length(command)}}
    end
  end

  defp short_write?([name | rest]),
    do:
      upper(name) in @short_writes and
        not Enum.any?(Enum.drop(rest, 2), &(byte_size(&1) == 3 and upper(&1) == "GET"))

  defp short_write?(_other), do: false

  defp run_batch([], _caller, state), do: state

  defp run_batch([command | _] = batch, caller, {results, position, stopped}) do
    {replies, wait} =
      case stopped || admit(command) do
        :ok -> caller.(batch)
        error -> {[error], 0}
      end

    if stopped == {:error, @out_of_memory}, do: Client.count_refusal()
    results = Enum.reduce(replies, results, &Results.add(&2, &1))
    stopped = stopped || stop(command, hd(replies), results)
    state = {results, Session.later(position, wait), stopped}
    run_batch(Enum.drop(batch, length(replies)), caller, state)
  end

  defp run_batches(batches, place, encoded?, caller) do
    {results, position, _stopped} =
      batches
      |> Stream.with_index()
      |> Enum.reduce({Results.new(place, encoded?), 0, nil}, fn {batch, index}, state ->
        run_batch(batch, &caller.(&1, index), state)
      end)

    json = Results.finish(results)

    with :ok <- if(position == 0, do: :ok, else: Session.await_durable(place, position)),
         do: {:ok, json}
  end

  @doc "The same as a transaction. It begins with `first`, whose replies are left out."
  @spec transaction(Session.place(), Enumerable.t(), boolean(), [[binary()]]) :: outcome()
  def transaction(place, commands, encoded?, first \\ []) do
    with :ok <- commands |> Stream.map(&admit/1) |> Enum.find(:ok, &(&1 != :ok)),
         replies when is_list(replies) <- together(place, Stream.concat(first, commands)),
         replies = Enum.drop(replies, length(first)),
         do: {:ok, Results.all(place, replies, encoded?)}
  end

  @doc "Whether a command may wait for other clients."
  @spec may_block?(JSON.command()) :: boolean()
  def may_block?([name | _]), do: Native.may_block(name)
  def may_block?({:json, first_two, _json}), do: may_block?(first_two)
  def may_block?(_empty_or_error), do: false

  @doc "The replies of a transaction, the first refusal of one of its commands, or `nil` if a watched key has changed."
  @spec together(Session.place(), Enumerable.t()) :: [term()] | {:error, String.t()} | nil
  def together(place, commands) do
    outcome =
      with true <- Overhead.room?() or Enum.all?(commands, &short_write?/1) || Overhead.refuse(),
           :ok <- Session.reply(place, ["MULTI"]),
           nil <-
             commands
             |> Stream.map(&Session.reply(place, &1))
             |> Enum.find(&match?({:error, _}, &1)),
           {replies, wait} = Session.call(place, ["EXEC"]),
           replies = Overhead.admit_reply(replies, fn -> false end),
           do: Session.confirm({replies, wait}, place, ["EXEC"])

    # DISCARD may be refused as well, and the next request must not find a transaction open.
    if match?({:error, _message}, outcome), do: Client.close()
    outcome
  end

  # The error for the rest of a pipeline, if it must not run.
  defp stop(_command, _reply, %{bytes: bytes}) when bytes > @max_reply_bytes,
    do: {:error, "ERR not run: the replies before it are too large"}

  defp stop([_select, database], {:error, "ERR SELECT is not" <> _}, _) when database != "0",
    do: {:error, "ERR not run: it is meant for another database, and HTTP has only database 0"}

  defp stop(_command, _reply, %{fits?: false}), do: {:error, @out_of_memory}
  defp stop(_command, reply, _results), do: if(Overhead.refusal?(reply), do: reply)

  @doc "Refuses what cannot be run over HTTP."
  @spec admit(JSON.command()) :: :ok | {:error, String.t()}
  def admit({:error, message}), do: {:error, message}
  def admit({:json, first_two, _json}), do: admit(first_two)
  def admit([]), do: {:error, "ERR the command is empty"}

  def admit([name | rest]) do
    name = upper(name)

    subcommand = if name in ["CLIENT", "FERRICSTORE.GROUP"], do: upper(List.first(rest, ""))

    cond do
      name in @refused or (name == "CLIENT" and subcommand in @refused_of_client) ->
        {:error, "ERR #{name} is not supported over HTTP"}

      name == "FERRICSTORE.GROUP" and subcommand == "USE" ->
        {:error, "ERR #{name} USE is not supported over HTTP; use a Redis client"}

      true ->
        :ok
    end
  end

  defp upper(word) when byte_size(word) <= 18, do: String.upcase(word, :ascii)
  defp upper(word), do: word
end
