defmodule FerricStore.Test.RandomTransactions do
  @moduledoc """
  Runs random commands as transactions in database 1, and one by one in database 2. Returns the first
  difference in a reply or in the data, or else how many transactions ended in which way. Between its
  commands, a transaction runs others and rolls them back.
  """

  @reads %{
    "s" => ~w(GET),
    "n" => ~w(GET),
    "l" => ~w(LRANGE 0 -1),
    "h" => ~w(HGETALL),
    "t" => ~w(SORT_RO ALPHA),
    "z" => ~w(ZRANGE 0 -1 WITHSCORES),
    "x" => ~w(XRANGE - +)
  }

  @infallible ~w(DEL MSET COPY FLUSHDB)

  def compare(store, seed, count) do
    :rand.seed(:exsss, seed)
    for db <- 1..2, do: :ok = FerricStore.flushdb(store: store, db: db)
    Enum.frequencies(for number <- 1..count, do: compare_one(store, number))
  catch
    {:difference, _commands, _seen, _expected} = difference -> difference
  end

  defp compare_one(store, number) do
    commands = for step <- 1..Enum.random(1..16), do: command(number * 100 + step)
    ending = Enum.random([:commit, :commit, :commit, :rollback, :raise])
    alone = [store: store, db: 2]

    saved =
      for key <- keys(), do: {key, FerricStore.command(["DUMP", key], alone), ttl(key, alone)}

    expected = until_error(commands, alone)
    error = Enum.find(expected, &match?({:error, _}, &1))
    if error || ending != :commit, do: restore(saved, alone)

    outcome = transact(commands, ending, store: store, db: 1)
    seen = {Process.delete(:replies), outcome, contents(store: store, db: 1)}
    outcome = if ending == :commit, do: error || {:ok, :commit}, else: {:error, ending}
    expected = {expected, outcome, contents(alone)}
    if seen != expected, do: throw({:difference, commands, seen, expected})
    if error, do: :error, else: ending
  end

  defp transact(commands, ending, options) do
    body = fn tx ->
      Process.put(:replies, until_error(commands, [store: tx], fn -> undo_some(tx) end))
      if ending == :raise, do: raise("no")
      if ending == :rollback, do: {:error, :rollback}, else: :commit
    end

    FerricStore.transaction(body, options)
  rescue
    RuntimeError -> {:error, :raise}
  end

  defp until_error(commands, options, between \\ fn -> nil end)
  defp until_error([], _options, _between), do: []

  defp until_error([command | rest], options, between) do
    between.()

    case FerricStore.command(command, options) do
      {:error, _message} = error -> [error]
      reply -> [reply | until_error(rest, options, between)]
    end
  end

  # A script's protected call keeps an error from failing the enclosing transaction.
  defp undo_some(tx) do
    commands = for _ <- 1..Enum.random(0..3)//1, do: command(Enum.random(1..9_000_000))
    script = "redis.pcall(unpack(ARGV)) return 1"
    protected = &if(hd(&1) in @infallible, do: &1, else: ["EVAL", script, 0 | &1])

    undone = fn tx ->
      {:error, Enum.each(commands, &FerricStore.command!(protected.(&1), store: tx))}
    end

    {:error, :ok} = FerricStore.transaction(undone, store: tx)
  end

  defp restore(saved, options) do
    :ok = FerricStore.flushdb(options)

    for {key, dump, ttl} <- saved,
        dump != nil,
        do: :ok = FerricStore.command(["RESTORE", key, max(ttl, 0), dump, "ABSTTL"], options)
  end

  defp contents(options),
    do: for(key <- keys(), do: {key, FerricStore.command(read(key), options), ttl(key, options)})

  defp ttl(key, options), do: FerricStore.command(["PEXPIRETIME", key], options)
  defp keys, do: for(type <- Map.keys(@reads), number <- 1..2, do: "#{type}#{number}")
  defp read(key), do: List.insert_at(@reads[String.first(key)], 1, key)

  defp command(id) do
    type = Enum.random(Map.keys(@reads))
    [key, other] = for _ <- 1..2, do: "#{type}#{Enum.random(1..2)}"
    # Long values make objects, which are changed by deltas.
    value = fn -> String.duplicate("#{Enum.random(1..30)}", Enum.random([1, 1, 400])) end

    case Enum.random(1..40) do
      1 -> Enum.random([["INCR", Enum.random(~w(l1 h1))], ["FLUSHDB"], ["RENAME", key, other]])
      2 -> ["DEL", key]
      3 -> ["DBSIZE"]
      4 -> ["COPY", type <> "1", type <> "2", "REPLACE"]
      5 -> ["PEXPIREAT", key, 9_000_000_000_000 + id]
      6 -> ["EVAL", "redis.call('RPUSH', 'l1', 7) return redis.call('EXISTS', KEYS[1])", 1, key]
      number when number < 14 -> read(key)
      _write -> Enum.random(writes(type, {key, other}, value, id))
    end
  end

  defp writes("s", {key, _other}, value, _id) do
    [["SET", key, value.(), "GET"], ["SETNX", key, value.()], ["APPEND", key, value.()]] ++
      [["SETRANGE", key, 9000, value.()], ["GETDEL", key]]
  end

  defp writes("n", {key, other}, _value, id), do: [["INCR", key], ["MSET", key, id, other, 1]]

  defp writes("l", {key, other}, value, _id) do
    [["RPUSH", key | for(_ <- 1..9, do: value.())], ["LPOP", key, 2], ["LREM", key, 1, value.()]] ++
      [["LMOVE", key, other, "LEFT", "RIGHT"], ["LTRIM", key, 1, 60]]
  end

  defp writes("h", {key, _other}, value, _id),
    do: [["HSET", key, value.(), value.()], ["HDEL", key, value.()], ["HINCRBY", key, "n", 2]]

  defp writes("t", {key, other}, value, _id) do
    [["SADD", key, value.(), value.()], ["SMOVE", key, other, value.()], ["SREM", key, value.()]] ++
      [["SUNIONSTORE", key, key, other]]
  end

  defp writes("z", {key, _other}, value, id),
    do: [["ZADD", key, id, value.()], ["ZINCRBY", key, 0.5, value.()], ["ZPOPMIN", key]]

  defp writes("x", {key, _other}, value, id),
    do: [["XADD", key, "#{id}-*", "f", value.()], ["XTRIM", key, "MAXLEN", 8]]
end
