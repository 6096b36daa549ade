defmodule FerricStore.ClusterOperationsTest do
  # The decisions of the workflows. scripts/check lifecycle runs them on real nodes.
  use ExUnit.Case, async: true
  alias FerricStore.Cluster.{Commands, Reconciler, Recovery, Report}

  @members for name <- ~w(a b c), do: %{id: "id-#{name}", name: name, voter: true}

  defp status(name, more) do
    peers = for other <- ~w(a b c) -- [name], do: peer(other, [])

    Enum.into(more, %{
      name: name,
      id: "id-#{name}",
      cluster: "one",
      cluster_version: 2,
      finalized: true,
      version: "1.0",
      standing: :seeking,
      leader: nil,
      term: 2,
      last: 9,
      agreed: 8,
      disk: :healthy,
      sync_ms: 1.5,
      problem: nil,
      can_vote: true,
      removed: false,
      changing: false,
      members: @members,
      peers: peers
    })
  end

  defp peer(name, more) do
    defaults = %{name: name, id: "id-#{name}", max_cluster_version: 2, blank: false, replica: nil}
    Enum.into(more, defaults)
  end

  defp check(own, answers), do: Recovery.check(own, Report.overview(own, answers).nodes)

  test "a leader promotes learners, and replaces lost members only if asked to" do
    members = @members ++ [%{id: "id-d", name: "d", voter: false}]
    peers = [peer("b", []), peer("c", blank: true, id: "new"), peer("d", blank: true)]
    leader = status("a", standing: :leader, members: members, peers: peers)

    assert Reconciler.due(leader, false) == [promote: "d"]
    assert Reconciler.due(leader, true) == [replace: "c", promote: "d"]
    assert Reconciler.due(%{leader | changing: true}, true) == []
    assert Reconciler.due(%{leader | standing: :follower}, true) == []
  end

  test "recovery is allowed only on the best survivor of a minority" do
    {own, down} = {status("a", []), {:error, "refused"}}
    assert check(own, [down, down]) == :ok
    assert check(own, [{:ok, status("b", can_vote: false, last: 0, term: 0)}, down]) == :ok
    assert check(own, [{:ok, status("b", cluster: "other", last: 99)}, down]) == :ok
    assert {:error, "b has a longer log" <> _} = check(own, [{:ok, status("b", last: 10)}, down])
    assert {:error, "a majority" <> _} = check(own, [{:ok, status("b", [])}, down])
    assert {:error, "the cluster has a leader" <> _} = check(%{own | leader: "b"}, [down, down])
    assert {:error, "this node has no data" <> _} = check(%{own | cluster: nil}, [down, down])
  end

  test "a follower's report has the leader's view of lag and silence" do
    replica = %{silent: true, lag: 4}
    peers = [peer("a", replica: replica), peer("c", replica: replica)]
    leader = status("b", standing: :leader, leader: "b", peers: peers)
    own = status("a", standing: :follower, leader: "b", last: 5, disk: :full)

    assert Report.text(Report.overview(own, [{:ok, leader}, {:error, "refused"}])) == """
           follower; leader: b; term 2, frame 5, agreed 8
           NAME  ROLE      VERSION  FRAME  LAG  DISK     SYNC    STATE
           a     follower  1.0      5      4    full     1.5 ms  the leader does not hear from it
           b     leader    1.0      9      -    healthy  1.5 ms  ready
           c     unknown   -        -      4    -        -       UNREACHABLE: refused
           """
  end

  test "wrong arguments get the usage, and never run a command" do
    wrong = ["", "add", "remove a b", "status --force", "remove a --json", "add a@b --timeout 0"]

    for line <- wrong ++ ["recover --forse", "replace a --timeout soon"] do
      assert {:error, text} = Commands.run(String.split(line), &flunk("printed #{&1}"))
      assert text =~ "usage: ferricstore cluster"
    end
  end
end
