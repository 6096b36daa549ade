defmodule FerricStore.Cluster.Health do
  @moduledoc """
  Judges nodes and groups by the statuses that the nodes report. The probes, `cluster status`, the
  metrics and the dashboard all show its verdicts.

  It asks no node itself. A status may be an earlier release's, and lack the newer fields.
  """

  alias FerricStore.Cluster.{ClockSkew, Faults}

  @typedoc """
  One node. `status` is its own view, or `nil` if it did not answer. `lag` is in frames, and known
  only while there is a leader. `heard` is whether the leader hears from it. `skew` says how its
  clock is wrong.
  """
  @type row :: %{
          name: String.t(),
          role: :leader | :follower | :learner | :blank | :removed | :unknown,
          voter: boolean(),
          heard: boolean(),
          foreign: boolean(),
          lag: non_neg_integer() | nil,
          zone: String.t() | nil,
          skew: String.t() | nil,
          problem: String.t() | nil,
          status: map() | nil
        }

  @typedoc "One group, with its nodes sorted by name. `leader` is a status."
  @type t :: %{
          nodes: [row()],
          leader: map() | nil,
          voters: non_neg_integer(),
          tolerated_failures: non_neg_integer(),
          faults: [Faults.t()]
        }

  @typedoc "A node's status, or why there is none."
  @type answer :: {:ok, map() | nil} | {:error, String.t()}

  @doc "Why the node with this status is not ready, if it is not."
  @spec problem(map()) :: String.t() | nil
  def problem(%{problem: problem}) when problem not in [nil, ""], do: problem
  def problem(%{cluster: nil}), do: "there is no cluster yet"
  def problem(%{standing: :seeking}), do: "no node is known to lead"
  def problem(_status), do: nil

  @doc "Only a leader can tell that its group has the wrong data, which its followers then share."
  @spec inherit(map(), map() | nil) :: map()
  def inherit(%{problem: nil, leader: name} = status, %{name: name, wrong_data: reason})
      when reason != nil,
      do: Map.merge(status, %{problem: reason, wrong_data: reason})

  def inherit(status, _leader), do: status

  @doc "Judges the group of the node with the status `own`, given the answers of its peers."
  @spec of_own_group(map(), [answer()]) :: t()
  def of_own_group(own, answers) do
    answers = [{%{name: own.name}, {:ok, own}} | Enum.zip(own.peers, answers)]
    # A blank node shows the group that has a member of its name, or else any.
    leaders = for {_peer, {:ok, %{name: name, leader: name} = it}} <- answers, do: it
    names_it? = fn leader -> Enum.any?(leader.members, &(&1.name == own.name)) end
    cluster = own.cluster || Enum.find(leaders, List.first(leaders), names_it?)[:cluster]
    of_group(answers, &(cluster in [nil, &1.cluster]))
  end

  @doc "Judges a group. `member?` says whether a status is from a node of that group."
  @spec of_group([{map(), answer()}], (map() -> boolean())) :: t()
  def of_group(answers, member?) do
    statuses = for {_peer, {:ok, %{} = status}} <- answers, member?.(status), do: status
    leaders = Enum.filter(statuses, &(&1.leader == &1.name))
    leader = Enum.max_by(leaders, & &1.term, fn -> nil end)
    # Only the leader exchanges messages with every node.
    view = leader || List.first(statuses) || %{leader: nil, members: [], peers: []}

    nodes =
      for {peer, answer} <- Enum.sort_by(answers, &elem(&1, 0).name) do
        row = row(peer, answer, view, member?)
        zone = row.status[:zone] || Enum.find_value(statuses, & &1[:peer_zones][peer.name])
        Map.put(row, :zone, if(zone != "", do: zone))
      end

    voters = Enum.count(if(view.members == [], do: nodes, else: view.members), & &1.voter)
    nodes = judge_clocks(nodes, leader, voters)
    spare = Enum.count(nodes, &dependable?/1) - (div(voters, 2) + 1)
    group = %{nodes: nodes, leader: leader, voters: voters, tolerated_failures: max(spare, 0)}
    Map.put(group, :faults, Faults.of_group(group))
  end

  @doc "Whether a node helps to commit writes. One that only the leader can reach does."
  @spec dependable?(row()) :: boolean()
  def dependable?(%{status: nil} = row), do: row.voter and row.heard
  def dependable?(row), do: row.voter and row.problem == nil and row.status.disk == :healthy

  @doc "Whether a voter is known to run and to have its vote, even if it is not ready."
  @spec present?(row()) :: boolean()
  def present?(%{status: nil} = row), do: row.heard or row.problem == "not upgraded"

  def present?(row),
    do: row.role in [:leader, :follower] and not row.foreign and row.status[:can_vote] != false

  # Each node compares its clock with the leader's, which may itself be the wrong one.
  defp judge_clocks(nodes, leader, voters) do
    offsets = for %{voter: true, foreign: false, status: %{clock_offset_ms: it}} <- nodes, do: it
    majority = leader && ClockSkew.against_leader(offsets, voters)

    for node <- nodes do
      offset = node.status[:clock_offset_ms]

      skew =
        if majority && offset && not node.foreign,
          do:
            ClockSkew.describe(
              if(node.role == :leader, do: 0, else: offset) - majority,
              "majority"
            ),
          else: ClockSkew.describe(offset)

      Map.put(node, :skew, skew)
    end
  end

  defp row(peer, answer, view, member?) do
    replica = Enum.find_value(view.peers, &(&1.name == peer.name and &1.replica))
    voter = view.members == [] or Enum.any?(view.members, &(&1.name == peer.name and &1.voter))
    heard = match?(%{silent: false, impaired: false, recovering: false}, replica)
    row = %{name: peer.name, voter: voter, heard: heard, lag: replica[:lag]}
    row = Map.merge(row, %{status: nil, foreign: false, role: :unknown, problem: nil})

    case answer do
      {:ok, nil} ->
        %{row | problem: "UNREACHABLE: it is stopping"}

      {:ok, status} ->
        status = inherit(status, view)
        foreign = status.cluster != nil and not member?.(status)
        problem = if foreign, do: foreign(status), else: problem(status) || silence(replica)
        problem = problem && Faults.name_node(problem, peer.name)
        %{row | role: role(status), problem: problem, status: status, foreign: foreign}

      {:error, _reason} when peer.max_cluster_version == 1 ->
        silent = if replica[:silent], do: "UNREACHABLE; "
        role = if view.leader == peer.name, do: :leader, else: :unknown
        %{row | role: role, problem: "#{silent}not upgraded"}

      {:error, reason} ->
        %{row | problem: "UNREACHABLE: #{reason}"}
    end
  end

  defp role(%{cluster: nil}), do: :blank
  defp role(%{removed: true}), do: :removed
  defp role(%{name: name, leader: name}), do: :leader

  defp role(%{id: id, members: members}),
    do: if(Enum.any?(members, &(&1.id == id and not &1.voter)), do: :learner, else: :follower)

  defp foreign(status), do: status[:wrong_data] || "belongs to another cluster"
  defp silence(replica), do: if(replica[:silent], do: "the leader does not hear from it")
end
