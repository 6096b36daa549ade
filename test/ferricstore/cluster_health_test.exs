defmodule FerricStore.ClusterHealthTest do
  # The verdicts, on made-up statuses and times. cluster_status_test.exs has real nodes.
  use ExUnit.Case, async: true
  alias FerricStore.Cluster.{Faults, Health, PreferredZone}

  @minute :timer.minutes(1)

  # Node `a` leads. Each node is `:down`, `:hidden` from all but the leader, or has these fields.
  defp judge(nodes) do
    nodes = for {name, fields} <- nodes, do: {"#{name}", fields}
    members = for {name, _fields} <- nodes, do: %{id: name, name: name, voter: name != "learner"}
    replica = &%{silent: &1 == :down, lag: 0, impaired: false, recovering: false}
    peers = for {name, fields} <- tl(nodes), do: %{name: name, replica: replica.(fields)}
    common = %{cluster: "one", leader: "a", standing: :follower, term: 2, last: 9, peers: []}
    common = Map.merge(common, %{members: members, changing: false, disk: :healthy, problem: nil})

    answer = fn
      _name, absence when is_atom(absence) -> {:error, "refused"}
      "a", fields -> {:ok, Enum.into([id: "a", name: "a", peers: peers] ++ fields, common)}
      name, fields -> {:ok, Enum.into([id: name, name: name] ++ fields, common)}
    end

    answers = for {name, fields} <- nodes, do: {%{name: name}, answer.(name, fields)}
    Health.of_group(answers, &(&1.cluster == "one"))
  end

  defp kinds(group), do: Enum.map(group.faults, & &1.kind)

  test "each fault of a voter has a remedy, and costs a failure if the node cannot commit" do
    for {node, kind, tolerated, remedy} <- [
          {:down, :unreachable, 0, "`cluster replace c` on a"},
          {:hidden, :unreachable, 1, "network from here"},
          {[disk: :full], :disk, 0, "enlarge"},
          {[disk: :stalled], :disk, 0, "repair the disk"},
          {[cluster: nil, standing: :blank, id: "new"], :no_data, 0, "`cluster replace c` on a"},
          {[cluster: "other"], :wrong_data, 0, "mount its own volume"},
          {[standing: :seeking], :not_ready, 0, "wait"},
          {[problem: "it is a copy; accept it"], :not_ready, 0, "accept it"},
          {[corruption: "segment 1"], :corruption, 1, "repairs itself"},
          {[diverged_stores: ["/d"]], :lost_writes, 1, "runbook"},
          {[clock_offset_ms: 9_000], :clock, 1, "synchronize"}
        ] do
      assert %{tolerated_failures: ^tolerated, faults: [%{kind: ^kind, node: "c"} = fault]} =
               judge(a: [], b: [], c: node)

      assert fault.remedy =~ remedy and kind in Faults.kinds()
    end
  end

  test "a group tolerates the loss of the voters beyond its majority" do
    assert %{tolerated_failures: 2, faults: []} = judge(a: [], b: [], c: [], d: [], e: [])
    assert judge(a: [], b: [], c: [], d: [], e: :down).tolerated_failures == 1
    assert judge(a: [], b: [], c: [], d: []).tolerated_failures == 1
    assert judge(a: [], b: [], c: :down, learner: []).tolerated_failures == 0
    assert judge(a: :down, b: :down, c: :down).tolerated_failures == 0
  end

  test "a node that answers without a status while it stops is unreachable" do
    assert :unreachable in kinds(Health.of_group([{%{name: "a"}, {:ok, nil}}], &(&1.tag == 1)))
  end

  test "recovery is suggested only to a minority, on its longest log" do
    alone = [leader: nil, standing: :seeking]
    remedy = &hd(judge(&1).faults).remedy
    refute remedy.(a: :down, b: alone, c: alone) =~ "recover"
    refute remedy.(a: :down, b: [], c: :down) =~ "recover"

    assert remedy.(a: :down, b: alone, c: [last: 10] ++ alone, d: :down, e: :down) =~
             "`cluster recover` on c"
  end

  test "a zone that the majority needs is a fault, also while one of its nodes is down" do
    [x, y, z] = for zone <- ~w(x y z), do: [zone: zone]
    assert kinds(judge(a: x, b: y, c: z, learner: x)) == []
    assert kinds(judge(a: x, b: x, c: y, d: y, e: z)) == []
    assert kinds(judge(a: x, b: [zone: ""], c: [zone: ""])) == []
    assert kinds(judge(a: x)) == []
    assert kinds(judge(a: x, b: x, c: [])) == [:zone_majority]
    assert kinds(judge(a: x, b: x, c: y, d: z)) == [:zone_majority]
    assert :zone_majority in kinds(judge(a: x, b: [peer_zones: %{"c" => "x"}], c: :down))
  end

  test "a move whose other group is down can be aborted until its handover" do
    groups = [%{id: 1, leader: nil}, %{id: 2, leader: "a"}]

    remedies =
      &Enum.map(Faults.of_move(%{move: &1, receiving_from: &2}, groups), fn it -> it.remedy end)

    assert remedies.(nil, 2) == []
    assert remedies.(nil, 1) == ["bring that group back, or run `cluster move --abort`"]
    assert remedies.(%{to: 1, handed_over: true}, nil) == ["bring that group back"]
  end

  describe "the preferred zone" do
    defp preferring(candidate, leader \\ []) do
      candidate = if is_list(candidate), do: [zone: "y", run: 1] ++ candidate, else: candidate
      judge(a: [zone: "x", preferred_zone: "y"] ++ leader, b: [zone: "z"], c: candidate)
    end

    # The minutes in which leadership is transferred.
    defp transfers(minutes, group_at) do
      minutes
      |> Enum.flat_map_reduce(%PreferredZone{}, fn minute, state ->
        case PreferredZone.decide(state, group_at.(minute), minute * @minute) do
          {nil, state} -> {[], state}
          {"c", state} -> {[minute], state}
        end
      end)
      |> elem(0)
    end

    test "waits twice as long each time that it has lost the leader, for a day" do
      assert transfers(0..1440, fn _minute -> preferring([]) end) ==
               [1, 4, 9, 18, 35, 68, 133, 262, 519, 1032]

      assert transfers([0, 1, 2000, 2001], fn _minute -> preferring([]) end) == [1, 2001]
    end

    test "does not attract the leader to a node that fails or restarts now and then" do
      for fault <- [:down, :hidden, [run: 2], [disk: :full], [clock_offset_ms: 9_000]],
          do: assert(transfers(0..9, &preferring(Enum.at([[], fault], rem(&1, 2)))) == [])
    end

    test "leaves a leader that is there, or is changing the members" do
      for leader <- [[zone: "y"], [changing: true], [preferred_zone: ""]],
          do: assert(transfers(0..9, fn _minute -> preferring([], leader) end) == [])
    end

    test "yields to an operator until the next election or a new preference" do
      assert transfers(0..9, fn _minute -> preferring(resigned: {1, "y"}) end) == []
      assert transfers(0..1, fn _minute -> preferring([resigned: {1, "y"}], term: 3) end) == [1]
      assert transfers(0..1, fn _minute -> preferring(resigned: {1, ""}) end) == [1]
    end

    test "is reported if no voter is there" do
      assert [%{kind: :leader_zone, remedy: "no voter" <> _}] = preferring(zone: "w").faults
    end
  end
end
