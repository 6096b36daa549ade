defmodule FerricStore.ClusterStatusTest do
  # The health report of real nodes, in a group of one and a group of three.
  use ExUnit.Case, async: false
  import FerricStore.Test.ClusterNodes
  import FerricStore.Test.Stores, only: [free_port: 0, temporary_directory: 0, wait_until: 1]
  alias FerricStore.Cluster

  defp start_all(directory, listed, all),
    do: for(it <- listed, do: start_node(directory, name(it), all, election_ms: 2_000))

  defp name(listed), do: hd(String.split(listed, ":"))
  defp second_group(node), do: List.last(call(node, Cluster, :groups, []))
  defp status(node), do: elem(cluster(node, ["status"]), 1)

  defp probe(node, check),
    do: call(node, FerricStore.HTTP.HealthHandler, :check, [check, FerricStore, nil])

  @tag :slow
  test "any node shows another group's zones, its dead member and its wrong backup" do
    directory = temporary_directory()
    [first | listed] = all = for name <- ~w(a b c d), do: "#{name}@127.0.0.1:#{free_port()}"
    [observer] = start_all(directory, [first], [first])
    nodes = start_all(directory, listed, all)
    assert {:ok, _output} = cluster(observer, ["add-group", "--yes" | listed])
    assert {:ok, _output} = cluster(observer, ~w(move --slots 9000-16383 --to 1 --yes))
    wait_until(fn -> match?(%{state: "ready", tolerated_failures: 1}, second_group(observer)) end)
    backup = Path.join(directory, "backup")
    assert :ok = call(observer, FerricStore, :command, [["FERRICSTORE.BACKUP", backup]])

    for {node, zone} <- Enum.zip(nodes, ~w(x x y)),
        do: :ok = call(node, FerricStore, :command, [~w(CONFIG SET availability-zone #{zone})])

    assert Enum.map(second_group(observer).nodes, & &1.availability_zone) == ~w(x x y)
    assert status(observer) =~ "group 1: zone x has 2 of the 3 voters"

    [leader, follower, victim] = roles(nodes)
    stop_node(victim)
    degraded? = &match?(%{ready: true, state: "DEGRADED: 2 of 3" <> _, tolerated_failures: 0}, &1)
    wait_until(fn -> degraded?.(second_group(observer)) end)
    wait_until(fn -> status(observer) =~ "run `cluster replace" end)

    Enum.each([leader, follower], &stop_node/1)
    for it <- listed, do: File.rm_rf!(Path.join(directory, name(it)))
    File.rename!(Path.join(backup, "group-0"), Path.join(directory, "b@127.0.0.1"))
    reason = "belongs to group 1, but has the data of group 0"

    for node <- start_all(directory, listed, listed) do
      wait_until(fn -> elem(probe(node, :ready), 2) =~ reason end)
      assert {503, _type, _body} = probe(node, :leader)
    end

    assert status(observer) =~ reason
    refute second_group(observer).ready
  end
end
