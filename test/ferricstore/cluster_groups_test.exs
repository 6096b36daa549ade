defmodule FerricStore.ClusterGroupsTest do
  # The operator's commands and the embedded API across a split, with one node in each group.
  # scripts/check sharding has larger groups, load and faults.
  use ExUnit.Case, async: false
  @moduletag :slow
  import FerricStore.Test.ClusterNodes
  import FerricStore.Test.Stores, only: [free_port: 0, temporary_directory: 0, wait_until: 1]
  alias FerricStore.Test.ClusterNodes

  setup do
    directory = temporary_directory()
    [first, second] = for name <- ~w(a b), do: "#{name}@127.0.0.1:#{free_port()}"
    old = start_node(directory, "a@127.0.0.1", [first])
    call(old, FerricStore.Store, :await, [FerricStore])
    wait_until(fn -> call(old, FerricStore.Cluster, :standing, []) == :leader end)
    new = start_node(directory, "b@127.0.0.1", [first, second])
    %{old: old, new: new, first: first, second: second, directory: directory}
  end

  defp start_serving(directory, listed, options \\ []) do
    node = start_node(directory, hd(String.split(listed, ":")), [listed], options)
    call(node, FerricStore.Store, :await, [FerricStore])
    wait_until(fn -> call(node, FerricStore.Cluster, :standing, []) == :leader end)
    node
  end

  # Whether a node has written its current map of groups to disk.
  defp saved?(node, directory, name) do
    {:ok, map} = call(node, FerricStore.Cluster.Groups, :answer, [{:exchange, ""}])
    String.ends_with?(File.read!(Path.join([directory, name, "GROUPS"])), map)
  end

  defp command(node, arguments), do: call(node, FerricStore, :command, [arguments])

  test "a split needs a trial of strict mode and a valid plan, and keeps that mode on", nodes do
    %{old: old, new: new, second: second} = nodes
    assert :ok = call(old, FerricStore, :mset, [for(n <- 1..200, do: {"key:#{n}", "#{n}"})])
    assert :ok = command(old, ~w(RENAME key:1 key:0))
    assert {:ok, report} = cluster(old, ["strict"])
    assert report =~ "strict mode is off"
    assert report =~ ~s("key:1" and "key:0" have different slots)

    assert {{:error, "try the application with" <> _}, _plan} = cluster(old, ["split", second])
    assert {:ok, _output} = cluster(old, ~w(strict on))
    assert {:error, "CROSSSLOT" <> _} = command(old, ~w(RENAME key:0 key:1))
    assert {:ok, _output} = cluster(old, ~w(strict off))
    assert :ok = command(old, ~w(RENAME key:0 key:1))

    for wrong <- [~w(--slots 0-100), ~w(--slots 9-16384), ~w(--trim-rate -1), ["a@127.0.0.1"]],
        do: assert({{:error, _reason}, ""} = cluster(old, ["split", second, "--yes" | wrong]))

    assert :ok = command(old, ~w(CONFIG SET min-replicas-to-write 1))

    assert {{:error, "min-replicas-to-write is 1" <> _}, ""} =
             cluster(old, ["split", second, "--yes"])

    assert :ok = command(old, ~w(CONFIG SET min-replicas-to-write 0))

    assert {{:error, "no split is in progress"}, ""} = cluster(old, ~w(split --abort))
    assert {:ok, output} = cluster(old, ["split", second, "--slots", "100-9999", "--yes"])
    assert output =~ "takes 9900 slots: 100-9999"
    assert output =~ "group 100 serves the slots 100-9999"

    for node <- [old, new] do
      assert [%{id: 0} = parent, %{id: 100} = child] =
               call(node, FerricStore.Cluster, :groups, [])

      assert {parent.slots, child.members} == {"0-99,10000-16383", ["b@127.0.0.1"]}
      assert parent.keys > 0 and child.keys > 0 and parent.keys + child.keys == 200
      values = call(node, FerricStore, :mget, [Enum.map(1..200, &"key:#{&1}")])
      assert values == Enum.map(1..200, &"#{&1}")
      assert run(node, "Enum.count(FerricStore.scan_stream())") == 200
      assert {{:error, _reason}, ""} = cluster(node, ~w(strict off))
    end
  end

  @tag slow: false
  test "after a split, each embedded function gives the same result or an error", nodes do
    before = call(nodes.old, ClusterNodes, :call_every_function, [false])
    assert {:ok, _output} = cluster(nodes.old, ["split", nodes.second, "--yes"])
    call(nodes.new, FerricStore.Store, :await, [FerricStore])

    seen = call(nodes.new, ClusterNodes, :call_every_function, [false])
    differing = for {row, outcome} <- seen, outcome != before[row], do: {row, elem(outcome, 0)}
    assert Enum.reject(differing, &match?({_row, {:error, _reason}}, &1)) == []

    {cross_slot, others} = Enum.split_with(differing, &match?({_, {_, "CROSSSLOT" <> _}}, &1))
    assert List.keymember?(cross_slot, :rename, 0)
    # The scripts of the table use a key that they do not declare.
    assert Enum.sort(Keyword.keys(others)) ==
             ~w(changes changes_cursor eval evalsha fcall swapdb)a
  end

  test "the writes of a pipeline for two groups share their syncs", nodes do
    assert {:ok, _output} = cluster(nodes.old, ["split", nodes.second, "--yes"])
    call(nodes.new, FerricStore.Store, :await, [FerricStore])
    syncs = fn -> call(nodes.new, FerricStore, :stats, []).syncs end
    before = syncs.()
    commands = for number <- 1..400, do: ~w(INCRBY key:#{number} #{number})
    assert call(nodes.old, FerricStore, :pipeline, [commands]) == Enum.to_list(1..400)
    assert (syncs.() - before) in 1..100
  end

  test "a group that has lost all directories serves nothing until it is given up", nodes do
    %{old: old, new: new, second: second, directory: directory} = nodes
    assert {:ok, _output} = cluster(old, ["split", second, "--slots", "8192-16383", "--yes"])
    assert :ok = command(old, ~w(MSET a kept b lost))
    assert :ok = command(old, ~w(ACL SETUSER shop on >word))
    stop_node(old)
    File.rm_rf!(Path.join(directory, "a@127.0.0.1"))

    empty = start_node(directory, "a@127.0.0.1", [nodes.first])
    call(empty, FerricStore.Store, :await, [FerricStore])
    wait_until(fn -> "#{call(empty, FerricStore.Cluster, :status, []).problem}" =~ "group 0" end)

    for arguments <- [~w(GET a), ~w(SET b new), ~w(DBSIZE)],
        do: assert({:error, "CLUSTERDOWN this node belongs" <> _} = command(empty, arguments))

    assert {{:error, reason}, _output} = cluster(empty, ["meet", second])
    assert reason =~ "add --force"
    assert {:ok, output} = cluster(empty, ["meet", second, "--force"])

    for text <- [reason, output] do
      assert text =~ "that it lacks in the slots 0-8191 are lost"
      assert text =~ "deletes those in the slots 8192-16383"
    end

    assert call(empty, FerricStore.Cluster, :status, []).problem == nil
    wait_until(fn -> command(new, ~w(MGET a b)) == ["kept", nil] end)
    assert :ok = command(empty, ~w(SET b new))
    assert command(empty, ~w(MGET a b)) == ["kept", "new"]
    assert Enum.sort(command(empty, ~w(ACL USERS))) == ["default", "shop"]
  end

  test "a group from before the split hears of it from a node whose store is not open", nodes do
    %{old: old, new: new, first: first, second: second, directory: directory} = nodes
    {volume, copy} = {Path.join(directory, "a@127.0.0.1"), Path.join(directory, "copy")}
    assert :ok = command(old, ~w(MSET a old b old))
    stop_node(old)
    File.cp_r!(volume, copy)
    old = start_serving(directory, first)
    assert {:ok, _output} = cluster(old, ["split", second, "--slots", "8192-16383", "--yes"])
    wait_until(fn -> saved?(new, directory, "b@127.0.0.1") end)
    Enum.each([old, new], &stop_node/1)
    File.rm_rf!(volume)
    File.rename!(copy, volume)

    start_without_store(directory, second)
    stale = start_serving(directory, first)
    assert [%{id: 0}, %{id: 8192}] = call(stale, FerricStore.Cluster.Groups, :list, [])
    assert command(stale, ~w(GET b)) == "old"

    wait_until(fn ->
      match?({:ok, %{slots: "0-8191"}}, call(stale, FerricStore.Cluster.Groups, :record, []))
    end)
  end

  test "an emptied node remembers its group while all others are down", nodes do
    %{old: old, new: new, first: first, second: second, directory: directory} = nodes
    assert {:ok, _output} = cluster(old, ["split", second, "--slots", "8192-16383", "--yes"])
    Enum.each([old, new], &stop_node/1)
    options = [reminder_dir: Path.join(directory, "tmp")]
    reminder = Path.join(directory, "tmp/group-of-a@127.0.0.1")

    alone = start_serving(directory, first, options)
    assert :ok = command(alone, ~w(SET b alone))
    wait_until(fn -> File.exists?(reminder) end)
    stop_node(alone)
    File.rm_rf!(Path.join(directory, "a@127.0.0.1"))

    empty = start_serving(directory, first, options)
    assert {:error, "CLUSTERDOWN this node belongs" <> reason} = command(empty, ~w(SET a new))
    assert reason =~ "delete #{reminder}"
    File.rm!(reminder)
    wait_until(fn -> command(empty, ~w(SET a new)) == :ok end)
  end

  test "empty nodes that may not bootstrap form a cluster only on request", nodes do
    all = for name <- ~w(c d), do: "#{name}@127.0.0.1:#{free_port()}"
    first = start_node(nodes.directory, "c@127.0.0.1", all)
    start_node(nodes.directory, "d@127.0.0.1", all, bootstrap: false)
    problem = fn -> "#{call(first, FerricStore.Cluster, :status, []).problem}" end
    wait_until(fn -> problem.() =~ "BOOTSTRAP is off on d@127.0.0.1" end)
    assert {:ok, output} = cluster(first, ["bootstrap"])
    assert output =~ "the cluster has been formed"
    assert {{:error, "a@127.0.0.1 already belongs" <> _}, ""} = cluster(nodes.new, ["bootstrap"])
  end

  test "the plan counts a few large keys among many small ones, and shows both sides", nodes do
    assert :ok = call(nodes.old, FerricStore, :mset, [for(n <- 1..10_000, do: {"key:#{n}", "x"})])
    value = String.duplicate("x", 64 * 1024)

    # The slots are 11298 and 15495.
    for key <- ~w(d a),
        do: assert(64 == command(nodes.old, ["RPUSH", key | List.duplicate(value, 64)]))

    assert {{:error, "try the application" <> _}, plan} =
             cluster(nodes.old, ["split", nodes.second])

    assert plan =~ "takes 5085 slots: 11299-16383"
    assert plan =~ ~r/gets about \d+ keys and 4 MiB, and group 0 keeps about \d+ keys and 4 MiB/
    assert plan =~ "set `:bootstrap` as false on a@127.0.0.1, b@127.0.0.1"
  end

  test "a split that loses its store ends with a sentence, and resumes at a new rate", nodes do
    %{old: old, first: first, second: second, directory: directory} = nodes
    assert :ok = call(old, FerricStore, :mset, [for(n <- 1..5_000, do: {"key:#{n}", "x"})])

    # A leader that is deposed closes its store.
    code = """
    close = fn line ->
      if line =~ "trimming", do: FerricStore.Native.close_engine(FerricStore.Store.handle(FerricStore))
    end

    FerricStore.Cluster.split([second], trim_rate: 1, timeout: 5_000, progress: close)
    """

    assert {:error, "no progress" <> _} = run(old, code, second: second)
    stop_node(old)
    old = start_serving(directory, first)
    assert {:ok, output} = cluster(old, ~w(split --trim-rate 0))
    assert output =~ "the trim's rate is now unlimited"
    assert Enum.sum(for it <- call(old, FerricStore.Cluster, :groups, []), do: it.keys) == 5_000
  end

  # At one byte a second, a move of these keys stops after its first batch.
  defp fill(node) do
    value = String.duplicate("x", 1000)
    assert :ok = call(node, FerricStore, :mset, [for(n <- 1..200, do: {"key:#{n}", value})])
  end

  defp change(node, change),
    do:
      assert(
        {:ok, _record} = call(node, FerricStore.Cluster.Groups, :answer, [{:change, change}])
      )

  defp await_incoming(node) do
    wait_until(fn ->
      match?({:ok, %{incoming: {0, _}}}, call(node, FerricStore.Cluster.Groups, :record, []))
    end)
  end

  test "a split goes on by itself, needs no new node to serve, and frees its ID if aborted",
       nodes do
    %{old: old, first: first, second: second, directory: directory} = nodes
    fill(old)
    stop_node(nodes.new)
    {:ok, members} = call(old, FerricStore.Cluster.Split, :parse_nodes, [[second]])
    split = %{id: 7, slots: "8192-16383", nodes: members, trim_rate: 0, phase: :copying, bytes: 0}
    change(old, {:plan, split})
    change(old, {:move_rate, 1})
    new = start_node(directory, "b@127.0.0.1", [first, second])
    await_incoming(new)
    stop_node(new)
    assert command(old, ["DBSIZE"]) == 200

    assert {:ok, output} = cluster(old, ~w(split --abort))
    assert output =~ "the split is aborted; stop b@127.0.0.1"
    assert [%{id: 0, strict: false}] = call(old, FerricStore.Cluster, :groups, [])
    File.rm_rf!(Path.join(directory, "b@127.0.0.1"))
    start_node(directory, "b@127.0.0.1", [first, second])
    assert {:ok, output} = cluster(old, ["split", second, "--slots", "8192-16383", "--yes"])
    assert output =~ "group 8192 serves"
    assert command(old, ["DBSIZE"]) == 200
  end

  test "a move whose source is down can be aborted, and stays so when that returns", nodes do
    %{old: old, new: new, first: first, second: second, directory: directory} = nodes
    fill(old)
    assert {:ok, _output} = cluster(old, ["add-group", second, "--yes"])

    change(
      old,
      {:move, %{id: 7, slots: "8192-16383", target: 1, rate: 1, bytes: 0, handed_over: false}}
    )

    await_incoming(new)
    stop_node(old)
    assert {:ok, output} = cluster(new, ~w(move --abort))
    assert output =~ "group 0 does not answer, so group 1 gives up the move"

    old = start_serving(directory, first)

    wait_until(fn ->
      match?([%{keys: 200, move: nil}, %{keys: 0}], call(old, FerricStore.Cluster, :groups, []))
    end)
  end

  test "an empty store can replace a later group too", nodes do
    %{old: old, new: new, second: second, directory: directory} = nodes
    assert {:ok, _output} = cluster(old, ["split", second, "--slots", "8192-16383", "--yes"])
    assert :ok = command(old, ~w(MSET a lost b kept))
    stop_node(new)
    File.rm_rf!(Path.join(directory, "b@127.0.0.1"))

    empty = start_node(directory, "b@127.0.0.1", [second])
    call(empty, FerricStore.Store, :await, [FerricStore])
    assert {:ok, _output} = cluster(empty, ["meet", nodes.first, "--force"])
    wait_until(fn -> command(old, ~w(MGET a b)) == [nil, "kept"] end)
  end

  test "the parent's backup from before a split can replace the group that it made", nodes do
    %{old: old, new: new, second: second, directory: directory} = nodes
    assert {:ok, _output} = cluster(old, ["split", second, "--slots", "8192-16383", "--yes"])
    assert :ok = command(old, ~w(MSET a backup d backup))
    assert :ok = command(old, ["FERRICSTORE.BACKUP", Path.join(directory, "backup")])
    third = "c@127.0.0.1:#{free_port()}"
    lost = start_node(directory, "c@127.0.0.1", [second, third])
    assert {:ok, _output} = cluster(new, ["split", third, "--slots", "15000-16383", "--yes"])
    assert :ok = command(old, ~w(MSET a lost d kept))
    stop_node(lost)
    File.rm_rf!(Path.join(directory, "c@127.0.0.1"))
    File.rename!(Path.join(directory, "backup/group-8192"), Path.join(directory, "c@127.0.0.1"))

    copy = start_node(directory, "c@127.0.0.1", [third])
    call(copy, FerricStore.Store, :await, [FerricStore])
    wait_until(fn -> "#{call(copy, FerricStore.Cluster, :status, []).problem}" =~ "15000" end)
    assert {:ok, _output} = cluster(copy, ["meet", second, "--force"])
    wait_until(fn -> command(old, ~w(MGET a d)) == ["backup", "kept"] end)
  end

  test "a restored copy of a group replaces it only by force, and not while it runs", nodes do
    %{old: old, new: new, second: second, directory: directory} = nodes
    assert {:ok, _output} = cluster(old, ["split", second, "--slots", "8192-16383", "--yes"])
    assert :ok = command(old, ~w(SET b backup))
    assert :ok = command(old, ["FERRICSTORE.BACKUP", Path.join(directory, "backup")])
    assert :ok = command(old, ~w(SET b original))
    File.rename!(Path.join(directory, "backup/group-0"), Path.join(directory, "c@127.0.0.1"))
    copy = start_node(directory, "c@127.0.0.1", ["c@127.0.0.1:#{free_port()}"])
    call(copy, FerricStore.Store, :await, [FerricStore])

    assert {{:error, running}, _output} = cluster(copy, ["meet", second, "--force"])
    assert running =~ "group 0 is a@127.0.0.1, which is still running"
    assert command(new, ~w(GET b)) == "original"

    stop_node(old)
    wait_until(fn -> match?([%{leader: nil}, _], call(new, FerricStore.Cluster, :groups, [])) end)
    assert {{:error, down}, _output} = cluster(copy, ["meet", second])
    assert down =~ "add --force"
    assert {:ok, _output} = cluster(copy, ["meet", second, "--force"])
    wait_until(fn -> command(new, ~w(GET b)) == "backup" end)
  end
end
