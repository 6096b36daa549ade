defmodule FerricStore.Cluster.Recovery do
  @moduledoc """
  The commands that give a cluster a majority again, at the risk of losing writes:
  `FerricStore.Cluster.recover/1` and `FerricStore.Cluster.accept_copy/1`.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Faults, Report}

  # In milliseconds.
  @interval 100
  @acceptance_timeout 10_000
  # A node leads only once it has reopened its store, which takes long if that is large.
  @leadership_timeout 600_000

  @doc "See `FerricStore.Cluster.recover/1`."
  @spec recover(keyword()) :: Cluster.outcome()
  def recover(options) do
    options = Keyword.validate!(options, progress: fn _line -> :ok end, force: false)

    with %{nodes: nodes} = overview <- Report.overview(),
         :ok <- check(overview.local, nodes) do
      overview |> Report.table() |> String.trim_trailing() |> options[:progress].()
      options[:progress].(risk(overview.local, nodes))

      if options[:force],
        do: force(overview.local, options[:progress]),
        else: {:error, "nothing was changed; to go ahead, run `cluster recover --force`"}
    else
      nil -> {:error, "this server is not part of a cluster"}
      {:error, reason} -> {:error, reason}
    end
  end

  @doc "See `FerricStore.Cluster.accept_copy/1`."
  @spec accept_copy(keyword()) :: Cluster.outcome()
  def accept_copy(options) do
    options = Keyword.validate!(options, progress: fn _line -> :ok end, force: false)

    case Report.overview() do
      nil ->
        {:error, "this server is not part of a cluster"}

      %{local: %{copy: false}} ->
        {:error, "this node's data directory is not a copy, or has been confirmed"}

      overview ->
        overview |> Report.table() |> String.trim_trailing() |> options[:progress].()

        options[:progress].(
          "If #{overview.local.name} acknowledged writes after its copy was made, the cluster " <>
            "loses those that only the missing nodes have. Start these nodes instead if you can."
        )

        if options[:force],
          do: accept(options[:progress]),
          else: {:error, "nothing was changed; to go ahead, run `cluster accept-copy --force`"}
    end
  end

  defp accept(progress) do
    case Native.cluster_run(Cluster.node(), :accept_copy) do
      :ok -> report_acceptance(await_acceptance(&Cluster.status/0, @acceptance_timeout), progress)
      {_refused, reason} -> {:error, reason}
    end
  end

  @doc "Returns the first status that shows no copy, or the last one after `timeout` milliseconds."
  @spec await_acceptance((() -> map() | nil), integer()) :: map() | nil
  def await_acceptance(status, timeout) do
    with %{copy: true} when timeout > 0 <- status.() do
      Process.sleep(@interval)
      await_acceptance(status, timeout - @interval)
    end
  end

  @doc "Says whether accepting its copy has given the node with this status a vote."
  @spec report_acceptance(map() | nil, (String.t() -> any())) :: Cluster.outcome()
  def report_acceptance(%{copy: true}, _progress) do
    {:error,
     "the acceptance is saved, but this node still counts as a copy after " <>
       "#{div(@acceptance_timeout, 1000)} s. Restart it, and check `cluster status`"}
  end

  def report_acceptance(%{can_vote: true}, progress) do
    progress.("this node now counts toward a majority")
    :ok
  end

  def report_acceptance(status, _progress) do
    {:error,
     "the copy is accepted, but this node has no vote: #{status[:problem]}. Start the missing " <>
       "voters; if they are lost for good, run `cluster recover`"}
  end

  @doc "Whether the node with the status `own` is the one to recover from, among `Report`'s nodes."
  @spec check(map(), [map()]) :: Cluster.outcome()
  def check(own, nodes) do
    reachable = Enum.filter(nodes, &(&1.status && &1.role != :removed))
    survivors = Enum.filter(reachable, &(&1.status.cluster == own.cluster))
    best = Enum.max_by(survivors, &{&1.status.term, &1.status.last}, fn -> nil end)
    voters = Enum.count(nodes, & &1.voter)

    cond do
      own.cluster == nil ->
        {:error, "this node has no data; run the command on a node that has"}

      leader = Enum.find_value(survivors, & &1.status.leader) ->
        {:error, "the cluster has a leader, #{leader}; use `cluster replace` or `cluster remove`"}

      advice = Faults.superseded(nodes) ->
        {:error, advice}

      copy = Enum.find(survivors, &(&1.status[:copy] && majority?(survivors, voters))) ->
        {:error,
         "a majority is running; start all voters, or run `cluster accept-copy` on #{copy.name}"}

      best && {best.status.term, best.status.last} > {own.term, own.last} ->
        {:error, "#{best.name} has a longer log; run the command there"}

      # During a membership change, an election also needs a majority of the previous voters.
      2 * Enum.count(survivors, &(&1.voter and &1.status.can_vote)) > voters and
          not Enum.any?(survivors, & &1.status.changing) ->
        {:error, "a majority of the voters is running; check their connections and their logs"}

      own.last == 0 ->
        {:error, "this node's store is empty or not open; restore a backup instead"}

      true ->
        :ok
    end
  end

  # Whether accepting all copies would give the survivors a majority.
  defp majority?(survivors, voters),
    do:
      2 * Enum.count(survivors, &(&1.voter and (&1.status.can_vote or &1.status[:copy]))) > voters

  defp risk(own, nodes) do
    others = for %{name: name} <- nodes, name != own.name, do: name

    "#{own.name} has the log up to frame #{own.last}. Recovery loses every write after that, " <>
      "even if it was acknowledged. #{Enum.join(others, ", ")} will no longer be members: " <>
      "make sure that they are stopped, or they may go on as a second cluster."
  end

  defp force(own, progress) do
    with :ok <- Native.cluster_run(Cluster.node(), :recover),
         :ok <- await_leadership(&Cluster.standing/0, @leadership_timeout) do
      progress.(
        "#{own.name} is now the only member. Start the other nodes with empty data " <>
          "directories, and run `cluster add` for each. If FERRICSTORE_CLUSTER_NODES lists " <>
          "other nodes, writes are refused until one has been added"
      )

      :ok
    else
      {_refused, reason} -> {:error, reason}
    end
  end

  @doc "Waits for at most `timeout` milliseconds until the recovered node leads."
  @spec await_leadership((() -> Cluster.standing() | nil), integer()) :: Cluster.outcome()
  def await_leadership(standing, timeout) do
    cond do
      standing.() == :leader ->
        :ok

      timeout > 0 ->
        Process.sleep(@interval)
        await_leadership(standing, timeout - @interval)

      true ->
        {:error,
         "the recovery is saved, but this node does not lead after " <>
           "#{div(@leadership_timeout, 60_000)} minutes. Restart it, unless its log shows that " <>
           "the store is still opening. Once `cluster status` shows it as the leader, start the " <>
           "other nodes with empty data directories, and run `cluster add` for each"}
    end
  end
end
