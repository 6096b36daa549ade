defmodule FerricStore.Cluster.MemberBootTest do
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores

  test "a node that cannot join lets the application start, and names the remedy in Elixir" do
    cluster = [name: "a@127.0.0.1", nodes: ["a@127.0.0.1:#{free_port()}"], bootstrap: false]
    start_store(name: FerricStore, cluster: [secret: "a secret of this test"] ++ cluster)
    start_server(FerricStore)

    assert {:error, "CLUSTERDOWN " <> cause} = FerricStore.get("a", timeout: 0)
    assert cause =~ "`FerricStore.Cluster.bootstrap/1`"
    refute cause =~ "FERRICSTORE_"

    assert FerricStore.Cluster.bootstrap() == :ok
    assert FerricStore.Store.await(FerricStore) == :ok
    wait_until(fn -> FerricStore.set("a", 1) == :ok end)
  end
end
