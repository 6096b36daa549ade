defmodule FerricStore.CompositionTest do
  # Calls every exported function in every context, and compares its result and its effect with
  # those of a plain call. Arities without options need the default store, of which there is one.
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias FerricStore.Sandbox
  alias FerricStore.Test.FunctionTable

  # Thousands of waits for the log would take most of the time.
  @options [name: FerricStore, data_dir: :memory, durability: :async]

  # These have tests of their own: they never return, tell the context, or cover the whole store.
  @apart [rollback: 1, rollback: 2, in_transaction?: 0, in_transaction?: 1] ++
           [export: 2, export: 3, export!: 2, export!: 3]

  setup_all do
    {:ok, store} = FerricStore.start_link(@options)
    calls = calls()
    setups = Enum.uniq_by(calls, & &1.fixture)
    untouched = Map.new(setups, &{&1.fixture, observe(&1, fn -> nil end).state})

    calls =
      for call <- calls,
          do:
            Map.merge(call, %{untouched: untouched[call.fixture], plain: observe(call, call.run)})

    :ok = Supervisor.stop(store)
    %{calls: calls}
  end

  setup context do
    start_store(@options ++ Map.get(context, :store, []))
    :ok
  end

  test "every exported function has a row, and every row a function" do
    rows = FunctionTable.rows()
    assert Enum.filter(exported(), &(row_key(&1, rows) == nil)) == []
    assert Map.keys(rows) -- Enum.map(exported(), &row_key(&1, rows)) == []
  end

  test "the rows succeed, and change something unless they only read", %{calls: calls} do
    for %{plain: plain} = call <- calls do
      refute match?({error, _} when error in [:error, :raised], plain.result), call.label
      # Without options, these two only read.
      reads? =
        call.kind in [:read, :varies, :script_read] or call.label =~ ~r"^(getex!?/1|hgetex!?/2)"

      assert plain.state == call.untouched == reads?, call.label
    end
  end

  test "in a transaction", %{calls: calls} do
    for call <- calls do
      seen = observe(call, fn -> FerricStore.transaction(call.run) end)
      assert_committed(call, seen, &{:ok, &1})
    end
  end

  test "in a transaction that is retried, a function takes effect once", %{calls: calls} do
    for call <- calls do
      attempts = :counters.new(1, [])

      body = fn ->
        :counters.add(attempts, 1, 1)
        FerricStore.get("number")
        result = call.run.()

        if :counters.get(attempts, 1) == 1,
          do: await(Task.async(fn -> FerricStore.set("number", 10) end))

        result
      end

      seen = observe(call, fn -> FerricStore.transaction(body) end)
      assert_committed(call, seen, &{:ok, &1})
      assert call.kind == :refused or :counters.get(attempts, 1) == 2, call.label
    end
  end

  test "in a transaction that is rolled back, a function has no effect", %{calls: calls} do
    for call <- calls do
      seen =
        observe(call, fn ->
          FerricStore.transaction(fn -> FerricStore.rollback(call.run.()) end)
        end)

      assert_result(call, seen, &{:error, &1})
      assert seen.state == call.untouched, call.label
    end
  end

  test "in a nested transaction", %{calls: calls} do
    for call <- calls do
      seen =
        observe(call, fn ->
          FerricStore.transaction(fn -> FerricStore.transaction(call.run) end)
        end)

      assert_committed(call, seen, &{:ok, {:ok, &1}})
    end
  end

  test "in a nested transaction that is rolled back while the outer one commits", %{calls: calls} do
    for call <- calls do
      inner = fn -> FerricStore.rollback(call.run.()) end

      seen =
        observe(call, fn -> FerricStore.transaction(fn -> FerricStore.transaction(inner) end) end)

      assert_result(call, seen, &{:ok, {:error, &1}})
      assert seen.state == call.untouched, call.label
    end
  end

  test "in a pipeline", %{calls: calls} do
    for call <- calls,
        do: assert_plain(call, observe(call, fn -> FerricStore.pipeline(call.run) end))
  end

  @tag store: [sandbox: true]
  test "in the sandbox, a function leaves other tests' keys alone", %{calls: calls} do
    {:ok, neighbour} = Agent.start(fn -> Sandbox.checkout() end)
    :ok = Agent.get(neighbour, fn _ -> FerricStore.set("text", "neighbour") end)
    :ok = FerricStore.set("text", "shared")
    :ok = Sandbox.checkout()

    for call <- calls do
      assert_plain(call, observe(call, call.run))
      others = Agent.get(neighbour, fn _ -> {FerricStore.dbsize(), FerricStore.get("text")} end)
      assert others == {1, "neighbour"}, call.label
    end

    :ok = Sandbox.checkin()
    assert {FerricStore.dbsize(), FerricStore.get("text")} == {1, "shared"}
    Agent.stop(neighbour)
  end

  @tag store: [scripting: false]
  test "with scripting disabled, only scripts fail, and before a transaction writes", %{
    calls: calls
  } do
    for call <- calls,
        call.kind not in [:script, :script_read],
        do: assert_plain(call, observe(call, call.run))

    for call <- calls, call.kind in [:script, :script_read] do
      call = %{call | fixture: FunctionTable.fixture([])}
      untouched = observe(call, fn -> nil end).state
      body = fn -> FerricStore.set("new", 1) && FerricStore.Error.unwrap(call.run.()) end

      for run <- [call.run, fn -> FerricStore.transaction(body) end] do
        seen = observe(call, run)
        assert {_error_or_raised, message} = seen.result
        assert message =~ ~r/^ERR scripts are turned off|^NOSCRIPT/
        assert seen.state == untouched, call.label
      end
    end
  end

  for store <- [[], [sandbox: true], [scripting: false]] do
    @tag store: store
    test "rollback aborts the innermost transaction and raises elsewhere: #{inspect(store)}" do
      if unquote(store)[:sandbox], do: Sandbox.checkout()
      rollback = fn -> FerricStore.rollback(:no) end
      assert_raise ArgumentError, ~r/no transaction/, rollback
      assert_raise ArgumentError, ~r/no transaction/, fn -> FerricStore.pipeline(rollback) end
      assert FerricStore.transaction(fn -> FerricStore.pipeline(rollback) end) == {:error, :no}
      nested = fn -> FerricStore.transaction(rollback) end
      assert FerricStore.transaction(nested) == {:ok, {:error, :no}}
    end
  end

  test "on a stopped store, every function gives the same error", %{calls: calls} do
    :ok = stop_supervised(FerricStore)

    for call <- calls, not (call.label =~ ~r"^(start_link|child_spec|p?unsubscribe)") do
      result =
        try do
          call.run.()
        rescue
          error in FerricStore.Error -> {:error, error.message}
        end

      assert {call.label, FerricStore.Error.Table.name(result)} == {call.label, :stopped}
    end
  end

  test "export is refused in a transaction" do
    assert_raise ArgumentError, ~r/cannot be used inside a transaction/, fn ->
      FerricStore.transaction(fn -> FerricStore.export("unused.rdb", :redis7) end)
    end
  end

  defp exported, do: FerricStore.__info__(:functions) -- [{:__families__, 0} | @apart]

  defp row_key({name, arity}, rows) do
    plain = name |> Atom.to_string() |> String.trim_trailing("!") |> String.to_atom()
    Enum.find([{plain, arity}, plain, name], &Map.has_key?(rows, &1))
  end

  # The highest arity has room for options, and shows that each function accepts :timeout.
  defp calls do
    rows = FunctionTable.rows()

    for {name, arity} = function <- exported(),
        {kind, arguments} <- [rows[row_key(function, rows)]] do
      scripts = if kind == :script, do: FunctionTable.scripts(), else: []
      fixture = FunctionTable.fixture(arguments) ++ scripts
      arguments = Enum.take(arguments ++ [[timeout: 60_000]], arity)
      run = fn -> comparable(apply(FerricStore, name, arguments)) end
      %{label: "#{name}/#{arity}", kind: kind, run: run, fixture: fixture}
    end
  end

  # The stream of scan_stream/1 is consumed in the context in which it was made.
  defp comparable(stream) when is_function(stream, 2), do: Enum.sort(stream)
  defp comparable({:ok, pid}) when is_pid(pid), do: :started
  defp comparable(%{id: id, start: _start}), do: id

  # The timestamp of a sample that was added without one.
  defp comparable(number) when is_integer(number),
    do: if(abs(number - System.os_time(:millisecond)) < max_wait(), do: :now, else: number)

  defp comparable(result), do: result

  defp assert_plain(call, seen) do
    plain = call.plain
    assert seen.state == plain.state, call.label
    assert_same(call, seen.result, plain.result)
  end

  defp assert_committed(call, seen, wrap) do
    assert_result(call, seen, wrap)
    state = if call.kind == :refused, do: call.untouched, else: call.plain.state
    assert seen.state == state, call.label
  end

  defp assert_result(%{kind: :refused} = call, seen, _wrap) do
    assert {:raised, message} = seen.result, call.label
    assert message =~ "cannot be used inside a transaction", call.label
  end

  defp assert_result(%{kind: kind} = call, seen, wrap) when kind in [:write, :script],
    do: assert_same(call, seen.result, wrap.(:queued))

  defp assert_result(call, seen, wrap),
    do: assert_same(call, seen.result, wrap.(call.plain.result))

  defp assert_same(%{kind: :varies} = call, result, expected),
    do: assert({call.label, shape(result)} == {call.label, shape(expected)})

  defp assert_same(call, result, expected),
    do: assert({call.label, result} == {call.label, expected})

  defp shape(term) when is_tuple(term), do: term |> Tuple.to_list() |> Enum.map(&shape/1)
  defp shape(term) when is_atom(term), do: term

  defp shape(term),
    do: Enum.find([:list, :map, :number, :binary], &apply(:erlang, :"is_#{&1}", [term]))

  # Runs `fun` on fresh data in a fresh process that has subscribed to "news".
  defp observe(call, fun) do
    task =
      Task.async(fn ->
        for db <- 0..1, FerricStore.dbsize(db: db) > 0, do: :ok = FerricStore.flushdb(db: db)
        replies = FerricStore.pipeline(call.fixture)
        assert Enum.filter(replies, &match?({:error, _}, &1)) == []
        :ok = FerricStore.subscribe(["news", "left"])
        :ok = FerricStore.psubscribe("left*")
        :ok = FerricStore.subscribe_keys("left*")
        before = Process.get_keys()

        result =
          try do
            fun.()
          rescue
            error in [ArgumentError, FerricStore.Error] -> {:raised, error.message}
          end

        # Nothing of a transaction, pipeline or timeout is left in the process or its session.
        assert Enum.filter(Process.get_keys() -- [:rand_seed | before], &is_atom/1) == []
        state = state(call)
        assert FerricStore.pipeline([["SET", "number", 1]], atomic: true) == [:ok]
        %{result: result, state: state}
      end)

    await(task)
  end

  defp state(call) do
    libraries =
      if ~w(FUNCTION FLUSH) in call.fixture, do: FerricStore.command!(~w(FUNCTION LIST)), else: []

    listeners =
      Enum.map([~w(PUBSUB NUMSUB other left), ~w(PUBSUB NUMPAT)], &FerricStore.command/1)

    store = FerricStore.Store.open?(FunctionTable)

    %{
      keys: for(db <- 0..1, do: keys(db)),
      hash: FerricStore.hgetall("hash"),
      fields: FerricStore.httl("hash", ["field", "expiring"]) |> Enum.map(&is_integer/1),
      groups: {FerricStore.xinfo_groups("stream"), FerricStore.xpending("stream", "group")},
      idempotence: idempotence(),
      rules: with(%{"rules" => rules} <- FerricStore.ts_info("series"), do: rules),
      counter:
        with({time, value} when is_integer(time) <- FerricStore.ts_get("counter"), do: value),
      indexes: FerricStore.command(["FT._LIST"]),
      libraries: libraries |> Enum.map(& &1["library_name"]) |> Enum.sort(),
      listeners: listeners,
      messages: messages(),
      store: store
    }
  after
    FerricStore.unsubscribe()
    {:links, links} = Process.info(self(), :links)
    for pid <- links -- Process.get(:"$callers"), do: Supervisor.stop(pid)
  end

  defp idempotence do
    case FerricStore.command(~w(XINFO STREAM stream)) do
      %{} = info -> info["idmp-maxsize"]
      {:error, _no_stream} -> nil
    end
  end

  # Expiry times, the state of a rate limit and the times of a counter's samples depend on the clock,
  # so only their presence counts.
  defp keys(db) do
    keys =
      if FerricStore.dbsize(db: db) > 0, do: Enum.sort(FerricStore.keys("*", db: db)), else: []

    exact = keys -- ["limit", "hash", "counter"]
    digests = if exact != [], do: FerricStore.command!(["DEBUG", "DIGEST-VALUE" | exact], db: db)
    {Map.new(keys, &{&1, FerricStore.ttl(&1, db: db) == :infinity}), digests}
  end

  # Messages arrive in order, so all earlier ones precede this marker.
  defp messages do
    if FerricStore.publish("news", "marker") == 1, do: receive_until_marker(), else: :unsubscribed
  end

  defp receive_until_marker do
    receive do
      {:ferric_message, "news", "marker"} -> []
      {:ferric_message, "news", text} -> [text | receive_until_marker()]
    after
      div(max_wait(), 2) -> flunk("the marker has not arrived")
    end
  end
end
