defmodule FerricStore.Embedded.CoordinationTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores

  setup context do
    %{target: [store: start_store(Map.get(context, :store, data_dir: :memory))]}
  end

  defp hold(target) do
    test = self()
    work = fn token -> send(test, {:holding, token}) && Process.sleep(:infinity) end
    holder = spawn(fn -> FerricStore.lock("lock", work, [ttl: 600_000] ++ target) end)
    assert_receive {:holding, token}
    {holder, token}
  end

  for options <- [[], [scripting: false], [disabled_commands: ["eval"]]] do
    describe "with #{inspect(options)}" do
      @describetag store: [data_dir: :memory] ++ options

      test "the first call leaves all other permits, whatever the limit", %{target: target} do
        for limit <- [15, 24, 35, 5_000_000, 10_000_000, 10 ** 12],
            do: assert(FerricStore.rate_limit(limit, limit, 1000, target) == {:ok, limit - 1})
      end

      test "a rate limit continues from whole microseconds, and keeps fractions", %{
        target: target
      } do
        full = System.os_time(:microsecond) + 1_000_000_000
        :ok = FerricStore.set("limit", full, target)

        for _ <- 1..5,
            do: {:ok, _} = FerricStore.rate_limit("limit", 4 * 10 ** 10, 10 ** 7, target)

        assert FerricStore.get("limit", target) == "#{full + 1}.250000000"
      end

      test "a lock is released when its holder is killed", %{target: target} do
        {holder, first} = hold(target)
        assert {:error, "LOCKED" <> _} = FerricStore.lock("lock", & &1, [wait: 0] ++ target)

        assert {:error, _} =
                 FerricStore.lock("lock", & &1, [wait: :infinity, timeout: 10] ++ target)

        Process.exit(holder, :kill)
        assert {:ok, second} = FerricStore.lock("lock", & &1, [wait: :infinity] ++ target)
        assert second > first
        assert FerricStore.exists("lock", target) == 0
      end

      test "of many processes, one wins a cas and few get a permit", %{target: target} do
        :ok = FerricStore.set("state", "new", [ex: 600] ++ target)

        work =
          &{FerricStore.cas("state", "new", &1, target),
           FerricStore.rate_limit("r", 5, 3_600_000, target)}

        results =
          for {:ok, result} <- Task.async_stream(1..20, work, timeout: max_wait()), do: result

        assert Enum.count(results, &elem(&1, 0)) == 1
        assert Enum.sort(for {_won?, {:ok, left}} <- results, do: left) == [0, 1, 2, 3, 4]
        assert FerricStore.ttl("state", target) in 1..600
      end
    end
  end

  test "holders exclude each other, in the order of their tokens", %{target: target} do
    work = fn token ->
      assert FerricStore.incr("inside", target) == 1
      FerricStore.rpush("tokens", token, target)
      FerricStore.decr("inside", target)
    end

    lock = fn _ -> FerricStore.lock("lock", work, [wait: :infinity] ++ target) end
    results = Task.async_stream(1..100, lock, max_concurrency: 10, timeout: max_wait())
    assert Enum.uniq(results) == [{:ok, {:ok, 0}}]
    tokens = "tokens" |> FerricStore.lrange(0, -1, target) |> Enum.map(&String.to_integer/1)
    assert tokens == tokens |> Enum.uniq() |> Enum.sort()
  end

  test "waiters are woken by any client's deletion, and by expiry", %{target: target} do
    looks = fn ->
      stats = FerricStore.command(~w(INFO commandstats), target)
      for [_, n] <- Regex.scan(~r/cmdstat_exists:calls=(\d+)/, stats), do: String.to_integer(n)
    end

    :ok = FerricStore.set("lock", "somebody", target)

    assert {:error, "LOCKED" <> _} =
             FerricStore.lock("lock", fn -> :ok end, [wait: 300] ++ target)

    assert looks.() == [2], "one look at the beginning, and one at the end"

    for free <- [&FerricStore.del("lock", &1), &FerricStore.pexpire("lock", 1, &1)] do
      :ok = FerricStore.set("lock", "somebody", target)
      lock = fn -> FerricStore.lock("lock", fn -> :ok end, [wait: :infinity] ++ target) end
      [killed | waiters] = for _ <- 1..4, do: Task.async(lock)
      wait_until(fn -> FerricStore.command(~w(INFO stats), target) =~ "tracking_total_keys:1" end)
      Task.shutdown(killed, :brutal_kill)
      free.(target)
      assert await_many(waiters) == [ok: :ok, ok: :ok, ok: :ok]
    end
  end

  test "tokens grow after a flush, and while the clock is behind", %{target: target} do
    {:ok, first} = FerricStore.lock("lock", & &1, target)
    :ok = FerricStore.flushdb(target)
    assert {:ok, second} = FerricStore.lock("lock", & &1, target)
    assert second > first
    ahead = second + 3_600_000_000
    FerricStore.zadd("ferricstore:fencing-token", %{"last" => ahead}, target)
    assert FerricStore.lock("lock", & &1, target) == {:ok, ahead + 1}
  end

  test "only the holder extends or releases a lock", %{target: target} do
    work = fn token ->
      assert FerricStore.extend_lock("lock", token, 900_000, target)
      assert FerricStore.ttl("lock", target) > 600
      # As if the lock had expired and been taken.
      :ok = FerricStore.set("lock", "successor", target)
      FerricStore.extend_lock("lock", token, 900_000, target)
    end

    assert FerricStore.lock("lock", work, [ttl: 600_000] ++ target) == {:ok, false}

    assert {FerricStore.get("lock", target), FerricStore.ttl("lock", target)} ==
             {"successor", :infinity}
  end

  test "a lock without a token leaves no key, also after an exception", %{target: target} do
    assert_raise RuntimeError, fn -> FerricStore.lock("lock", fn -> raise "stop" end, target) end
    assert FerricStore.dbsize(target) == 0
  end

  test "a lock whose holder dies while the store is down is released after the restart" do
    directory = temporary_directory()
    store = start_store(data_dir: directory)
    {holder, _token} = hold(store: store)
    :ok = stop_supervised(store)
    Process.exit(holder, :kill)
    start_store(name: store, data_dir: directory)
    wait_until(fn -> FerricStore.exists("lock", store: store) == 0 end)
  end

  test "permits are the same inside and outside transactions", %{target: target} do
    take = fn -> FerricStore.rate_limit("r", 3, 3_600_000, target) end
    assert take.() == {:ok, 2}
    assert FerricStore.transaction(take, target) == {:ok, {:ok, 1}}
    assert take.() == {:ok, 0}
    assert {:ok, {:wait, inside}} = FerricStore.transaction(take, target)
    assert {:wait, outside} = take.()
    assert inside in 1_000_000..1_200_000 and outside in 1_000_000..inside
  end

  test "cas raises on a key that its transaction has written", %{target: target} do
    twice = fn -> for new <- ["a", "b"], do: FerricStore.cas("state", nil, new, target) end

    assert_raise ArgumentError, ~r/already written/, fn ->
      FerricStore.transaction(twice, target)
    end

    as_value = fn ->
      FerricStore.set("a", "state", target) && FerricStore.cas("state", nil, 1, target)
    end

    assert FerricStore.transaction(as_value, target) == {:ok, true}
  end
end
