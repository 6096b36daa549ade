defmodule AdapterCheck.Clock do
  @moduledoc "The system clock, except in a process that has set its own time."

  def set(microseconds), do: Process.put(__MODULE__, microseconds)
  def advance(microseconds), do: set(Process.get(__MODULE__) + microseconds)

  def system_time(unit) do
    now = Process.get(__MODULE__) || System.system_time(:microsecond)
    System.convert_time_unit(now, :microsecond, unit)
  end

  @doc "Recompiles a module from its unchanged source, with this module as its `System`."
  def install(module) do
    path = to_string(module.module_info(:compile)[:source])
    Code.put_compiler_option(:ignore_module_conflict, true)
    Code.compile_string("alias #{inspect(__MODULE__)}, as: System; " <> File.read!(path), path)
  end
end

Enum.each(
  [
    Hammer.BucketUtils,
    Hammer.ETS,
    Hammer.ETS.SlidingWindow,
    Hammer.ETS.TokenBucket,
    Hammer.ETS.LeakyBucket,
    FerricStore.HammerBackend
  ],
  &AdapterCheck.Clock.install/1
)

defmodule AdapterCheck.HammerTest do
  use ExUnit.Case
  alias AdapterCheck.Clock

  @hour :timer.hours(1)
  @keys ["1", 1, 1.0, "{:user, 1}", {:user, 1}, %{a: 1, b: ~c"x"}, <<255, 0>>]

  setup do
    # Ahead of the store's clock, so that no key expires there during a test.
    Clock.set(System.system_time(:microsecond) + 24 * @hour * 1000)
    FerricStore.Sandbox.checkout()
  end

  for algorithm <- [:fix_window, :sliding_window, :token_bucket, :leaky_bucket] do
    @tag algorithm: algorithm
    test "#{algorithm} has the functions and results of the ETS backend", %{algorithm: algorithm} do
      ours = limiter(backend: FerricStore.HammerBackend, algorithm: algorithm)
      theirs = limiter(backend: :ets, algorithm: algorithm)
      for module <- [ours, theirs], do: start_supervised!({module, clean_period: @hour})
      assert theirs.__info__(:functions) -- ours.__info__(:functions) == []

      decisions =
        for step <- 1..5_000 do
          Clock.advance(Enum.random([1, 999, 1_000, 20_000, 250_000]))
          if rem(step, 500) == 0, do: Clock.advance(10_000_000)
          {function, arguments} = call(algorithm, Enum.random(@keys))
          expected = apply(theirs, function, arguments)

          assert {step, function, arguments, apply(ours, function, arguments)} ==
                   {step, function, arguments, expected}

          with {decision, _number} <- expected, do: decision
        end

      assert :allow in decisions and :deny in decisions
    end

    @tag algorithm: algorithm
    test "#{algorithm} is exact under contention and across a restart", %{algorithm: algorithm} do
      store = AdapterCheck.start_store()

      ours =
        limiter(backend: FerricStore.HammerBackend, algorithm: algorithm, target: [store: store])

      now = Clock.system_time(:microsecond)

      hit = fn _n ->
        Clock.set(now)
        elem(ours.hit("ada", 1_000, 6), 0)
      end

      decisions =
        for {:ok, decision} <-
              Task.async_stream(1..200, hit, max_concurrency: 50, timeout: 60_000),
            do: decision

      assert Enum.frequencies(decisions) == %{allow: 6, deny: 194}
      AdapterCheck.restart_store(store)
      assert hit.(201) == :deny
    end
  end

  test "without scripting the windows work and the buckets say why they do not" do
    target = [store: AdapterCheck.start_store(scripting: false)]
    new = &limiter(backend: FerricStore.HammerBackend, algorithm: &1, target: target)

    for algorithm <- [:fix_window, :sliding_window],
        do: assert(new.(algorithm).hit("ada", 1_000, 1) == {:allow, 1})

    for algorithm <- [:token_bucket, :leaky_bucket] do
      assert_raise FerricStore.Error, ~r/#{algorithm} .* scripting: true/, fn ->
        new.(algorithm).hit("ada", 1, 1)
      end
    end
  end

  test "an unknown algorithm does not compile" do
    assert_raise ArgumentError, ~r/does not support algorithm: :gcra/, fn ->
      limiter(backend: FerricStore.HammerBackend, algorithm: :gcra)
    end
  end

  test "key_older_than is the TTL of a bucket, and unsupported options are reported" do
    ours = limiter(backend: FerricStore.HammerBackend, algorithm: :token_bucket)
    options = [key_older_than: @hour, before_clean: fn _, _ -> :ok end]
    assert ExUnit.CaptureLog.capture_log(fn -> ours.start_link(options) end) =~ ":before_clean"
    ours.hit("ada", 1, 1)
    [key] = FerricStore.keys("*")
    assert FerricStore.pttl(key) in 1..@hour
  end

  defp limiter(options) do
    name = Module.concat(__MODULE__, "Limiter#{System.unique_integer([:positive])}")
    Module.create(name, quote(do: use(Hammer, unquote(options))), Macro.Env.location(__ENV__))
    name
  end

  defp call(:fix_window, key) do
    Enum.random(
      hit: [key, 1_500, 3],
      hit: [key, 1_500, 5, Enum.random(0..3)],
      inc: [key, 1_500],
      inc: [key, 1_500, 2],
      set: [key, 1_500, Enum.random(0..4)],
      get: [key, 1_500],
      expires_at: [key, 1_500]
    )
  end

  defp call(:sliding_window, key),
    do: Enum.random(hit: [key, 1_500, 3], hit: [key, 700, 2], get: [key, 1_500])

  defp call(bucket, key) do
    # Hammer's token bucket raises when it denies at a fractional rate.
    rate = Enum.random(if bucket == :token_bucket, do: [1, 3, 55], else: [0.5, 1, 2])
    Enum.random(hit: [key, rate, 5], hit: [key, rate, 5, Enum.random(0..6)], get: [key, rate])
  end
end
