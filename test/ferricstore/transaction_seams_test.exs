defmodule FerricStore.TransactionSeamsTest do
  # Where transactions meet updates, other stores, other processes, and reads that name no key.
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.{Error, Term}
  alias FerricStore.Test.RandomNesting

  setup do
    %{at: [store: start_store(data_dir: :memory)]}
  end

  defp elsewhere(fun), do: await(Task.async(fun))
  defp run_number, do: tap(Process.get(:runs, 0) + 1, &Process.put(:runs, &1))

  # Runs `read` in a transaction, during whose first attempt another process calls `write`.
  defp attempts(at, read, write) do
    Process.delete(:runs)

    body = fn tx ->
      seen = read.(tx)
      number = run_number()
      if number == 1, do: elsewhere(write)
      {number, seen}
    end

    {:ok, result} = FerricStore.transaction(body, at)
    result
  end

  test "random nesting does what its model says", %{at: at} do
    assert %{ok: _, raised: _, timeout: _} =
             RandomNesting.compare(at[:store], ExUnit.configuration()[:seed], 1_000)
  end

  describe "a rollback" do
    test "inside an update ends the enclosing transaction", %{at: at} do
      Term.put_many(%{payer: 10, payee: 0}, at)

      body = fn tx ->
        Term.update(:payer, 0, fn _balance -> FerricStore.rollback(:poor) end, store: tx)
        Term.update(:payee, 0, &(&1 + 50), store: tx)
      end

      assert FerricStore.transaction(body, at) == {:error, :poor}
      assert Term.mget([:payer, :payee], at) == [10, 0]
      assert Term.update(:payer, 0, &FerricStore.rollback/1, at) == {:error, 10}
    end

    test "ends the transaction that it names, and those inside it", %{at: at} do
      outer = fn tx ->
        inner = fn _inner ->
          FerricStore.incr("n", at) && FerricStore.rollback(:all, store: tx)
        end

        FerricStore.transaction(inner, at)
      end

      assert FerricStore.transaction(outer, at) == {:error, :all}
      assert FerricStore.dbsize(at) == 0
    end
  end

  describe "an update" do
    test "writes nothing if one of its function's writes fails", %{at: at} do
      :ok = FerricStore.mset(%{history: "text"}, at)
      :ok = Term.put(:balance, 100, at)
      debit = &(FerricStore.rpush(:history, -10, at) && &1 - 10)
      after_wait = &(FerricStore.command(~w(WAIT 0 0), at) && debit.(&1))

      for {once, debit} <- [{nil, debit}, {"id", debit}, {nil, after_wait}] do
        error = assert_raise Error, fn -> Term.update(:balance, 0, debit, [once: once] ++ at) end
        assert {error.reason, Term.get(:balance, at)} == {:wrong_type, 100}
      end
    end

    test "may handle a failed read, and run a command without a preview", %{at: at} do
      1 = FerricStore.rpush("list", 1, at)

      fun = fn nil ->
        assert {:error, "WRONGTYPE" <> _} = FerricStore.get("list", at)
        {FerricStore.incr("n", at), FerricStore.command(~w(CONFIG SET timeout 7), at)}
      end

      assert Term.get_and_update("key", fun, at) == :queued
      assert Term.get("key", at) == :queued
      assert FerricStore.command(~w(CONFIG GET timeout), at) == %{"timeout" => "7"}
    end

    test "does not conflict over a key that its function only writes", %{at: at} do
      fun = fn nil ->
        :queued = FerricStore.incr("hot", at)
        {elsewhere(fn -> FerricStore.incr("hot", at) end), :done}
      end

      assert Term.get_and_update("key", fun, at) == 1
      assert FerricStore.get("hot", at) == "2"
    end

    test "that runs again does not repeat a write in another store's transaction", %{at: at} do
      other = [store: start_store(data_dir: :memory)]

      fun = fn _old ->
        if run_number() == 1, do: elsewhere(fn -> Term.put("key", 1, other) end)
        {FerricStore.incr("fee", at), :done}
      end

      body = fn _tx -> Term.get_and_update("key", fun, other) end
      assert FerricStore.transaction(body, at) == {:ok, 1}
      assert {Process.get(:runs), FerricStore.get("fee", at)} == {2, "1"}
    end

    test "works without previews, as under a leader of release 0.4" do
      disabled = ~w(ferricstore.preview ferricstore.watch)
      at = [store: start_store(data_dir: :memory, disabled_commands: disabled)]
      for once <- [nil, "id", "id"], do: Term.update("n", 1, &(&1 + 1), [once: once] ++ at)
      assert Term.get("n", at) == 2
    end
  end

  test "fetch in a transaction leaves a key that its function has written", %{at: at} do
    compute = fn -> Term.put("key", :newer, at) && :older end
    fetch = &FerricStore.fetch("key", nil, compute, store: &1)
    assert FerricStore.transaction(fetch, at) == {:ok, :older}
    assert Term.get("key", at) == :newer
  end

  describe "a read that names no key" do
    test "conflicts only with keys that it could have returned", %{at: at} do
      for {list, round} <- Enum.with_index([&FerricStore.keys/2, &scan/2]) do
        :ok = FerricStore.mset(for(n <- 1..50, do: {"#{round}:#{n}", n}), at)
        count = &length(list.("#{round}:*", store: &1))
        others = fn -> FerricStore.mset(for(n <- 1..99, do: {"x#{round}#{n}", n}), at) end
        assert attempts(at, count, others) == {1, 50}
        assert attempts(at, count, fn -> FerricStore.incr("#{round}:1", at) end) == {1, 50}
        assert attempts(at, count, fn -> FerricStore.incr("#{round}:new", at) end) == {2, 51}
        assert attempts(at, count, fn -> FerricStore.del("#{round}:1", at) end) == {2, 50}
        assert attempts(at, count, fn -> FerricStore.flushdb(at) end) == {2, 0}
      end

      assert attempts(at, &FerricStore.dbsize(store: &1), fn -> FerricStore.incr("a", at) end) ==
               {2, 1}
    end

    test "is a search that conflicts when its result has changed", %{at: at} do
      :ok = FerricStore.create_index("users", [mail: :tag], at)
      add = &fn -> FerricStore.hset(&1, %{mail: &2}, at) end
      count = &FerricStore.search("users", "@mail:{ada}", store: &1).total
      assert attempts(at, count, add.("u1", "grace")) == {1, 0}
      assert attempts(at, count, add.("u2", "ada")) == {2, 1}
      after_write = &(FerricStore.hset("own", %{mail: "ada"}, store: &1) && count.(&1))
      assert attempts(at, after_write, add.("u3", "grace")) == {1, 2}
      assert attempts(at, after_write, add.("u4", "ada")) == {2, 3}
      undone = &FerricStore.transaction(fn tx -> {:error, after_write.(tx)} end, store: &1)
      assert attempts(at, undone, add.("u5", "ada")) == {2, {:error, 4}}
    end

    test "is repeated after each of many writes only if its index has changed", %{at: at} do
      :ok = FerricStore.create_index("users", [mail: :tag], [prefix: "user:"] ++ at)

      import_all = fn tx ->
        for n <- 1..100 do
          FerricStore.hset("user:#{n}", %{mail: n}, store: tx)
          FerricStore.search("users", "@mail:{#{n}}", store: tx).total
        end
      end

      ones = List.duplicate(1, 100)
      assert attempts(at, import_all, fn -> FerricStore.incr("other", at) end) == {1, ones}
      stats = FerricStore.command(~w(INFO commandstats), at)
      [_, calls] = Regex.run(~r/cmdstat_ft.search:calls=(\d+)/i, stats)
      assert String.to_integer(calls) == 3 * 100
      add = fn -> FerricStore.hset("user:x", %{mail: "x"}, at) end
      assert attempts(at, import_all, add) == {2, ones}
    end

    test "draws the same sample at the commit", %{at: at} do
      :ok = FerricStore.create_index("numbers", [n: :numeric], at)
      for n <- 1..50, do: 1 = FerricStore.hset(n, %{n: n}, at)
      query = ~w(FT.AGGREGATE numbers * GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @n 5)
      assert {1, _sample} = attempts(at, &FerricStore.command(&1, query), fn -> :ok end)
    end

    test "is a look at a consumer group", %{at: at} do
      FerricStore.pipeline!([~w(XADD s 1 a b), ~w(XGROUP CREATE s g 0)], at)
      deliver = fn -> FerricStore.command(~w(XREADGROUP GROUP g c STREAMS s >), at) end
      assert attempts(at, &hd(FerricStore.command(&1, ~w(XPENDING s g))), deliver) == {2, 1}
    end

    test "is a script that reads keys that it has not declared", %{at: at} do
      read = &FerricStore.command(&1, ["EVAL_RO", "return redis.call('GET', 'a')", 0])
      assert attempts(at, read, fn -> FerricStore.incr("b", at) end) == {1, nil}
      assert attempts(at, read, fn -> FerricStore.incr("a", at) end) == {2, "1"}
    end

    test "admits one of twenty sign-ups, in both forms", %{at: at} do
      :ok = FerricStore.create_index("users", [mail: :tag], at)
      searched = &(FerricStore.search("users", "@mail:{#{&1}}", at).total > 0)

      for {taken?, round} <- Enum.with_index([searched, &(scan("#{&1}:*", at) != [])]),
          form <- [&fn _tx -> &1.() end, & &1] do
        mail = "mail#{round}x#{System.unique_integer([:positive])}"

        sign_up = fn number ->
          body = fn ->
            if taken?.(mail), do: FerricStore.rollback(:taken)
            FerricStore.hset("#{mail}:#{number}", %{mail: mail}, at)
          end

          elem(FerricStore.transaction(form.(body), at), 0)
        end

        results = await_many(for number <- 1..20, do: Task.async(fn -> sign_up.(number) end))
        assert Enum.frequencies(results) == %{ok: 1, error: 19}
      end
    end

    test "makes a function run again that has raised over an outdated result", %{at: at} do
      :ok = FerricStore.create_index("users", [mail: :tag], at)
      1 = FerricStore.hset("user", %{mail: "ada"}, at)

      body = fn tx ->
        found = FerricStore.search("users", "*", store: tx).documents
        if run_number() == 1, do: elsewhere(fn -> FerricStore.del("user", at) end)
        for %{key: key} <- found, do: "ada" = FerricStore.hget(key, :mail, store: tx)
      end

      assert FerricStore.transaction(body, at) == {:ok, []}
    end

    test "commits although another client creates a key during every attempt", %{at: at} do
      test = self()

      body = fn tx ->
        count = FerricStore.dbsize(store: tx)
        write = fn -> send(test, FerricStore.incr(count, [timeout: 100] ++ at)) end
        elsewhere(write)
        FerricStore.set("count", count, store: tx)
      end

      assert FerricStore.transaction(body, at) == {:ok, :ok}
      assert_received {:error, "TIMEOUT" <> _}
    end
  end

  describe "a transaction that has its turn" do
    # From its second attempt on, it has one.
    defp in_turn(at, fun) do
      body = fn tx ->
        FerricStore.get("n", store: tx)
        if run_number() == 1, do: elsewhere(fn -> FerricStore.incr("n", at) end), else: fun.()
      end

      FerricStore.transaction(body, at)
    end

    test "can wait for another process's transaction that reads its keys", %{at: at} do
      # A call that has to wait for a turn would time out.
      read = fn -> FerricStore.get("n", [timeout: 0] ++ at) end
      forms = [fn _tx -> read.() end, read]
      both = fn -> elsewhere(fn -> Enum.map(forms, &FerricStore.transaction(&1, at)) end) end
      assert in_turn(at, both) == {:ok, [ok: "1", ok: "1"]}
    end

    @tag :slow
    test "gives up if it keeps waiting for a writer of its keys", %{at: at} do
      write = fn -> FerricStore.transaction(&FerricStore.incr("n", store: &1), at) end
      assert {:error, message} = in_turn(at, fn -> elsewhere(write) end)
      assert message =~ "outlasting its turn"
      assert Error.exception(message).reason == :conflict
    end
  end

  describe "a nested rollback" do
    test "does not repeat the earlier writes", %{at: at} do
      1 = FerricStore.rpush("list", String.duplicate("x", 20_000), at)

      body = fn tx ->
        for n <- 1..500 do
          undone = &{:error, FerricStore.rpush("list", "undone", store: &1)}
          {:error, length} = FerricStore.transaction(undone, store: tx)
          assert FerricStore.rpush("list", n, store: tx) == length
        end
      end

      assert {:ok, _results} = FerricStore.transaction(body, at)
      assert FerricStore.lrange("list", 1, -1, at) == Enum.map(1..500, &"#{&1}")
      stats = FerricStore.command(~w(INFO commandstats), at)
      [_, calls] = Regex.run(~r/cmdstat_rpush:calls=(\d+)/, stats)
      assert String.to_integer(calls) <= 3 * 1_000
    end
  end

  defp scan(pattern, at), do: Enum.uniq(FerricStore.scan_stream([match: pattern] ++ at))
end
