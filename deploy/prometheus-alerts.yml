# Alerts for a stock etcd or etcd-ts, and for `etcdctl backup run --listen-metrics`. Scrape each cluster as one job whose
# name contains "etcd", and its backup as another whose name also contains "backup". A job whose targets have all
# vanished from service discovery alerts for a day. last_over_time() keeps a missed scrape from starting the wait anew.
groups:
  - name: etcd-members
    rules:
      - alert: EtcdMemberDown
        expr: up{job=~".*etcd.*", job!~".*backup.*"} == 0
        for: 3m
        labels: { severity: warning }
        annotations: { summary: "The member does not answer. Run etcdctl doctor." }
      - alert: EtcdNoLeader
        expr: last_over_time(etcd_server_has_leader[3m]) == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "The member has no leader, so it takes no writes. Run etcdctl doctor." }
      - alert: EtcdWritesRefused
        # Every release counts these. Reads and deletions in a Txn still succeed under the alarm NOSPACE.
        expr: >-
          sum by (job) (rate(grpc_server_handled_total{job=~".*etcd.*", grpc_method=~"Put|Txn|LeaseGrant",
          grpc_code=~"ResourceExhausted|DataLoss|Unavailable"}[10m]))
          > 0.1 * sum by (job) (rate(grpc_server_handled_total{grpc_method=~"Put|Txn|LeaseGrant"}[10m]))
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "The cluster refuses over a tenth of its writes. Run etcdctl doctor." }
      - alert: EtcdAlarmRaised
        # Only etcd 3.6 and later export this metric. The alert needs no client that writes.
        expr: last_over_time(etcd_debugging_server_alarms[5m]) > 0
        labels: { severity: critical }
        annotations: { summary: "The cluster has an alarm, and refuses writes. Run etcdctl alarm list." }
      - alert: EtcdQuorumDown
        # The share of the voters that answer.
        expr: >-
          avg by (job) (up{job=~".*etcd.*", job!~".*backup.*"}
          unless on (job, instance) last_over_time(etcd_server_is_learner[1d]) == 1) <= 0.5
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "No majority of the members answers." }
      - alert: EtcdMembersVanished
        expr: group by (job) (last_over_time(up{job=~".*etcd.*", job!~".*backup.*"}[1d])) unless on (job) up
        for: 3m
        labels: { severity: critical }
        annotations: { summary: "Prometheus no longer finds any member." }
      - alert: EtcdLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total[15m]) > 4
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The disk or the network is too slow to keep a leader. Run etcdctl doctor." }
      - alert: EtcdSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "One in a hundred syncs of the log takes more than half a second." }
      - alert: EtcdDatabaseNearQuota
        expr: >-
          last_over_time(etcd_mvcc_db_total_size_in_bytes[5m])
          / (last_over_time(etcd_server_quota_backend_bytes[5m]) > 0) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The database has 80% of the size at which writes stop. Run etcdctl space." }
      # Only etcd-ts exports the metrics of the next four rules.
      - alert: EtcdDiskNearlyFull
        expr: >-
          last_over_time(etcd_ts_disk_free_bytes[5m]) < last_over_time(etcd_ts_database_file_bytes[5m])
          or last_over_time(etcd_ts_disk_free_bytes[5m]) < 3 * last_over_time(etcd_ts_disk_reserve_bytes[5m])
          or last_over_time(etcd_ts_wal_disk_free_bytes[5m]) < 3 * last_over_time(etcd_ts_wal_disk_reserve_bytes[5m])
        for: 10m
        labels: { severity: warning }
        annotations:
          { summary: "A disk of the member is close to the limit at which it refuses writes. Run etcdctl doctor." }
      - alert: EtcdDatabaseDamaged
        expr: last_over_time(etcd_ts_database_damaged[5m]) == 1 or increase(etcd_ts_database_repairs_total[1h]) > 0
        labels: { severity: critical }
        annotations: { summary: "The member's database is damaged, or differs from the others. Run etcdctl doctor." }
      - alert: EtcdAuditLinesLost
        expr: increase(etcd_ts_audit_lost_lines_total[1h]) > 0
        labels: { severity: warning }
        annotations: { summary: "The member could not write lines of its audit log. Check the disk of that log." }
      - alert: EtcdAutoDefragWaiting
        expr: max without (reason) (last_over_time(etcd_ts_auto_defrag_waiting[5m])) == 1
        for: 26h
        labels: { severity: warning }
        annotations:
          { summary: "An automatic defragmentation has been due for a day. The metric's label has the reason." }
  # Leave out this group if you have no continuous backup.
  - name: etcd-backup
    rules:
      - alert: EtcdBackupAbsent
        expr: absent_over_time(etcd_backup_active[1d])
        for: 15m
        labels: { severity: critical }
        annotations: { summary: "Prometheus has seen no backup for a day, or has never found one." }
      - alert: EtcdBackupNotRunning
        expr: >-
          group by (job) (last_over_time(up{job=~".*etcd.*", job=~".*backup.*"}[1d]) or last_over_time(etcd_backup_active[1d]))
          unless sum by (job) (last_over_time(etcd_backup_active[3m])) > 0
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "No process writes the backup." }
      - alert: EtcdBackupRestarting
        # Each start resets the ages of the other rules.
        expr: changes(etcd_backup_start_time_seconds[30m]) >= 3
        labels: { severity: critical }
        annotations: { summary: "The backup keeps restarting. See its log, and its memory limit." }
      - alert: EtcdBackupBehind
        expr: >-
          last_over_time(etcd_backup_last_good_age_seconds[5m]) > 300
          and last_over_time(etcd_backup_active[5m]) == 1
        for: 5m
        labels: { severity: critical }
        annotations: { summary: "A restore would lose more than five minutes. See the log of the backup." }
      - alert: EtcdBackupBaseOld
        expr: >-
          last_over_time(etcd_backup_base_age_seconds[5m]) > 3600 + 1.5 * last_over_time(etcd_backup_base_interval_seconds[5m])
          and last_over_time(etcd_backup_active[5m]) == 1
        labels: { severity: warning }
        annotations: { summary: "A base snapshot is overdue, so restores get slower. See the log of the backup." }
      - alert: EtcdBackupVerificationFailed
        expr: last_over_time(etcd_backup_verification_failed[5m]) == 1 and last_over_time(etcd_backup_active[5m]) == 1
        labels: { severity: critical }
        annotations: { summary: "The last scheduled verification has failed. Run etcdctl backup status." }
      - alert: EtcdBackupPruneFailing
        # The backup tries again after 10 minutes.
        expr: last_over_time(etcd_backup_prune_failed[5m]) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          { summary: "Old restore points are not removed, so the repository grows. See the log of the backup." }
      - alert: EtcdBackupGap
        # The second part is for a gap that the backup has found at its start, before the first scrape.
        expr: >-
          increase(etcd_backup_gaps_total[1h]) > 0
          or last_over_time(etcd_backup_gaps_total[5m]) > 0
          and time() - last_over_time(etcd_backup_start_time_seconds[5m]) < 3600
        labels: { severity: warning }
        annotations: { summary: "Some revisions cannot be restored. Run etcdctl backup list." }
      - alert: EtcdBackupObjectLost
        # The second part is for a loss that the backup has found at its start, before the first scrape.
        expr: >-
          increase(etcd_backup_lost_objects_total[1h]) > 0
          or last_over_time(etcd_backup_lost_objects_total[5m]) > 0
          and time() - last_over_time(etcd_backup_start_time_seconds[5m]) < 3600
        labels: { severity: warning }
        annotations:
          { summary: "Restore points were lost with an object of the repository. Run etcdctl backup verify." }
      - alert: EtcdMassDeletion
        # The second part is for a deletion that the backup has found at its start, before the first scrape.
        expr: >-
          increase(etcd_backup_mass_deletions_total[1h]) > 0
          or last_over_time(etcd_backup_mass_deletions_total[5m]) > 0
          and time() - last_over_time(etcd_backup_start_time_seconds[5m]) < 3600
        labels: { severity: warning }
        annotations: { summary: "Many keys were deleted within a minute. Run etcdctl deletions." }
