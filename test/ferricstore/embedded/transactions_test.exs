defmodule FerricStore.Embedded.TransactionsTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores

  setup do
    %{store: start_store(data_dir: :memory)}
  end

  defp number(store, key), do: String.to_integer(FerricStore.get(key, store: store) || "0")

  test "a transaction runs again when others change what it has read", %{store: store} do
    accounts = for n <- 1..4, do: "account:#{n}"
    :ok = FerricStore.mset(for(name <- accounts, do: {name, 100}), store: store)

    pay = fn [from, to] ->
      FerricStore.transaction(
        fn ->
          {left, right} = {number(store, from), number(store, to)}
          if left < 10, do: FerricStore.rollback(:poor)
          FerricStore.set(from, left - 10, store: store)
          FerricStore.set(to, right + 10, store: store)
        end,
        store: store
      )
    end

    results =
      1..8
      |> Enum.map(fn _ -> for _ <- 1..50, do: Enum.take_random(accounts, 2) end)
      |> Enum.map(&Task.async(fn -> Enum.map(&1, pay) end))
      |> await_many()
      |> List.flatten()

    assert Enum.uniq(results) -- [{:ok, :queued}, {:error, :poor}] == []
    assert accounts |> Enum.map(&number(store, &1)) |> Enum.sum() == 400
  end

  test "an exception is passed on, and nothing is written or kept back", %{store: store} do
    assert_raise RuntimeError, "stop", fn ->
      FerricStore.transaction(
        fn ->
          FerricStore.set("a", 1, store: store)
          raise "stop"
        end,
        store: store
      )
    end

    assert FerricStore.get("a", store: store) == nil
    assert FerricStore.set("a", 2, store: store) == :ok

    assert FerricStore.transaction(fn -> FerricStore.incr("a", store: store) end, store: store) ==
             {:ok, :queued}

    assert FerricStore.get("a", store: store) == "3"
  end

  test "commands that cannot be queued end it, those that fail later are named", %{store: store} do
    wrong = fn -> FerricStore.command(store, ["SET", "a"]) end
    assert {:error, "ERR wrong number" <> _} = FerricStore.transaction(wrong, store: store)
    :ok = FerricStore.set("text", "x", store: store)

    assert {:error, "ERR value is not an integer" <> _} =
             FerricStore.transaction(fn -> FerricStore.incr("text", store: store) end,
               store: store
             )
  end

  test "all goes to one database", %{store: store} do
    other = start_store(data_dir: :memory)
    FerricStore.get("a", store: other)

    for target <- [[store: other], [store: store, db: 1]] do
      assert_raise ArgumentError, ~r/^this transaction or pipeline can use only database/, fn ->
        FerricStore.transaction(fn -> FerricStore.set("a", 1, target) end, store: store)
      end

      assert FerricStore.set("a", 1, target) == :ok
    end

    elsewhere = fn -> FerricStore.transaction(fn -> :ok end, store: other) end

    assert_raise ArgumentError, ~r/can use only database/, fn ->
      FerricStore.transaction(elsewhere, store: store)
    end

    # One within another of its kind is a part of it.
    inner = fn ->
      FerricStore.transaction(fn -> FerricStore.incr("n", store: store) end, store: store)
    end

    assert FerricStore.transaction(inner, store: store) == {:ok, {:ok, :queued}}
    assert FerricStore.get("n", store: store) == "1"
  end

  test "reads in a transaction are of one moment", %{store: store} do
    writer =
      Task.async(fn ->
        for n <- 1..300, do: FerricStore.mset(%{"left" => n, "right" => n}, store: store)
      end)

    for _ <- 1..300 do
      {:ok, {left, right}} =
        FerricStore.transaction(
          fn ->
            {FerricStore.get("left", store: store), FerricStore.get("right", store: store)}
          end,
          store: store
        )

      assert left == right
    end

    await(writer)
  end

  test "writes of a pipeline wait for the disk together" do
    store = start_store()
    waits = {FerricStore.Embedded.Session, :await_durable, 3}
    tracer = spawn_link(fn -> count_traces(0) end)
    Code.ensure_loaded!(FerricStore.Embedded.Session)
    :erlang.trace_pattern(waits, true, [:local])
    on_exit(fn -> :erlang.trace_pattern(waits, false, [:local]) end)
    :erlang.trace(self(), true, [:call, tracer: tracer])

    numbers =
      FerricStore.pipeline(
        fn -> for n <- 1..100, do: FerricStore.rpush("list", n, store: store) end,
        store: store
      )

    :erlang.trace(self(), false, [:call])
    delivered = :erlang.trace_delivered(self())
    assert_receive {:trace_delivered, _pid, ^delivered}
    send(tracer, {:report, self()})
    assert_receive {:traces, count}
    assert numbers == Enum.to_list(1..100)
    assert count <= 1
    commands = [["SET", "a", 1], ["INCR", "a"], ["LPUSH", "a", 1]]

    assert [:ok, 2, {:error, "WRONGTYPE" <> _}] =
             FerricStore.pipeline(commands, store: store, atomic: true)

    assert [:ok, 2, {:error, "WRONGTYPE" <> _}] = FerricStore.pipeline(commands, store: store)
    assert FerricStore.pipeline([], store: store) == []
  end

  test "an exception that leaves a nested transaction discards its writes", %{store: store} do
    inner = fn -> FerricStore.set("inner", 1, store: store) && raise("stop") end

    outer = fn ->
      FerricStore.set("outer", 1, store: store)
      assert_raise RuntimeError, fn -> FerricStore.transaction(inner) end
    end

    assert {:ok, _error} = FerricStore.transaction(outer, store: store)
    assert FerricStore.mget(["outer", "inner"], store: store) == ["1", nil]
  end

  test "a transaction that gives up after an inconsistent read runs again", %{store: store} do
    move = fn -> FerricStore.mset(%{"a" => 100, "b" => 0}, store: store) end

    for give_up <- [&FerricStore.rollback/1, &throw/1, &exit/1, &raise(inspect(&1))] do
      :ok = FerricStore.mset(%{"a" => 0, "b" => 100}, store: store)

      body = fn ->
        a = number(store, "a")
        if a == 0, do: await(Task.async(move))
        with 0 <- a + number(store, "b"), do: give_up.(:no_money)
      end

      assert FerricStore.transaction(body, store: store) == {:ok, 100}
    end
  end

  test "calls inherit the store and database", %{store: store} do
    body = fn -> {FerricStore.incr("n"), FerricStore.get("n", timeout: 60_000)} end
    assert FerricStore.pipeline(body, store: store, db: 1) == {1, "1"}
    assert FerricStore.transaction(body, store: store, db: 1) == {:ok, {:queued, "1"}}
    read = fn -> {FerricStore.get("n"), FerricStore.get("n", store: store)} end
    assert FerricStore.pipeline(read, store: store, db: 1) == {"2", "2"}
  end

  test "the raising variants raise only the store's errors", %{store: store} do
    assert FerricStore.pipeline!(fn -> {:error, "mine"} end, store: store) == {:error, "mine"}
    rollback = fn -> FerricStore.rollback("mine") end
    assert FerricStore.transaction!(rollback, store: store) == {:error, "mine"}

    assert_raise FerricStore.Error, ~r/wrong number/, fn ->
      FerricStore.transaction!(fn -> FerricStore.command(~w(SET a)) end, store: store)
    end
  end

  test "without scripting, an atomic pipeline with a script writes nothing" do
    store = start_store(data_dir: :memory, scripting: false)

    for name <- ~w(eval EVAL_RO FCALL) do
      commands = [~w(SET a 1), [name, "return 1", 0]]

      assert {:error, "ERR scripts are turned off" <> _} =
               FerricStore.pipeline(commands, store: store, atomic: true)
    end

    assert FerricStore.dbsize(store: store) == 0
  end

  test "fifty processes on one key all commit" do
    store = start_store()
    add = fn -> FerricStore.set("n", number(store, "n") + 1, store: store) end
    work = fn _ -> for _ <- 1..10, do: FerricStore.transaction(add, store: store) end
    results = Task.async_stream(1..50, work, max_concurrency: 50, timeout: max_wait())
    assert results |> Enum.flat_map(&elem(&1, 1)) |> Enum.uniq() == [{:ok, :queued}]
    assert number(store, "n") == 500
  end

  test "a transaction that has its turn can wait for one of its own task", %{store: store} do
    body = fn ->
      count = number(store, "n")
      if count < 1, do: await(Task.async(fn -> FerricStore.incr("n", store: store) end))
      read = fn -> FerricStore.transaction(fn -> number(store, "n") end, store: store) end
      await(Task.async(read))
    end

    assert FerricStore.transaction(body, store: store) == {:ok, {:ok, 1}}
  end

  test "a transaction that keeps conflicting ends at its timeout", %{store: store} do
    body = fn ->
      FerricStore.get("a", store: store)
      await(Task.async(fn -> FerricStore.incr("a", store: store) end))
      FerricStore.set("b", 1, store: store)
    end

    assert {:error, "TIMEOUT" <> _} = FerricStore.transaction(body, store: store, timeout: 20)
    assert FerricStore.get("b", store: store) == nil
  end

  test "a command that is bound to fail keeps the others from being applied", %{store: store} do
    for command <- [["NOSUCH"], ["EVALSHA", String.duplicate("0", 40), 0]] do
      body = fn -> FerricStore.pipeline([["SET", "a", 1], command]) end
      assert {:error, _message} = FerricStore.transaction(body, store: store)
      assert FerricStore.get("a", store: store) == nil
    end
  end

  test "a setting is not changed by a transaction that is rolled back", %{store: store} do
    read = fn -> FerricStore.command(store, ~w(CONFIG GET timeout)) end

    body = fn ->
      FerricStore.command(store, ~w(CONFIG SET timeout 77))
      FerricStore.rollback(read.())
    end

    assert FerricStore.transaction(body, store: store) == {:error, %{"timeout" => "0"}}
    assert read.() == %{"timeout" => "0"}
  end

  test "a store that restarts during a transaction gets none of it", %{store: store} do
    body = fn ->
      FerricStore.set("a", 1, store: store)
      :ok = stop_supervised(store)
      start_store(name: store, data_dir: :memory)
      FerricStore.get("a", store: store)
    end

    assert {:error, "ERR the store has been stopped"} =
             FerricStore.transaction(body, store: store)

    assert FerricStore.get("a", store: store) == nil
  end

  test "a blocking read of new stream entries is refused", %{store: store} do
    read = fn -> FerricStore.xread(%{"s" => "$"}, block: 10, store: store) end
    assert_raise ArgumentError, ~r/xread/, fn -> FerricStore.transaction(read, store: store) end
  end

  describe "session state" do
    test "an atomic pipeline refuses commands that would change it", %{store: store} do
      for command <- [~w(SELECT 1), ~w(HELLO 2), ~w(SUBSCRIBE a), ~w(CLIENT REPLY OFF), ~w(EXEC)] do
        commands = [~w(SET a 1), command]
        assert {:error, "ERR " <> _} = FerricStore.pipeline(commands, store: store, atomic: true)
        assert FerricStore.dbsize(store: store) == 0
      end
    end

    test "a script's SELECT ends with the script", %{store: store} do
      script = fn -> FerricStore.eval("redis.call('SELECT', 1)", [], [], store: store) end
      script.()
      FerricStore.transaction(script, store: store)
      :ok = FerricStore.set("a", 1, store: store)
      assert FerricStore.dbsize(store: store, db: 1) == 0
    end

    test "raw MULTI and WATCH work, and affect only raw commands", %{store: store} do
      assert FerricStore.command(store, ~w(WATCH a)) == :ok
      assert FerricStore.command(store, ~w(MULTI)) == :ok
      assert FerricStore.command(store, ~w(SET b 1)) == "QUEUED"
      assert FerricStore.set("a", 1, store: store) == :ok
      assert FerricStore.get("a", store: store, cache: true) == "1"
      assert FerricStore.transaction(fn -> :fine end, store: store) == {:ok, :fine}
      assert FerricStore.command(store, ~w(EXEC)) == nil
      commands = [~w(MULTI), ~w(SET b 1), ~w(EXEC)]
      assert FerricStore.pipeline(commands, store: store) == [:ok, "QUEUED", [:ok]]
    end

    test "a MULTI does not outlive its pipeline", %{store: store} do
      assert_raise ArgumentError, ~r/MULTI without EXEC/, fn ->
        FerricStore.pipeline([~w(MULTI), ~w(SET a 1)], store: store)
      end

      assert FerricStore.command(store, ~w(GET a)) == nil
    end

    test "a transaction refuses raw commands that would end it", %{store: store} do
      for name <- ~w(MULTI EXEC DISCARD UNWATCH) do
        assert_raise ArgumentError, "#{name} cannot be used inside a transaction", fn ->
          FerricStore.transaction(fn -> FerricStore.command(store, [name]) end, store: store)
        end
      end
    end
  end

  defp count_traces(count) do
    receive do
      {:trace, _pid, :call, _function} -> count_traces(count + 1)
      {:report, to} -> send(to, {:traces, count})
    end
  end
end
