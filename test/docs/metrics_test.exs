defmodule FerricStore.Docs.MetricsTest do
  @moduledoc "The metrics reference has one row for each metric that the server exports."
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.HTTP.Metrics
  alias FerricStore.{HotCache, Store}

  @page "docs/reference/metrics.md"

  @leader %{
    standing: :leader,
    leader: "a",
    term: 1,
    last: 1,
    agreed: 1,
    disk: :healthy,
    problem: nil,
    cluster_version: 2,
    members: [%{voter: true}],
    repairs: 0,
    diverged_stores: [],
    doubtful_discards: 0,
    sync_count: 1,
    sync_total_ms: 1,
    peers: [%{name: "b", heard_ms: 1, replica: %{lag: 0}}]
  }

  @tag :tmp_dir
  test "names, types, labels and descriptions match the code", %{tmp_dir: directory} do
    store = start_store(data_dir: :memory, archive: Path.join(directory, "archive"))
    # Per-command metrics have labels only after a command has run.
    FerricStore.get("a", store: store)

    exported =
      rows(
        IO.iodata_to_binary([
          Metrics.render(%{Store.stats(store) | cloud_tier: %{state: "ok", numbers: []}}),
          Metrics.hot_cache(HotCache.figures(store)),
          Metrics.cluster(@leader),
          Metrics.certificates([%{kind: :server, file: "server.pem", at: 0}]),
          Metrics.health(%{tolerated_failures: 1, faults: []})
        ])
      )

    if System.get_env("UPDATE"), do: update_page(exported)
    documented = List.flatten(Regex.scan(~r/^\| `ferricstore_.*/m, File.read!(@page)))

    assert exported != []

    assert Enum.sort(documented) == Enum.sort(exported), """
    Run this test with UPDATE=1 to add to #{@page}:
    #{Enum.join(exported -- documented, "\n")}
    and to remove from it:
    #{Enum.join(documented -- exported, "\n")}
    """
  end

  # A new row follows the metric that is exported before it, and so finds its section.
  @spec update_page([String.t()]) :: :ok
  defp update_page([first | _] = rows) do
    lines = String.split(File.read!(@page), "\n")
    name = &hd(String.split(&1, "` |"))
    current = Map.new(rows, &{name.(&1), &1})
    refresh = &if(&1 =~ ~r/^\| `ferricstore_/, do: List.wrap(current[name.(&1)]), else: [&1])

    {lines, _last} =
      Enum.reduce(rows, {Enum.flat_map(lines, refresh), first}, fn row, {lines, previous} ->
        index = Enum.find_index(lines, &(&1 == previous)) + 1
        {if(row in lines, do: lines, else: List.insert_at(lines, index, row)), row}
      end)

    File.write!(@page, Enum.join(lines, "\n"))
  end

  defp rows(text) do
    for [_all, name, help, type] <- Regex.scan(~r/^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)$/m, text) do
      String.replace("| `#{name}` | #{type} | #{labels(text, name)} | #{help} |", "|  |", "| |")
    end
  end

  defp labels(text, name) do
    case Regex.run(~r/^#{name}(?:_count)?\{(.*)\}/m, text) do
      [_all, labels] ->
        Enum.map_join(Regex.scan(~r/(\w+)="/, labels), ", ", fn [_all, label] -> "`#{label}`" end)

      nil ->
        ""
    end
  end
end
