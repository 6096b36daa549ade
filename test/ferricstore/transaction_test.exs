defmodule FerricStore.TransactionTest do
  # Transactions whose function takes an argument, and updates.
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Term
  alias FerricStore.Test.{Client, RandomTransactions}

  setup do
    %{at: [store: start_store(data_dir: :memory)]}
  end

  defp elsewhere(fun), do: await(Task.async(fun))
  defp run_number, do: tap(Process.get(:runs, 0) + 1, &Process.put(:runs, &1))

  defp calls(name, at) do
    stats = FerricStore.command(~w(INFO commandstats), at)
    [_, count] = Regex.run(~r/cmdstat_#{name}:calls=(\d+)/, stats)
    String.to_integer(count)
  end

  test "random transactions equal their commands run one by one", %{at: at} do
    assert %{commit: _, rollback: _, raise: _, error: _} =
             RandomTransactions.compare(at[:store], ExUnit.configuration()[:seed], 400)
  end

  test "others see neither writes nor messages before the commit", %{at: at} do
    :ok = FerricStore.subscribe("news", at)

    body = fn tx ->
      assert FerricStore.publish("news", "late", store: tx) == 1
      assert FerricStore.incr("n", store: tx) == 1
      elsewhere(fn -> {FerricStore.get("n", at), FerricStore.publish("news", "early", at)} end)
    end

    assert FerricStore.transaction(body, at) == {:ok, {nil, 1}}
    assert_receive {:ferric_message, "news", first}
    assert first == "early"
    assert_receive {:ferric_message, "news", "late"}
  end

  test "what is committed is what random and timed commands have returned", %{at: at} do
    members = Enum.map(1..600, &"member #{&1}")
    600 = FerricStore.sadd("old", members, at)

    body = fn tx ->
      assert run_number() == 1
      FerricStore.sadd("new", members, store: tx)
      FerricStore.sunionstore("union", ["new", "old"], store: tx)
      popped = for key <- ~w(old new union), do: {key, FerricStore.spop(key, 5, store: tx)}
      id = FerricStore.xadd("log", %{"a" => 1}, store: tx)
      time = FerricStore.eval("return redis.call('TIME')", [], [], store: tx)
      {added_ms, _sequence} = Integer.parse(id)
      wait_until(fn -> System.os_time(:millisecond) > added_ms + 1 end)
      {popped, id, time}
    end

    assert {:ok, {popped, id, [_, _]}} = FerricStore.transaction(body, at)
    assert [{^id, _fields}] = FerricStore.xrange("log", "-", "+", at)

    for {key, gone} <- popped,
        do: assert(Enum.sort(FerricStore.smembers(key, at) ++ gone) == Enum.sort(members))
  end

  test "time passes between a transaction's commands as it does outside", %{at: at} do
    :ok = FerricStore.set("limit", 1, [ex: 3600] ++ at)
    1 = FerricStore.rpush("old", String.duplicate("x", 20_000), at)
    script = "redis.call('INCR', KEYS[1]) return redis.call('PTTL', KEYS[1])"

    body = fn tx ->
      assert run_number() == 1
      assert FerricStore.eval(script, ["limit"], [], store: tx) > 0
      for key <- ~w(old new again), do: FerricStore.rpush(key, "a", store: tx)
      for key <- ~w(old new again), do: FerricStore.pexpire(key, 5, store: tx)
      wait_until(fn -> FerricStore.exists(~w(old new again), store: tx) == 0 end)
      FerricStore.rpush("again", "b", store: tx)
    end

    assert FerricStore.transaction(body, at) == {:ok, 1}
    assert Enum.sort(FerricStore.keys("*", at)) == ~w(again limit)
    assert FerricStore.lrange("again", 0, -1, at) == ["b"]
  end

  test "a write whose reply has changed by the commit runs the function again", %{at: at} do
    body = fn tx ->
      FerricStore.incr("own", store: tx)
      count = FerricStore.eval("return redis.call('INCR', 'undeclared')", [], [], store: tx)
      if run_number() == 1, do: elsewhere(fn -> FerricStore.incr("undeclared", at) end)
      count
    end

    assert FerricStore.transaction(body, at) == {:ok, 2}
    assert FerricStore.mget(~w(own undeclared), at) == ~w(1 2)
  end

  test "the function never sees a state that has not existed", %{at: at} do
    body = fn tx ->
      first = FerricStore.get("a", store: tx)
      if run_number() == 1, do: elsewhere(fn -> FerricStore.mset(%{a: 1, b: 1}, at) end)
      assert FerricStore.get("b", store: tx) == first
    end

    assert FerricStore.transaction(body, at) == {:ok, true}
    assert run_number() == 3
  end

  test "each of many writes to one key runs at most three times", %{at: at} do
    1 = FerricStore.rpush("list", String.duplicate("x", 20_000), at)
    body = fn tx -> for n <- 1..2_000, do: FerricStore.rpush("list", n, store: tx) end
    assert FerricStore.transaction(body, at) == {:ok, Enum.to_list(2..2_001)}
    assert calls("rpush", at) <= 3 * 2_001
  end

  test "transactions commit beside clients that write the same keys all the time" do
    at = [store: start_store()]
    write = fn -> FerricStore.incr("n", at) && FerricStore.get("stop", at) == nil end
    count = fn -> Enum.count(Stream.take_while(Stream.repeatedly(write), & &1)) + 1 end
    writers = for _ <- 1..4, do: Task.async(count)
    wait_until(fn -> FerricStore.get("n", at) end)
    twice = &(FerricStore.incr("n", store: &1) - FerricStore.incr("n", store: &1))
    for _ <- 1..20, do: assert(FerricStore.transaction(twice, at) == {:ok, -1})
    FerricStore.set("stop", 1, at)
    total = Enum.sum(await_many(writers)) + 40
    assert FerricStore.get("n", at) == "#{total}"
  end

  test "transfers between a few accounts all commit, and keep their sum", %{at: at} do
    transfer = fn number ->
      body = fn tx ->
        FerricStore.decr(rem(number, 4), store: tx)
        FerricStore.incr(rem(div(number, 4), 4), store: tx)
      end

      for _ <- 1..10, do: {:ok, _} = FerricStore.transaction(body, at)
    end

    await_many(for number <- 1..32, do: Task.async(fn -> transfer.(number) end))
    assert FerricStore.mget([0, 1, 2, 3], at) == ~w(0 0 0 0)
  end

  test "other functions see and join the transaction", %{at: at} do
    other = [store: start_store(data_dir: :memory)]

    body = fn tx ->
      Term.put("a", [1], store: tx)
      assert Term.update("a", [], &[2 | &1], at) == [2, 1]
      assert Term.get("a", store: tx, cache: true) == [2, 1]
      assert FerricStore.fetch("b", 60, fn -> :new end, store: tx) == :new
      assert FerricStore.pipeline([~w(RPUSH c x), ~w(EXISTS b c)], store: tx) == [1, 2]
      assert FerricStore.blpop("c", :infinity, store: tx) == {"c", "x"}
      assert FerricStore.blpop("c", :infinity, store: tx) == nil
      assert FerricStore.transaction(&FerricStore.incr("n", store: &1), other) == {:ok, 1}
      {:error, :no}
    end

    assert FerricStore.transaction(body, at) == {:error, :no}
    assert {FerricStore.dbsize(at), FerricStore.dbsize(other)} == {0, 1}
  end

  test "a transaction is refused after its end, and in another process", %{at: at} do
    use_it =
      &assert_raise(ArgumentError, ~r/has ended/, fn -> FerricStore.incr("n", store: &1) end)

    {:ok, tx} = FerricStore.transaction(&(elsewhere(fn -> use_it.(&1) end) && &1), at)
    use_it.(tx)
  end

  test "a command whose effect could not be undone fails the transaction", %{at: at} do
    for command <- [~w(CONFIG SET timeout 5), ~w(FUNCTION FLUSH), ~w(ONCE id 5)] do
      assert {:error, message} = FerricStore.transaction(&FerricStore.command(&1, command), at)
      assert message =~ "cannot be part of this transaction"
    end
  end

  test "with once:, a retry returns the first result", %{at: at} do
    body = fn tx ->
      FerricStore.zadd("z", %{a: 1.5, b: 2}, store: tx)
      {FerricStore.zpopmin("z", 1, store: tx), FerricStore.incr("n", store: tx)}
    end

    for _ <- 1..2,
        do: assert(FerricStore.transaction(body, [once: "id"] ++ at) == {:ok, {[{"a", 1.5}], 1}})
  end

  test "an update takes ex: and once:", %{at: at} do
    options = [ex: {1, :hour}, once: "id"] ++ at
    for _ <- 1..2, do: assert(Term.update("n", 1, &(&1 + 1), options) == 1)
    assert Term.update("n", 1, &(&1 + 1), at) == 2
    assert FerricStore.ttl("n", at) in 3000..3600
    error = assert_raise FerricStore.Error, fn -> Term.update("other", 1, & &1, options) end
    assert error.reason == :id_reused
    assert_raise ArgumentError, fn -> Term.update("n", 1, & &1, [ex: 0] ++ at) end
  end

  test "a call in an update's function reaches the store and database that it names", %{at: at} do
    other = [store: start_store(data_dir: :memory)]
    for {target, price} <- [{at, 1}, {other, 2}], do: Term.put("price", price, target)
    prices = fn nil -> {[Term.get("price", at), Term.get("price", other)], :seen} end
    assert Term.get_and_update("cart", prices, [db: 3] ++ at) == [1, 2]
  end

  test "connections cannot use the commands behind transactions", %{at: at} do
    client = Client.connect(FerricStore.Server.port(start_server(at[:store])))

    for command <- [~w(FERRICSTORE.WATCH a 1000 1), ~w(FERRICSTORE.PREVIEW a 0 GET a)],
        do: assert(Client.command(client, command) =~ "-ERR this command is only for")
  end
end
