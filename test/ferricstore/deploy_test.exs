defmodule FerricStore.DeployTest do
  @moduledoc "What is in deploy/ names the variables and metrics that there are."
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.HTTP.Metrics

  defp found(pattern, text),
    do: pattern |> Regex.scan(text, capture: :all_but_first) |> List.flatten() |> Enum.uniq()

  @tag :tmp_dir
  test "alerts and panels ask for metrics of the server", %{tmp_dir: directory} do
    cluster = %{
      standing: :leader,
      leader: "a",
      term: 1,
      last: 1,
      agreed: 1,
      disk: :healthy,
      problem: nil,
      cluster_version: 2,
      members: [],
      repairs: 0,
      diverged_stores: [],
      doubtful_discards: 0,
      sync_count: 1,
      sync_total_ms: 1,
      peers: [%{name: "b", heard_ms: nil, replica: %{lag: 0}}]
    }

    bucket = Path.join(directory, "bucket")
    tier = [location: bucket, local_limit: "1gb"]
    store = start_store(data_dir: Path.join(directory, "data"), archive: bucket, cloud_tier: tier)
    FerricStore.get("a", store: store)

    served =
      found(
        ~r/^(ferricstore_\w+)/m,
        to_string([
          Metrics.render(FerricStore.Store.stats(store)),
          Metrics.cluster(cluster),
          Metrics.certificates([%{kind: :server, file: "server.pem", at: 0}]),
          Metrics.health(%{tolerated_failures: 1, faults: []})
        ])
      )

    for file <- ~w(rules.yml grafana.json) do
      assert [_ | _] =
               asked = found(~r/(ferricstore_\w+)/, File.read!("deploy/monitoring/#{file}"))

      assert asked -- served == []
    end
  end
end
