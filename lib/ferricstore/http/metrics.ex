defmodule FerricStore.HTTP.Metrics do
  @moduledoc """
  Renders a store's metrics in the Prometheus text format, version 0.0.4.

  Most metrics are a row in a table below: name, type, description, and the key of the value in
  `FerricStore.Native.stats/1`. Names follow Prometheus conventions: base units, and `_total` for
  counters. A test keeps `docs/reference/metrics.md` in step with this module.
  """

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

  # {name, type, help, key}
  @figures [
    {"connections", :gauge, "Open client connections.", :connections},
    {"connections_total", :counter, "Client connections accepted.", :connections_total},
    {"operations_total", :counter, "Commands executed.", :commands_total},
    {"received_bytes_total", :counter, "Bytes received from clients.", :bytes_in},
    {"sent_bytes_total", :counter, "Bytes sent to clients.", :bytes_out},
    {"keys", :gauge, "Keys in all databases.", :keys},
    {"keys_with_expiry", :gauge, "Keys that have a TTL.", :expires},
    {"expired_keys_total", :counter, "Keys removed because they expired.", :expired_keys},
    {"evicted_keys_total", :counter, "Keys evicted to stay within maxmemory.", :evicted_keys},
    {"data_bytes", :gauge, "Size of all keys and values, in memory or on disk.", :data_bytes},
    {"keyspace_hits_total", :counter, "Key lookups that found the key.", :keyspace_hits},
    {"keyspace_misses_total", :counter, "Key lookups that did not find the key.",
     :keyspace_misses},
    {"durable_lag_bytes", :gauge, "Log bytes that are not yet durable.", :durable_lag_bytes},
    {"log_bytes_total", :counter, "Bytes appended to the log.", :log_bytes},
    {"commit_groups_total", :counter, "Group commits.", :groups},
    {"commit_group_bytes_total", :counter, "Bytes written by group commits.", :group_bytes},
    {"commit_group_records_total", :counter, "Records written by group commits.", :group_records},
    {"syncs_total", :counter, "Log syncs to disk.", :syncs},
    {"disk_bytes", :gauge, "Disk space used by the store.", :disk_bytes},
    {"disk_free_bytes", :gauge,
     "Free space of the file system, or of the quota once it is reached.", :disk_free_bytes},
    {"disk_reserve_bytes", :gauge, "Disk space kept for deletions and compaction.",
     :disk_reserve_bytes},
    {"disk_usable_bytes", :gauge,
     "Estimate of how much more data fits: free space and garbage, less the reserve.",
     :disk_usable_bytes},
    {"disk_delayed_writes_total", :counter,
     "Times a write waited for compaction to free disk space.", :disk_delayed_writes},
    {"disk_refused_writes_total", :counter, "Writes refused for lack of disk space.",
     :disk_refused_writes},
    {"memory_bytes", :gauge, "Memory used by the engine.", :memory_bytes},
    {"max_memory_bytes", :gauge, "Memory budget of the engine.", :max_memory},
    {"index_bytes", :gauge, "Memory used by the index, within the budget.", :index_bytes},
    {"buffer_bytes", :gauge, "Memory used by log buffers, within the budget.", :buffer_bytes},
    {"warm_bytes", :gauge, "Memory used by resident segments, within the budget.", :warm_bytes},
    {"cache_bytes", :gauge, "Memory used by the read cache, within the budget.", :cache_bytes},
    {"tier_cold_reads_total", :counter, "Records fetched from disk for commands.",
     :tier_cold_reads},
    {"fetch_reads_total", :counter, "Disk reads issued to fetch records.", :fetch_reads},
    {"fetch_bytes_total", :counter, "Bytes read from disk to fetch records.", :fetch_bytes},
    {"objects_loaded_total", :counter, "Large values that were loaded into memory.",
     :objects_loaded},
    {"objects_over_budget", :gauge, "Values in memory that each exceed the whole memory budget.",
     :objects_over_budget},
    {"clock_steps_total", :counter, "Jumps of the wall clock.", :clock_steps},
    {"damaged_records_total", :counter, "Fetched records that were corrupt or unreadable.",
     :damaged_records},
    {"damaged_keys", :gauge, "Keys whose values are known to be corrupt or unreadable.",
     :damaged_keys},
    {"corrupt_files", :gauge, "Files of the store that are known to be corrupt.", :corrupt_files},
    {"scrub_read_bytes_total", :counter, "Bytes read from disk by the scrub.", :scrub_bytes},
    {"scrub_rewritten_total", :counter,
     "Corrupt hint blocks, checkpoints and segment lists that were written again.",
     :scrub_rewritten},
    {"last_scrub_timestamp_seconds", :gauge, "When the last complete scrub ended, or 0.",
     :last_scrub_s},
    {"cache_hits_total", :counter, "Lookups served from the read cache.", :cache_hits},
    {"cache_evictions_total", :counter, "Records evicted from the read cache.", :cache_evictions},
    {"live_bytes", :gauge, "Disk space used by live records.", :live_bytes},
    {"dead_bytes", :gauge, "Disk space that compaction can reclaim.", :dead_bytes},
    {"space_amplification", :gauge, "Ratio of bytes on disk to bytes of live records.",
     :space_amplification},
    {"record_bytes_total", :counter, "Bytes of records written by commands.", :record_bytes},
    {"merge_written_bytes_total", :counter, "Bytes written by compaction.", :merge_bytes},
    {"checkpoint_bytes_total", :counter, "Bytes of checkpoints written.", :checkpoint_bytes},
    {"hint_bytes_total", :counter, "Bytes of hint blocks written.", :hint_bytes},
    {"write_amplification", :gauge, "Ratio of bytes written to disk to bytes of records.",
     :write_amplification},
    {"merges_total", :counter, "Compactions completed.", :merges},
    {"merged_bytes_total", :counter, "Bytes of segments replaced by compaction.", :merged_bytes},
    {"checkpoints_total", :counter, "Checkpoints written.", :checkpoints},
    {"last_checkpoint_timestamp_seconds", :gauge,
     "Unix time of the last checkpoint, or 0 if there is none.", :last_checkpoint_s},
    {"feed_dropped_consumers_total", :counter,
     "Named consumers of the change feed that fell so far behind that their log was released.",
     :feed_dropped_consumers},
    {"feed_expired_cursors_total", :counter,
     "Reads of the change feed that failed because the cursor had expired.",
     :feed_expired_cursors},
    {"shards", :gauge, "Number of index shards.", :shards}
  ]

  @doc "The metrics of a store that is not open."
  @spec absent() :: iodata()
  def absent,
    do:
      metric("up", :gauge, "1 if the store is open and its log has not failed, otherwise 0.", [
        {"", "", 0}
      ])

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
      for(
        {name, type, help, key} <- @figures,
        do: metric(name, type, help, [{"", "", Map.fetch!(stats, key)}])
      ),
      segments(stats),
      cloud_tier(stats.cloud_tier),
      merge_state(stats.merge_state),
      recovery(stats),
      migration(Map.new(stats.migration)),
      archive(stats.archive),
      commands(stats.commands),
      latency(stats),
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
          {"", "", if(status.problem, do: 0, else: 1)}
        ]
      ),
      metric("cluster_repairs_total", :counter, "Corrupt stores that this node has replaced.", [
        {"", "", status.repairs}
      ]),
      metric(
        "cluster_clock_offset_seconds",
        :gauge,
        "How far this node's clock is ahead of the leader's.",
        [{"", "", FerricStore.Cluster.ClockSkew.offset_ms() / 1000}]
      ),
      metric("cluster_version", :gauge, "The cluster version: 1 until an upgrade is finalized.", [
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

  defp up(%{state: state}) when state in [:running, :paused], do: 1
  defp up(_stats), do: 0

  defp build_info(stats) do
    labels =
      labels(
        version: stats.version,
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

  # The engine counts each command in one bucket; Prometheus wants in each bucket all that were at most as long.
  defp latency(%{latency: buckets, commands: commands}) do
    {samples, total} =
      Enum.map_reduce(buckets, 0, fn {bound, count}, below ->
        {{"_bucket", labels(le: seconds(bound)), below + count}, below + count}
      end)

    sum = Enum.reduce(commands, 0, &(elem(&1, 2) + &2)) / 1_000_000

    metric("command_duration_seconds", :histogram, "Command execution time.", [
      samples,
      {"_sum", "", sum},
      {"_count", "", total}
    ])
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
