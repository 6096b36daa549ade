defmodule FerricStore.NativeTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.{Client, Stores}
  alias FerricStore.{Native, Store}

  test "says which version it is" do
    assert Native.version() == to_string(Application.spec(:ferricstore, :vsn))
  end

  test "rejects what is not a store or a session, and survives" do
    for wrong <- [:store, "store", make_ref(), 1] do
      assert_raise ArgumentError, fn -> Native.stats(wrong) end
      assert_raise ArgumentError, fn -> Native.execute(wrong, "PING\r\n") end
      assert_raise ArgumentError, fn -> Native.call(wrong, ["PING"]) end
      assert_raise ArgumentError, fn -> Native.close(wrong) end
    end

    handle = Store.handle(start_store())
    assert_raise ArgumentError, fn -> Native.execute(handle, "PING\r\n") end
    assert_raise ArgumentError, fn -> Native.session(handle, %{}) end
    assert_raise ArgumentError, fn -> Native.open(%{}, Native.opening()) end
    assert is_map(Native.stats(handle))
  end

  test "a closed session does nothing any more" do
    handle = Store.handle(start_store())
    client = %{peer: "test", local: "test", transport: :embedded, loopback: true}
    {:ok, session} = Native.session(handle, client)
    assert {"PONG", 0, :read} = Native.call(session, ["PING"])
    assert Native.session_close(session) == :ok

    assert Native.call(session, ["PING"]) ==
             {FerricStore.Error.Table.error(:disconnected), 0, :close}

    assert Native.session_close(session) == :ok
  end

  test "a worker returns large and nested maps" do
    at = [store: start_store(data_dir: :memory)]
    fields = Map.new(1..5_000, &{"field #{&1}", String.duplicate("v", 200)})
    5_000 = FerricStore.hset("hash", fields, at)
    commands = [~w(KEYS *), ~w(HGETALL hash)]
    assert FerricStore.pipeline(commands, [atomic: true] ++ at) == [["hash"], fields]
  end

  test "a writer that waits for its set's conversion to pages is woken" do
    at = [store: start_store(max_memory: "16mb"), timeout: max_wait()]

    for batch <- 1..70 do
      members = for n <- 1..1_000, do: String.pad_trailing("#{batch}:#{n}", 155)
      assert FerricStore.sadd("set", members, at) == 1_000
    end
  end

  describe "a normal scheduler" do
    setup do
      store = start_store()
      :ok = FerricStore.mset(%{"left" => text("abc"), "right" => text("cab")}, store: store)
      :ok = FerricStore.set("large", String.duplicate("v", 4_000_000), store: store)
      %{store: store}
    end

    test "executes only a slice of a long pipeline", %{store: store} do
      client = %{peer: "test", local: "test", transport: :embedded, loopback: true}
      {:ok, session} = Native.session(Store.handle(store), client)
      pipeline = IO.iodata_to_binary(List.duplicate(encode(["STRLEN", "left"]), 100_000))
      assert {replies, _wait, :again} = Native.execute(session, pipeline)
      assert byte_size(replies) < 50_000 * byte_size(":3000\r\n")
    end

    for {name, command} <- [
          many_keys: quote(do: ["MSET" | for(n <- 1..20_000, do: "k#{div(n, 2)}")]),
          large_value: quote(do: ["SET", "large", String.duplicate("v", 8_000_000)]),
          large_reply: ["GET", "large"],
          all_keys: ["KEYS", "*"],
          subsequence: ["LCS", "left", "right"]
        ] do
      test "leaves a long command to a worker: #{name}", %{store: store} do
        command = unquote(command)
        task = Task.async(fn -> receive(do: (:go -> FerricStore.command!(store, command))) end)
        :erlang.trace(task.pid, true, [:receive, :running, :scheduler_id])
        send(task.pid, :go)
        await(task)
        assert_receive {:trace, _pid, :receive, {_reference, {_reply, _wait, :read}}, _scheduler}
        # The emulator gives dirty schedulers the number 0.
        refute_received {:trace, _pid, :in, {:ferricstore_nif, _function, 2}, 0}
      end
    end
  end

  defp text(pattern), do: String.duplicate(pattern, 1_000)
end
