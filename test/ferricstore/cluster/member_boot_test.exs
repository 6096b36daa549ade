defmodule FerricStore.Cluster.MemberBootTest do
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias FerricStore.Test.ClusterNodes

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

  @tag :slow
  test "a node lets the application start while its corrupt store cannot be restored" do
    directory = temporary_directory()
    names = for name <- ~w(a b c), do: "#{name}@127.0.0.1"
    all = for name <- names, do: "#{name}:#{free_port()}"
    secret = [secret: "a secret of this test"]
    start = &ClusterNodes.start_node(directory, &1, all, secret)
    [first | others] = nodes = Enum.map(names, start)
    for node <- nodes, do: ClusterNodes.call(node, FerricStore.Store, :await, [FerricStore])
    ClusterNodes.roles(nodes)
    :ok = ClusterNodes.call(first, FerricStore, :set, ["a", 1])
    for node <- others ++ [first], do: ClusterNodes.call(node, Supervisor, :stop, [ClusterNodes])

    own = Path.join(directory, hd(names))
    [_ | _] = segments = Path.wildcard("#{own}/**/segment-*")
    Enum.each(segments, &File.write!(&1, "corrupt"))

    start_store(
      name: FerricStore,
      data_dir: own,
      cluster: [name: hd(names), nodes: all] ++ secret
    )

    assert {:error, "CLUSTERDOWN " <> _cause} = FerricStore.get("a", timeout: 0)

    Enum.each(tl(names), start)
    wait_until(fn -> FerricStore.get("a") == "1" end)
  end
end
