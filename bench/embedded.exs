# Reads and writes of an Elixir application by what it may choose for them, from 1, 10 and 100 processes at once: operations a second,
# medians of three. `scripts/bench embedded` runs it.

defmodule Bench do
  @runs 3

  def rows(cases, processes, milliseconds) do
    header("operations/s", processes)

    for {name, fun} <- cases, into: %{} do
      rates =
        for count <- processes, do: median(for _ <- 1..@runs, do: rate(fun, count, milliseconds))

      row(name, Enum.map(rates, &format/1))
      {name, rates}
    end
  end

  def gains(rates, processes) do
    IO.puts("")
    header("gain of the cache", processes)

    for {name, plain} <- Enum.sort(rates), cached = rates[name <> ", cached"] do
      row(
        name,
        Enum.zip_with(cached, plain, &"#{:erlang.float_to_binary(&1 / &2, decimals: 1)} ×")
      )
    end
  end

  defp header(title, processes) do
    row("#{title}, by number of processes", processes)
    IO.puts("|---|" <> String.duplicate("--:|", length(processes)))
  end

  defp row(name, cells), do: IO.puts("| #{Enum.join([name | cells], " | ")} |")

  defp rate(fun, processes, milliseconds) do
    workers =
      for _ <- 1..processes do
        Task.async(fn ->
          receive do: (:go -> :ok)
          run(fun, System.monotonic_time(:millisecond) + milliseconds, 0)
        end)
      end

    for worker <- workers, do: send(worker.pid, :go)
    {microseconds, counts} = :timer.tc(fn -> Task.await_many(workers, :infinity) end)
    Enum.sum(counts) * 1_000_000 / microseconds
  end

  defp run(fun, deadline, count) do
    for _ <- 1..50, do: fun.()

    if System.monotonic_time(:millisecond) < deadline,
      do: run(fun, deadline, count + 50),
      else: count + 50
  end

  defp median(values), do: values |> Enum.sort() |> Enum.at(div(@runs, 2))
  defp format(rate) when rate >= 1_000_000, do: "#{Float.round(rate / 1_000_000, 2)} M"
  defp format(rate), do: "#{Float.round(rate / 1_000, 1)} K"
end

[directory, milliseconds] = System.argv()
milliseconds = String.to_integer(milliseconds)

{:ok, _} =
  Supervisor.start_link(
    [
      {FerricStore, name: Durable, data_dir: Path.join(directory, "durable")},
      {FerricStore, name: Soon, data_dir: Path.join(directory, "soon"), durability: :async}
    ],
    strategy: :one_for_one
  )

value = String.duplicate("v", 100)
tags = for n <- 1..20, into: %{}, do: {"tag #{n}", n}
table = :ets.new(:table, [:public, read_concurrency: true, write_concurrency: true])
:ets.insert(table, [{"name", value}, {"tags", tags}])
{:ok, agent} = Agent.start_link(fn -> %{"name" => value, "tags" => tags} end)
:ok = FerricStore.set("name", value, store: Soon)
:ok = FerricStore.put("tags", tags, store: Soon)
20 = FerricStore.hset("hash", tags, store: Soon)
# What has just been written may still change in place, and is not cached.
Process.sleep(300)
processes = [1, 10, 100]

Bench.rows(
  [
    {"100 bytes: ETS", fn -> :ets.lookup(table, "name") end},
    {"100 bytes: `Agent`", fn -> Agent.get(agent, & &1["name"]) end},
    {"100 bytes: `get`", fn -> FerricStore.get("name", store: Soon) end},
    {"100 bytes: `get`, cached", fn -> FerricStore.get("name", store: Soon, cache: true) end},
    {"map of 20 fields: ETS", fn -> :ets.lookup(table, "tags") end},
    {"map: `Agent`", fn -> Agent.get(agent, & &1["tags"]) end},
    {"map: `fetch`", fn -> FerricStore.fetch("tags", store: Soon) end},
    {"map: `fetch`, cached", fn -> FerricStore.fetch("tags", store: Soon, cache: true) end},
    {"hash of 20 fields: `hgetall`", fn -> FerricStore.hgetall("hash", store: Soon) end},
    {"hash of 20 fields: `hgetall`, cached",
     fn -> FerricStore.hgetall("hash", store: Soon, cache: true) end},
    {"missing key: `get`", fn -> FerricStore.get("missing", store: Soon) end},
    {"missing key: `get`, cached",
     fn -> FerricStore.get("missing", store: Soon, cache: true) end},
    {"write: ETS", fn -> :ets.insert(table, {"name", value}) end},
    {"write: `Agent`", fn -> Agent.update(agent, &Map.put(&1, "name", value)) end},
    {"write: `set`, `async`", fn -> FerricStore.set("other", value, store: Soon) end},
    {"write: `set`, `quorum`", fn -> FerricStore.set("other", value, store: Durable) end}
  ],
  processes,
  milliseconds
)
|> Bench.gains(processes)
