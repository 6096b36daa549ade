defmodule FerricStore.EmbeddedTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Embedded.{Deadline, Session}

  setup do
    %{store: start_store()}
  end

  test "many processes count without losing one", %{store: store} do
    1..20
    |> Task.async_stream(fn _n -> for _k <- 1..50, do: FerricStore.incr("n", store: store) end,
      timeout: max_wait()
    )
    |> Stream.run()

    assert FerricStore.get("n", store: store) == "1000"
  end

  test "databases of one process do not mix", %{store: store} do
    for db <- 0..15, do: :ok = FerricStore.set("db", db, store: store, db: db)

    for db <- 0..15,
        do: assert(FerricStore.get("db", store: store, db: db) == Integer.to_string(db))
  end

  test "a database that does not exist is an error of the caller", %{store: store} do
    assert_raise ArgumentError, ~r/db: 16/, fn -> FerricStore.get("a", store: store, db: 16) end
  end

  test "an option that does not exist is an error of the caller", %{store: store} do
    assert_raise ArgumentError, ~r/:exp/, fn -> FerricStore.set("a", 1, exp: 10, store: store) end
    assert_raise ArgumentError, ~r/:database/, fn -> FerricStore.get("a", database: 1) end
  end

  for command <- ~w(SELECT select AUTH HELLO RESET QUIT) do
    test "#{command} is refused, for a session outlives the call", %{store: store} do
      assert {:error, "ERR " <> message} =
               FerricStore.command([unquote(command), "1"], store: store)

      assert message =~ "db:"
    end
  end

  test "errors come as the engine words them", %{store: store} do
    assert {:error, "ERR unknown command" <> _rest} =
             FerricStore.command(["NOSUCH"], store: store)

    assert {:error, "ERR syntax error"} =
             FerricStore.set("a", 1, nx: true, xx: true, store: store)

    assert {:error, "ERR wrong number of arguments" <> _rest} =
             FerricStore.command(["GET"], store: store)
  end

  test "values of many kinds and sizes come back as the bytes they are", %{store: store} do
    for size <- [0, 1, 63, 64, 65, 4_096, 100_000, 5_000_000] do
      value = random_bytes(size)
      assert FerricStore.set("v", value, store: store) == :ok
      assert FerricStore.get("v", store: store) == value
    end

    assert FerricStore.set("v", ["io", [?d | "ata"]], store: store) == :ok
    assert FerricStore.get("v", store: store) == "iodata"
    assert FerricStore.set(<<0, 255>>, 1.5, store: store) == :ok
    assert FerricStore.get(<<0, 255>>, store: store) == "1.5"
  end

  test "an Erlang string is one key wherever a key is expected", %{store: store} do
    options = [store: store]

    for {key, code} <- [{~c"k", "107"}, {~c"é", "233"}], delete <- [:del, :unlink] do
      :ok = FerricStore.set(code, "other", options)
      1 = FerricStore.rpush(key, "a", options)
      assert {_key, "a"} = FerricStore.blpop(key, 1, options)
      true = FerricStore.pfadd(key, ["a", "b"], options)
      assert FerricStore.pfcount(key, options) == 2
      assert apply(FerricStore, delete, [key, options]) == 1
      assert FerricStore.exists(key, options) == 0
      assert FerricStore.get(code, options) == "other"
    end
  end

  test "lists of numbers stay numbers as elements and in mget", %{store: store} do
    assert FerricStore.sadd("ids", [104, 105], store: store) == 2
    assert FerricStore.mget([104, 105], store: store) == [nil, nil]
  end

  test "a term as a key or a plain value, or options in place of an argument, are named", %{
    store: store
  } do
    assert_raise ArgumentError, ~r/must be iodata.*got: %{user: 1}/, fn ->
      FerricStore.put(%{user: 1}, 1, store: store)
    end

    assert_raise ArgumentError, ~r/got: {:user, 1}.*use FerricStore.Term/, fn ->
      FerricStore.set("a", {:user, 1}, store: store)
    end

    assert_raise ArgumentError, ~r/got the options \[count: 1\]/, fn ->
      FerricStore.xrange("s", [count: 1], "+", store: store)
    end
  end

  test "a store in place of a key is explained, and no option's value is shown", %{store: store} do
    for call <- [
          fn -> FerricStore.get(store, "a") end,
          fn -> FerricStore.Term.put(store, "a", 1) end,
          fn -> FerricStore.Term.lpop(store, "a") end
        ],
        do: assert_raise(ArgumentError, ~r/store: MyStore/, call)

    error = assert_raise ArgumentError, fn -> FerricStore.get("a", password: "hidden") end
    assert error.message =~ ":password" and not (error.message =~ "hidden")

    assert_raise ArgumentError, ~r/wrap it in a tuple/, fn ->
      FerricStore.get([:user, 1], store: store)
    end
  end

  test "invalid start options are named, and the memory budget can be a size" do
    for {name, _value} = option <- [cache: true, max_memory: "much", data_dir: ""] do
      options = Keyword.merge([data_dir: :memory, name: __MODULE__], [option])
      assert_raise ArgumentError, ~r/^#{name}: must/, fn -> FerricStore.start_link(options) end
    end

    store = start_store(data_dir: :memory, max_memory: "1gb")
    assert :sys.get_state(FerricStore.Store.owner(store)).engine.max_memory == 2 ** 30
  end

  test "a call that times out has no later effect on the session", %{store: store} do
    :ok = FerricStore.command(store, ~w(CLIENT PAUSE 600000 WRITE))
    options = [store: store, timeout: 10]
    write = fn -> FerricStore.set("a", 1, store: store) end
    assert {:error, "TIMEOUT" <> _} = FerricStore.set("a", 1, options)

    assert {:error, "TIMEOUT" <> _} =
             FerricStore.pipeline(fn -> write.() && write.() end, options)

    assert {:error, "TIMEOUT" <> _} = FerricStore.transaction(write, options)
    assert {:error, "TIMEOUT" <> _} = FerricStore.fetch("a", 60, fn -> 1 end, options)
    assert {:error, "TIMEOUT" <> _} = FerricStore.lock("a", fn -> flunk("locked") end, options)
    :ok = FerricStore.command(store, ~w(CLIENT UNPAUSE))
    assert FerricStore.get("a", store: store) == nil
    assert write.() == :ok
    refute_received _anything
  end

  test "a wait for the disk ends at the timeout", %{store: store} do
    # No write will ever bring the log to this position.
    wait = fn -> Session.await_durable(store, FerricStore.Store.handle(store), 2 ** 40) end
    assert {:error, "TIMEOUT" <> _} = Deadline.within(10, wait)
  end

  test "the timeout does not drop what a command has removed" do
    options = [store: start_store(), timeout: 0]

    for pop <- [
          fn -> FerricStore.lpop("list", options) end,
          fn -> elem(FerricStore.blpop("list", 5, options), 1) end,
          fn -> FerricStore.command(~w(RPOP list), options) end,
          fn -> hd(FerricStore.pipeline([~w(LPOP list)], options)) end,
          fn -> hd(FerricStore.pipeline([~w(LPOP list)], [atomic: true] ++ options)) end
        ] do
      1 = FerricStore.rpush("list", "job", store: options[:store])
      assert pop.() == "job"
    end
  end

  test "an acknowledgement or a read does not wait for the disk past the timeout", %{store: store} do
    place = Session.connect(store, FerricStore.Store.handle(store), 0)

    for {command, reply} <- [{~w(SET a 1), :ok}, {~w(GET a), "1"}] do
      wait = fn -> Session.await_reply(place, command, reply, 2 ** 40) end
      assert {:error, "TIMEOUT" <> _} = Deadline.within(0, wait)
    end
  end

  test "the timeout option ends a blocking command, which then takes nothing", %{store: store} do
    assert FerricStore.blpop("list", :infinity, store: store, timeout: 10) == nil
    assert FerricStore.rpush("list", "a", store: store) == 1
    assert FerricStore.llen("list", store: store) == 1

    assert_raise ArgumentError, ~r/timeout:/, fn ->
      FerricStore.get("a", store: store, timeout: -1)
    end
  end

  test "a restarted store is found again by a process that used it before" do
    directory = temporary_directory()
    store = start_store(data_dir: directory)
    :ok = FerricStore.set("a", 1, store: store)
    :ok = stop_supervised(store)
    start_store(name: store, data_dir: directory)
    assert FerricStore.get("a", store: store) == "1"
  end

  test "the engine forgets the sessions of processes that have ended", %{store: store} do
    connections = fn -> store |> FerricStore.stats() |> Map.fetch!(:connections) end
    before = connections.()

    for _n <- 1..50 do
      await(Task.async(fn -> FerricStore.set("a", 1, store: store) end))
    end

    wait_until(fn -> connections.() <= before + 1 end)
  end

  test "other messages in the caller's mailbox stay there", %{store: store} do
    send(self(), :mine)
    for n <- 1..20, do: :ok = FerricStore.set("a", n, store: store)
    assert_received :mine
    refute_received _anything_else
  end

  test "a long scan meets every key once the stream is unique", %{store: store} do
    :ok = FerricStore.mset(for(n <- 1..2_000, do: {"k:#{n}", n}), store: store)
    keys = FerricStore.scan_stream(store: store, count: 100)
    assert keys |> Enum.uniq() |> length() == 2_000
    assert keys |> Stream.take(3) |> Enum.count() == 3
  end

  test "a failing step of a scan raises", %{store: store} do
    assert_raise ArgumentError, fn ->
      Enum.to_list(FerricStore.scan_stream(store: store, count: 0))
    end
  end

  test "SHUTDOWN does not stop the application", %{store: store} do
    assert {:error, message} = FerricStore.command(["SHUTDOWN", "NOSAVE"], store: store)
    assert message =~ "supervisor"
    assert FerricStore.command(["PING"], store: store) == "PONG"
  end
end
