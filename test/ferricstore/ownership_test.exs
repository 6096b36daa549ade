defmodule FerricStore.OwnershipTest do
  # What a process has from a store ends with either. Threads and files are counted for the whole VM.
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias FerricStore.Error.Table
  alias FerricStore.Store

  @at [store: __MODULE__]
  @endless "redis.call('SET', KEYS[1], 'written') while true do end"

  setup do
    directory = temporary_directory()
    store = {FerricStore, name: __MODULE__, data_dir: directory, segment_size: 1024 * 1024}
    start = {Supervisor, :start_link, [[store], [strategy: :one_for_one, max_restarts: 1_000]]}
    before = threads()
    supervisor = start_supervised!(%{id: :shop, start: start, type: :supervisor})
    %{supervisor: supervisor, directory: directory, before: before}
  end

  defp kill(pid) do
    monitor = Process.monitor(pid)
    Process.exit(pid, :kill)
    assert_receive {:DOWN, ^monitor, :process, _pid, _reason}
  end

  defp stop(supervisor), do: :ok = Supervisor.terminate_child(supervisor, {Store, __MODULE__})

  defp resume(supervisor),
    do: {:ok, _} = Supervisor.restart_child(supervisor, {Store, __MODULE__})

  defp threads do
    for path <- Path.wildcard("/proc/self/task/*/comm"),
        match?({:ok, "ferric" <> _}, File.read(path)),
        do: path
  end

  defp holds_files?(directory) do
    links =
      for path <- Path.wildcard("/proc/self/fd/*"), {:ok, to} <- [File.read_link(path)], do: to

    maps = for {:ok, text} <- [File.read("/proc/self/maps")], do: text
    Enum.any?(links ++ maps, &String.contains?(&1, directory))
  end

  defp start_endless_function do
    library = "#!lua name=l\nredis.register_function('f', function(KEYS) #{@endless} end)"
    "l" = FerricStore.function_load(library, @at)
    test = self()
    caller = spawn(fn -> send(test, {:result, FerricStore.fcall("f", ["key"], [], @at)}) end)
    wait_until(fn -> running_function() end)
    caller
  end

  defp running_function, do: FerricStore.command(~w(FUNCTION STATS), @at)["running_script"]

  test "a dead worker gets no job, although another process refers to its session" do
    worker = spawn(fn -> FerricStore.blpop("jobs", :infinity, @at) end)
    wait_until(fn -> blocked(__MODULE__) == 1 end)
    Process.put(:reference, Process.info(worker, :dictionary))
    kill(worker)
    assert FerricStore.rpush("jobs", "job", @at) == 1
    assert FerricStore.lpop("jobs", @at) == "job"
  end

  test "a job that was handed over before a stop reaches its worker", %{supervisor: supervisor} do
    worker = Task.async(fn -> FerricStore.blpop("jobs", :infinity, @at) end)
    wait_until(fn -> blocked(__MODULE__) == 1 end)
    :erlang.suspend_process(worker.pid)
    assert FerricStore.rpush("jobs", "job", @at) == 1
    stop(supervisor)
    :erlang.resume_process(worker.pid)
    assert await(worker) == {"jobs", "job"}
  end

  test "a timeout cancels scripts without effect, also those that wait for a worker" do
    call = &Task.async(fn -> FerricStore.eval(@endless, [&1], [], [timeout: 50] ++ @at) end)
    assert Enum.uniq(await_many(Enum.map(1..20, call))) == [Table.error(:command_timeout)]
    assert FerricStore.del(Enum.to_list(1..20), @at) == 0
  end

  test "the caller's death cancels its script" do
    kill(start_endless_function())
    # Otherwise this would fail with BUSY.
    assert FerricStore.del("key", @at) == 0
  end

  test "a stop cancels a script", %{supervisor: supervisor} do
    start_endless_function()
    stop(supervisor)
    assert_receive {:result, {:error, "ERR the store has been stopped"}}
    resume(supervisor)
    assert FerricStore.get("key", @at) == nil
  end

  test "a stop releases the locks of dead holders, and no others", context do
    test = self()
    work = fn -> send(test, :locked) && Process.sleep(:infinity) end
    hold = &spawn(fn -> FerricStore.lock(&1, work, [ttl: {1, :hour}] ++ @at) end)
    [alive | others] = Enum.map(1..20, hold)
    for _ <- 1..20, do: assert_receive(:locked)
    Enum.each(others, &kill/1)
    stop(context.supervisor)
    # Guards would find the store again under its old name.
    assert FerricStore.keys("*", store: start_store(data_dir: context.directory)) == ["1"]
    kill(alive)
  end

  test "a killed store that nobody restarts releases its directory" do
    Process.flag(:trap_exit, true)
    directory = temporary_directory()
    before = threads()
    {:ok, _pid} = FerricStore.start_link(name: Killed, data_dir: directory)
    :ok = FerricStore.set("a", 1, store: Killed)
    kill(Store.owner(Killed))
    wait_until(fn -> threads() -- before == [] and not holds_files?(directory) end)
    assert FerricStore.get("a", store: Killed) == Table.error(:stopped)
    assert FerricStore.get("a", store: start_store(data_dir: directory)) == "1"
  end

  test "killing callers and stores at random loses no job, and leaves nothing", context do
    callers = for _ <- 1..12, do: start_caller()

    callers =
      Enum.reduce(1..150, callers, fn job, callers ->
        wait_until(fn -> is_integer(FerricStore.rpush("jobs", job, [once: job] ++ @at)) end)
        victim = Enum.random(callers)
        Process.put(victim, Process.info(victim, :dictionary))
        kill(victim)

        case Enum.random(1..15) do
          1 -> kill(Store.owner(__MODULE__))
          2 -> stop(context.supervisor) && resume(context.supervisor)
          _ -> :ok
        end

        [start_caller() | callers -- [victim]]
      end)

    Enum.each(callers, &kill/1)
    wait_until(fn -> FerricStore.exists("lock", @at) == 0 end)
    wait_until(fn -> blocked(__MODULE__) == 0 and FerricStore.publish("news", 1, @at) == 0 end)
    lists = FerricStore.pipeline([~w(LRANGE jobs 0 -1), ~w(LRANGE taken 0 -1)], @at)

    assert lists |> Enum.concat() |> Enum.map(&String.to_integer/1) |> Enum.sort() ==
             Enum.to_list(1..150)

    assert FerricStore.del("script", @at) == 0
    refute_received {:crashed, _report}

    stop(context.supervisor)

    wait_until(fn -> threads() -- context.before == [] and not holds_files?(context.directory) end)
  end

  defp start_caller do
    {test, work} = {self(), Enum.random(works())}

    spawn(fn ->
      try do
        Stream.run(Stream.repeatedly(work))
      rescue
        error -> send(test, {:crashed, Exception.format(:error, error, __STACKTRACE__)})
      end
    end)
  end

  defp works do
    move = fn tx ->
      with job when is_binary(job) <- FerricStore.lpop("taken", store: tx),
           do: FerricStore.rpush("taken", job, store: tx)
    end

    [
      fn -> FerricStore.blmove("jobs", "taken", :left, :right, :infinity, @at) end,
      fn -> FerricStore.transaction(move, @at) end,
      fn ->
        FerricStore.lock("lock", fn -> FerricStore.incr("n", @at) end, [ttl: {1, :hour}] ++ @at)
      end,
      fn -> FerricStore.eval(@endless, ["script"], [], [timeout: 2] ++ @at) end,
      fn -> with :ok <- FerricStore.subscribe("news", @at), do: Process.sleep(:infinity) end
    ]
  end
end
