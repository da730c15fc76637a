# Alerts for a stock etcd or etcd-ts, and for `etcdctl backup run --listen-metrics`. Scrape each cluster as one job whose
# name contains "etcd", and its backup as another whose name also contains "backup". A job whose targets have all
# vanished from service discovery alerts for a day.
groups:
  - name: etcd-members
    rules:
      - alert: EtcdMemberDown
        expr: up{job=~".*etcd.*", job!~".*backup.*"} == 0
        for: 3m
        labels: { severity: warning }
        annotations: { summary: "The member does not answer. Run etcdctl doctor." }
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "The member has no leader, so it takes no writes. Run etcdctl doctor." }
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
        expr: etcd_mvcc_db_total_size_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The database has 80% of the size at which writes stop. Run etcdctl space." }
      # Only etcd-ts exports these two metrics.
      - alert: EtcdDatabaseDamaged
        expr: etcd_ts_database_damaged == 1 or increase(etcd_ts_database_repairs_total[1h]) > 0
        labels: { severity: critical }
        annotations: { summary: "The member has found damage in its database. Its disk or memory may be failing." }
  - name: etcd-backup
    rules:
      - alert: EtcdBackupNotRunning
        expr: >-
          group by (job) (last_over_time(up{job=~".*etcd.*", job=~".*backup.*"}[1d]))
          unless sum by (job) (etcd_backup_active) > 0
        for: 5m
        labels: { severity: critical }
        annotations: { summary: "No process writes the backup." }
      - alert: EtcdBackupBehind
        expr: etcd_backup_last_good_age_seconds > 300 and etcd_backup_active == 1
        for: 5m
        labels: { severity: critical }
        annotations: { summary: "A restore would lose more than five minutes. See the log of the backup." }
      - alert: EtcdBackupVerificationFailed
        expr: etcd_backup_verification_failed == 1 and etcd_backup_active == 1
        labels: { severity: critical }
        annotations: { summary: "The last scheduled verification has failed. Run etcdctl backup status." }
      - alert: EtcdBackupGap
        expr: increase(etcd_backup_gaps_total[1h]) > 0
        labels: { severity: warning }
        annotations: { summary: "Some moments cannot be restored. Run etcdctl backup list." }
