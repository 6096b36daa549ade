defmodule FerricStore.ClusterTest do
  # The cluster process has a global name, and health checks and metrics look for it.
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias FerricStore.Cluster

  @moduletag :capture_log

  # Its peer never appears: nothing can listen on port 0.
  defp options(more) do
    [
      name: "a",
      nodes: [{"a", "127.0.0.1:0"}, {"b", "127.0.0.1:0"}],
      listen: "127.0.0.1:0",
      clients: "127.0.0.1:0",
      secret: "secret",
      data_dir: temporary_directory(),
      election_ms: 1000
    ]
    |> Keyword.merge(more)
  end

  test "waiting for bootstrap can be cancelled" do
    start_supervised!({Cluster, options([])})
    send(self(), :unwanted)
    assert Cluster.await(Cluster.node()) == :cancelled
  end

  test "a start error is passed to on_error" do
    test = self()
    options = options(name: "c", on_error: &send(test, {:failed, &1}))
    assert {:error, _reason} = start_supervised({Cluster, options})
    assert_received {:failed, "this node, c, is not in the cluster's member list" <> _}
  end

  test "the leader's status tells dead, lagging and recovering nodes from healthy ones" do
    healthy = %{silent: false, lag: 0, impaired: false, recovering: false}

    peers =
      for {name, heard_ms, replica} <- [
            {"b", 40, healthy},
            {"c", 12_300, %{healthy | silent: true}},
            {"d", 40, %{healthy | lag: 9, impaired: true, recovering: true}},
            {"e", nil, %{healthy | silent: true}}
          ],
          do: %{name: name, address: "host", heard_ms: heard_ms, replica: replica}

    own = %{standing: :leader, leader: "a", term: 2, last: 9, agreed: 8}

    assert Cluster.describe(Map.merge(own, %{problem: nil, disk: :full, peers: peers})) == """
           leader; leader: a; term 2, frame 9, committed 8
           disk: full
           other nodes:
             b at host, up to date
             c at host, UNREACHABLE for 12 s
             d at host, frames behind: 9, disk full, stalled or failed, no vote until its log is restored
             e at host, no contact yet
           """
  end
end
