defmodule FerricStore.OnceTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.{HTTP, Stores}

  @other {:error, "ERR the id has been used for another command"}

  setup do
    store = start_store(data_dir: :memory)
    %{store: store, at: [store: store]}
  end

  describe "once:" do
    test "makes a function return its first result", %{at: at} do
      for _attempt <- 1..2 do
        assert FerricStore.incr("n", [once: "a"] ++ at) == 1
        assert FerricStore.set("k", "v", [nx: true, once: {"b", 60}] ++ at) == :ok
        assert FerricStore.zincrby("z", 1.5, "m", [once: :c] ++ at) == 1.5
        assert FerricStore.eval("return redis.call('INCR', 'e')", [], [], [once: 4] ++ at) == 1
        assert FerricStore.command(["RPUSH", "l", "x"], [once: "e"] ++ at) == 1
      end

      assert FerricStore.decr("n", [once: "a"] ++ at) == @other
      assert FerricStore.incr("n", [once: nil] ++ at) == 2
      assert {:error, "ERR the seconds" <> _} = FerricStore.incr("n", [once: {"f", 0}] ++ at)
    end

    test "gives each test of a sandbox its own ids" do
      at = [store: start_store(data_dir: :memory, sandbox: true)]

      for _test <- 1..2 do
        count = fn ->
          :ok = FerricStore.Sandbox.checkout(at[:store])
          {FerricStore.incr("n", [once: "a"] ++ at), FerricStore.get("n", at)}
        end

        assert count |> Task.async() |> await() == {1, "1"}
      end
    end

    test "is refused by functions that cannot honor it", %{at: at} do
      assert_raise ArgumentError, ~r/once/, fn -> FerricStore.pipeline(fn -> 1 end, once: "a") end

      assert_raise ArgumentError, ~r/inside a transaction/, fn ->
        FerricStore.transaction(fn -> FerricStore.transaction(fn -> 1 end, once: "a") end, at)
      end
    end

    test "takes any term as an id", %{at: at} do
      long = String.duplicate("x", 300)
      ids = [{:pay, 1}, {:pay, 2}, {"pay", 1}, 1, "1", 1.0, :a, "a", ["a"], %{a: 1}, "", long]
      ids = ids ++ [{long, 1}, {long, 2}, FerricStore.Term.encode({:pay, 1}), false]

      for _attempt <- 1..2 do
        counts = for id <- ids, do: FerricStore.incr("n", [once: [id: id, ttl: {1, :day}]] ++ at)
        assert counts == Enum.to_list(1..length(ids))
      end

      for once <- [[id: nil], [ttl: 5], [id: 1, tll: 5], {:pay, "order"}],
          do: assert_raise(ArgumentError, fn -> FerricStore.incr("n", [once: once] ++ at) end)
    end

    test "refuses another term that has the same id in the short form", %{at: at} do
      calls = [
        &FerricStore.incr("n", &1),
        &FerricStore.transaction(fn tx -> FerricStore.incr("n", store: tx) end, &1),
        &FerricStore.pipeline([~w(INCR n)], &1),
        &FerricStore.pipeline([~w(INCR n)], [atomic: true] ++ &1),
        &FerricStore.blpop("empty", 0.001, &1)
      ]

      for {call, n} <- Enum.with_index(calls),
          {first, other} <- [{{n, 4101}, {n, 4102}}, {["#{n}", "23"], ["#{n}2", "3"]}] do
        assert call.([once: first] ++ at) == call.([once: first] ++ at)
        assert call.([once: other] ++ at) == @other
      end

      assert FerricStore.get("n", at) == "8"
    end

    test "finds what release 0.5 has stored for a short form", %{at: at} do
      1 = FerricStore.incr("n", [once: "command"] ++ at)
      assert FerricStore.incr("n", [once: {"command", 600}] ++ at) == 1
      {:ok, :first} = FerricStore.transaction(fn _tx -> :first end, [once: "ab"] ++ at)

      assert FerricStore.transaction(fn _tx -> :second end, [once: ["a", "b"]] ++ at) ==
               {:ok, :first}
    end

    test "is turned off by false, and needs more than true", %{at: at} do
      body = &FerricStore.incr("n", store: &1)
      assert for(_ <- 1..2, do: FerricStore.incr("n", [once: false] ++ at)) == [1, 2]
      assert FerricStore.transaction(body, [once: false] ++ at) == {:ok, 3}
      assert FerricStore.transaction(body, [once: false] ++ at) == {:ok, 4}
      assert_raise ArgumentError, fn -> FerricStore.incr("n", [once: true] ++ at) end
    end

    test "stores a short form so that a call without its qualifier finds it", %{at: at} do
      assert FerricStore.incr("n", [once: {"first", 600}] ++ at) == 1
      assert FerricStore.command(~w(ONCE first 600 INCR n), at) == 1
      2 = FerricStore.command(~w(ONCE second 600 INCR n), at)
      retry = fn -> FerricStore.incr("n", once: {"second", 600}) end
      assert FerricStore.transaction(retry, at) == {:ok, :queued}
      assert FerricStore.get("n", at) == "2"
    end

    test "inside a transaction uses its id only if that commits", %{at: at} do
      calls = [
        &FerricStore.incr("n", &1),
        &FerricStore.transaction(fn tx -> FerricStore.incr("n", store: tx) end, &1),
        &FerricStore.pipeline([~w(INCR n)], &1),
        &FerricStore.Term.get_and_update("u", fn _ -> {FerricStore.incr("n", at), 1} end, &1)
      ]

      for {call, id} <- Enum.with_index(calls) do
        twice = &[call.(store: &1, once: id), call.(store: &1, once: id)]
        assert {:error, [first, first]} = FerricStore.transaction(&{:error, twice.(&1)}, at)
        assert FerricStore.transaction(twice, at) == {:ok, [first, first]}
        assert call.([once: id] ++ at) == first
        assert FerricStore.get("n", at) == "#{id + 1}"
      end
    end

    test "inside a transaction notices an attempt that has committed meanwhile", %{at: at} do
      pay =
        &FerricStore.transaction(fn tx -> FerricStore.incr(&1, store: tx) end, [once: 1] ++ at)

      body = fn _tx ->
        tap(pay.("mine"), fn _ -> await(Task.async(fn -> pay.("theirs") end)) end)
      end

      assert FerricStore.transaction(body, at) == {:ok, {:ok, 1}}
      assert FerricStore.keys("*", at) == ["theirs"]
    end

    test "lets a blocking pop wait, and end at its timeout", %{at: at} do
      assert FerricStore.blpop("q", 0.001, [once: "empty"] ++ at) == nil
      pop = Task.async(fn -> FerricStore.blpop("q", :infinity, [once: "job"] ++ at) end)
      FerricStore.rpush("q", ["first", "second"], at)
      assert await(pop) == {"q", "first"}
      assert FerricStore.blpop("q", :infinity, [once: "job"] ++ at) == {"q", "first"}
    end

    test "keeps a transaction from running again on what it has written", %{at: at} do
      FerricStore.set("balance", 30, at)

      pay = fn ->
        balance = String.to_integer(FerricStore.get("balance"))
        if balance < 30, do: FerricStore.rollback(:poor)
        FerricStore.set("balance", balance - 30)
        {:paid, balance}
      end

      attempt = fn _ -> FerricStore.transaction(pay, [once: "order"] ++ at) end
      results = 1..8 |> Task.async_stream(attempt, timeout: max_wait()) |> Enum.uniq()
      assert results == [{:ok, {:ok, {:paid, 30}}}]
      assert FerricStore.transaction(pay, [once: "next"] ++ at) == {:error, :poor}
      FerricStore.set("balance", 50, at)
      assert FerricStore.transaction(pay, [once: "next"] ++ at) == {:ok, {:paid, 50}}
    end

    test "covers each command of a pipeline", %{at: at} do
      for {atomic?, replies} <- [{false, [1, 2]}, {true, [3, 4]}] do
        options = [once: "#{atomic?}", atomic: atomic?] ++ at
        assert FerricStore.pipeline([~w(INCR n), ~w(INCR n)], options) == replies
        assert FerricStore.pipeline([~w(INCR n), ~w(INCR n)], options) == replies
        assert FerricStore.pipeline([~w(INCR n), ~w(INCR n), ~w(INCR n)], options) == @other
      end

      assert FerricStore.get("n", at) == "4"
    end
  end

  describe "Idempotency-Key" do
    setup %{store: store}, do: %{port: start_rest(store)}

    defp keyed(port, key, method, path, body, headers \\ []) do
      {status, body, _} = request(port, method, path, body, [{"idempotency-key", key} | headers])
      {status, body}
    end

    test "repeats the response to commands", %{port: port} do
      two = ~S([["INCR","n"],["INCR","n"]])
      many = ~s(["RPUSH","l"#{String.duplicate(~S(,"x"), 2000)}])

      for quotes <- ["", ~S(")] do
        post = &keyed(port, quotes <> &1 <> quotes, :post, &2, &3)
        assert post.("a", "/incr/n", "") == {200, ~S({"result":1})}
        assert post.("b", "/pipeline", two) == {200, ~S([{"result":2},{"result":3}])}
        assert post.("c", "/multi-exec", two) == {200, ~S([{"result":4},{"result":5}])}
        assert post.("d", "/", many) == {200, ~S({"result":2000})}
        assert post.("e", "/pipeline", "[#{many}]") == {200, ~S([{"result":4000}])}
      end

      assert {422, _} = keyed(port, "a", :post, "/incr/other", "")
      assert {422, _} = keyed(port, "b", :post, "/pipeline", ~S([["INCR","n"]]))
      assert {400, _} = keyed(port, "f", :post, "/incr/n", "", [{"idempotency-seconds", "0"}])
      assert {400, _, _} = request(port, :post, "/incr/n", "", [{"idempotency-seconds", "9"}])
      assert {200, ~S({"result":"5"}), _} = request(port, :get, "/get/n")
    end

    test "repeats the response to a change whose condition no longer holds", %{port: port} do
      absent = [{"if-none-match", "*"}]
      assert keyed(port, "a", :put, "/v1/keys/k", "1", absent) == {204, ""}
      assert keyed(port, "a", :put, "/v1/keys/k", "1", absent) == {204, ""}
      assert {412, _} = keyed(port, "b", :put, "/v1/keys/k", "1", absent)
      assert {422, _} = keyed(port, "a", :put, "/v1/keys/k", "2", absent)
      assert keyed(port, "c", :delete, "/v1/keys/k", "") == {204, ""}
      assert keyed(port, "b", :put, "/v1/keys/k", "1", absent) == {204, ""}
      assert keyed(port, "c", :delete, "/v1/keys/k", "") == {204, ""}
      assert {200, "1", _} = request(port, :get, "/v1/keys/k")
    end
  end
end
