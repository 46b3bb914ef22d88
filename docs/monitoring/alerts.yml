# Alert rules for Prometheus. Each cluster is one job.
groups:
  - name: tinykv
    rules:
      # The first two find TinyKV's jobs by their metrics of the last day, so they end after all nodes have been down for a day.
      - alert: TinyKVClusterDown
        expr: (count by (job) (tinykv_uptime_seconds) or 0 * count by (job) (last_over_time(tinykv_uptime_seconds[1d]))) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} answers."
          description: Start the nodes. In Kubernetes, check that the pods exist and have machines.
      - alert: TinyKVNodeDown
        expr: (up and on (job) last_over_time(tinykv_uptime_seconds[1d])) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: Start it, or check the network.
      - alert: TinyKVNoLeader
        expr: (tinykv_raft_has_leader unless tinykv_raft_removed == 1) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader, so its clients get errors."
          description: Start a majority of the nodes, and check that they reach each other.
      - alert: TinyKVMemberLost
        expr: tinykv_raft_member_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} does not hear node {{ $labels.store }}."
          description: Start or replace that node before another one fails.
      - alert: TinyKVMemberBehind
        expr: tinykv_raft_member_lag_entries > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.store }} of {{ $labels.job }} does not catch up."
          description: Check its disk and its network.
      - alert: TinyKVApplyLag
        expr: tinykv_raft_apply_lag_seconds > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} applies writes more slowly than they arrive."
          description: A failover to it would be slow. Give its volume more IOPS, or raise maxmemory.
      - alert: TinyKVDiskHangs
        expr: tinykv_raft_disk_hangs == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not respond."
          description: Check the volume and the kernel's log.
      - alert: TinyKVManyElections
        expr: max by (job) (changes(tinykv_raft_term[15m])) > 5
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} keeps changing."
          description: Check the network and the CPU, or raise election-timeout-ms.
      - alert: TinyKVSlowWrites
        expr: histogram_quantile(0.99, sum by (job, stage, le) (rate(tinykv_write_stage_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes to {{ $labels.job }} wait long in the stage {{ $labels.stage }}."
          description: Run LATENCY DOCTOR for advice.
      - alert: TinyKVDiskFillsUp
        expr: predict_linear(tinykv_disk_headroom_bytes[1h], 4 * 3600) <= 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours."
          description: Make it larger, or delete keys.
      - alert: TinyKVDiskFull
        expr: tinykv_disk_headroom_bytes == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has no room for writes."
          description: Free space on it, or delete keys.
      - alert: TinyKVManyClients
        expr: tinykv_clients / tinykv_clients_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to maxclients."
          description: Raise maxclients, or find the owner of the connections with CLIENT LIST.
      - alert: TinyKVClocksApart
        expr: abs(tinykv_clock_ahead_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and node {{ $labels.store }} differ."
          description: Run NTP on all machines.
      - alert: TinyKVBackupsBehind
        expr: tinykv_backup_problem > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Backups of {{ $labels.instance }} fail or are late."
          description: INFO persistence has the reason in backup_problem.
      - alert: TinyKVStandbyBehind
        expr: tinykv_standby_lag_milliseconds > 10000 or tinykv_standby_not_ready > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that the standby site is behind, or cannot be promoted."
          description: Check the nodes of the standby site, and the link between the sites. INFO raft has standby_status and standby_lag_ms.
      - alert: TinyKVChangeConsumerBehind
        expr: tinykv_change_stream_lag / tinykv_change_stream_max_length > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A consumer group of the change stream {{ $labels.stream }} is behind by more than half of MAXLEN."
          description: XINFO GROUPS names the group. Start its consumer, raise MAXLEN with RAFT.CHANGES ADD, or destroy the group.
      - alert: TinyKVChangeRecordsLost
        expr: increase(tinykv_change_stream_trimmed_unread_total[10m]) + increase(tinykv_change_stream_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Consumers of the change stream {{ $labels.stream }} have missed records."
          description: RAFT.CHANGES LIST shows whether they were trimmed or dropped. The consumers must scan the keys again.
      - alert: TinyKVChangesUndelivered
        expr: tinykv_change_stream_outbox_bytes / 2^20 > 8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Records on {{ $labels.instance }} wait for the shard of the change stream {{ $labels.stream }}."
          description: Check in RAFT.SHARD STATUS that all shards have a leader. If they do, divide the keys among several rules.
      # If your certificates are short-lived and renewed automatically, lower the number of days.
      - alert: TinyKVCertificateExpires
        expr: (tinykv_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires soon, or has expired."
          description: Replace its file with a renewed certificate. The node needs no restart.
      # Everything that LATENCY DOCTOR finds on a node, except slow commands. A full disk and certificates have their own alerts.
      - alert: TinyKVNeedsAttention
        expr: tinykv_findings{subject!~"disk|certificates"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem: {{ $labels.subject }}."
          description: LATENCY DOCTOR and the status page name it, and say what to do.
