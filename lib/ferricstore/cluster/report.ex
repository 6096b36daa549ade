defmodule FerricStore.Cluster.Report do
  @moduledoc """
  Collects the status of all nodes, and formats it for `cluster status` and the dashboard.
  """

  alias FerricStore.{Build, Cluster, Native}
  alias FerricStore.Cluster.{ClockSkew, Faults, Groups, Health, Monitor, Peers}

  @typedoc """
  This node's status, the health of its group, and all groups. Each of those is a
  `t:FerricStore.Cluster.Groups.summary/0` with its `:nodes` and `:tolerated_failures`. The faults
  are the whole cluster's, each with the ID of its `:group` or `nil`.
  """
  @type overview :: %{
          local: map(),
          nodes: [Health.row()],
          tolerated_failures: non_neg_integer(),
          faults: [map()],
          groups: [map()]
        }

  @header ~w(NAME ROLE VERSION COMMIT FRAME LAG DISK SYNC ZONE STATE)
  @zone_column Enum.find_index(@header, &(&1 == "ZONE"))
  @groups_header ~w(GROUP SLOTS KEYS BYTES LEADER MEMBERS STATE)

  # Each holds one of the VM's ten dirty I/O schedulers, which the probes need too.
  @max_concurrent_requests 6

  @doc "This node's status, with its version, commit and clock."
  @spec local() :: map() | nil
  def local do
    with %{} = status <- Cluster.status() do
      Map.merge(Monitor.complete(status), %{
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
      summaries = Task.async(&Groups.summaries/0)
      others = Enum.reject(Groups.list(), &Groups.own?/1)
      answers = ask(own.peers ++ Enum.flat_map(others, &members/1))
      own_health = Health.of_own_group(own, Enum.map(own.peers, &answers[&1]))
      healths = Map.new(others, &{&1.id, judge(&1, answers)})

      # A group that has been added meanwhile is left for the next report.
      groups =
        for summary <- Task.await(summaries, :infinity),
            health = if(summary.own, do: own_health, else: healths[summary.id]),
            do: {summary, health}

      overview = combine(own, own_health, groups)

      moves =
        Enum.flat_map(overview.groups, &in_group(Faults.of_move(&1, overview.groups), &1.id))

      %{overview | faults: overview.faults ++ moves ++ in_group(map_faults(overview), nil)}
    end
  end

  @doc "Combines this node's status with the answers of its peers."
  @spec overview(map(), [Health.answer()]) :: overview()
  def overview(own, answers), do: combine(own, Health.of_own_group(own, answers), [])

  @doc "See `FerricStore.Cluster.groups/0`."
  @spec groups() :: [map()] | nil
  def groups, do: summarize(overview())[:groups]

  defp members(group), do: for({name, at} <- group.members, do: %{name: name, address: at})

  defp judge(group, answers),
    do: Health.of_group(Enum.map(members(group), &{&1, answers[&1]}), &(&1[:tag] == group.tag))

  defp ask(peers) do
    options = [max_concurrency: @max_concurrent_requests, ordered: false, timeout: :infinity]

    peers
    |> Task.async_stream(&{&1, Peers.call(&1, :status)}, options)
    |> Map.new(fn {:ok, answer} -> answer end)
  end

  defp combine(own, own_health, groups) do
    faults = Enum.flat_map(groups, fn {group, health} -> in_group(health.faults, group.id) end)
    # This node's group may be missing from the map.
    unlisted = own_health.faults -- Enum.flat_map(groups, &elem(&1, 1).faults)

    %{
      local: own,
      nodes: own_health.nodes,
      tolerated_failures: own_health.tolerated_failures,
      faults: in_group(unlisted, nil) ++ faults,
      groups: Enum.map(groups, &with_health/1)
    }
  end

  defp in_group(faults, id), do: Enum.map(faults, &Map.put(&1, :group, id))

  defp with_health({summary, health}) do
    group = Map.merge(summary, Map.take(health, [:nodes, :tolerated_failures]))
    working = Enum.count(health.nodes, &(&1.status && Health.dependable?(&1)))
    degraded = "DEGRADED: #{working} of #{health.voters} voters are healthy"

    cond do
      not group.ready -> group
      problem = health.leader[:problem] -> %{group | ready: false, state: "NOT READY: #{problem}"}
      working >= health.voters -> group
      group.state == "ready" -> %{group | state: degraded}
      true -> %{group | state: "#{degraded}; #{group.state}"}
    end
  end

  defp map_faults(%{local: own, groups: groups}) do
    unknown = 16_384 - Enum.sum(Enum.map(groups, & &1.slot_count))

    removed? =
      own.wrong_data == nil and not Enum.any?(groups, & &1.own) and
        elem(Native.group_history(Cluster.node()), 0) != []

    for {true, kind, reason, remedy} <- [
          {unknown > 0, :unknown_slots, "#{unknown} slots have NO KNOWN GROUP",
           "run `cluster meet NODE` with a node of their group"},
          {removed?, :removed, "this node belongs to none of the groups",
           "if its group is removed, stop it"}
        ],
        do: Faults.new(kind, reason, remedy)
  end

  @doc "The text of `cluster status`."
  @spec text(overview() | nil) :: String.t()
  def text(nil), do: describe(nil)

  def text(%{local: own} = overview) do
    unfinalized =
      if own.cluster && not finalized?(own),
        do: "not finalized: when all nodes are upgraded, run `cluster finalize`\n"

    changing = if own.changing, do: "a membership change is in progress\n"

    groups =
      if match?([%{slot_count: 16_384, split: nil, own: true}], overview.groups),
        do: [],
        else: overview.groups

    others =
      for %{own: false} = group <- groups,
          do: "\ngroup #{group.id} #{tolerance(group)}#{table(group)}"

    "#{summary(own)}#{unfinalized}#{changing}#{table(overview)}" <>
      "this #{if groups == [], do: "cluster", else: "group"} #{tolerance(overview)}" <>
      "#{others}#{groups_table(groups)}#{faults(overview.faults, groups != [])}"
  end

  defp tolerance(%{tolerated_failures: 0, nodes: nodes}) do
    voters = Enum.filter(nodes, & &1.voter)
    present = Enum.count(voters, &Health.present?/1)

    if 2 * present > length(voters),
      do: "tolerates no more failures\n",
      else: "has NO MAJORITY: #{present} of #{length(voters)} voters available\n"
  end

  defp tolerance(%{tolerated_failures: 1}), do: "tolerates 1 more failure\n"
  defp tolerance(%{tolerated_failures: count}), do: "tolerates #{count} more failures\n"

  defp faults([], _sharded?), do: ""

  defp faults(faults, sharded?) do
    lines =
      for fault <- faults do
        group = if sharded? and fault.group != nil, do: "group #{fault.group}: "
        "- #{group}#{fault.node && "#{fault.node}: "}#{fault.reason}\n  next: #{fault.remedy}\n"
      end

    "\nfaults:\n#{lines}"
  end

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

    "\n#{align([@groups_header | rows])}"
  end

  @doc "The nodes of an overview or a group as a table."
  @spec table(map()) :: String.t()
  def table(%{nodes: nodes}) do
    rows = [@header | Enum.map(nodes, &cells/1)]

    if Enum.any?(nodes, & &1.zone),
      do: align(rows),
      else: align(Enum.map(rows, &List.delete_at(&1, @zone_column)))
  end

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

    Enum.map(cells ++ [node.zone], &to_string(&1 || "-")) ++
      [state(node) <> kept(status) <> clock(node)]
  end

  # Nodes of version 0.2.0 keep none.
  defp kept(%{diverged_stores: [_ | _] = stores}),
    do: "; LOST WRITES are kept in #{Enum.join(stores, ", ")}"

  defp kept(_status), do: ""

  defp clock(%{status: status, skew: skew}) do
    steps = status[:clock_steps] || 0
    "#{skew && "; CLOCK #{skew}"}#{if steps > 0, do: "; clock steps: #{steps}"}"
  end

  defp state(%{problem: nil, status: %{corruption: place}}) when place != nil,
    do: "ready; CORRUPT, awaiting repair"

  defp state(node), do: node.problem || "ready"

  @doc "What `cluster status --json` prints, as a map."
  @spec summarize(overview() | nil) :: map()
  def summarize(nil), do: %{clustered: false}

  def summarize(%{local: own} = overview) do
    groups = for group <- overview.groups, do: %{group | nodes: summarize_nodes(group.nodes)}

    own
    |> Map.take([:name, :leader, :cluster, :cluster_version, :changing])
    |> Map.merge(Map.take(overview, [:tolerated_failures, :faults]))
    |> Map.merge(%{clustered: true, finalized: finalized?(own)})
    |> Map.merge(%{nodes: summarize_nodes(overview.nodes), groups: groups})
  end

  defp summarize_nodes(nodes) do
    for %{status: status} = node <- nodes do
      %{
        name: node.name,
        role: node.role,
        voter: node.voter,
        ready: node.problem == nil,
        problem: node.problem,
        lag: node.lag,
        availability_zone: node.zone,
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
