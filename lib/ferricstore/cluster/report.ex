defmodule FerricStore.Cluster.Report do
  @moduledoc """
  Collects the status of all nodes, and formats it for `cluster status` and the dashboard.
  """

  alias FerricStore.{Build, Cluster, Native}
  alias FerricStore.Cluster.{ClockSkew, Groups, Peers}

  @typedoc """
  One node. `status` is its own view, or `nil` if it did not answer. `lag` is in frames, and known
  only while there is a leader.
  """
  @type row :: %{
          name: String.t(),
          role: :leader | :follower | :learner | :blank | :removed | :unknown,
          voter: boolean(),
          lag: non_neg_integer() | nil,
          problem: String.t() | nil,
          status: map() | nil
        }

  @typedoc "This node's status, the nodes of its group sorted by name, and all groups."
  @type overview :: %{local: map(), nodes: [row()], groups: [Groups.summary()]}

  @header ["NAME", "ROLE", "VERSION", "COMMIT", "FRAME", "LAG", "DISK", "SYNC", "STATE"]
  @groups_header ["GROUP", "SLOTS", "KEYS", "BYTES", "LEADER", "MEMBERS", "STATE"]

  @doc "This node's status, with its version, commit and clock."
  @spec local() :: map() | nil
  def local do
    with %{} = status <- Cluster.status() do
      Map.merge(status, %{
        version: Native.version(),
        commit: Build.commit(),
        clock_ms: System.os_time(:millisecond),
        clock_offset_ms: ClockSkew.offset_ms()
      })
    end
  end

  @doc "Asks every node for its status, which takes a few seconds if one does not answer."
  @spec overview() :: overview() | nil
  def overview do
    with %{} = own <- local() do
      groups = Task.async(&Groups.summaries/0)
      %{overview(own, Peers.call_all(own.peers, :status)) | groups: Task.await(groups, :infinity)}
    end
  end

  @doc "Combines this node's status with the answers of its peers."
  @spec overview(map(), [{:ok, map()} | {:error, String.t()}]) :: overview()
  def overview(own, answers) do
    answers = [{%{name: own.name}, {:ok, own}} | Enum.zip(own.peers, answers)]

    statuses =
      for {_peer, {:ok, status}} <- answers, own.cluster in [nil, status.cluster], do: status

    leader = Enum.find(statuses, &(&1.leader == &1.name))
    nodes = for {peer, answer} <- answers, do: row(peer, answer, leader || own)
    %{local: own, nodes: Enum.sort_by(nodes, & &1.name), groups: []}
  end

  # `view` is the leader's status if possible: only the leader exchanges messages with every node.
  defp row(peer, answer, view) do
    replica = Enum.find_value(view.peers, &(&1.name == peer.name and &1.replica))
    voter = view.members == [] or Enum.any?(view.members, &(&1.name == peer.name and &1.voter))
    row = %{name: peer.name, voter: voter, lag: replica[:lag], status: nil}

    case answer do
      {:ok, status} ->
        problem = problem(status, replica, view)
        Map.merge(row, %{role: role(status), problem: problem, status: status})

      {:error, _reason} when peer.max_cluster_version == 1 ->
        silent = if replica[:silent], do: "UNREACHABLE; "
        role = if view.leader == peer.name, do: :leader, else: :unknown
        Map.merge(row, %{role: role, problem: "#{silent}not upgraded"})

      {:error, reason} ->
        Map.merge(row, %{role: :unknown, problem: "UNREACHABLE: #{reason}"})
    end
  end

  defp role(%{cluster: nil}), do: :blank
  defp role(%{removed: true}), do: :removed
  defp role(%{name: name, leader: name}), do: :leader

  defp role(%{id: id, members: members}),
    do: if(Enum.any?(members, &(&1.id == id and not &1.voter)), do: :learner, else: :follower)

  defp problem(%{cluster: own}, _replica, %{cluster: other})
       when own != other and nil not in [own, other],
       do: "belongs to another cluster"

  defp problem(%{problem: nil}, %{silent: true}, _view), do: "the leader does not hear from it"
  defp problem(status, _replica, _view), do: status.problem

  @doc "The text of `cluster status`."
  @spec text(overview() | nil) :: String.t()
  def text(nil), do: describe(nil)

  def text(%{local: own} = overview) do
    unfinalized =
      if own.cluster && not finalized?(own),
        do: "not finalized: when all nodes are upgraded, run `cluster finalize`\n"

    changing = if own.changing, do: "a membership change is in progress\n"
    "#{summary(own)}#{unfinalized}#{changing}#{table(overview)}#{groups_table(overview.groups)}"
  end

  defp groups_table([%{slot_count: 16_384, split: nil, own: true}]), do: ""
  defp groups_table([]), do: ""

  defp groups_table(groups) do
    rows =
      for group <- groups do
        id = "#{group.id}#{if group.own, do: "*"}"

        cells = [
          id,
          if(group.slots != "", do: group.slots),
          group.keys,
          group.bytes,
          group.leader
        ]

        Enum.map(cells ++ [Enum.join(group.members, ","), group.state], &to_string(&1 || "-"))
      end

    unknown = 16_384 - Enum.sum(Enum.map(groups, & &1.slot_count))
    hint = if unknown > 0, do: "#{unknown} slots have NO KNOWN GROUP; run `cluster meet`\n"

    removed? =
      not Enum.any?(groups, & &1.own) and elem(Native.group_history(Cluster.node()), 0) != []

    outside =
      if removed?, do: "this node belongs to none of them; if its group is removed, stop it\n"

    "\n#{align([@groups_header | rows])}#{hint}#{outside}"
  end

  @doc "The nodes as a table."
  @spec table(overview()) :: String.t()
  def table(%{nodes: nodes}), do: align([@header | Enum.map(nodes, &cells/1)])

  @doc "Rows of cells as a table."
  @spec align([[String.t()]]) :: String.t()
  def align(rows) do
    widths =
      Enum.zip_with(rows, fn column -> column |> Enum.map(&String.length/1) |> Enum.max() end)

    Enum.map_join(rows, fn cells ->
      padded = Enum.zip_with(cells, widths, &String.pad_trailing/2)
      String.trim_trailing(Enum.join(padded, "  ")) <> "\n"
    end)
  end

  defp cells(%{status: status} = node) do
    sync = status[:sync_ms] && "#{:erlang.float_to_binary(status.sync_ms, decimals: 1)} ms"
    # Nodes of version 0.1.0 report no commit.
    build = [status[:version], status[:commit]]
    cells = [node.name, node.role] ++ build ++ [status[:last], node.lag, status[:disk], sync]
    Enum.map(cells, &to_string(&1 || "-")) ++ [state(node) <> kept(status) <> clock(status)]
  end

  # Nodes of version 0.2.0 keep none.
  defp kept(%{diverged_stores: [_ | _] = stores}),
    do: "; LOST WRITES are kept in #{Enum.join(stores, ", ")}"

  defp kept(_status), do: ""

  defp clock(status) do
    skew = ClockSkew.describe(status[:clock_offset_ms])
    steps = status[:clock_steps] || 0
    "#{skew && "; CLOCK #{skew}"}#{if steps > 0, do: "; clock steps: #{steps}"}"
  end

  defp state(%{problem: nil, status: %{corruption: place}}) when place != nil,
    do: "ready; CORRUPT, awaiting repair"

  defp state(node), do: node.problem || "ready"

  @doc "What `cluster status --json` prints, as a map."
  @spec summarize(overview() | nil) :: map()
  def summarize(nil), do: %{clustered: false}

  def summarize(%{local: own, nodes: nodes, groups: groups}) do
    nodes =
      for %{status: status} = node <- nodes do
        %{
          name: node.name,
          role: node.role,
          voter: node.voter,
          ready: node.problem == nil,
          problem: node.problem,
          lag: node.lag,
          id: status[:id],
          version: status[:version],
          commit: status[:commit],
          term: status[:term],
          frame: status[:last],
          committed: status[:agreed],
          disk: status[:disk],
          corruption: status[:corruption],
          copy: status[:copy],
          diverged_stores: status[:diverged_stores],
          sync_ms: status[:sync_ms],
          clock_offset_ms: status[:clock_offset_ms],
          clock_steps: status[:clock_steps]
        }
      end

    own
    |> Map.take([:name, :leader, :cluster, :cluster_version, :changing])
    |> Map.merge(%{clustered: true, finalized: finalized?(own), nodes: nodes, groups: groups})
  end

  # The key `:finalized` of a status only says that the cluster has left version 1.
  defp finalized?(own), do: own.cluster_version >= own.max_cluster_version

  @doc "Formats one node's status, without asking any other."
  @spec describe(map() | nil) :: String.t()
  def describe(nil), do: "this server is not part of a cluster\n"

  def describe(status) do
    problem = if status.problem, do: "not ready: #{status.problem}\n"
    disk = if status.disk != :healthy, do: "disk: #{status.disk}\n"
    corruption = if status[:corruption], do: "store: #{status.corruption}\n"
    kept = for store <- status[:diverged_stores] || [], do: "lost writes are kept in #{store}\n"
    peers = for peer <- status.peers, do: "  #{peer.name} at #{peer.address}#{condition(peer)}\n"
    "#{summary(status)}#{problem}#{disk}#{corruption}#{kept}other nodes:\n#{peers}"
  end

  defp summary(status) do
    "#{status.standing}; leader: #{status.leader || "none"}; term #{status.term}, " <>
      "frame #{status.last}, committed #{status.agreed}\n"
  end

  defp condition(%{heard_ms: nil}), do: ", no contact yet"
  defp condition(%{replica: nil}), do: ""

  defp condition(%{replica: %{silent: true}} = peer),
    do: ", UNREACHABLE for #{div(peer.heard_ms, 1000)} s"

  defp condition(%{replica: replica}) do
    lag = if replica.lag == 0, do: ", up to date", else: ", frames behind: #{replica.lag}"
    disk = if replica.impaired, do: ", disk full, stalled or failed"
    vote = if replica.recovering, do: ", no vote until its log is restored"
    "#{lag}#{disk}#{vote}"
  end
end
