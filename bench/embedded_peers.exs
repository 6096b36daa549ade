# The time of one call of an Elixir application, beside Cachex and Mnesia. Each round measures all
# rows in turn, so that the ratios are paired. `scripts/bench embedded` runs it.

defmodule Peers.Store do
  use FerricStore, otp_app: :peers
end

defmodule Peers do
  alias Peers.Store.Term

  @compile {:no_warn_undefined, [Cachex, :mnesia]}
  @rounds 15
  @keys 1_000
  @calls_per_key 40
  @value %{name: "Ada", logins: 7, tags: [:admin]}

  @spec run(Path.t()) :: :ok
  def run(directory) do
    {:ok, _} = Peers.Store.start_link(data_dir: Path.join(directory, "peers"), durability: :async)
    {:ok, _} = Cachex.start_link(:cache)
    Application.put_env(:mnesia, :dir, to_charlist(Path.join(directory, "mnesia")))
    :ok = :mnesia.start()
    {:atomic, :ok} = :mnesia.create_table(:table, ram_copies: [node()])

    IO.puts("| Call | µs | Time over Cachex's | Its range | p99, µs | CPU, µs |")
    IO.puts("|---|--:|--:|--:|--:|--:|")

    for {kind, key} <- [binary: &"user:#{&1}", tuple: &{:user, &1}],
        rows <- [writes(), reads()] do
      # What has just been written may still change in place, and is not cached.
      Process.sleep(300)
      compare(rows, kind, Enum.map(1..@keys, key))
    end

    :ok
  end

  defp writes do
    [
      {"Cachex.put", &Cachex.put(:cache, &1, @value)},
      {":mnesia.dirty_write", &(:ok = :mnesia.dirty_write({:table, &1, @value}))},
      {"Term.put, async", &(:ok = Term.put(&1, @value))}
    ]
  end

  defp reads do
    [
      {"Cachex.get", &Cachex.get(:cache, &1)},
      {":mnesia.dirty_read", &([_] = :mnesia.dirty_read(:table, &1))},
      {"Term.get, cached", &(%{} = Term.get(&1, cache: true))},
      {"Term.get", &(%{} = Term.get(&1))}
    ]
  end

  defp compare(rows, kind, keys) do
    [_warm_up | rounds] = for _ <- 0..@rounds, do: for({_, call} <- rows, do: measure(call, keys))

    for {{name, call}, index} <- Enum.with_index(rows) do
      own = Enum.map(rounds, &Enum.at(&1, index))
      ratios = Enum.zip_with(own, rounds, &(&1.time / hd(&2).time))
      {lowest, highest} = Enum.min_max(ratios)
      time = quantile(Enum.map(own, & &1.time), 0.5)
      cpu = Enum.sum(Enum.map(own, & &1.cpu)) / @rounds

      IO.puts(
        "| #{name}, #{kind} key | #{show(time)} | #{show(quantile(ratios, 0.5))} | " <>
          "#{show(lowest)} to #{show(highest)} | #{show(p99(call, keys))} | #{show(cpu)} |"
      )
    end
  end

  defp measure(call, keys) do
    :erlang.statistics(:runtime)
    {us, _} = :timer.tc(fn -> for _ <- 1..@calls_per_key, do: Enum.each(keys, call) end)
    {_total, cpu_ms} = :erlang.statistics(:runtime)
    %{time: us / (@keys * @calls_per_key), cpu: 1000 * cpu_ms / (@keys * @calls_per_key)}
  end

  defp p99(call, keys) do
    times =
      for _ <- 1..10, key <- keys do
        began = System.monotonic_time(:nanosecond)
        call.(key)
        (System.monotonic_time(:nanosecond) - began) / 1000
      end

    quantile(times, 0.99)
  end

  defp quantile(values, share),
    do: values |> Enum.sort() |> Enum.at(trunc(share * length(values)))

  defp show(number), do: :erlang.float_to_binary(number, decimals: 2)
end

[directory] = System.argv()
{:ok, _} = Application.ensure_all_started(:cachex)
Peers.run(directory)
