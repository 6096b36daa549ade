defmodule FerricStore.HotCacheTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.{HotCache, Server}
  alias FerricStore.Test.Client

  test "what is read again comes from the cache, and after each change from the store" do
    store = start_store(data_dir: :memory)
    options = [store: store, cache: true]
    term = %{name: "Ada", tags: [:admin]}
    :ok = FerricStore.put("term", term, store: store)
    FerricStore.hset("hash", %{"a" => "1"}, store: store)

    for _ <- 1..3 do
      assert FerricStore.fetch("term", options) == {:ok, term}
      assert FerricStore.get("term", options) == :erlang.term_to_binary(term)
      assert FerricStore.hgetall("hash", options) == %{"a" => "1"}
    end

    assert %{hits: 6, misses: 3, entries: 3} = HotCache.figures(store)
    server = start_server(store)
    client = Client.connect(Server.port(server))
    Client.assert_reply(client, ["HSET", "hash", "b", "2"], ":1\r\n")
    Client.assert_reply(client, ["DEL", "term"], ":1\r\n")
    assert FerricStore.hgetall("hash", options) == %{"a" => "1", "b" => "2"}
    assert FerricStore.fetch("term", options) == :error
    assert FerricStore.get("term", options) == nil
    Client.assert_reply(client, ["FLUSHALL"], "+OK\r\n")
    assert FerricStore.hgetall("hash", options) == %{}
  end

  test "what expires is not there any more, a field neither" do
    store = start_store(data_dir: :memory)
    options = [store: store, cache: true]
    expired_at = cache_expiring(store, 50)
    # The cache must follow the clock: no command on these keys runs in between.
    wait_until(fn -> System.os_time(:millisecond) > expired_at end)
    assert FerricStore.get("key", options) == nil
    assert FerricStore.hgetall("hash", options) == %{"b" => "2"}
  end

  # Reads a key and a field while they are alive, which takes a longer TTL on a slower machine. Only
  # the key is cached: a hash with an expiring field never is.
  defp cache_expiring(store, ttl) do
    assert ttl < 120_000, "timed out waiting until the key is cached"
    expires_at = System.os_time(:millisecond) + ttl
    :ok = FerricStore.set("key", "value", pxat: expires_at, store: store)
    FerricStore.hset("hash", %{"a" => 1, "b" => 2}, store: store)
    FerricStore.command!(store, ["HPEXPIREAT", "hash", expires_at, "FIELDS", 1, "a"])
    options = [store: store, cache: true]
    seen = {FerricStore.get("key", options), FerricStore.hgetall("hash", options)}
    hits = HotCache.figures(store).hits
    cached? = FerricStore.get("key", options) != nil and HotCache.figures(store).hits > hits

    if cached? and System.os_time(:millisecond) < expires_at - div(ttl, 2) do
      assert seen == {"value", %{"a" => "1", "b" => "2"}}
      expires_at
    else
      cache_expiring(store, 2 * ttl)
    end
  end

  test "keys with a prefix need no option, and can do without" do
    store = start_store(data_dir: :memory, cache: [prefixes: ["user:"]])
    :ok = FerricStore.mset(%{"user:1" => "Ada", "other" => "x"}, store: store)
    for _ <- 1..3, key <- ["user:1", "other"], do: FerricStore.get(key, store: store)
    FerricStore.get("user:1", store: store, cache: false)
    assert %{hits: 2, misses: 1, entries: 1} = HotCache.figures(store)
  end

  test "it takes no more memory than it may, and keeps what is used" do
    store = start_store(data_dir: :memory, cache: [max_bytes: 200_000])
    options = [store: store, cache: true]
    value = String.duplicate("v", 1_000)
    :ok = FerricStore.mset(for(n <- 1..2_000, do: {"key:#{n}", value}), store: store)
    :ok = FerricStore.set("hot", value, store: store)

    for n <- 1..2_000 do
      FerricStore.get("key:#{n}", options)
      FerricStore.get("hot", options)
      assert HotCache.figures(store).bytes <= 202_000
    end

    # It was read anew only where it was new.
    assert HotCache.figures(store).hits == 1_999
  end

  test "it keeps its bound, and keeps working, when a reader is stopped during a swap" do
    store = start_store(data_dir: :memory, cache: [max_bytes: 100_000])
    {_handle, _owner, %{cache: cache}} = FerricStore.Store.entry(store)
    keys = for n <- 1..2_000, do: "key:#{n}"
    :ok = FerricStore.mset(Enum.map(keys, &{&1, "value"}), store: store)
    read = &FerricStore.get(&1, store: store, cache: true)

    {swapper, monitor} = spawn_monitor(fn -> Process.sleep(:infinity) end)
    :ets.insert(Map.fetch!(cache, :lock), {:holder, swapper})

    wait_until(fn ->
      Enum.each(keys, read)
      HotCache.figures(store).bytes > 49_000
    end)

    assert HotCache.figures(store).bytes <= 50_000
    Process.exit(swapper, :kill)
    assert_receive {:DOWN, ^monitor, :process, _pid, :killed}

    wait_until(fn ->
      Enum.each(keys, read)
      HotCache.figures(store).bytes > 50_000
    end)

    assert %{bytes: bytes, entries: entries} = HotCache.figures(store)
    assert bytes <= 100_000 and entries <= div(100_000, 120)
  end

  # The value of a register only ever grows. Whoever has seen a number, or has been told that it was written, must never
  # see a smaller one, however it is read.
  test "nobody reads what was there before something that is known" do
    store = start_store(data_dir: :memory)
    server = start_server(store)
    # A missing key is never cached, so readers that ran before the writers would have no hits.
    :ok = FerricStore.mset(for(n <- 1..4, do: {"register:#{n}", 0}), store: store)
    known = :atomics.new(4, [])
    options = [store: store, cache: true]
    seed = ExUnit.configuration()[:seed]

    write = fn writer, register ->
      name = "register:#{register}"

      case rem(writer, 3) do
        0 -> FerricStore.incr(name, store: store)
        1 -> FerricStore.eval("return redis.call('INCR', KEYS[1])", [name], [], store: store)
        2 -> FerricStore.transaction(fn -> FerricStore.incr(name, store: store) end, store: store)
      end
    end

    writers =
      for writer <- 1..3 do
        Task.async(fn ->
          :rand.seed(:exsss, seed + writer)

          for _ <- 1..1_500 do
            register = :rand.uniform(4)
            result = write.(writer, register)
            if is_integer(result), do: raise_to(known, register, result)
            if :rand.uniform(3) == 1, do: Process.sleep(:rand.uniform(2) - 1)
          end
        end)
      end

    client =
      Task.async(fn ->
        socket = Client.connect(Server.port(server))

        for n <- 1..300 do
          register = rem(n, 4) + 1
          :ok = :gen_tcp.send(socket, Client.encode(["INCR", "register:#{register}"]))
          ":" <> number = Client.read_line(socket)
          raise_to(known, register, String.to_integer(number))
        end
      end)

    readers =
      for reader <- 1..3 do
        Task.async(fn ->
          :rand.seed(:exsss, seed + 100 + reader)

          for _ <- 1..10_000 do
            register = :rand.uniform(4)
            least = :atomics.get(known, register)
            options = if :rand.uniform(4) == 1, do: [store: store], else: options
            seen = String.to_integer(FerricStore.get("register:#{register}", options))
            assert seen >= least, "seed #{seed}: #{seen} after #{least}"
            raise_to(known, register, seen)
          end
        end)
      end

    await_many(writers ++ [client | readers])
    assert HotCache.figures(store).hits > 1_000
  end

  defp raise_to(known, register, number) do
    seen = :atomics.get(known, register)

    if number > seen and :atomics.compare_exchange(known, register, seen, number) != :ok,
      do: raise_to(known, register, number)
  end
end
