defmodule FerricStore.HTTP.Metrics do
  @moduledoc """
  Renders a store's metrics in the Prometheus text format, version 0.0.4.

  Most metrics are a row in `native/server/src/services/metrics.rs`. Those with labels or
  from other sources are written here. Names follow Prometheus conventions: base units, and `_total`
  for counters. A test generates the rows of `docs/reference/metrics.md` from this module's output.
  """

  alias FerricStore.Cluster.{Faults, Health}

  @hot_cache [
    {"hits_total", :counter, "Embedded reads served from the ETS cache.", :hits},
    {"misses_total", :counter, "Embedded reads that missed the ETS cache.", :misses},
    {"entries", :gauge, "Entries in the ETS cache.", :entries},
    {"bytes", :gauge, "Approximate size of the ETS cache, which is outside the memory budget.",
     :bytes}
  ]

  @migration [
    {"lag_bytes", :gauge, "Bytes received from the source and not yet applied.", "lag_bytes"},
    {"offset", :gauge, "The source's replication offset that is applied.", "offset"},
    {"sync_keys", :gauge, "Keys loaded by the current or last full sync.", "sync_keys"},
    {"full_syncs_total", :counter, "Full syncs begun.", "full_syncs"},
    {"skipped", :gauge, "Values and commands skipped since the last full sync began.", "skipped"}
  ]

  @doc "The metrics of a store that is not open."
  @spec absent() :: iodata()
  def absent,
    do:
      metric("up", :gauge, "1 if the store is open and its log has not failed, otherwise 0.", [
        {"", "", 0}
      ])

  @doc "The metrics of a process that is stuck."
  @spec stuck() :: iodata()
  def stuck do
    row = List.keyfind(FerricStore.Native.metrics(), :stuck, 3)
    [absent(), table_row(row, %{stuck: 1})]
  end

  @doc "All metrics of a store, from its `FerricStore.Native.stats/1`."
  @spec render(map()) :: iodata()
  def render(stats) do
    [
      metric("up", :gauge, "1 if the store is open and its log has not failed, otherwise 0.", [
        {"", "", up(stats)}
      ]),
      metric("writes_paused", :gauge, "1 if writes are refused for lack of disk space.", [
        {"", "", if(stats.state == :paused, do: 1, else: 0)}
      ]),
      build_info(stats),
      metric("uptime_seconds", :gauge, "Seconds since the store was opened.", [
        {"", "", stats.uptime_ms / 1000}
      ]),
      Enum.map(FerricStore.Native.metrics(), &table_row(&1, stats)),
      segments(stats),
      cloud_tier(stats.cloud_tier),
      merge_state(stats.merge_state),
      recovery(stats),
      migration(Map.new(stats.migration)),
      archive(stats.archive),
      commands(stats.commands),
      latency(stats),
      requests(read: stats.reads, write: stats.writes),
      virtual_machine()
    ]
  end

  @doc "Cluster metrics, from `FerricStore.Cluster.status/0`. Empty for a single server."
  @spec cluster(map() | nil) :: iodata()
  def cluster(nil), do: []

  def cluster(status) do
    [
      metric("cluster_leader", :gauge, "1 if this node is the leader.", [
        {"", "", if(status.standing == :leader, do: 1, else: 0)}
      ]),
      metric("cluster_has_leader", :gauge, "1 if this node knows of a leader.", [
        {"", "", if(status.leader, do: 1, else: 0)}
      ]),
      metric("cluster_term", :counter, "Raft term of the last log entry.", [{"", "", status.term}]),
      metric("cluster_frames_total", :counter, "Index of the last Raft log entry on this node.", [
        {"", "", status.last}
      ]),
      metric("cluster_agreed_frames_total", :counter, "Raft commit index.", [
        {"", "", status.agreed}
      ]),
      metric(
        "cluster_disk_healthy",
        :gauge,
        "0 if this node's disk is full, stalled or failed.",
        [
          {"", "", if(status.disk == :healthy, do: 1, else: 0)}
        ]
      ),
      metric(
        "cluster_ready",
        :gauge,
        "1 if this node is a caught-up voter with a working disk.",
        [
          {"", "", if(Health.problem(status), do: 0, else: 1)}
        ]
      ),
      metric("cluster_repairs_total", :counter, "Corrupt stores that this node has replaced.", [
        {"", "", status.repairs}
      ]),
      metric(
        "cluster_diverged_stores",
        :gauge,
        "Earlier stores of this node that hold acknowledged writes which the cluster has lost.",
        [{"", "", length(status.diverged_stores)}]
      ),
      metric(
        "cluster_doubtful_discards_total",
        :counter,
        "Times that this node discarded its last frames, and could not rule out their commit.",
        [{"", "", status.doubtful_discards}]
      ),
      metric(
        "cluster_clock_offset_seconds",
        :gauge,
        "How far this node's clock is ahead of the leader's.",
        [{"", "", FerricStore.Cluster.ClockSkew.offset_ms() / 1000}]
      ),
      metric("cluster_version", :gauge, "The cluster version: 6 once an upgrade is finalized.", [
        {"", "", status.cluster_version}
      ]),
      metric("cluster_members", :gauge, "Members of a finalized cluster.", [
        {"", labels(role: "voter"), Enum.count(status.members, & &1.voter)},
        {"", labels(role: "learner"), Enum.count(status.members, &(not &1.voter))}
      ]),
      metric("cluster_sync_seconds", :summary, "Time to sync a frame on this node, sampled.", [
        {"_sum", "", status.sync_total_ms / 1000},
        {"_count", "", status.sync_count}
      ]),
      metric(
        "cluster_peer_lag_frames",
        :gauge,
        "Log entries that each peer has not acknowledged. Reported by the leader only.",
        for(
          %{replica: %{lag: lag}} = peer <- status.peers,
          do: {"", labels(peer: peer.name), lag}
        )
      ),
      metric(
        "cluster_peer_silence_seconds",
        :gauge,
        "Time since the last message from each peer. Reported by the leader only.",
        for(
          peer <- status.peers,
          status.standing == :leader,
          do:
            {"", labels(peer: peer.name),
             if(peer.heard_ms, do: peer.heard_ms / 1000, else: :infinity)}
        )
      )
    ]
  end

  @doc "Metrics of the health of this node's group. Empty without one."
  @spec health(Health.t() | nil) :: iodata()
  def health(nil), do: []

  def health(group) do
    counts = Enum.frequencies_by(group.faults, & &1.kind)

    [
      metric(
        "cluster_tolerated_failures",
        :gauge,
        "How many more voters this node's group can lose and still commit writes.",
        [{"", "", group.tolerated_failures}]
      ),
      metric(
        "cluster_faults",
        :gauge,
        "Faults that `cluster status` lists for this node's group, by kind.",
        for(kind <- Faults.kinds(), do: {"", labels(kind: kind), Map.get(counts, kind, 0)})
      )
    ]
  end

  @doc "The expiry of the TLS certificates. Empty without TLS."
  @spec certificates([FerricStore.Server.Tls.Expiry.t()]) :: iodata()
  def certificates([]), do: []

  def certificates(expiries) do
    metric(
      "tls_certificate_expiry_timestamp_seconds",
      :gauge,
      "Unix time at which the first certificate in use expires, by kind: server or authority.",
      for(
        {kind, times} <- Enum.group_by(expiries, & &1.kind, & &1.at),
        do: {"", labels(kind: kind), Enum.min(times)}
      )
    )
  end

  @doc "Metrics of a store's archive, from the `:archive` of its statistics. Empty without one."
  @spec archive(map() | nil) :: iodata()
  def archive(nil), do: []

  def archive(archive) do
    flag = &if(&1, do: 1, else: 0)

    values = [
      {"writer", :gauge, "1 if this server uploads the archive.",
       flag.(archive.state == "archiving")},
      {"failing", :gauge, "1 if the last attempt to archive has failed.", flag.(archive.error)},
      {"copy", :gauge, "1 if this store does not own its archive.",
       flag.(archive.role == "copy")},
      {"restorable", :gauge, "1 if a snapshot leads up to the last write, without known damage.",
       flag.(archive.restorable)},
      {"verified_timestamp_seconds", :gauge, "Unix time of the last clean verification, or 0.",
       archive.verified_s},
      {"damaged_objects_total", :counter,
       "Objects that this server has found damaged or missing.", archive.damaged_objects},
      {"lag_seconds", :gauge, "Age of the oldest committed write that is not archived.",
       archive.lag_ms / 1000},
      {"lag_bytes", :gauge, "Log bytes that are not archived.", archive.lag_bytes},
      {"last_snapshot_timestamp_seconds", :gauge, "Unix time of the newest snapshot, or 0.",
       archive.snapshot_s},
      {"gaps_total", :counter, "Gaps that this server has left in the archive.", archive.gaps},
      {"refusing_writes", :gauge, "1 if writes are refused because the backlog is full.",
       flag.(archive.refusing_writes)},
      {"failed_requests_total", :counter, "Requests to the archive that have failed.",
       archive.failed_requests},
      {"uploaded_bytes_total", :counter, "Bytes uploaded to the archive.", archive.uploaded_bytes}
    ]

    requests = for {kind, count} <- archive.requests, do: {"", labels(kind: kind), count}

    [
      metric("archive_requests_total", :counter, "Requests to the archive, by kind.", requests)
      | for(
          {name, type, help, value} <- values,
          do: metric("archive_" <> name, type, help, [{"", "", value}])
        )
    ]
  end

  @spec table_row(FerricStore.Native.metric(), map()) :: iodata()
  defp table_row({name, counter?, help, key}, stats) do
    {name, type} = if counter?, do: {name <> "_total", :counter}, else: {name, :gauge}
    metric(name, type, help, [{"", "", Map.fetch!(stats, key)}])
  end

  defp up(%{state: state}) when state in [:running, :paused], do: 1
  defp up(_stats), do: 0

  defp build_info(stats) do
    labels =
      labels(
        version: stats.version,
        commit: FerricStore.Build.commit(),
        io: stats.io,
        durability: stats.durability,
        otp: System.otp_release()
      )

    metric("build_info", :gauge, "Always 1. The labels describe the running server.", [
      {"", labels, 1}
    ])
  end

  defp cloud_tier(tier) do
    for {name, type, help, value} <- FerricStore.Store.CloudTier.metrics(tier),
        do: metric(name, type, help, [{"", "", value}])
  end

  defp segments(stats) do
    metric(
      "segments",
      :gauge,
      "Segment files, counted once as log or merged and once as warm or cold.",
      [
        for(
          {kind, count} <- [
            log: stats.log_segments,
            merged: stats.merged_segments,
            warm: stats.warm_segments,
            cold: stats.cold_segments
          ],
          do: {"", labels(kind: kind), count}
        )
      ]
    )
  end

  defp merge_state(current) do
    metric(
      "merge_state",
      :gauge,
      "1 for the current compaction state: idle, running or paused.",
      [
        for(
          state <- ~w(idle running paused),
          do: {"", labels(state: state), if(state == current, do: 1, else: 0)}
        )
      ]
    )
  end

  defp migration(status) do
    states =
      for state <- ~w(off connecting syncing streaming waiting stopped),
          do: {"", labels(state: state), if(state == (status["state"] || "off"), do: 1, else: 0)}

    [
      metric("migration_state", :gauge, "1 for the current state of the migration.", states),
      metric("migration_lag_seconds", :gauge, "Age of the oldest data not yet applied.", [
        {"", "", Map.get(status, "lag_ms", 0) / 1000}
      ]),
      metric("migration_warning", :gauge, "1 if INFO has a warning about this standby.", [
        {"", "", if(Map.get(status, "warning", "") == "", do: 0, else: 1)}
      ]),
      for(
        {name, type, help, key} <- @migration,
        do: metric("migration_" <> name, type, help, [{"", "", Map.get(status, key, 0)}])
      )
    ]
  end

  defp recovery(stats) do
    metric("recovery_seconds", :gauge, "Time taken to open the store, by kind of recovery.", [
      {"", labels(kind: stats.recovery), stats.recovery_ms / 1000}
    ])
  end

  defp commands(commands) do
    [
      by_command(commands, "commands_total", "Commands executed, by name.", &elem(&1, 1)),
      by_command(
        commands,
        "command_seconds_total",
        "Time spent in commands, by name.",
        &(elem(&1, 2) / 1_000_000)
      ),
      by_command(
        commands,
        "command_failures_total",
        "Commands that returned an error, by name.",
        &elem(&1, 3)
      )
    ]
  end

  @doc "Metrics of the embedded API's ETS cache. See `FerricStore.HotCache`."
  @spec hot_cache(FerricStore.HotCache.figures()) :: iodata()
  def hot_cache(figures) do
    for {name, type, help, key} <- @hot_cache,
        do: metric("hot_cache_" <> name, type, help, [{"", "", Map.fetch!(figures, key)}])
  end

  defp by_command(commands, name, help, value) do
    metric(
      name,
      :counter,
      help,
      for(command <- commands, do: {"", labels(command: elem(command, 0)), value.(command)})
    )
  end

  defp latency(%{latency: buckets, commands: commands}) do
    sum = Enum.reduce(commands, 0, &(elem(&1, 2) + &2)) / 1_000_000
    samples = histogram(buckets, sum, [])
    metric("command_duration_seconds", :histogram, "Command execution time.", samples)
  end

  @spec requests(keyword(map())) :: iodata()
  defp requests(kinds) do
    durations = for {kind, it} <- kinds, do: histogram(it.latency, it.seconds, kind: kind)

    phases =
      for {kind, it} <- kinds,
          {phase, seconds} <- [
            executing: it.executing_seconds,
            reading: it.reading_seconds,
            committing: it.committing_seconds
          ],
          do: {"", labels(kind: kind, phase: phase), seconds}

    [
      metric(
        "request_duration_seconds",
        :histogram,
        "Time from a request's arrival to its reply, by kind: read or write.",
        durations
      ),
      metric(
        "request_phase_seconds_total",
        :counter,
        "The parts of that time: executing, reading from disk, and committing.",
        phases
      )
    ]
  end

  # The engine counts each command in one bucket; Prometheus wants in each bucket all that were at most as long.
  @spec histogram([{pos_integer() | :infinity, non_neg_integer()}], float(), keyword()) :: list()
  defp histogram(buckets, sum, labels) do
    {samples, total} =
      Enum.map_reduce(buckets, 0, fn {bound, count}, below ->
        {{"_bucket", labels(labels ++ [le: seconds(bound)]), below + count}, below + count}
      end)

    [samples, {"_sum", labels(labels), sum}, {"_count", labels(labels), total}]
  end

  defp seconds(:infinity), do: "+Inf"
  defp seconds(microseconds), do: number(microseconds / 1_000_000)

  defp virtual_machine do
    [
      metric("vm_memory_bytes", :gauge, "Memory allocated by the Erlang VM.", [
        {"", "", :erlang.memory(:total)}
      ]),
      metric("vm_processes", :gauge, "Processes in the Erlang VM.", [
        {"", "", :erlang.system_info(:process_count)}
      ]),
      metric("vm_run_queue", :gauge, "Erlang processes waiting for a scheduler.", [
        {"", "", :erlang.statistics(:total_run_queue_lengths)}
      ])
    ]
  end

  defp metric(name, type, help, samples) do
    [
      "# HELP ferricstore_#{name} #{help}\n",
      "# TYPE ferricstore_#{name} #{type}\n",
      for(
        {suffix, labels, value} <- List.flatten(samples),
        do: "ferricstore_#{name}#{suffix}#{labels} #{number(value)}\n"
      )
    ]
  end

  defp labels([]), do: ""

  defp labels(labels) do
    "{" <>
      Enum.map_join(labels, ",", fn {name, value} -> ~s(#{name}="#{escape(to_string(value))}") end) <>
      "}"
  end

  defp escape(text) do
    text
    |> String.replace("\\", "\\\\")
    |> String.replace("\"", "\\\"")
    |> String.replace("\n", "\\n")
  end

  defp number(:infinity), do: "+Inf"
  defp number(value) when is_integer(value), do: Integer.to_string(value)
  defp number(value) when is_float(value), do: Float.to_string(value)
end
