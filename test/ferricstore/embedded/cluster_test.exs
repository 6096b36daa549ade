defmodule FerricStore.Embedded.ClusterTest do
  # The API on the nodes of a cluster. examples/cluster runs an application through many failovers.
  use ExUnit.Case, async: false
  import FerricStore.Test.{ClusterNodes, Stores}
  alias FerricStore.Error
  alias FerricStore.Test.Client

  setup_all do
    %{nodes: start(temporary_directory())}
  end

  defp async(node, code), do: Task.async(fn -> run(node, code) end)
  defp api(node, function, arguments), do: call(node, FerricStore, function, arguments)

  defp info(node, section, field) do
    [_, number] = Regex.run(~r/^#{field}:(\d+)/m, api(node, :command, [["INFO", section]]))
    String.to_integer(number)
  end

  test "every function does on a follower what it does on the leader", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)
    expected = call(leader, FerricStore.Test.ClusterNodes, :call_every_function, [])
    seen = call(follower, FerricStore.Test.ClusterNodes, :call_every_function, [])
    assert map_size(seen) > 100
    assert for({row, {{:error, message}, _keys}} <- seen, do: {row, message}) == []
    assert for({row, it} <- seen, it != expected[row], do: {row, it, expected[row]}) == []
  end

  test "random transactions on a follower equal their commands run one by one", %{nodes: nodes} do
    [_leader, follower, _] = roles(nodes)
    arguments = [FerricStore, ExUnit.configuration()[:seed], 25]
    assert %{commit: _} = call(follower, FerricStore.Test.RandomTransactions, :compare, arguments)
    :ok = api(follower, :flushall, [])
  end

  test "random nesting does what its model says, on a leader and a follower", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)

    for node <- [leader, follower] do
      :ok = api(node, :flushall, [])
      :ok = api(node, :command, [~w(FERRICSTORE.ONCE FLUSH)])
      arguments = [FerricStore, ExUnit.configuration()[:seed], 120]
      assert %{ok: _, raised: _} = call(node, FerricStore.Test.RandomNesting, :compare, arguments)
    end

    :ok = api(leader, :flushall, [])
  end

  test "a follower's transaction with once: that times out has not committed", %{nodes: nodes} do
    [_leader, follower, _] = roles(nodes)

    code = """
    for n <- 1..100, key = "timed:\#{n}" do
      pay = &FerricStore.incr(key, store: &1)
      result = FerricStore.transaction(pay, once: key, timeout: rem(n, 20))
      {FerricStore.Error.exception(with({:ok, 1} <- result, do: {:ok, "OK"}) |> elem(1)).reason, FerricStore.del(key)}
    end
    """

    assert Enum.uniq(run(follower, code)) -- [timeout: 0, other: 1] == []
  end

  test "a follower's searches and listings are validated by the leader", %{nodes: nodes} do
    [leader | _] = roles(nodes)
    :ok = api(leader, :create_index, ["mails", [mail: :tag], [prefix: "member:"]])

    for {taken, mail} <- [
          {~s/FerricStore.search("mails", "@mail:{ada}").total > 0/, "ada"},
          {~s/FerricStore.keys("member:grace:*") != []/, "grace"}
        ] do
      sign_up = """
      FerricStore.transaction(fn _tx ->
        key = "member:#{mail}:" <> Base.encode16(:crypto.strong_rand_bytes(8))
        if #{taken}, do: {:error, :taken}, else: FerricStore.hset(key, %{mail: "#{mail}"})
      end)
      """

      results = await_many(for node <- nodes, _ <- 1..4, do: async(node, sign_up))
      assert Enum.frequencies(results) == %{{:ok, 1} => 1, {:error, :taken} => 11}
    end

    :ok = api(leader, :drop_index, ["mails", [documents: true]])
  end

  test "a follower's waiter for a lock hears of its deletion on another node", %{nodes: nodes} do
    [leader, follower, other] = roles(nodes)
    :ok = api(leader, :set, ["wanted", "somebody"])
    waiter = async(follower, ~s[FerricStore.lock("wanted", fn -> :mine end, wait: :infinity)])
    wait_until(fn -> info(follower, "stats", "tracking_total_keys") == 1 end)
    helper = "FerricStore.Embedded.LockQueue |> :ets.tab2list() |> hd() |> elem(1)"

    # Without the message, the helper would look again by itself, only much later.
    listen = """
    :erlang.trace(#{helper}, true, [:receive])
    FerricStore.set("listening", 1)
    receive do: ({:trace, _helper, :receive, :ferric_mail} -> :told)
    """

    listener = async(follower, listen)
    wait_until(fn -> api(leader, :getdel, ["listening"]) end)
    1 = api(other, :del, ["wanted"])
    assert await_many([listener, waiter]) == [:told, {:ok, :mine}]
  end

  test "followers get their updates through while the leader's caller never stops", %{
    nodes: nodes
  } do
    [leader | followers] = roles(nodes)
    update = ~s/FerricStore.Term.update("stock", 1, &(&1 + 1))/
    endless = ~s/Enum.find(1..10 ** 9, fn _ -> #{update} && FerricStore.get("enough") end)/
    leading = async(leader, endless)
    wait_until(fn -> api(leader, :get, ["stock"]) end)
    seen = await_many(for node <- followers, do: async(node, "for _ <- 1..30, do: #{update}"))
    :ok = api(leader, :set, ["enough", 1])
    total = await(leading) + 60
    assert api(leader, :fetch, ["stock"]) == {:ok, total}
    assert length(Enum.uniq(Enum.concat(seen))) == 60
  end

  test "a timeout on a follower cancels the leader's script", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)
    script = "redis.call('SET', KEYS[1], 1) while true do end"
    reply = api(follower, :eval, [script, ["endless"], [], [timeout: 20]])
    assert Error.Table.name(reply) == :command_timeout
    assert api(leader, :del, ["endless"]) == 0
  end

  test "the writes of a pipeline on a follower share their syncs", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)
    syncs = fn -> api(leader, :stats, []).syncs end
    sets = for number <- 1..200, do: ~w(SET piped:#{number} value)

    over_http = """
    alias FerricStore.Embedded.Scope
    {:ok, place} = Scope.at(FerricStore, 0, &Scope.place(&1, :shared))
    {:ok, json} = FerricStore.REST.Runner.pipeline(place, sets, false)
    for _ <- :binary.matches(IO.iodata_to_binary(json), "OK"), do: :ok
    """

    for code <- [
          "FerricStore.pipeline(sets)",
          ~s/FerricStore.pipeline(sets, once: "sets")/,
          over_http
        ] do
      before = syncs.()
      assert run(follower, code, sets: sets) == List.duplicate(:ok, 200)
      assert (syncs.() - before) in 1..100
    end
  end

  test "a mixed pipeline has the same replies on a follower as on the leader", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)

    commands =
      [~w(SET n 1), ~w(GET n), ~w(LPUSH n x), ~w(GET), ~w(INCR n), ~w(NOSUCH), ~w(SELECT 1)] ++
        [~w(RPUSH once x), ~w(BLPOP once 0), ~w(BLPOP once 0.01), ~w(ECHO hi), ~w(MULTI)] ++
        [~w(INCR n), ~w(GET n), ~w(EXEC), ["SET", "long", String.duplicate("x", 300_000)]] ++
        List.duplicate(~w(GET long), 8) ++ List.duplicate(~w(INCR n), 1100) ++ [~w(DEL n long)]

    code = "commands |> FerricStore.pipeline() |> Enum.map(&:erlang.phash2/1)"
    assert run(follower, code, commands: commands) == run(leader, code, commands: commands)
  end

  test "a pipeline's timeout does not drop elements that the leader pops", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)
    2 = api(leader, :rpush, ["pair", ~w(a b)])
    commands = [~w(SET popping yes), ~w(LPOP pair), ~w(LPOP pair)]
    assert api(follower, :pipeline, [commands, [timeout: 0]]) == [:ok, "a", "b"]
  end

  test "a pipeline that times out leaves only its writes in doubt", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)
    :ok = api(follower, :set, ["late", 0])
    os_pid = call(leader, System, :pid, [])
    on_exit(fn -> signal(os_pid, "CONT") end)
    signal(os_pid, "STOP")
    replies = api(follower, :pipeline, [[~w(GET late), ~w(SET late 1)], [timeout: 0]])
    signal(os_pid, "CONT")
    assert Enum.map(replies, &Error.Table.name/1) == [:command_timeout, :leader_timeout]
    # It waits for the abandoned write, which must not appear during another test.
    assert api(follower, :del, ["late"]) == 1
  end

  test "pipelines run each command once during a leadership transfer", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)

    counting =
      async(follower, """
      Stream.repeatedly(fn -> FerricStore.pipeline(List.duplicate(~w(INCR moving), 100)) end)
      |> Stream.take_while(fn _replies -> FerricStore.get("moved") == nil end)
      |> Enum.concat()
      """)

    wait_until(fn -> api(leader, :get, ["moving"]) end)
    call(leader, FerricStore.Cluster, :transfer_leader, [])
    wait_until(fn -> hd(roles(nodes)) != leader end)
    :ok = api(follower, :set, ["moved", "yes"])
    replies = await(counting)
    assert replies == Enum.to_list(1..length(replies)//1)
  end

  test "a node that is paused or killed comes back in its VM, and follows again", %{nodes: nodes} do
    for how <- [:pause, :kill] do
      [leader, follower, _] = roles(nodes)
      assert call(follower, FerricStore.Test.ClusterNodes, :restart, [how]) == :ok
      roles(nodes)
      :ok = api(leader, :set, ["restarted", how])
      assert api(follower, :get, ["restarted"]) == to_string(how)
    end
  end

  test "a search on any node sees the last write, also after a transfer", %{nodes: nodes} do
    [leader, follower, other] = roles(nodes)
    # Another test may have left an index, which the count below would include.
    for index <- api(leader, :command, [["FT._LIST"]]),
        do: :ok = api(leader, :drop_index, [index])

    :ok = api(follower, :create_index, ["cities", [size: :numeric], [prefix: "city:"]])

    for size <- 1..9, node = Enum.at([leader, follower, other], rem(size, 3)) do
      1 = api(other, :hset, ["city:#{size}", %{"size" => size}])
      replies = api(node, :pipeline, [[["READONLY"], ~w(FT.SEARCH cities * LIMIT 0 0)]])
      assert [:ok, %{"total_results" => ^size}] = replies
    end

    call(leader, FerricStore.Cluster, :transfer_leader, [])
    wait_until(fn -> hd(roles(nodes)) != leader end)
    for node <- nodes, do: assert(%{total: 9} = api(node, :search, ["cities", "*"]))
    # The former leader reopens its store, which resets the count of scans, and loads its file.
    loaded = ~r/search_indexes:1\r\nsearch_indexes_building:0\r\n.*search_scans:0/s

    wait_until(fn ->
      text = api(leader, :command, [~w(INFO ferricstore)])
      is_binary(text) and text =~ loaded
    end)

    :ok = api(leader, :drop_index, ["cities", [documents: true]])
  end

  test "a follower's cache has hits, and never an old value", %{nodes: nodes} do
    [leader, follower, other] = roles(nodes)
    hits = fn -> call(follower, FerricStore.HotCache, :figures, [FerricStore]).hits end

    for number <- 1..10 do
      :ok = api(Enum.at([leader, other], rem(number, 2)), :put, ["cached", {number}])
      before = hits.()

      wait_until(fn ->
        assert api(follower, :fetch, ["cached", [cache: true]]) == {:ok, {number}}
        hits.() > before
      end)
    end
  end

  test "after READONLY a follower answers reads itself, with the latest write", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)
    before = info(follower, "stats", "follower_reads")

    for number <- 1..30 do
      :ok = api(leader, :mset, [[{"x", number}, {"y", number}]])
      replies = api(follower, :pipeline, [[["READONLY"], ["MGET", "x", "y"]]])
      assert replies == [:ok, ["#{number}", "#{number}"]]
    end

    assert info(follower, "stats", "follower_reads") > before
  end

  test "a READONLY socket sees whole, current writes while they are being made", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)

    start = "Supervisor.start_child(FerricStore.Test.ClusterNodes, {FerricStore.Server, port: 0})"
    assert {:ok, _server} = run(follower, start)
    socket = Client.connect(call(follower, FerricStore.Server, :port, []))
    Client.assert_reply(socket, ["READONLY"], "+OK\r\n")
    before = info(follower, "stats", "follower_reads")
    acknowledged = :atomics.new(1, [])
    :ok = api(leader, :mset, [[p: 0, q: 0]])

    writer =
      Task.async(fn ->
        for number <- 1..100 do
          :ok = api(leader, :mset, [[p: number, q: number]])
          :atomics.put(acknowledged, 1, number)
        end
      end)

    read = fn ->
      least = :atomics.get(acknowledged, 1)
      [value, other] = Client.command(socket, ~w(MGET p q))
      assert value == other and String.to_integer(value) >= least
      least == 100 and info(follower, "stats", "follower_reads") > before
    end

    wait_until(read)
    await(writer)
  end

  test "fetch/3 computes once for all nodes, and leaves no other key", %{nodes: nodes} do
    fetch = """
    FerricStore.fetch("slow", 60, fn ->
      FerricStore.incr("runs")
      FerricStore.blpop("go", :infinity)
      :computed
    end)
    """

    [leader | _] = roles(nodes)
    tasks = for node <- nodes ++ nodes, do: async(node, fetch)
    wait_until(fn -> api(leader, :get, ["runs"]) end)

    for node <- nodes do
      impatient = ~s[FerricStore.fetch("slow", 60, fn -> :again end, timeout: 100)]
      assert {:error, "TIMEOUT" <> _} = run(node, impatient)
    end

    api(leader, :rpush, ["go", "now"])
    assert Enum.uniq(await_many(tasks)) == [:computed]
    assert api(leader, :get, ["runs"]) == "1"
    wait_until(fn -> api(leader, :keys, ["ferricstore:computing:*"]) == [] end)
  end

  test "the adapters share their state and their locks between nodes", %{nodes: nodes} do
    count = """
    alias FerricStore.Adapters.{Cache, CacheLocks, Limiter}
    cache = Cache.new(Counted, [])

    for _ <- 1..5 do
      {:ok, true} =
        CacheLocks.run({cache.target, cache.prefix}, fn ->
          {:ok, count} = with :error <- Cache.fetch(cache, :count), do: {:ok, 0}
          Cache.put(cache, :count, count + 1, :put, :infinity, false)
        end, keys: [:count])

      limiter = %{name: Counted, target: cache.target}
      Limiter.sliding_hit(limiter, System.os_time(:microsecond), "key", 3_600_000, 7)
    end
    """

    hits = nodes |> Enum.map(&async(&1, count)) |> await_many() |> Enum.concat()
    assert Enum.count(hits, &match?({:allow, _}, &1)) == 7
    fetch = "alias FerricStore.Adapters.Cache; Cache.fetch(Cache.new(Counted, []), :count)"
    assert run(hd(nodes), fetch) == {:ok, 15}
  end

  test "a timeout does not drop an element that the leader pops", %{nodes: nodes} do
    [leader, follower, _] = roles(nodes)
    api(leader, :rpush, ["jobs", Enum.to_list(1..20)])
    popped = for _ <- 1..20, do: api(follower, :lpop, ["jobs", [timeout: 0]])
    left = api(leader, :lrange, ["jobs", 0, -1])
    assert Enum.filter(popped, &is_binary/1) ++ left == Enum.map(1..20, &"#{&1}")
  end

  test "when the leader is killed, a blocked pop and everything else goes on" do
    [leader, follower, other] = roles(start(temporary_directory()))
    api(leader, :hset, ["hash", Map.new(1..2000, &{"field#{&1}", &1})])
    [cursor, first] = api(leader, :command, [~w(HSCAN hash 0 COUNT 1000)])
    compute = ~s[FerricStore.fetch("value", 60, fn -> Process.sleep(:infinity) end)]
    call(leader, Kernel, :spawn, [Code, :eval_string, [compute]])
    wait_until(fn -> api(leader, :exists, ["ferricstore:computing:value"]) == 1 end)
    pop = async(follower, ~s[FerricStore.blpop("empty", :infinity)])
    wait_until(fn -> info(follower, "clients", "blocked_clients") == 1 end)
    changes = ~s[FerricStore.changes("$", follow: true, match: "fed")]
    feed = async(other, changes <> " |> Stream.filter(& &1[:key]) |> Enum.take(2)")
    wait_until(fn -> info(other, "clients", "blocked_clients") == 1 end)
    :ok = api(leader, :set, ["fed", "before"])

    Process.unlink(leader)
    signal(call(leader, System, :pid, []), "KILL")
    assert api(other, :rpush, ["empty", ~w(first second)]) == 2
    assert await(pop) == {"empty", "first"}
    assert api(other, :lrange, ["empty", 0, -1]) == ["second"]

    assert ["0", rest] = api(other, :command, [~w(HSCAN hash #{cursor} COUNT 5000)])
    assert length(first ++ rest) == 2 * 2000
    assert run(follower, ~s[FerricStore.fetch("value", 60, fn -> :taken_over end)]) == :taken_over
    :ok = api(other, :set, ["fed", "after"])
    assert [%{value: "before"}, %{value: "after"}] = await(feed)
  end

  test "options of a node are checked without showing its secret" do
    valid = [name: "a@host", nodes: ["a@host:1"], secret: "hidden"]

    for {changed, problem} <- [
          {[name: "b@host"], "among the nodes"},
          {[nodes: ["a@host"]], "name@host:port"},
          {[secret: nil], "secret"},
          {[election_ms: 5], "election_ms"},
          {[port: 1], "unknown options: [:port]"}
        ] do
      options = [data_dir: "unused", cluster: Keyword.merge(valid, changed)]
      error = assert_raise ArgumentError, fn -> FerricStore.start_link(options) end
      assert error.message =~ problem and not (error.message =~ "hidden")
    end
  end
end
