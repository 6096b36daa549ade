defmodule FerricStore.SandboxTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Sandbox

  test "each test has a database, with its tasks and the processes that it starts" do
    store = start_store(data_dir: :memory, sandbox: true)
    :ok = FerricStore.set("key", "shared", store: store)

    written = :counters.new(1, [])

    tests =
      for n <- 1..20 do
        Task.async(fn ->
          :ok = Sandbox.checkout(store)
          nil = FerricStore.get("key", store: store)
          :ok = FerricStore.set("key", n, store: store)
          :counters.add(written, 1, 1)
          wait_until(fn -> :counters.get(written, 1) == 20 end)
          {:ok, agent} = Agent.start_link(fn -> FerricStore.get("key", store: store) end)
          of_task = await(Task.async(fn -> FerricStore.get("key", store: store) end))
          {n, of_task, Agent.get(agent, & &1), FerricStore.get("key", store: store, cache: true)}
        end)
      end

    for {n, of_task, of_agent, own} <- await_many(tests),
        do: assert([of_task, of_agent, own] == List.duplicate("#{n}", 3))

    assert FerricStore.get("key", store: store) == "shared"
    assert Sandbox.checkout(store) == :ok
    assert FerricStore.get("key", store: store) == nil
    assert Sandbox.checkin(store) == :ok
    assert FerricStore.get("key", store: store) == "shared"
  end

  test "a test shares its database with one process of the application, or with all" do
    store = start_store(data_dir: :memory, sandbox: true)
    :ok = FerricStore.set("key", "shared", store: store)
    [first, second] = for id <- 1..2, do: start_supervised!({Agent, fn -> nil end}, id: id)
    read = fn agent -> Agent.get(agent, fn _ -> FerricStore.get("key", store: store) end) end
    assert_raise ArgumentError, ~r/checkout/, fn -> Sandbox.allow(first, store) end

    # The agents do not descend from these tests, as an application's processes do not.
    for test <- ["one", "two"] do
      run_to_exit(fn ->
        :ok = Sandbox.checkout(store)
        :ok = FerricStore.set("key", test, store: store)
        for _twice <- 1..2, do: :ok = Sandbox.allow(first, store)
        assert {read.(first), read.(second)} == {test, "shared"}
        :ok = Sandbox.share(store)
        assert read.(second) == test

        run_to_exit(fn ->
          :ok = Sandbox.checkout(store)
          assert FerricStore.get("key", store: store) == nil
          assert_raise ArgumentError, ~r/another test/, fn -> Sandbox.allow(first, store) end
          assert_raise ArgumentError, ~r/another test/, fn -> Sandbox.share(store) end
        end)
      end)

      assert {read.(first), read.(second)} == {"shared", "shared"}
    end
  end

  defp run_to_exit(fun) do
    {_pid, monitor} = spawn_monitor(fun)
    assert_receive {:DOWN, ^monitor, :process, _pid, reason}
    assert reason == :normal
  end

  test "databases are given back by who ends, and are not more than there are" do
    store = start_store(data_dir: :memory, sandbox: true, databases: 2)

    for _ <- 1..5 do
      {_pid, monitor} = spawn_monitor(fn -> Sandbox.checkout(store) end)
      assert_receive {:DOWN, ^monitor, :process, _pid, reason}
      assert reason == :normal
    end

    :ok = Sandbox.checkout(store)
    error = await(Task.async(fn -> catch_error(Sandbox.checkout(store)) end))
    assert Exception.message(error) =~ ":databases"
  end

  test "key events and computations belong to the test's database" do
    store = start_store(data_dir: :memory, sandbox: true)
    :ok = Sandbox.checkout(store)
    :ok = FerricStore.subscribe_keys("*", store: store)

    neighbour = fn ->
      :ok = Sandbox.checkout(store)
      FerricStore.fetch("key", :infinity, fn -> :theirs end, store: store)
    end

    compute = fn -> {:mine, await(Task.async(neighbour))} end
    assert FerricStore.fetch("key", :infinity, compute, store: store) == {:mine, :theirs}
    :ok = FerricStore.set("last", 1, store: store)
    assert_receive {:ferric_event, "last", "set"}
    assert_received {:ferric_event, "key", "set"}
    refute_received {:ferric_event, _key, _event}
  end

  test "a process follows its test's checkouts, and cannot name another test's database" do
    store = start_store(data_dir: :memory, sandbox: true, databases: 3)
    {:ok, agent} = Agent.start_link(fn -> FerricStore.set("key", "shared", store: store) end)
    read = fn -> Agent.get(agent, fn _ -> FerricStore.get("key", store: store) end) end
    :ok = Sandbox.checkout(store)
    assert read.() == nil
    :ok = Sandbox.checkin(store)
    assert read.() == "shared"

    :ok = Agent.get(agent, fn _ -> Sandbox.checkout(store) end)

    for call <- [&FerricStore.swapdb(0, 2, &1), &FerricStore.get("key", [db: 2] ++ &1)],
        do: assert_raise(ArgumentError, ~r/another test/, fn -> call.(store: store) end)

    assert_raise ArgumentError, ~r/inside a transaction or pipeline/, fn ->
      FerricStore.pipeline(fn -> Sandbox.checkout(store) end, store: store)
    end
  end

  test "processes from a plain spawn use their test's database" do
    store = start_store(data_dir: :memory, sandbox: true)
    test = self()
    :ok = Sandbox.checkout(store)
    write = fn -> send(test, {:set, FerricStore.set("key", 1, store: store)}) end
    child = spawn_link(fn -> spawn_link(write) && receive(do: (:stop -> :ok)) end)
    assert_receive {:set, :ok}
    send(child, :stop)
    assert FerricStore.get("key", store: store) == "1"
    :ok = Sandbox.checkin(store)
    assert FerricStore.get("key", store: store) == nil
  end

  test "a process that outlives its test raises once the database is another test's" do
    store = start_store(data_dir: :memory, sandbox: true)
    start = fn -> Sandbox.checkout(store) && Agent.start(fn -> nil end) end
    task = Task.async(start)
    {:ok, orphan} = await(task)
    wait_until(fn -> not Process.alive?(task.pid) end)
    write = fn _ -> FerricStore.set("key", 1, store: store) end
    assert Agent.get(orphan, write) == :ok
    assert FerricStore.dbsize(store: store) == 0
    :ok = Sandbox.checkout(store)
    assert Agent.get(orphan, &catch_error(write.(&1))).message =~ "outlived the test"
    Agent.stop(orphan)
  end

  test "key events end with the checkout" do
    store = start_store(data_dir: :memory, sandbox: true)
    :ok = Sandbox.checkout(store)
    :ok = FerricStore.subscribe_keys("*", store: store)
    :ok = FerricStore.subscribe("marker", store: store)
    :ok = Sandbox.checkin(store)
    next = fn -> Sandbox.checkout(store) && FerricStore.set("theirs", 1, store: store) end
    :ok = await(Task.async(next))
    1 = FerricStore.publish("marker", "", store: store)
    assert_receive {:ferric_message, "marker", ""}
    refute_received {:ferric_event, _key, _event}
  end

  test "a checkout outlasts a restart of the store" do
    store = start_store(data_dir: :memory, sandbox: true)
    :ok = Sandbox.checkout(store)
    :ok = stop_supervised(store)
    start_store(name: store, data_dir: :memory, sandbox: true)
    :ok = FerricStore.set("key", 1, store: store)
    :ok = Sandbox.checkin(store)
    assert FerricStore.get("key", store: store) == nil
  end

  test "the data of a store in memory end with it" do
    {:ok, _} = start_supervised({FerricStore, data_dir: :memory, name: Brief}, id: :first)
    :ok = FerricStore.set("a", 1, store: Brief)
    :ok = stop_supervised(:first)

    {:ok, _} = start_supervised({FerricStore, data_dir: :memory, name: Brief})
    assert FerricStore.get("a", store: Brief) == nil
    refute File.exists?("memory")
  end
end
