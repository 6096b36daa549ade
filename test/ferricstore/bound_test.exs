defmodule FerricStore.BoundTest do
  use ExUnit.Case, async: true
  alias FerricStore.Error
  doctest FerricStore.Advice

  defmodule Shop do
    use FerricStore, otp_app: :bound_test
  end

  setup do
    Application.put_env(:bound_test, Shop, data_dir: :memory, databases: 2)
    start_supervised!({Shop, databases: 3})
    :ok
  end

  test "the modules have every function of FerricStore and FerricStore.Term" do
    assert FerricStore.__info__(:functions) -- Shop.__info__(:functions) ==
             [__families__: 0, stats: 1]

    assert FerricStore.Term.__info__(:functions) -- Shop.Term.__info__(:functions) ==
             [__family__: 0]
  end

  test "calls go to the module's store, which the child's options configure too" do
    assert Shop.set("a", 1, db: 2) == :ok
    assert FerricStore.get("a", store: Shop, db: 2) == "1"
    assert Shop.fetch({:b, 1}, 60, fn -> [:computed] end) == [:computed]
    assert Shop.Term.get({:b, 1}, cache: true) == [:computed]
    assert Shop.transaction(&{Shop.incr("n", store: &1), Shop.incr("n")}) == {:ok, {1, 2}}
    assert_raise ArgumentError, ~r/must be a transaction/, fn -> Shop.get("a", store: Other) end
    assert [Shop.subscribe([65, 66]), Shop.unsubscribe(65)] == [:ok, :ok]
    assert {Shop.publish(65, "x"), Shop.publish(66, "x")} == {0, 1}
  end

  test "a rollback reaches the module's store through another store's transaction" do
    other = [store: FerricStore.Test.Stores.start_store(data_dir: :memory)]
    inner = fn tx -> FerricStore.incr("n", store: tx) && Shop.rollback(:no) end
    outer = fn _tx -> Shop.incr("n") && FerricStore.transaction(inner, other) end
    assert Shop.transaction(outer) == {:error, :no}

    assert_raise ArgumentError, ~r/no transaction/, fn ->
      FerricStore.transaction(inner, other)
    end

    assert {Shop.dbsize(), FerricStore.dbsize(other)} == {0, 0}
    assert FerricStore.transaction(fn _tx -> Shop.in_transaction?() end, other) == {:ok, false}
    assert Shop.transaction(&Shop.in_transaction?(store: &1)) == {:ok, true}
  end

  test "a function without an argument gets one warning if it selects the older form" do
    Logger.put_module_level(FerricStore.Bound, :warning)
    on_exit(fn -> Logger.delete_module_level(FerricStore.Bound) end)
    older = fn -> Shop.incr("n") end

    warnings = fn fun ->
      length(String.split(ExUnit.CaptureLog.capture_log(fun), "takes no argument")) - 1
    end

    assert warnings.(fn ->
             {:ok, {:ok, 1}} = Shop.transaction(fn _ -> Shop.transaction(older) end)
           end) == 0

    assert warnings.(fn -> for _ <- 1..2, do: {:ok, :queued} = Shop.transaction(older) end) == 1
  end

  test "a missing configuration is named" do
    Application.delete_env(:bound_test, Shop)
    assert_raise ArgumentError, ~r/config :bound_test, /, fn -> Shop.child_spec([]) end
  end

  test "a list is never a key" do
    Shop.Term.put_many(%{"ef" => :text, 101 => :first, 102 => :second})
    assert Shop.Term.get_many([101, 103, "ef"]) == %{101 => :first, "ef" => :text}
    assert Shop.del([101, 102]) == 2
    assert Shop.keys() == ["ef"]
    Shop.Term.rpush(102, [:job])
    assert Shop.Term.blpop([101, 102], 1) == {102, :job}

    for call <- [
          fn -> Shop.get(~c"ef") end,
          fn -> Shop.del([["e", "f"]]) end,
          fn -> Shop.mset(%{~c"ef" => 1}) end,
          fn -> Shop.fetch(~c"ef", 60, fn -> 1 end) end,
          fn -> Shop.copy("ef", [1]) end,
          fn -> Shop.sort("list", into: ~c"ef") end,
          fn -> Shop.Term.put(["user", 1], :a) end
        ],
        do: assert_raise(ArgumentError, ~r/a list is not a key/, call)
  end

  test "errors have reasons" do
    Shop.mset(%{"text" => "a", "max" => 2 ** 63 - 1, "term" => <<131, 0>>})
    Shop.rpush("list", 1)
    Shop.xgroup_create("stream", "group", 0, mkstream: true)

    for {reason, result} <- [
          wrong_type: Shop.lpop("text"),
          not_a_number: Shop.incr("text"),
          not_a_number: Shop.incrbyfloat("text", 1),
          not_a_number: hd(Shop.pipeline([~w(INCR text)])),
          not_a_number: Shop.transaction(&Shop.incr("text", store: &1)),
          overflow: Shop.incr("max"),
          no_such_key: Shop.rename("none", "other"),
          no_script: Shop.evalsha(String.duplicate("0", 40)),
          no_group: Shop.xpending("stream", "none"),
          out_of_range: Shop.lset("list", 5, 1),
          exists: Shop.xgroup_create("stream", "group", 0),
          syntax: Shop.command(["GET"]),
          undecodable: Shop.fetch("term"),
          locked: Shop.lock("text", fn -> :ok end, wait: 0),
          timeout: Shop.eval("while true do end", [], [], timeout: 10)
        ],
        do: assert({:error, %Error{reason: ^reason}} = result)

    assert assert_raise(Error, fn -> Shop.lpop!("text") end).reason == :wrong_type
  end

  test "transaction! raises the error of a command that its function returns" do
    Shop.set("text", "a")
    assert_raise Error, fn -> Shop.transaction!(&Shop.incr("text", store: &1)) end
  end

  test "an error tuple of the caller's function stays as it is" do
    own = {:error, "mine"}
    assert Shop.transaction(fn _tx -> own end) == own
    assert Shop.pipeline(fn -> [own] end) == [own]
    assert Shop.fetch("a", 60, fn -> own end) == own
    assert Shop.fetch_term!("a") == own
    assert Shop.Term.mget(["a"]) == [own]
  end
end
