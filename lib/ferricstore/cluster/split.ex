defmodule FerricStore.Cluster.Split do
  @moduledoc """
  The operator's side of a split: strict mode, the plan, its progress, and aborting it.
  `FerricStore.Cluster.Splitter` does the work, whether or not anybody waits for it.
  """

  alias FerricStore.{Cluster, Embedded, Native}
  alias FerricStore.Cluster.{ClockSkew, Groups, Membership, Peers}

  # Keys per second.
  @trim_rate 50_000
  # As in native/cluster/src/configuration.rs.
  @max_nodes 15
  @mebibyte 1024 * 1024

  @doc "See `FerricStore.Cluster.strict/2`."
  @spec strict(boolean(), keyword()) :: Cluster.outcome()
  def strict(on?, options) when is_boolean(on?) do
    Membership.drive(options, fn leader ->
      with :ok <- check_finalized(leader),
           {:ok, _record} <- Peers.call_leader({:groups, {:change, {:strict, on?}}}),
           do: {:done, "strict mode is #{if on?, do: "on", else: "off"}"}
    end)
  end

  @doc "Reports whether strict mode is on, and which commands it refuses or would refuse."
  @spec report_strict((String.t() -> any())) :: Cluster.outcome()
  def report_strict(print) do
    describe = fn ->
      with {:ok, it} <- Peers.call_leader({:groups, :describe}), do: {:value, it}
    end

    with {:ok, %{record: record}} <- Membership.repeat([], describe) do
      print.("strict mode is #{if record.strict or record.epoch > 0, do: "on", else: "off"}")
      Enum.each(violations(), print)
    end
  end

  # Each node has counted them while it led.
  defp violations do
    own = Cluster.status().name
    members = Groups.list() |> Enum.flat_map(& &1.members) |> Enum.uniq_by(&elem(&1, 0))
    peers = for {name, address} <- members, name != own, do: %{name: name, address: address}
    answers = Peers.call_all([:self | peers], {:groups, :violations})
    reports = for {:ok, {:ok, report}} <- answers, do: report
    silent = length(answers) - length(reports)
    total = reports |> Enum.map(&elem(&1, 0)) |> Enum.sum()

    kinds =
      for kind <- reports |> Enum.flat_map(&elem(&1, 1)) |> Enum.sort_by(&(-&1.count)) do
        "  #{kind.command}, #{kind.count} times, last #{div(kind.age_ms, 1000)} s ago: #{kind.reason}"
      end

    missing = if silent > 0, do: " (#{silent} did not answer)"
    ["commands that a split refuses, since the nodes started#{missing}: #{total}" | kinds]
  end

  @doc "See `FerricStore.Cluster.split/2`."
  @spec run([String.t()], keyword()) :: Cluster.outcome()
  def run([], options), do: follow(nil, options)

  def run(nodes, options) do
    {confirm, options} = Keyword.pop(options, :confirm)
    {slots, options} = Keyword.pop(options, :slots)
    {rate, options} = Keyword.pop(options, :trim_rate, @trim_rate)
    print = options[:progress] || fn _line -> :ok end

    with {:ok, nodes} <- parse_nodes(nodes),
         :ok <- check(rate in 0..1_000_000_000, "the trim rate must be from 0 to 1000000000"),
         {:ok, group} <- parent(slots) do
      id = :rand.uniform(Bitwise.bsl(1, 62))
      split = %{id: id, slots: slots || "", nodes: nodes, trim_rate: rate, phase: :copying}

      case ask(group, {:plan, split}, options) do
        {:ok, %{begun: split}} ->
          follow(split, options)

        {:ok, plan} ->
          Enum.each(describe_plan(plan), print)

          with :ok <- confirm(plan, confirm),
               {:ok, _record} <- ask(group, {:change, {:plan, plan.split}}, options),
               do: follow(plan.split, options)

        {:error, reason} ->
          {:error, reason}
      end
    end
  end

  defp ask(group, request, options) do
    Membership.repeat(options, fn ->
      current = Enum.find(Groups.list(), group, &(&1.id == group.id))
      with {:ok, answer} <- Groups.call(current, request), do: {:value, answer}
    end)
  end

  defp parse_nodes(nodes) do
    Enum.reduce_while(Enum.reverse(nodes), {:ok, []}, fn node, {:ok, parsed} ->
      case Membership.peer(node) do
        {:ok, peer} -> {:cont, {:ok, [{peer.name, peer.address} | parsed]}}
        error -> {:halt, error}
      end
    end)
  end

  defp parent(nil) do
    group = Enum.find(Groups.list(), &Groups.own?/1)
    if group, do: {:ok, group}, else: {:error, "this node's group has no slots"}
  end

  defp parent(slots) do
    with {:ok, id} <- Native.group_owner(Cluster.node(), slots) do
      if group = Enum.find(Groups.list(), &(&1.id == id)), do: {:ok, group}, else: parent(nil)
    end
  end

  @doc "On the parent's leader: checks a split, and chooses its slots if it has none."
  @spec plan(map()) :: {:ok, map()} | {:error | :not_yet, String.t()}
  def plan(split) do
    with {:ok, %{record: record} = parent} <- Groups.answer(:describe) do
      # An interrupted command may be run again.
      if record.split && Enum.sort(record.split.nodes) == Enum.sort(split.nodes) &&
           record.split.phase != :aborting,
         do: {:ok, %{begun: record.split}},
         else: plan(split, parent, Cluster.status())
    end
  end

  defp plan(split, parent, leader) do
    with :ok <- check_finalized(leader),
         {:ok, {slots, count}} <- Native.group_plan(Cluster.node(), split),
         :ok <- check_size(leader, split.nodes),
         :ok <- check_replicas(split.nodes),
         :ok <- split.nodes |> Stream.map(&check_node(&1, leader)) |> Enum.find(:ok, &(&1 != :ok)) do
      voters = Enum.count(leader.members, & &1.voter)
      {:ok, Map.merge(parent, %{split: %{split | slots: slots}, count: count, voters: voters})}
    end
  end

  defp check_finalized(leader) do
    check(
      leader.cluster_version == leader[:max_cluster_version],
      "the cluster is not finalized; upgrade all nodes and run `cluster finalize`"
    )
  end

  defp check_size(%{changing: true}, _nodes),
    do: {:not_yet, "waiting for the membership change to commit"}

  defp check_size(leader, nodes) do
    check(
      length(leader.members) + length(nodes) <= @max_nodes,
      "a group and its new nodes can be at most #{@max_nodes} together"
    )
  end

  # The new group would refuse every write to its slots.
  defp check_replicas(nodes) do
    case Embedded.command(~w(CONFIG GET min-replicas-to-write), []) do
      %{"min-replicas-to-write" => text} ->
        check(
          length(nodes) > String.to_integer(text),
          "min-replicas-to-write is #{text}, so the new group needs more nodes"
        )

      # CONFIG may be a disabled command.
      {:error, _message} ->
        :ok
    end
  end

  defp check_node({name, address}, leader) do
    group = Enum.find(Groups.list(), &List.keymember?(&1.members, name, 0))
    empty = "stop it, and start it with an empty data directory and a member in its node list"

    asked = System.os_time(:millisecond)

    case group || Peers.call(%{name: name, address: address}, :status) do
      %{id: id} ->
        {:error, "#{name} is already a member of group #{id}"}

      {:error, reason} ->
        {:error, "the leader cannot reach #{name} at #{address}: #{reason}"}

      {:ok, %{cluster: nil} = node} ->
        with :ok <- check_version(node, leader),
             :ok <- ClockSkew.check(node, asked),
             do: check_settings(%{name: name, address: address})

      {:ok, _node} ->
        {:error, "#{name} belongs to a cluster; #{empty}"}
    end
  end

  defp check_version(node, leader) do
    check(
      is_map_key(node, :tag) and node.max_cluster_version >= leader.cluster_version,
      "#{node.name} runs an older version"
    )
  end

  defp check_settings(peer) do
    {:ok, own} = Groups.answer(:settings)

    case Peers.call(peer, {:groups, :settings}) do
      {:ok, {:ok, theirs}} ->
        names = Enum.map_join(own -- theirs, " and ", &elem(&1, 0))
        check(names == "", "restart #{peer.name} with this group's #{names}")

      _failure ->
        {:not_yet, "#{peer.name} does not answer"}
    end
  end

  defp check(true, _problem), do: :ok
  defp check(false, problem), do: {:error, problem}

  defp describe_plan(%{record: record, split: split} = plan) do
    names = Enum.map_join(split.nodes, ", ", &elem(&1, 0))
    mebibytes = div(plan.disk_bytes || 0, @mebibyte)
    fewer? = length(split.nodes) < plan.voters

    [
      "group #{record.id} has the slots #{record.slots}, and #{plan.keys} keys",
      "a new group of #{names} takes #{plan.count} slots: #{split.slots}",
      "each new node first receives all of its data, about #{mebibytes} MiB on disk",
      "afterwards a transaction, script or multi-key command needs keys of one slot, and groups " <>
        "cannot be merged again",
      "the change feed is then read per group, and each named consumer continues in both groups"
    ] ++
      if(fewer?,
        do: ["WARNING: the new group has fewer nodes than the #{plan.voters} of this one"],
        else: []
      ) ++
      if(record.epoch == 0, do: violations(), else: [])
  end

  defp confirm(_plan, nil), do: :ok

  defp confirm(%{record: %{strict: false, epoch: 0}}, _confirm),
    do: {:error, "try the application with `cluster strict on` first, or add --yes"}

  defp confirm(_plan, confirm), do: check(confirm.(), "nothing was changed")

  # Waits until no group is splitting or trimming.
  defp follow(split, options) do
    Membership.repeat(options, fn ->
      answers = Groups.call_all(:describe)
      answers = if split, do: involved(answers, split), else: answers

      case Enum.find(
             answers,
             &(not match?({_group, {:ok, %{record: %{split: nil, trim: nil}}}}, &1))
           ) do
        {group, {:ok, leader}} ->
          {:progress, "group #{group.id}: #{Groups.state(leader)}",
           {leader.mark, leader.record.trim}}

        {_group, {_failure, reason}} ->
          {:not_yet, reason}

        nil ->
          outcome(split, answers)
      end
    end)
  end

  # Groups that take no part in a split need not be running.
  defp involved(answers, split) do
    {first, _rest} = Integer.parse(split.slots)
    {:ok, owner} = Native.group_owner(Cluster.node(), split.slots)

    Enum.filter(answers, fn
      {_group, {:ok, %{record: %{split: %{id: id}}}}} when id != split.id -> false
      {_group, {:ok, _leader}} -> true
      {group, _failure} -> group.id in [first, owner] or Groups.own?(group)
    end)
  end

  defp outcome(nil, answers) do
    groups = Enum.map_join(answers, ", ", fn {group, _answer} -> group.id end)
    {:done, "no split is in progress; the groups are: #{groups}"}
  end

  defp outcome(split, answers) do
    {first, _rest} = Integer.parse(split.slots)
    epochs = for {group, {:ok, leader}} <- answers, do: {group.epoch, leader.record.epoch}

    cond do
      Enum.any?(epochs, fn {known, actual} -> known < actual end) ->
        {:not_yet, "waiting for the map of groups"}

      Enum.any?(answers, fn {group, _answer} -> group.id == first end) ->
        {:done, "group #{first} serves the slots #{split.slots}"}

      true ->
        {:error, "the split was aborted"}
    end
  end

  @doc "See `FerricStore.Cluster.abort_split/1`."
  @spec abort(keyword()) :: Cluster.outcome()
  def abort(options) do
    with {:ok, {group, split}} <- Membership.repeat(options, &find_split/0),
         {:ok, _record} <- ask(group, {:change, :abort}, options) do
      # In a restored backup, the split's nodes may be a live group of the original cluster.
      copies =
        for {name, _address} <- split.nodes, List.keymember?(group.members, name, 0), do: name

      advice =
        if copies != [], do: "; stop #{Enum.join(copies, ", ")}, and empty their data directories"

      Membership.repeat(options, fn ->
        case Groups.call(group, :describe) do
          {:ok, %{record: %{split: nil}}} ->
            {:done, "the split is aborted#{advice}"}

          {:ok, leader} ->
            {:not_yet, leader.step}

          failure ->
            failure
        end
      end)
    end
  end

  defp find_split do
    answers = Groups.call_all(:describe)
    splits = for {group, {:ok, %{record: %{split: %{} = it}}}} <- answers, do: {group, it}
    own = Enum.filter(splits, fn {group, _split} -> Groups.own?(group) end)

    case {own, splits, Enum.find(answers, &(not match?({_group, {:ok, _leader}}, &1)))} do
      {[found], _splits, _failed} ->
        {:value, found}

      {[], [found], _failed} ->
        {:value, found}

      {[], [], nil} ->
        {:error, "no split is in progress"}

      {[], [], {_group, {_failure, reason}}} ->
        {:not_yet, reason}

      {[], _several, _failed} ->
        {:error, "several groups are splitting; run this on a node of one"}
    end
  end
end
