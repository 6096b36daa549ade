defmodule FerricStore.ClusterOperationsTest do
  # The decisions of the workflows. scripts/check lifecycle runs them on real nodes.
  use ExUnit.Case, async: true
  alias FerricStore.Cluster.ClockSkew
  alias FerricStore.Cluster.{Commands, Membership, Reconciler, Recovery, Report, Split, SplitPlan}

  doctest FerricStore.Cluster.ClockSkew

  @members for name <- ~w(a b c), do: %{id: "id-#{name}", name: name, voter: true}

  defp status(name, more) do
    peers = for other <- ~w(a b c) -- [name], do: peer(other, [])

    Enum.into(more, %{
      name: name,
      id: "id-#{name}",
      cluster: "one",
      cluster_version: 3,
      max_cluster_version: 3,
      finalized: true,
      version: "1.0",
      standing: :follower,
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
    defaults = %{name: name, id: "id-#{name}", max_cluster_version: 3, blank: false, replica: nil}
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

  test "a split refuses a new node with too little disk space or a weaker durability" do
    own = %{bootstrap: false, durability: :quorum, free_bytes: 0}
    check = &SplitPlan.check_conditions({"d", Map.merge(own, Map.new(&1))}, own, 9 * 1024 * 1024)
    assert check.(free_bytes: 9 * 1024 * 1024) == :ok
    assert {:error, "d has 1 MiB of free disk space" <> _} = check.(free_bytes: 1024 * 1024)
    assert {:error, "d has the durability async" <> _} = check.(durability: :async)
  end

  test "a split makes progress while any group's trim scans, even if it deletes nothing" do
    mark = fn cursor ->
      trim = &%{split: nil, trim: %{deleted: 0, position: {0, &1}}}
      group = &{%{id: &1}, {:ok, %{mark: nil, record: trim.(&2)}}}
      elem(Split.progress([group.(0, 5), group.(100, cursor)]), 2)
    end

    assert mark.(1) == mark.(1) and mark.(1) != mark.(2)
  end

  test "a majority that needs a copy is told to accept it instead of recovering" do
    answers = [{:ok, status("b", can_vote: false, copy: true)}, {:error, "refused"}]
    assert {:error, advice} = check(status("a", []), answers)
    assert advice =~ "`cluster accept-copy` on b"
  end

  test "the status names the stores that hold lost writes" do
    own = status("a", diverged_stores: ["/data/diverged-1"])
    overview = Report.overview(own, [{:ok, status("b", [])}, {:error, "refused"}])
    assert Report.table(overview) =~ "ready; LOST WRITES are kept in /data/diverged-1"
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

  test "a node that a recovery has left behind is not recovered a second time" do
    answers = [{:ok, status("b", cluster: "other", leader: "b")}, {:error, "refused"}]
    assert {:error, "b is in another cluster" <> _ = advice} = check(status("a", []), answers)
    text = Report.text(Report.overview(status("a", []), answers))
    assert text =~ advice
    refute text =~ "cluster recover"
  end

  test "a wrong cookie is not taken for a stopped node" do
    rejected = {:error, "it rejected the handshake; check that FERRICSTORE_COOKIE is the same"}

    for other <- [rejected, {:ok, status("b", leader: "b")}] do
      assert [_ | _] = faults = Report.overview(status("a", []), [other, rejected]).faults
      assert Enum.all?(faults, &(&1.remedy =~ "the same cookie"))
    end
  end

  test "another node's advice names that node" do
    copy = status("b", problem: "it is a copy; run `cluster accept-copy` here")
    text = Report.text(Report.overview(status("a", []), [{:ok, copy}, {:error, "refused"}]))
    assert text =~ "next: run `cluster accept-copy` on b"
    refute text =~ "` here"
  end

  test "a successor's clock agrees with the leader's or the majority's" do
    one_wrong = [{"b", 9_000}, {"c", 0}]
    assert {:error, "the clock of b is 9 s ahead" <> _} = ClockSkew.choose(one_wrong, 3, "b")
    assert ClockSkew.choose(one_wrong, 3, "c") == {:ok, "c"}
    assert ClockSkew.choose(one_wrong, 3, nil) == {:ok, "c"}
    assert ClockSkew.choose([{"b", 0}, {"c", 0}], 3, nil) == {:ok, nil}
    assert ClockSkew.choose([{"b", -9_000}, {"c", -9_100}], 3, "b") == {:ok, "b"}
    assert {:error, undecided} = ClockSkew.choose([{"b", 9_000}], 3, nil)
    assert undecided =~ "transfer-leader b --force"
  end

  test "a leader whose clock differs from the majority's gets the blame" do
    answers = for name <- ~w(b c), do: {:ok, status(name, leader: "a", clock_offset_ms: -9_000)}
    overview = Report.overview(status("a", leader: "a", clock_offset_ms: 0), answers)
    assert [%{node: "a", reason: "its clock is 9 s ahead of the majority's"}] = overview.faults
    refute Report.table(overview) =~ "behind"
  end

  test "recovery is allowed when a membership change has lost the previous majority" do
    answers = [{:ok, status("b", changing: true)}, {:error, "refused"}]
    assert check(status("a", changing: true), answers) == :ok
  end

  test "a follower's report has the leader's view of lag and silence" do
    replica = %{silent: true, lag: 4}
    peers = [peer("a", replica: replica), peer("c", replica: replica)]
    leader = status("b", standing: :leader, leader: "b", peers: peers)
    own = status("a", standing: :follower, leader: "b", last: 5, disk: :full, commit: "0a1b2c3d")

    overview = Report.overview(own, [{:ok, leader}, {:error, "refused"}])
    silent = "the leader does not hear from it"

    assert Report.text(overview) == """
           follower; leader: b; term 2, frame 5, committed 8
           NAME  ROLE      VERSION  COMMIT    FRAME  LAG  DISK     SYNC    STATE
           a     follower  1.0      0a1b2c3d  5      4    full     1.5 ms  #{silent}
           b     leader    1.0      -         9      -    healthy  1.5 ms  ready
           c     unknown   -        -         -      4    -        -       UNREACHABLE: refused
           this cluster tolerates no more failures

           faults:
           - a: its disk is full
             next: enlarge its volume, or delete keys
           - c: UNREACHABLE: refused
             next: start it; if its data is lost, start it with an empty directory and \
           run `cluster replace c` on b
           """

    assert Enum.map(Report.summarize(overview).nodes, & &1.commit) == ["0a1b2c3d", nil, nil]
  end

  test "the report tells a group without a majority from one that is electing" do
    text = &Report.text(Report.overview(status("a", []), [&1, {:error, "refused"}]))
    assert text.({:ok, status("b", [])}) =~ "this cluster tolerates no more failures"

    for absent <- [{:error, "refused"}, {:ok, status("b", cluster: nil)}],
        do: assert(text.(absent) =~ "this cluster has NO MAJORITY: 1 of 3 voters available")
  end

  test "a running node without a vote makes no majority" do
    lossy = status("b", can_vote: false, last: 2, problem: "restoring a lost log")
    text = Report.text(Report.overview(status("a", []), [{:ok, lossy}, {:error, "refused"}]))
    assert text =~ "NO MAJORITY: 1 of 3"
    assert text =~ "run `cluster recover` on a"

    assert {:error, reason} = Recovery.report_acceptance(lossy, &flunk/1)
    assert reason =~ "has no vote: restoring a lost log"
    assert Recovery.report_acceptance(status("b", []), & &1) == :ok
  end

  test "the wait for an accepted copy ends with an error that names the remedy" do
    copy = status("b", copy: true, can_vote: false)
    assert Recovery.await_acceptance(fn -> copy end, 1) == copy
    assert {:error, reason} = Recovery.report_acceptance(copy, &flunk/1)
    assert reason =~ "still counts as a copy after 10 s. Restart it"

    accepted = status("b", copy: false)
    for next <- [copy, accepted], do: send(self(), {:status, next})
    read = fn -> receive do: ({:status, next} -> next) end
    assert Recovery.await_acceptance(read, 60_000) == accepted
  end

  test "the wait for a recovered node to lead ends with an error that names the remedy" do
    assert {:error, reason} = Recovery.await_leadership(fn -> :seeking end, 1)
    assert reason =~ "does not lead after 10 minutes. Restart it"

    for next <- [:seeking, :leader], do: send(self(), {:standing, next})
    read = fn -> receive do: ({:standing, next} -> next) end
    assert Recovery.await_leadership(read, 60_000) == :ok
  end

  test "a leader that cannot be removed keeps its leadership" do
    [up, down] = for silent <- [false, true], do: [replica: %{silent: silent}]
    removal = &Membership.check_leader_removal(status("a", &1), fn peer -> peer.name == "b" end)

    assert removal.(peers: [peer("b", up), peer("c", up)]) == :ok
    assert removal.(peers: [peer("b", down), peer("c", up)]) == :ok

    assert {:error, "the cluster would lose its majority: 1 of 2" <> _} =
             removal.(peers: [peer("b", up), peer("c", down), peer("learner", up)])

    assert {:error, "a is the only voter" <> _} = removal.(members: [hd(@members)], peers: [])
  end

  test "--users-from is not silently ignored once the cluster is finalized" do
    first = status("a", cluster_version: 1, finalized: false)
    assert Membership.users_source(first, "b") == {:value, {"b", ""}}
    assert Membership.users_source(status("a", []), nil) == {:value, {nil, ""}}
    assert {:error, "d is not a member" <> _} = Membership.users_source(status("a", []), "d")

    for later <- [[cluster_version: 2], []] do
      assert {:value, {nil, remark}} = Membership.users_source(status("a", later), "b")
      assert remark =~ "--users-from has no effect"
    end
  end

  test "a cluster of version 2 is reported as not finalized" do
    own = status("a", cluster_version: 2)
    overview = Report.overview(own, [{:error, "refused"}, {:error, "refused"}])
    assert Report.text(overview) =~ "not finalized"
  end

  test "a node with an impossible port is not added" do
    for node <- ["a@b:0", "a@b:65536"] do
      assert Membership.add(node, []) == {:error, "the port of #{node} must be from 1 to 65535"}
    end
  end

  test "an election logs only once that there is no leader" do
    Logger.put_module_level(FerricStore.Cluster, :notice)
    on_exit(fn -> Logger.delete_module_level(FerricStore.Cluster) end)
    announce = &elem(FerricStore.Cluster.handle_info({:ferric_standing, &1}, &2), 1)

    log =
      ExUnit.CaptureLog.capture_log(fn ->
        standings = [:seeking, :seeking, :leader, :seeking, :seeking]
        Enum.reduce(standings, %{name: "elector", standing: nil}, announce)
      end)

    assert length(Regex.scan(~r/elector has no leader/, log)) == 2
  end

  test "wrong arguments get the usage, and never run a command" do
    wrong = ["", "add", "remove a b", "status --force", "remove a --json", "add a@b --timeout 0"]

    for line <- wrong ++ ["recover --forse", "replace a --timeout soon"] do
      assert {:error, text} = Commands.run(String.split(line), &flunk("printed #{&1}"))
      assert text =~ "usage: ferricstore cluster"
    end
  end

  test "the status names a clock that is wrong or has jumped" do
    own = status("a", clock_offset_ms: 90_000, clock_steps: 2)

    table =
      own |> Report.overview([{:ok, status("b", [])}, {:ok, status("c", [])}]) |> Report.table()

    assert [_header, a, b | _] = String.split(table, "\n")
    assert a =~ "ready; CLOCK 90 s ahead of the leader's; clock steps: 2"
    assert String.ends_with?(b, "ready")
  end
end
