# promtool test rules rules_test.yml
rule_files: [rules.yml]
tests:
  - name: only the servers in trouble are named, and no target that is no FerricStore
    interval: 1m
    input_series:
      - { series: 'up{job="a", instance="well"}', values: 1x20 }
      - { series: 'ferricstore_up{job="a", instance="well"}', values: 0 0 1x18 }
      - { series: 'up{job="a", instance="gone"}', values: 1 1 0x18 }
      - { series: 'ferricstore_up{job="a", instance="gone"}', values: 1 1 stale }
      - { series: 'ferricstore_up{job="a", instance="failed"}', values: 1 0x19 }
      - { series: 'up{job="b", instance="other"}', values: 0x20 }
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreUnreachable", instance="gone"}', value: 1 }
          - { labels: '{alertname="FerricStoreNotServing", instance="failed"}', value: 1 }

  - name: a stuck server alerts although it has been restarted since
    interval: 1m
    input_series:
      - { series: 'ferricstore_stuck{instance="restarted"}', values: 0x14 1 0x4 }
      - { series: 'ferricstore_stuck{instance="well"}', values: 0x20 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreStuck", instance="restarted"}', value: 1 }

  - name: a value over the budget alerts although it is in memory only now and then
    interval: 1m
    input_series:
      - { series: 'ferricstore_objects_over_budget{instance="large"}', values: 0x14 1 0x4 }
      - { series: 'ferricstore_objects_over_budget{instance="split"}', values: 1 1 0x18 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreValueOverBudget", instance="large"}', value: 1 }

  - name: a majority in one zone alerts unless it only lasts while a node is moved
    interval: 1m
    input_series:
      - { series: 'ferricstore_cluster_faults{instance="moved", kind="zone_majority"}', values: 1x20 0x50 }
      - { series: 'ferricstore_cluster_faults{instance="crowded", kind="zone_majority"}', values: 1x70 }
      - { series: 'ferricstore_cluster_faults{instance="restored", kind="wrong_data"}', values: 1x70 }
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[70m]))
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="FerricStoreZoneMajority", instance="crowded"}', value: 1 }
          - { labels: '{alertname="FerricStoreWrongData", instance="restored"}', value: 1 }

  - name: corruption alerts unless it is repaired soon
    interval: 1m
    input_series:
      - { series: 'ferricstore_corrupt_files{instance="repaired"}', values: 0 1 1 1 0x16 }
      - { series: 'ferricstore_corrupt_files{instance="corrupt"}', values: 0 1x19 }
      - { series: 'ferricstore_cluster_repairs_total{instance="repaired"}', values: 0x3 1x16 }
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreRepaired", instance="repaired"}', value: 1 }
          - { labels: '{alertname="FerricStoreCorruptFiles", instance="corrupt"}', value: 1 }

  - name: a diverged store alerts until it is removed
    interval: 1m
    input_series:
      - { series: 'ferricstore_cluster_diverged_stores{instance="kept"}', values: 0 1x19 }
      - { series: 'ferricstore_cluster_diverged_stores{instance="removed"}', values: 1x9 0x10 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreDiverged", instance="kept"}', value: 1 }

  - name: a disk with little usable space is named, however much of it is garbage
    interval: 1m
    input_series:
      - { series: 'ferricstore_disk_bytes{instance="low"}', values: 90x20 }
      - { series: 'ferricstore_disk_free_bytes{instance="low"}', values: 10x20 }
      - { series: 'ferricstore_disk_usable_bytes{instance="low"}', values: 8x20 }
      - { series: 'ferricstore_disk_bytes{instance="garbage"}', values: 90x20 }
      - { series: 'ferricstore_disk_free_bytes{instance="garbage"}', values: 10x20 }
      - { series: 'ferricstore_disk_usable_bytes{instance="garbage"}', values: 30x20 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreDiskSpaceLow", instance="low"}', value: 1 }

  - name: a follower that falls behind is named, but not a busy or a silent one
    interval: 1m
    input_series:
      - { series: 'ferricstore_cluster_frames_total{instance="a"}', values: 0+1000x20 }
      - { series: 'ferricstore_cluster_peer_lag_frames{instance="a", peer="busy"}', values: 50x20 }
      - { series: 'ferricstore_cluster_peer_lag_frames{instance="a", peer="slow"}', values: 0+900x20 }
      - { series: 'ferricstore_cluster_peer_lag_frames{instance="a", peer="gone"}', values: 0+1000x20 }
      - { series: 'ferricstore_cluster_peer_silence_seconds{instance="a", peer="gone"}', values: 0+60x20 }
    promql_expr_test:
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreFollowerBehind", peer="slow"}', value: 1 }
          - { labels: '{alertname="FerricStoreFollowerSilent", peer="gone"}', value: 1 }

  - name: an unreachable group is reported, but not its failover
    interval: 1m
    input_series:
      - { series: 'ferricstore_unreachable_slots{instance="failover"}', values: 0x4 8192 }
      - { series: 'ferricstore_unreachable_slots{instance="cut"}', values: 0x2 8192x2 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="FerricStoreGroupUnreachable", instance="cut"}', value: 1 }

  - name: a split, a move or a trim that does not advance is reported
    interval: 1m
    input_series:
      - { series: 'ferricstore_split_phase{instance="slow"}', values: 1x420 }
      - { series: 'ferricstore_split_phase{instance="usual"}', values: 0x300 1x118 2 }
      - { series: 'ferricstore_split_phase{instance="stuck"}', values: 0x400 2 3x18 }
      - { series: 'ferricstore_move_phase{instance="slow"}', values: 1x420 }
      - { series: 'ferricstore_move_phase{instance="usual"}', values: 0x300 1x118 2 }
      - { series: 'ferricstore_move_phase{instance="stuck"}', values: 0x400 2x19 }
      - { series: 'ferricstore_trim_active{instance="busy"}', values: 1x420 }
      - { series: 'ferricstore_trim_deleted_keys{instance="busy"}', values: 0+100x420 }
      - { series: 'ferricstore_trim_active{instance="stalled"}', values: 1x420 }
      - { series: 'ferricstore_trim_deleted_keys{instance="stalled"}', values: 0+100x380 38000x39 }
      - { series: 'ferricstore_trim_active{instance="done"}', values: 0x420 }
      - { series: 'ferricstore_trim_deleted_keys{instance="done"}', values: 0x420 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - { labels: '{alertname="FerricStoreSplitSlow", instance="slow"}', value: 1 }
          - { labels: '{alertname="FerricStoreSplitStuck", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FerricStoreMoveSlow", instance="slow"}', value: 1 }
          - { labels: '{alertname="FerricStoreMoveStuck", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FerricStoreTrimStalled", instance="stalled"}', value: 1 }

  - name: a standby that is behind, absent or has a warning is reported
    interval: 1m
    input_series:
      - { series: 'ferricstore_migration_lag_seconds{instance="good"}', values: 1x20 }
      - { series: 'ferricstore_migration_lag_seconds{instance="cut"}', values: 0+60x20 }
      - { series: 'ferricstore_migration_warning{instance="good"}', values: 0x20 }
      - { series: 'ferricstore_migration_warning{instance="clock"}', values: 1x20 }
      - { series: 'ferricstore_replicas_absent{instance="good"}', values: 0x18 1 1 }
      - { series: 'ferricstore_replicas_absent{instance="source"}', values: 1x20 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FerricStoreReplicaAbsent", instance="source"}', value: 1 }
          - { labels: '{alertname="FerricStoreStandbyBehind", instance="cut"}', value: 1 }
          - { labels: '{alertname="FerricStoreStandbyWarning", instance="clock"}', value: 1 }

  - name: an archive that falls behind or has a new gap is reported
    interval: 1m
    input_series:
      - { series: 'ferricstore_archive_lag_seconds{instance="good"}', values: 1x90 }
      - { series: 'ferricstore_archive_lag_seconds{instance="outage"}', values: 0+60x90 }
      - { series: 'ferricstore_archive_gaps_total{instance="old"}', values: 1x90 }
      - { series: 'ferricstore_archive_gaps_total{instance="new"}', values: 0x80 1x10 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="FerricStoreArchiveBehind", instance="outage"}', value: 1 }
          - { labels: '{alertname="FerricStoreArchiveGap", instance="new"}', value: 1 }

  - name: an archive that is damaged, not owned or long unverified is reported
    interval: 4m
    input_series:
      - { series: 'ferricstore_archive_verified_timestamp_seconds{instance="old"}', values: 0x1500 }
      - { series: 'ferricstore_archive_verified_timestamp_seconds{instance="new"}', values: 0+240x1500 }
      - { series: 'ferricstore_archive_damaged_objects_total{instance="old"}', values: 1x1500 }
      - { series: 'ferricstore_archive_damaged_objects_total{instance="new"}', values: 0x1497 1x2 }
      - { series: 'ferricstore_archive_copy{instance="owner"}', values: 0x1500 }
      - { series: 'ferricstore_archive_copy{instance="copy"}', values: 1x1500 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 100h
        exp_samples:
          - { labels: '{alertname="FerricStoreArchiveDamaged", instance="new"}', value: 1 }
          - { labels: '{alertname="FerricStoreArchiveNotOwned", instance="copy"}', value: 1 }
          - { labels: '{alertname="FerricStoreArchiveNotVerified", instance="old"}', value: 1 }

  - name: a replica that is stopped or keeps being dropped is reported
    interval: 1m
    input_series:
      - { series: 'ferricstore_replicas_stopped{instance="resumed"}', values: 1x10 0x20 }
      - { series: 'ferricstore_replicas_stopped{instance="stopped"}', values: 1x30 }
      - { series: 'ferricstore_replicas_dropped_total{instance="once"}', values: 0x10 1x20 }
      - { series: 'ferricstore_replicas_dropped_total{instance="slow"}', values: 0+1x30 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="FerricStoreReplicaStopped", instance="stopped"}', value: 1 }
          - { labels: '{alertname="FerricStoreReplicaDropped", instance="slow"}', value: 1 }

  - name: a clock that has just jumped or differs from the leader's is reported
    interval: 1m
    input_series:
      - { series: 'ferricstore_clock_steps_total{instance="old"}', values: 1x30 }
      - { series: 'ferricstore_clock_steps_total{instance="new"}', values: 0x24 1x5 }
      - { series: 'ferricstore_cluster_clock_offset_seconds{instance="near"}', values: 0.1x30 }
      - { series: 'ferricstore_cluster_clock_offset_seconds{instance="behind"}', values: -60x30 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="FerricStoreClockStepped", instance="new"}', value: 1 }
          - { labels: '{alertname="FerricStoreClockSkew", instance="behind"}', value: 1 }

  - name: a certificate is reported from 30 days before it expires
    interval: 1m
    input_series:
      - series: 'ferricstore_tls_certificate_expiry_timestamp_seconds{instance="valid", kind="server"}'
        values: 2678400x30
      - series: 'ferricstore_tls_certificate_expiry_timestamp_seconds{instance="soon", kind="server"}'
        values: 2505600x30
      - series: 'ferricstore_tls_certificate_expiry_timestamp_seconds{instance="past", kind="server"}'
        values: 60x30
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="FerricStoreCertificateExpiring", instance="soon"}', value: 1 }
          - { labels: '{alertname="FerricStoreCertificateExpiring", instance="past"}', value: 1 }
          - { labels: '{alertname="FerricStoreCertificateExpired", instance="past"}', value: 1 }

  - name: slow writes alert although the many reads beside them are fast
    interval: 1m
    input_series:
      - { series: 'ferricstore_request_duration_seconds_bucket{kind="read", le="0.065536"}', values: 0+90000x30 }
      - { series: 'ferricstore_request_duration_seconds_bucket{kind="read", le="0.262144"}', values: 0+90000x30 }
      - { series: 'ferricstore_request_duration_seconds_bucket{kind="read", le="+Inf"}', values: 0+90000x30 }
      - { series: 'ferricstore_request_duration_seconds_bucket{kind="write", le="0.065536"}', values: 0+95x30 }
      - { series: 'ferricstore_request_duration_seconds_bucket{kind="write", le="0.262144"}', values: 0+100x30 }
      - { series: 'ferricstore_request_duration_seconds_bucket{kind="write", le="+Inf"}', values: 0+100x30 }
    promql_expr_test:
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="FerricStoreSlowRequests", kind="write"}', value: 1 }
