# Alerts for Prometheus (rule_files), which scrapes /metrics on the health port of each node.
groups:
  - name: ferricstore
    rules:
      - alert: FerricStoreUnreachable
        expr: up == 0 and on (job, instance) last_over_time(ferricstore_up[1d])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The server does not answer Prometheus.

      - alert: FerricStoreNotServing
        expr: ferricstore_up == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: It is recovering, or its log has failed; /health/ready says which.

      - alert: FerricStoreDiskFull
        expr: ferricstore_writes_paused == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Writes are refused until there is room on the disk.

      - alert: FerricStoreDamagedKeys
        expr: ferricstore_damaged_keys > 0
        labels: { severity: critical }
        annotations:
          summary: Some values cannot be read; FERRICSTORE.DAMAGED lists them.

      - alert: FerricStoreNoLeader
        expr: ferricstore_cluster_has_leader == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: This node cannot reach most of its cluster.

      - alert: FerricStoreFollowerSilent
        expr: ferricstore_cluster_peer_silence_seconds > 10
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The leader does not hear {{ $labels.peer }}; one more failure may stop the cluster.

      - alert: FerricStoreFrequentElections
        expr: changes(ferricstore_cluster_term[15m]) > 5
        labels: { severity: warning }
        annotations:
          summary: The leader changes often; look at network, disks and CPU quotas.

      - alert: FerricStoreIndexFillsMemory
        expr: ferricstore_index_bytes / ferricstore_max_memory_bytes > 0.8
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Little memory is left for values; raise FERRICSTORE_MAX_MEMORY.

      - alert: FerricStoreCompactionBehind
        expr: ferricstore_dead_bytes > 3 * ferricstore_live_bytes + 4e9
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Most of the data directory is garbage; see FERRICSTORE.MERGE STATUS.

      - alert: FerricStoreSlowCommands
        expr: histogram_quantile(0.99, rate(ferricstore_command_duration_seconds_bucket[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: One command in a hundred takes more than 50 ms; SLOWLOG GET names them.
