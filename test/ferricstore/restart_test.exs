defmodule FerricStore.RestartTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.{Client, Stores}
  alias FerricStore.{Server, Store}
  alias FerricStore.Store.Messenger

  @stopped {:error, "ERR the store has been stopped"}

  setup context do
    store = Module.concat(__MODULE__, "Store#{context.line}")
    options = [name: store, data_dir: temporary_directory(), segment_size: 1024 * 1024, shards: 1]
    %{store: store, server: Module.concat(store, Server), options: options}
  end

  test "200 kills of a store beside a server cost one restart each, and lose no write", context do
    %{store: store, server: server} = context
    kills = 200
    supervisor = supervise(context, max_restarts: kills, max_seconds: 3600)
    server_process = Process.whereis(server)

    for n <- 1..kills do
      assert FerricStore.incr("kills", store: store) == n
      top = child(supervisor, store)
      # Mostly the process that the supervisor knows, whose children then outlive it.
      Process.exit(Enum.at([Store.owner(store), Messenger.of(store)], rem(n, 8), top), :kill)
      assert_started()
      assert Process.whereis(server) == server_process
    end

    assert_reply(connect_when_listening(server), ["GET", "kills"], bulk("#{kills}"))
  end

  test "calls during restarts return a result or an error of the store", context do
    supervisor = supervise(context, max_restarts: 20, max_seconds: 3600)
    done = :counters.new(1, [])
    # It reads what another caller writes, and so waits for the disk too.
    read = fn ->
      refute FerricStore.Error.unknown_outcome?(FerricStore.get("n", store: context.store))
    end

    callers =
      for call <- [read | calls(context.store)], do: Task.async(fn -> repeat(call, done) end)

    for _kill <- 1..20 do
      Process.exit(child(supervisor, context.store), :kill)
      assert_started()
    end

    :counters.put(done, 1, 1)
    await_many(callers)
  end

  test "a store that its supervisor has paused returns errors, and its server waits", context do
    %{store: store, server: server} = context
    supervisor = supervise(context, max_restarts: 0)
    :ok = FerricStore.set("kept", 1, store: store)
    client = connect(Server.port(server))
    assert_reply(client, ["PING"], "+PONG\r\n")

    :ok = Supervisor.terminate_child(supervisor, {Store, store})
    assert_closed(client)
    for call <- calls(store), do: assert(call.() == @stopped)
    assert_raise FerricStore.Error, fn -> FerricStore.get!("kept", store: store) end
    assert_raise FerricStore.Error, fn -> FerricStore.stats(store) end
    assert_raise FerricStore.Error, fn -> Enum.to_list(FerricStore.scan_stream(store: store)) end
    :ok = Supervisor.terminate_child(supervisor, {Server, server})
    {:ok, _server} = Supervisor.restart_child(supervisor, {Server, server})

    {:ok, _store} = Supervisor.restart_child(supervisor, {Store, store})
    assert_reply(connect(Server.port(server)), ["GET", "kept"], bulk("1"))

    :ok = Supervisor.stop(supervisor)
    assert FerricStore.get("kept", store: store) == @stopped
  end

  test "locks and fetch work in a VM that starts only a store" do
    options = %{
      connection: :standard_io,
      args: [~c"-pa" | :code.get_path()],
      wait_boot: max_wait()
    }

    {:ok, vm, _name} = :peer.start_link(options)

    code = """
    {:ok, _} = Application.ensure_all_started(:logger)
    {:ok, _store} = FerricStore.start_link(data_dir: :memory)
    FerricStore.lock("migration", fn -> FerricStore.fetch("key", nil, fn -> :done end) end)
    """

    assert {{:ok, :done}, _binding} = :peer.call(vm, Code, :eval_string, [code], max_wait())
    :peer.stop(vm)
  end

  test "a store is running again after its server alone has been restarted", context do
    supervisor = supervise(context, [])
    :ok = Supervisor.terminate_child(supervisor, {Server, context.server})
    {:ok, _server} = Supervisor.restart_child(supervisor, {Server, context.server})
    assert Store.status(context.store) == :running
  end

  test "a store and its server can have :via names, also after a kill", context do
    start_supervised!({Registry, keys: :unique, name: __MODULE__})
    [store, server] = for key <- [{:store, 1}, :server], do: {:via, Registry, {__MODULE__, key}}
    options = Keyword.put(context.options, :name, store)
    supervisor = supervise(%{store: store, server: server, options: options}, [])
    assert FerricStore.set("a", 1, store: store) == :ok
    assert FerricStore.subscribe("news", store: store) == :ok

    top = GenServer.whereis(store)
    assert top == child(supervisor, store)
    Process.exit(top, :kill)
    assert_receive :ferric_resubscribed
    assert FerricStore.command(store, ["GET", "a"]) == "1"
    assert_reply(connect_when_listening(server), ["GET", "a"], bulk("1"))
  end

  defp supervise(%{store: store, server: server, options: options}, flags) do
    spec = FerricStore.child_spec(options)
    reporting = %{spec | start: {__MODULE__, :start_and_report, [spec.start, self()]}}
    children = [reporting, {Server, store: store, name: server, port: 0}]
    start = {Supervisor, :start_link, [children, [strategy: :one_for_one] ++ flags]}
    application = %{id: :application, start: start, type: :supervisor, restart: :temporary}
    tap(start_supervised!(application), fn _supervisor -> assert_started() end)
  end

  # A supervisor hides a failed start by trying again.
  def start_and_report({module, function, arguments}, test),
    do: tap(apply(module, function, arguments), &send(test, {:started, &1}))

  defp assert_started do
    assert_receive {:started, result}
    assert {:ok, _store} = result
  end

  defp child(supervisor, store),
    do: supervisor |> Supervisor.which_children() |> List.keyfind({Store, store}, 0) |> elem(1)

  # The server may not have heard yet that its store has been replaced.
  defp connect_when_listening(server) do
    wait_until(fn ->
      %{handle: handle, store: store} = :sys.get_state(server)
      handle == Store.handle(store)
    end)

    connect(Server.port(server))
  end

  defp calls(store) do
    options = [store: store]

    [
      fn -> FerricStore.get("a", options) end,
      fn -> FerricStore.hgetall("hash", [cache: true] ++ options) end,
      fn -> FerricStore.set("a", 1, [db: 1, timeout: 60_000] ++ options) end,
      fn -> FerricStore.command(["PING"], options) end,
      fn -> FerricStore.pipeline(fn -> FerricStore.incr("n") end, options) end,
      fn -> FerricStore.transaction(fn -> FerricStore.incr("n") end, options) end,
      fn -> FerricStore.fetch("computed", [px: 1], fn -> 1 end, options) end,
      fn -> FerricStore.lock("lock", fn -> 1 end, [wait: 0] ++ options) end,
      fn -> FerricStore.subscribe("news", options) end
    ]
  end

  # Anything that it raises, and any exit, fails the test through the task's link.
  defp repeat(call, done) do
    with {:error, message} <- call.(),
         do: assert(message =~ ~r/has been stopped|LOCKED/)

    if :counters.get(done, 1) == 0, do: repeat(call, done)
  end
end
