defmodule FerricStore.ReleasedStoresTest do
  # The data directories of two groups of one node, which release 0.2.0 has written and split: disk
  # format 6 and cluster version 3. The first node was stopped, and the second one killed.
  use ExUnit.Case, async: false
  import FerricStore.Test.ClusterNodes
  import FerricStore.Test.Stores, only: [free_port: 0, temporary_directory: 0, wait_until: 1]

  @archive Path.join(__DIR__, "groups-34875108.tar.gz")
  # The collections `{a}…` have these elements, and pages.
  @numbers 0..199

  defp element(number),
    do: String.pad_leading("#{number}", 5, "0") <> String.duplicate("x", 34_995)

  defp command(node, arguments), do: call(node, FerricStore, :command, [arguments])

  # Of each string in the reply, which would be slow to fetch from the node.
  defp checksums(node, arguments) do
    code = "FerricStore.command(arguments) |> Enum.to_list() |> List.flatten()"
    run(node, code <> " |> Enum.map(&:erlang.crc32/1)", arguments: arguments)
  end

  defp start_groups do
    directory = temporary_directory()
    :ok = :erl_tar.extract(@archive, [:compressed, cwd: to_charlist(directory)])
    names = ["a@127.0.0.1", "b@127.0.0.1"]
    [_first, second] = listed = for name <- names, do: "#{name}:#{free_port()}"

    [a, _b] =
      nodes = for name <- names, do: start_node(directory, name, listed, election_ms: 1_000)

    for node <- nodes do
      call(node, FerricStore.Store, :await, [FerricStore])
      wait_until(fn -> call(node, FerricStore.Cluster, :standing, []) == :leader end)
    end

    # Their saved maps have other ports.
    assert :ok = call(a, FerricStore.Cluster, :meet, [second])
    for node <- nodes, do: wait_until(fn -> command(node, ["DBSIZE"]) == 107 end)
    nodes
  end

  test "groups of release 0.2.0 open with their slots, pages, indexes, functions and users" do
    [a, b] = start_groups()
    groups = call(a, FerricStore.Cluster, :groups, [])
    assert Enum.map(groups, & &1.slots) == ["0-8191", "8192-16383"]
    elements = Enum.map(@numbers, &:erlang.crc32(element(&1)))

    assert checksums(a, ~w(LRANGE {a}list 0 -1)) == elements
    assert checksums(a, ~w(ZRANGE {a}zset 0 -1)) == elements
    assert Enum.sort(checksums(a, ~w(SMEMBERS {a}set))) == Enum.sort(elements)
    assert checksums(a, ["HMGET", "{a}hash" | Enum.map(@numbers, &"#{&1}")]) == elements
    assert Enum.drop(checksums(a, ~w(XRANGE {a}stream - +)), 2) |> Enum.take_every(3) == elements
    assert command(a, ~w(HPEXPIRETIME {a}hash FIELDS 1 7)) == [4_102_444_800_000]
    assert command(a, ~w(HGET {a}hash last)) == "1"
    assert command(a, ~w(JSON.GET {a}json)) == ~s({"n":1})
    assert command(b, ~w(GET {b}last)) == "1"

    for node <- [a, b] do
      query = ["FT.SEARCH", "items", "chair @color:{red} @price:[0 9]", "LIMIT", "0", "0"]
      wait_until(fn -> match?(%{"total_results" => 5}, command(node, query)) end)
      assert command(node, ~w(FCALL one 1 a)) == 1 and command(node, ~w(FCALL one 1 b)) == 1
      assert "app" in command(node, ~w(ACL USERS))
      assert %{diverged_stores: [], copy: false} = call(node, FerricStore.Cluster, :status, [])
    end

    assert command(a, ~w(RPUSH {a}list more)) == 201
  end
end
