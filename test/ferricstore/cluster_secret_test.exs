defmodule FerricStore.ClusterSecretTest do
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias FerricStore.Test.ClusterNodes

  test "an embedded node with a previous secret works with one that has only that secret" do
    directory = temporary_directory()
    secrets = [a: [secret: "new", previous_secret: "old"], b: [secret: "old"]]
    all = for {name, _options} <- secrets, do: "#{name}@127.0.0.1:#{free_port()}"

    nodes =
      for {name, options} <- secrets,
          do: ClusterNodes.start_node(directory, "#{name}@127.0.0.1", all, options)

    for node <- nodes, do: ClusterNodes.call(node, FerricStore.Store, :await, [FerricStore])
    [leader, follower] = ClusterNodes.roles(nodes)
    assert ClusterNodes.call(follower, FerricStore, :set, ["key", "value"]) == :ok
    assert ClusterNodes.call(leader, FerricStore, :get, ["key"]) == "value"
  end
end
