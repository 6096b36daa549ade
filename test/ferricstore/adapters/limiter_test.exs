defmodule FerricStore.Adapters.LimiterTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Adapters.Limiter

  # The start of the year 2100 in microseconds, so that no key expires during a test.
  @now 4_102_444_800_000_000
  @second 1_000_000
  @day :timer.hours(24)

  setup do
    store = start_store(data_dir: :memory, durability: :async)
    %{limiter: %{name: Shop.Limit, target: [store: store]}}
  end

  test "a fixed window denies until it ends", %{limiter: limiter} do
    hit = &Limiter.fixed_hit(limiter, @now + &1, "ada", 10_000, 2, 1)

    assert Enum.map([0, 0, 4 * @second, 10 * @second], hit) ==
             [allow: 1, allow: 2, deny: 6_000, allow: 1]
  end

  test "a sliding window counts the hits of the last period", %{limiter: limiter} do
    hit = &Limiter.sliding_hit(limiter, @now + &1 * @second, "ada", 10_000, 2)

    assert Enum.map([0, 9, 11, 12, 22], hit) == [
             allow: 1,
             allow: 2,
             allow: 2,
             deny: 7_000,
             allow: 1
           ]
  end

  test "buckets recover at their rate, and not from a clock set back", %{limiter: limiter} do
    hits = fn kind ->
      for second <- [0, 0, 0, 1, 0, 1, 60],
          do: Limiter.bucket_hit(limiter, @now + second * @second, kind, "ada", {1, 2, 1}, @day)
    end

    assert hits.(:token_bucket) ==
             [allow: 1, allow: 0, deny: 1000, allow: 0, deny: 2000, deny: 1000, allow: 1]

    assert hits.(:leaky_bucket) ==
             [allow: 1, allow: 2, deny: 1000, allow: 2, deny: 2000, deny: 1000, allow: 1]
  end

  test "denied hits do not keep a sliding window full", %{limiter: limiter} do
    hit = &Limiter.sliding_hit(limiter, @now + &1 * @second, "ada", 10_000, 1)
    assert Enum.map([0, 6, 12], hit) == [allow: 1, deny: 4_000, allow: 1]
  end

  test "a hit on a full sliding window writes nothing", %{limiter: limiter} do
    hit = &Limiter.sliding_hit(limiter, @now + &1 * @second, "ada", 10_000, 1)
    key = "hammer:Shop.Limit:sliding_window:ada"
    assert hit.(0) == {:allow, 1}
    expiry = FerricStore.pexpiretime!(key, limiter.target)
    assert hit.(6) == {:deny, 4_000}
    assert expiry > 0 and FerricStore.pexpiretime!(key, limiter.target) == expiry
  end

  test "a token bucket refills within a second, and adds up fractions", %{limiter: limiter} do
    hit = &Limiter.bucket_hit(limiter, @now + &1 * 1000, :token_bucket, "ada", {10, 2, &2}, @day)

    assert [hit.(0, 2), hit.(50, 1), hit.(150, 1), hit.(200, 1)] ==
             [allow: 0, deny: 100, allow: 0, allow: 0]
  end

  test "a costly hit does not overfill a leaky bucket", %{limiter: limiter} do
    hit = &Limiter.bucket_hit(limiter, @now, :leaky_bucket, "ada", {&1, 5, 3}, @day)
    assert Enum.map([1, 0.5, 0], hit) == [allow: 3, deny: 2_000, deny: 1_000]
  end

  test "a bucket of an earlier release keeps its level", %{limiter: limiter} do
    fields = ["level", 0, "second", div(@now, @second)]
    FerricStore.command!(["HSET", "hammer:Shop.Limit:token_bucket:ada" | fields], limiter.target)
    hit = &Limiter.bucket_hit(limiter, @now + &1 * @second, :token_bucket, "ada", {1, 5, 1}, @day)
    assert Enum.map([0, 2], hit) == [deny: 1_000, allow: 1]
  end

  test "a term and its inspected text are different keys", %{limiter: limiter} do
    for key <- ["1", 1], do: assert(Limiter.fixed_inc(limiter, @now, key, @day, 1) == 1)
  end

  test "a counter of an earlier release still counts", %{limiter: limiter} do
    window = div(@now, @day * 1000)
    name = "hammer:Shop.Limit:#{@day}:#{window}:{:user, 1}"
    FerricStore.set(name, 5, [pxat: (window + 1) * @day] ++ limiter.target)
    assert Limiter.fixed_inc(limiter, @now, {:user, 1}, @day, 1) == 6
    assert Limiter.fixed_set(limiter, @now, {:user, 1}, @day, 2) == 2
    assert Limiter.fixed_get(limiter, @now, {:user, 1}, @day) == 2
  end

  test "a hit inside a transaction raises before it counts", %{limiter: limiter} do
    hit = fn -> Limiter.fixed_hit(limiter, @now, "ada", @day, 1, 1) end

    assert_raise ArgumentError, ~r/rate limiter cannot be used inside/, fn ->
      FerricStore.transaction(hit, limiter.target)
    end

    assert FerricStore.pipeline(hit, limiter.target) == {:allow, 1}
  end

  test "without scripting a bucket names the option that it needs" do
    limiter = %{
      name: Shop.Limit,
      target: [store: start_store(data_dir: :memory, scripting: false)]
    }

    assert Limiter.fixed_hit(limiter, @now, "ada", @day, 1, 1) == {:allow, 1}

    assert_raise FerricStore.Error, ~r/:token_bucket .* scripting: true/, fn ->
      Limiter.bucket_hit(limiter, @now, :token_bucket, "ada", {1, 2, 1}, @day)
    end
  end

  test "an unknown algorithm does not compile" do
    assert_raise ArgumentError, ~r/does not support algorithm: :gcra/, fn ->
      defmodule Unknown, do: use(Hammer, backend: FerricStore.HammerBackend, algorithm: :gcra)
    end
  end
end
