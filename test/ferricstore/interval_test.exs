defmodule FerricStore.IntervalTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Interval

  setup do
    %{at: [store: start_store(data_dir: :memory)]}
  end

  test "every expiry takes a time with its unit, whichever unit its number has", %{at: at} do
    for time <- [{90, :minute}, {1.5, :hours}, duration(hour: 1, minute: 30)],
        expire <- [
          &FerricStore.set("a", 1, [ex: &1] ++ at),
          &FerricStore.put("a", 1, [px: &1] ++ at),
          &FerricStore.setex("a", &1, 1, at),
          &FerricStore.psetex("a", &1, 1, at),
          &FerricStore.getex("a", [ex: &1] ++ at),
          &FerricStore.expire("a", &1, at),
          &FerricStore.pexpire("a", &1, at),
          &(FerricStore.del("a", at) && FerricStore.fetch("a", &1, fn -> 1 end, at)),
          &(FerricStore.del("a", at) && FerricStore.rate_limit("a", 1, &1, at)),
          &FerricStore.extend_lock("a", 1, &1, at)
        ] do
      :ok = FerricStore.set("a", 1, at)
      expire.(time)
      assert FerricStore.ttl("a", at) in 5_000..5_400, inspect(expire)
    end

    1 = FerricStore.hset("h", [f: 1], at)
    assert FerricStore.hexpire("h", {2, :hour}, :f, at) == [true]
    assert hd(FerricStore.httl("h", :f, at)) in 7_000..7_200
  end

  test "a DateTime is an expiry's point in time, to the millisecond", %{at: at} do
    time = ~U[2100-01-01 00:00:00.123Z]
    :ok = FerricStore.set("a", 1, [exat: time] ++ at)
    assert FerricStore.pexpiretime("a", at) == 4_102_444_800_123
    assert FerricStore.expireat("a", DateTime.add(time, 1), at)
    assert FerricStore.pexpiretime("a", at) == 4_102_444_801_123
    assert_raise ArgumentError, fn -> FerricStore.expireat("a", {1, :hour}, at) end
    assert_raise ArgumentError, fn -> FerricStore.expire("a", time, at) end
  end

  test "waits take a time with its unit", %{at: at} do
    short = {1, :millisecond}
    assert FerricStore.blpop("list", short, at) == nil
    assert FerricStore.blpop("list", :infinity, [timeout: short] ++ at) == nil
    assert FerricStore.xread(%{"x" => 0}, [block: short] ++ at) == %{}
    assert FerricStore.incr("n", [once: {"id", {1, :hour}}] ++ at) == 1
    options = [ttl: {1, :hour}, wait: short, timeout: {1, :hour}] ++ at
    assert {:ok, ttl} = FerricStore.lock("lock", fn -> FerricStore.ttl("lock", at) end, options)
    assert ttl in 3_400..3_600
  end

  test "times are rounded up, and those without a fixed length are refused" do
    assert Interval.to({1, :millisecond}, :second) == 1
    assert Interval.to({0.07, :second}, :millisecond) == 70
    assert Interval.to(duration(week: 1, microsecond: {1, 6}), :millisecond) == 604_800_001

    for time <- [{1, :month}, {"1", :second}, duration(month: 1), duration(year: 1)],
        do: assert_raise(ArgumentError, fn -> Interval.to(time, :second) end)
  end

  # Before Elixir 1.17, a map with the same fields stands in for the struct.
  defp duration(units) do
    zero = Map.new(~w(year month week day hour minute second)a, &{&1, 0})

    if Code.ensure_loaded?(Duration),
      do: struct!(Duration, units),
      else: Enum.into([__struct__: Duration, microsecond: {0, 0}] ++ units, zero)
  end
end
