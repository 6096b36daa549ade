defmodule FerricStore.ClusterMovesTest do
  # The operator's commands that add groups, move slots and remove groups, with one node in each
  # group. scripts/check sharding has larger groups, load and faults.
  use ExUnit.Case, async: false
  @moduletag :slow
  import FerricStore.Test.ClusterNodes
  import FerricStore.Test.Stores, only: [free_port: 0, temporary_directory: 0, wait_until: 1]

  @keys for n <- 1..300, do: "key:#{n}"

  setup do
    directory = temporary_directory()
    [first, second] = for name <- ~w(a b), do: "#{name}@127.0.0.1:#{free_port()}"
    old = start_node(directory, "a@127.0.0.1", [first])
    call(old, FerricStore.Store, :await, [FerricStore])
    wait_until(fn -> call(old, FerricStore.Cluster, :standing, []) == :leader end)
    new = start_node(directory, "b@127.0.0.1", [first, second], shards: 13)
    :ok = call(old, FerricStore, :mset, [for(key <- @keys, do: {key, value(key)})])
    %{old: old, new: new, first: first, second: second, directory: directory}
  end

  defp value(key), do: String.pad_trailing(key, 20_000)
  defp command(node, arguments), do: call(node, FerricStore, :command, [arguments])
  defp groups(node), do: call(node, FerricStore.Cluster, :groups, [])
  defp slots(node), do: Map.new(groups(node), &{&1.id, &1.slots})

  defp assert_has_all_keys(node) do
    assert call(node, FerricStore, :mget, [@keys]) == Enum.map(@keys, &value/1)
    assert command(node, ["DBSIZE"]) == length(@keys)
  end

  defp add_group(%{old: old, new: new, second: second}) do
    assert {:ok, output} = cluster(old, ["add-group", second, "--yes"])
    assert output =~ "group 1 has been added"
    call(new, FerricStore.Store, :await, [FerricStore])
  end

  # Returns once some keys have arrived. The rest would take hours.
  defp begin_slow_move(%{old: old, new: new}) do
    move = %{id: 7, slots: "1-16383", target: 1, bytes: 0, rate: 1, handed_over: false}
    assert {:ok, _} = call(old, FerricStore.Cluster.Groups, :answer, [{:change, {:move, move}}])
    wait_until(fn -> List.last(groups(new)).keys > 0 end)
  end

  @tag slow: false
  test "a cluster grows, rebalances, and shrinks to one group with transactions", nodes do
    %{old: old, new: new, second: second} = nodes
    assert :ok = command(old, ~w(ACL SETUSER shop on >word))
    assert {{:error, "try the application" <> _}, _plan} = cluster(old, ["add-group", second])
    add_group(nodes)
    # With another number of shards in its first store, it would have had to rebuild the index.
    assert command(new, ~w(INFO ferricstore)) =~ "recovery:checkpoint"
    assert {:ok, _again} = cluster(old, ["add-group", second, "--yes"])
    assert Enum.sort(command(new, ~w(ACL USERS))) == ["default", "shop"]
    assert {{:error, _reason}, ""} = cluster(old, ~w(strict off))

    assert {:ok, plan} = cluster(new, ~w(rebalance --dry-run))
    assert plan =~ "from group 0 to group 1"
    assert slots(new) == %{0 => "0-16383", 1 => ""}
    assert {:ok, _output} = cluster(new, ~w(rebalance --yes))
    assert [%{keys: kept}, %{keys: moved}] = groups(old)
    assert kept + moved == 300 and abs(kept - moved) <= 15
    assert {:ok, output} = cluster(old, ~w(rebalance --yes))
    assert output =~ "no move would make the groups more even"
    assert :ok = call(old, FerricStore, :mset, [for(key <- @keys, do: {key, value(key)})])
    Enum.each([old, new], &assert_has_all_keys/1)

    assert {:ok, rows} = call(new, FerricStore.Cluster, :slot_stats, [])
    assert Enum.sum(for row <- rows, row.group == 1, do: row.keys) == moved

    assert {:ok, output} = cluster(new, ~w(remove-group 1 --yes))
    assert output =~ "group 1 is removed; stop b@127.0.0.1"
    assert slots(old) == %{0 => "0-16383"}
    Enum.each([old, new], &assert_has_all_keys/1)
    stop_node(new)
    assert {:ok, _output} = cluster(old, ~w(strict off))
    assert :ok = command(old, ~w(RENAME key:1 key:0))
  end

  test "add-group waits for a node that the leader cannot reach yet", nodes do
    %{old: old, first: first, directory: directory} = nodes
    third = "c@127.0.0.1:#{free_port()}"
    report = Path.join(directory, "progress")
    File.touch!(report)
    code = "FerricStore.Cluster.add_group([third], progress: &File.write!(report, &1, [:append]))"
    adding = Task.async(fn -> run(old, code, third: third, report: report) end)

    wait_until(fn -> File.read!(report) != "" or not Process.alive?(adding.pid) end)
    assert File.read!(report) =~ "the leader cannot reach c@127.0.0.1"
    start_node(directory, "c@127.0.0.1", [first, third])
    assert Task.await(adding, :infinity) == :ok
    assert slots(old) == %{0 => "0-16383", 1 => ""}
  end

  @tag slow: false
  test "a transaction follows its slot to another group, and stays within it", nodes do
    add_group(nodes)

    moving = """
    FerricStore.transaction(fn tx ->
      FerricStore.publish("news", "first", store: tx)
      first = FerricStore.incr("{a}1", store: tx)
      move = fn -> FerricStore.Cluster.move("15495", 1) end
      if move? and !Process.put(:moved, true), do: :ok = Task.await(Task.async(move), :infinity)
      {first, FerricStore.incrby("{a}2", FerricStore.get("{a}1", store: tx), store: tx)}
    end)
    """

    assert run(nodes.old, moving, move?: true) == {:ok, {1, 1}}
    assert run(nodes.new, moving, move?: false) == {:ok, {2, 3}}

    for node <- [nodes.old, nodes.new] do
      for commands <- [
            [~w(INCR {a}1), ~w(INCR b)],
            [~w(MSET {a}1 0 b 0)],
            [~w(INCR b), ~w(DBSIZE)]
          ] do
        code = "FerricStore.transaction(&FerricStore.pipeline(commands, store: &1))"
        assert {:error, "CROSSSLOT " <> _} = run(node, code, commands: commands)
      end

      assert run(node, ~s/FerricStore.Term.update("a", 1, &(&1 + 1), once: "id")/) == 1
      assert command(node, ~w(MGET {a}1 {a}2 b)) == ["2", "3", nil]
    end
  end

  test "the leader of a removed group fails the leader check", %{old: old, new: new} = nodes do
    probe = &call(&1, FerricStore.HTTP.HealthHandler, :check, [:leader, FerricStore, nil])
    add_group(nodes)
    wait_until(fn -> elem(probe.(new), 0) == 200 end)
    assert {:ok, _output} = cluster(old, ~w(remove-group 1 --yes))
    wait_until(fn -> elem(probe.(new), 2) =~ "group has been removed" end)
    assert [{503, _, _}, {200, _, _}] = Enum.map([new, old], probe)
  end

  test "a wrong command changes nothing, and names its cause", %{old: old} = nodes do
    add_group(nodes)

    for {arguments, cause} <- [
          {~w(move --slots 0-9 --to 1 --yes), "slot 0 stays"},
          {~w(move --slots 5 --to 9 --yes), "there is no group 9"},
          {~w(move --slots 5-16384 --to 1 --yes), "16384"},
          {~w(move --slots 5 --to 1 --rate -1 --yes), "the rate must be"},
          {~w(move --slots 5 --yes), "give --slots and --to"},
          {~w(move --abort), "no move is in progress"},
          {~w(rebalance --by keys), "bytes or load"},
          {~w(remove-group 0 --yes), "group 0 holds the users"},
          {~w(remove-group 1 --force --yes), "group 1 is running"}
        ] do
      assert {{:error, reason}, _output} = cluster(old, arguments)
      assert reason =~ cause
    end

    assert slots(old) == %{0 => "0-16383", 1 => ""}
  end

  test "a plan says what exceeds maxmemory, and evicts once it is accepted", nodes do
    %{old: old} = nodes
    add_group(nodes)
    assert {:ok, _output} = cluster(old, ~w(rebalance --yes))
    assert :ok = command(old, ~w(CONFIG SET maxmemory 4mb maxmemory-policy volatile-lru))
    assert {{:error, reason}, _output} = cluster(old, ~w(remove-group 1 --yes))
    assert reason =~ "volatile-lru can evict only 0 MiB"

    assert :ok = command(old, ~w(CONFIG SET maxmemory-policy allkeys-lru))
    assert {:ok, output} = cluster(old, ~w(remove-group 1 --yes))
    assert output =~ "WARNING: group 0 will evict keys"
    wait_until(fn -> command(old, ["DBSIZE"]) in 190..210 end)
  end

  test "meet does not report success for a store from before a move", nodes do
    %{old: old, new: new, first: first, second: second, directory: directory} = nodes
    add_group(nodes)
    [own, copy] = for name <- ["b@127.0.0.1", "copy"], do: Path.join(directory, name)

    restart = fn node, meanwhile ->
      stop_node(node)
      meanwhile.()
      start_node(directory, "b@127.0.0.1", [first, second], shards: 13)
    end

    new = restart.(new, fn -> File.cp_r!(own, copy) end)
    assert {:ok, _output} = cluster(old, ~w(move --slots 1-999 --to 1 --yes))

    new =
      restart.(new, fn ->
        File.rm_rf!(own)
        File.rename!(copy, own)
      end)

    wait_until(fn -> call(new, FerricStore.Cluster, :status, []).wrong_data end)
    assert {{:error, reason}, _output} = cluster(new, ["meet", first])
    assert reason =~ "with --force, this store serves the slots 1-999"
  end

  test "an aborted move leaves nothing on its target", %{old: old, new: new} = nodes do
    add_group(nodes)
    begin_slow_move(nodes)
    assert_has_all_keys(new)
    assert {:ok, _output} = cluster(new, ~w(move --abort))
    assert {:ok, _output} = cluster(old, ["move"])
    assert [%{keys: 300, slots: "0-16383"}, %{keys: 0, state: "ready"}] = groups(old)
  end

  test "a move continues after both groups have restarted", nodes do
    %{first: first, second: second, directory: directory} = nodes
    add_group(nodes)
    begin_slow_move(nodes)
    Enum.each([nodes.old, nodes.new], &stop_node/1)
    old = start_node(directory, "a@127.0.0.1", [first])
    new = start_node(directory, "b@127.0.0.1", [first, second])
    for node <- [old, new], do: call(node, FerricStore.Store, :await, [FerricStore])
    wait_until(fn -> Enum.all?(groups(new), & &1.ready) end)
    assert {:ok, output} = cluster(new, ~w(move --rate 0))
    assert output =~ "group 1 serves the slots 1-16383"
    assert_has_all_keys(old)
  end

  test "a group whose nodes are gone can be removed only if it has no slots", nodes do
    %{old: old, new: new} = nodes
    add_group(nodes)
    begin_slow_move(nodes)
    stop_node(new)
    assert {{:error, reason}, _output} = cluster(old, ~w(remove-group 1 --force --yes))
    assert reason =~ "run `FerricStore.Cluster.abort_move/1` first"
    assert {:ok, _output} = cluster(old, ~w(move --abort))
    assert {:ok, _output} = cluster(old, ~w(remove-group 1 --force --yes))
    assert_has_all_keys(old)
  end
end
