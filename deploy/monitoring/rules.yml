# Prometheus alert rules. Add this file to rule_files, and scrape /metrics on each health port.
groups:
  - name: ferricstore
    rules:
      - alert: FerricStoreUnreachable
        expr: up == 0 and on (job, instance) last_over_time(ferricstore_up[1d])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The server is not responding to Prometheus.
          description: >-
            Check that the process is running and its health port is reachable. If it has exited,
            the end of its log gives the reason.

      - alert: FerricStoreStuck
        # A supervisor may restart the server soon after, and the cause still has to be reported.
        expr: max_over_time(ferricstore_stuck[15m]) == 1
        labels: { severity: critical }
        annotations:
          summary: A command, lock or thread has stopped making progress.
          description: >-
            The log and GET /health/live say what waits for what. Restart the server if its
            supervisor has not, and report those lines as a bug.

      - alert: FerricStoreNotServing
        expr: ferricstore_up == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The store is still recovering, or its log has failed.
          description: >-
            GET /health/ready says which. Let a recovery finish. After a log failure, repair the
            disk and restart the server; in a cluster, stop the node so that another can lead.

      - alert: FerricStoreDiskFull
        expr: ferricstore_writes_paused == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Writes are refused because the disk is full.
          description: >-
            Delete keys, enlarge the volume or free space on it; writes then resume automatically.
            Do not delete files from the data directory.

      - alert: FerricStoreDiskSpaceLow
        expr: >-
          ferricstore_disk_usable_bytes / (ferricstore_disk_bytes + ferricstore_disk_free_bytes) < 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Less than 15 % of the disk is left for more data.
          description: >-
            Compaction works harder and slows writes as the disk fills. Delete keys or enlarge the
            volume before writes are refused.

      - alert: FerricStoreValueOverBudget
        expr: max_over_time(ferricstore_objects_over_budget[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A single value takes more memory than the whole budget.
          description: >-
            The log names its key. The server exceeds its budget while the value is in use. Split
            it into several keys, or raise FERRICSTORE_MAX_MEMORY.

      - alert: FerricStoreDamagedKeys
        expr: ferricstore_damaged_keys > 0
        labels: { severity: critical }
        annotations:
          summary: Some values are corrupt or unreadable on disk.
          description: >-
            List them with FERRICSTORE.DAMAGED, then overwrite them from a backup or delete them.
            Check the disk for errors.

      - alert: FerricStoreCloudTierUnavailable
        expr: ferricstore_cloud_tier_healthy == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The cloud tier's bucket cannot be read or written.
          description: >-
            Remote values may answer TRYAGAIN, and the local disk is filling. The cause is
            cloud_tier_error in INFO.

      - alert: FerricStoreCorruptFiles
        expr: ferricstore_corrupt_files > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: Files of the store are corrupt and have not been repaired.
          description: >-
            The log names them. In a cluster, check that a node without corruption is running. On
            a single server, overwrite the keys that FERRICSTORE.DAMAGED lists and run
            FERRICSTORE.MERGE NOW, or restore a backup. Check the disk for errors.

      - alert: FerricStoreRepaired
        expr: increase(ferricstore_cluster_repairs_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: This node's store was corrupt, and has been replaced from another node.
          description: No data was lost. Check the disk for errors, and replace it if this recurs.

      - alert: FerricStoreDiverged
        expr: ferricstore_cluster_diverged_stores > 0
        labels: { severity: critical }
        annotations:
          summary: The cluster has lost acknowledged writes, and this node has kept them.
          description: >-
            Another node was probably restored from an older copy. `cluster status` names the
            directory with the writes. Follow "A node has diverged" in the cluster runbook.

      - alert: FerricStoreStandbyBehind
        expr: ferricstore_migration_lag_seconds > 60 or ferricstore_migration_state{state="stopped"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: A standby or a live migration has stopped, is incomplete, or is over a minute behind.
          description: >-
            `migration_state` and `migration_error` in INFO say why. Restore the link before the
            source's log exceeds FERRICSTORE_FEED_RETENTION, or a standby needs a full copy.

      - alert: FerricStoreStandbyWarning
        expr: ferricstore_migration_warning == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A standby would differ from its source after a promotion, or its log is not kept.
          description: Correct what `migration_warning` in INFO names.

      - alert: FerricStoreArchiveBehind
        expr: ferricstore_archive_lag_seconds > 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Writes of more than a minute ago are not in the archive.
          description: >-
            `archive_error` in INFO says why. Restore access to the bucket before the backlog
            exceeds FERRICSTORE_ARCHIVE_MAX_BACKLOG, or the archive gets a gap.

      - alert: FerricStoreArchiveFailing
        expr: ferricstore_archive_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: This server cannot write or read its archive.
          description: "`archive_error` in INFO and the server's log give the cause and the remedy."

      - alert: FerricStoreArchiveNotRestorable
        expr: ferricstore_archive_restorable == 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: The archive lacks a snapshot or is damaged, so recent writes cannot be restored.
          description: >-
            A large snapshot may still be uploading: watch ferricstore_archive_uploaded_bytes_total.
            Otherwise `archive_error` in INFO says why.

      - alert: FerricStoreArchiveNotVerified
        expr: time() - ferricstore_archive_verified_timestamp_seconds > 2 * 86400
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: The archive has not been read back without damage for days.
          description: >-
            Run FERRICSTORE.ARCHIVE VERIFY. A large store may need a higher
            FERRICSTORE_ARCHIVE_VERIFY_RATE.

      - alert: FerricStoreArchiveDamaged
        expr: increase(ferricstore_archive_damaged_objects_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: Objects of the archive were damaged or missing.
          description: >-
            The server repairs the latest state, and its log names them. Check the bucket's
            lifecycle rules, and run `ferricstore restore --verify` for the earlier states.

      - alert: FerricStoreArchiveNotOwned
        expr: ferricstore_archive_copy == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: This store does not own its archive, so a plain restore lacks its writes.
          description: If it replaces the original, run FERRICSTORE.TAKEOVER on it.

      - alert: FerricStoreArchiveGap
        expr: >-
          ferricstore_archive_gaps_total > 0
          unless ferricstore_archive_gaps_total offset 1h == ferricstore_archive_gaps_total
        labels: { severity: warning }
        annotations:
          summary: The archive has a new gap, whose times cannot be restored.
          description: >-
            `ferricstore restore --list` shows it. After an outage, consider a larger
            FERRICSTORE_ARCHIVE_MAX_BACKLOG or disk.

      - alert: FerricStoreNoLeader
        expr: ferricstore_cluster_has_leader == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: This node has no leader.
          description: >-
            Run `ferricstore cluster status` on each node. Restart nodes that are down, and check
            that the nodes can reach each other's cluster port.

      - alert: FerricStoreFollowerSilent
        expr: ferricstore_cluster_peer_silence_seconds > 10
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The leader has lost contact with {{ $labels.peer }}.
          description: >-
            Restart that node or restore its network. Do not stop another node until it is back,
            because the cluster would lose its majority.

      - alert: FerricStoreFollowerBehind
        expr: >-
          ferricstore_cluster_peer_lag_frames
            > ignoring (peer) group_left () increase(ferricstore_cluster_frames_total[2m])
          unless ferricstore_cluster_peer_silence_seconds > 10
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} responds, but lacks more than two minutes of writes."
          description: >-
            Check its disk and its network, and whether it is receiving a snapshot. Do not stop
            another node until it has caught up, because writes would wait for it.

      - alert: FerricStoreClusterDiskUnhealthy
        expr: ferricstore_cluster_disk_healthy == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: This node's disk is full, stalled or failed.
          description: >-
            Its log says which. Free space or repair the disk, and do not stop another node
            meanwhile.

      - alert: FerricStoreNodeNotReady
        expr: ferricstore_cluster_ready == 0 and ferricstore_cluster_has_leader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: This node lags behind its leader, or does not vote.
          description: >-
            `ferricstore cluster status` says why. Do not stop another node until this one is ready.

      - alert: FerricStoreWrongData
        expr: ferricstore_cluster_faults{kind="wrong_data"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A node of this group runs on data that is not the group's.
          description: "`ferricstore cluster status` on this node names it, and the remedy."

      - alert: FerricStoreZoneMajority
        expr: ferricstore_cluster_faults{kind="zone_majority"} > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The loss of one zone would leave this group without a majority.
          description: >-
            Spread its voters over three zones. `ferricstore cluster status` shows where they are.

      - alert: FerricStoreSlowSync
        expr: >-
          rate(ferricstore_cluster_sync_seconds_sum[5m])
          / rate(ferricstore_cluster_sync_seconds_count[5m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: This node takes more than 100 ms to sync its log.
          description: >-
            Check its disk. If it is the leader, run `ferricstore cluster transfer-leader`.

      - alert: FerricStoreUpgradeNotFinalized
        expr: ferricstore_cluster_version > 0 and ferricstore_cluster_version < 3
        for: 7d
        labels: { severity: warning }
        annotations:
          summary: The cluster has not been finalized since its upgrade.
          description: >-
            Until `ferricstore cluster finalize` is run, the cluster keeps its old disk format. At
            version 1, nodes cannot be replaced and users are not replicated either.

      - alert: FerricStoreFrequentElections
        expr: changes(ferricstore_cluster_term[15m]) > 5
        labels: { severity: warning }
        annotations:
          summary: The leader is changing frequently.
          description: >-
            Check for packet loss, slow disks and CPU throttling; `ferricstore doctor` reports sync
            latency and CPU quotas.

      - alert: FerricStoreGroupUnreachable
        expr: ferricstore_unreachable_slots > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: This node cannot reach the group of some slots, whose commands fail here.
          description: >-
            `ferricstore cluster status` on this node names the group. If that group has a leader,
            check the network between their cluster ports. Otherwise restart its nodes.

      - alert: FerricStoreSplitSlow
        expr: ferricstore_split_phase == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: A split has been copying data for hours.
          description: >-
            `ferricstore cluster split` shows its progress. Check that the new nodes run and have
            disk space, or give it up with `ferricstore cluster split --abort`.

      - alert: FerricStoreSplitStuck
        expr: ferricstore_split_phase > 1
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: A split has not completed its handover or abort, so slots may be unavailable.
          description: >-
            `ferricstore cluster status` shows what it waits for. After the handover, the moved
            slots are served only once a majority of the new nodes runs and is reachable.

      - alert: FerricStoreMoveSlow
        expr: ferricstore_move_phase == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: A move of slots has been copying data for hours.
          description: >-
            `ferricstore cluster move` shows its progress, or what it waits for. It keeps the
            source's log meanwhile. To give it up, add `--abort`.

      - alert: FerricStoreMoveStuck
        expr: ferricstore_move_phase == 2
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: The target of a move has not taken its slots, so they may be unavailable.
          description: >-
            `ferricstore cluster status` names the target. It needs a leader that this node can reach.

      - alert: FerricStoreTrimStalled
        expr: ferricstore_trim_active == 1 and changes(ferricstore_trim_deleted_keys[15m]) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The keys of slots that have moved are no longer being deleted from this group.
          description: >-
            They take disk space and count toward maxmemory, and further moves and splits wait.
            The leader's log gives the reason.

      - alert: FerricStoreIndexFillsMemory
        expr: ferricstore_index_bytes / ferricstore_max_memory_bytes > 0.5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The index uses more than 50 % of the memory budget.
          description: >-
            Little memory is left to cache values, and new keys may soon be refused. Raise
            FERRICSTORE_MAX_MEMORY.

      - alert: FerricStoreCompactionBehind
        expr: ferricstore_dead_bytes > 3 * ferricstore_live_bytes + 4e9
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Most of the data directory is garbage.
          description: >-
            Check FERRICSTORE.MERGE STATUS. If compaction is paused, run FERRICSTORE.MERGE RESUME.
            Otherwise check free disk space and the server log, and run FERRICSTORE.MERGE NOW.

      - alert: FerricStoreSlowCommands
        expr: histogram_quantile(0.99, rate(ferricstore_command_duration_seconds_bucket[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1 % of commands take over 50 ms.
          description: >-
            Find them with SLOWLOG GET. Replace KEYS and reads of whole large collections with the
            SCAN commands, and check for CPU throttling.

      - alert: FerricStoreSlowRequests
        expr: histogram_quantile(0.99, rate(ferricstore_request_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1 % of the {{ $labels.kind }}s wait over 100 ms for their reply.
          description: >-
            ferricstore_request_phase_seconds_total shows whether they execute, read from disk or
            commit. For commits, set latency-monitor-threshold, and see LATENCY LATEST.

      - alert: FerricStoreReplicaStopped
        expr: ferricstore_replicas_stopped > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A server that follows this node with REPLICAOF gets no more changes.
          description: >-
            INFO replication on this node has the reason, such as a key that the replica cannot
            hold. The replica starts again by itself once that is removed.

      - alert: FerricStoreReplicaAbsent
        expr: ferricstore_replicas_absent > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: A standby or a replica of this server has stopped or gone.
          description: >-
            `absent_replicas` in INFO names it. If it is gone for good, forget a standby with
            FERRICSTORE.CONSUMER DEL, and a replica with CONFIG SET serve-replicas yes.

      - alert: FerricStoreReplicaDropped
        expr: increase(ferricstore_replicas_dropped_total[1h]) > 2
        labels: { severity: warning }
        annotations:
          summary: A replica keeps needing new snapshots.
          description: >-
            The server log has the reason. Check the replica's CPU and network, or raise
            serve-replicas-max-lag.

      - alert: FerricStoreClockStepped
        expr: increase(ferricstore_clock_steps_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: The wall clock has jumped.
          description: >-
            A leader whose clock is ahead expires keys early. Check the host's time service, and let
            it slew the clock instead of stepping it.

      - alert: FerricStoreClockSkew
        expr: abs(ferricstore_cluster_clock_offset_seconds) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: This node's clock differs from the leader's by more than 2 s.
          description: >-
            A failover would shift all TTLs by that much. If every follower reports it, the leader's
            clock is the wrong one. Check the time service on the hosts.

      - alert: FerricStoreCertificateExpiring
        expr: ferricstore_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: A TLS certificate expires within 30 days, or has expired.
          description: >-
            The server log names the file. Renew the certificate and overwrite its files, which the
            server then reloads.

      - alert: FerricStoreCertificateExpired
        expr: ferricstore_tls_certificate_expiry_timestamp_seconds{kind="server"} < time()
        labels: { severity: critical }
        annotations:
          summary: The server's TLS certificate has expired, so clients cannot connect.
          description: >-
            Renew the certificate and overwrite its files. If you have, the server log says why it
            cannot use them.
