defmodule FerricStore.WaitingTest do
  @moduledoc "Whoever waits for a store hears of its end."

  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.{Server, Store}
  alias FerricStore.Test.Client

  @waiting 8

  # Processes that wait for a key which nobody writes, and tell the test what came of it.
  defp wait_for_key(store) do
    test = self()

    for number <- 1..@waiting do
      command = ["BLPOP", "nothing:#{number}", "0"]
      spawn_link(fn -> send(test, {:answer, FerricStore.command(store, command)}) end)
    end

    wait_until(fn -> blocked(store) == @waiting end)
  end

  defp kill(store) do
    pid = Process.whereis(Module.concat(Store, store))
    Process.exit(pid, :kill)
    wait_until(fn -> Process.whereis(Module.concat(Store, store)) not in [nil, pid] end)
    :ok = Store.await(store)
  end

  test "calls end with an error when the store's process is killed, and the next ones work" do
    store = start_store()
    wait_for_key(store)
    kill(store)

    for _number <- 1..@waiting do
      assert_receive {:answer, {:error, "ERR the store has been stopped" <> _rest}}
    end

    assert FerricStore.set("a", "1", store: store) == :ok
  end

  test "calls end with an error when the store is stopped" do
    store = start_store()
    wait_for_key(store)
    :ok = stop_supervised(store)

    for _number <- 1..@waiting do
      assert_receive {:answer, {:error, "ERR the store has been stopped" <> _rest}}
    end
  end

  test "writers end, with an error at most, when the store's process is killed under them" do
    store = start_store()
    test = self()

    for writer <- 1..@waiting do
      spawn_link(fn ->
        answers =
          for number <- 1..100,
              do: {number, FerricStore.set("writer:#{writer}", number, store: store)}

        send(test, {:answers, writer, answers})
      end)
    end

    kill(store)

    for writer <- 1..@waiting do
      assert_receive {:answers, ^writer, answers}

      assert Enum.all?(answers, fn {_, answer} -> answer == :ok or match?({:error, _}, answer) end)

      confirmed = for {number, :ok} <- answers, do: number
      value = FerricStore.get("writer:#{writer}", store: store) || "0"
      assert String.to_integer(value) >= Enum.max(confirmed, fn -> 0 end)
    end
  end

  # Each has an answer in the time that a test may take: a key that is on disk only, room in the log, the disk itself, and a key
  # that nobody writes.
  test "a hundred processes in each kind of wait hear of a kill, a stop and a restart, and nothing acknowledged is lost" do
    directory = temporary_directory()

    options = [
      data_dir: directory,
      max_memory: 16 * 1024 * 1024,
      segment_size: 1024 * 1024,
      io: :posix
    ]

    store = start_store(options)
    value = random_bytes(100_000)
    for n <- 1..400, do: :ok = FerricStore.set("cold:#{n}", value, store: store)

    test = self()

    ask = fn count, wait ->
      for n <- 1..count do
        Task.async(fn ->
          send(test, :asking)

          try do
            {n, wait.(n)}
          rescue
            # It was asked when there was none.
            ArgumentError -> {n, {:error, "ERR there is no store"}}
          end
        end)
      end
    end

    ends = [
      fn -> kill(store) end,
      fn -> Store.reopen(store, max_wait()) end,
      fn -> stop_supervised!(store) && start_store([name: store] ++ options) end
    ]

    for {end_it, round} <- Enum.with_index(ends) do
      keys = ask.(100, &FerricStore.blpop("nothing:#{&1}", :infinity, store: store))
      wait_until(fn -> blocked(store) == 100 end)
      cold = ask.(100, &FerricStore.get("cold:#{&1 + 100 * round}", store: store))
      room = ask.(100, &FerricStore.set("large:#{&1}", [value, "#{&1}"], store: store))
      disk = ask.(100, &FerricStore.incr("count:#{&1 + 100 * round}", store: store))
      for _ <- keys ++ cold ++ room ++ disk, do: assert_receive(:asking)
      end_it.()

      for {_n, answer} <- await_many(keys), do: assert({:error, "ERR" <> _} = answer)
      await_many(cold ++ room)
      counts = await_many(disk)
      wait_until(fn -> Store.open?(store) end)

      for {n, count} when is_integer(count) <- counts do
        assert FerricStore.get("count:#{n + 100 * round}", store: store) == "#{count}"
      end
    end
  end

  test "connections end when the store's process is killed, and the server serves the next ones" do
    store = start_store()
    test = self()
    server = start_server(store, on_listening: fn _places -> send(test, :listening) end)
    assert_receive :listening
    client = Client.connect(Server.port(server))
    :ok = :gen_tcp.send(client, Client.encode(["BLPOP", "nothing", "0"]))
    wait_until(fn -> blocked(store) == 1 end)
    kill(store)
    Client.assert_closed(client)
    # A new process is not enough: one that was started before the store exits again.
    assert_receive :listening
    server |> Server.port() |> Client.connect() |> Client.assert_reply(["PING"], "+PONG\r\n")
  end
end
