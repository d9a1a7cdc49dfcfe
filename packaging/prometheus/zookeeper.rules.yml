# Alerts for ZooKeeper and Oxkeeper, using the metric names of the Prometheus provider. Those with oxkeeper_* need Oxkeeper.
# Name the scrape job zookeeper, and use the label ensemble to separate ensembles. compat-tests/vectors/alerts.test.yml fires each alert.
groups:
  - name: zookeeper
    rules:
      - alert: ZooKeeperMemberDown
        expr: up{job="zookeeper"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} is down or unreachable" }
      - alert: ZooKeeperNotServing
        expr: oxkeeper_serving{job="zookeeper"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "Clients of {{ $labels.instance }} cannot write, and may be unable to read. See its /api/health for the cause" }
      - alert: ZooKeeperDiskFull
        expr: oxkeeper_disk_full{job="zookeeper"} == 1
        labels: { severity: critical }
        annotations: { summary: "The disk of {{ $labels.instance }} is full: the transaction log cannot be written" }
      - alert: ZooKeeperFilesDamaged
        expr: oxkeeper_findings{job="zookeeper", kind="files-damaged"} > 0
        labels: { severity: critical }
        annotations: { summary: "Data files of {{ $labels.instance }} were removed or corrupted. Read its /api/health before you restart it" }
      - alert: ZooKeeperNoLeader
        expr: count by (namespace, ensemble) (up{job="zookeeper"} == 1) > 1 unless on(namespace, ensemble) leader_uptime{job="zookeeper"}
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "The ensemble has no leader" }
      - alert: ZooKeeperFollowersMissing
        expr: synced_followers{job="zookeeper"} < quorum_size{job="zookeeper"} - 1
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "The leader {{ $labels.instance }} has {{ $value }} synced followers, fewer than configured" }
      - alert: ZooKeeperRequestsPileUp
        expr: outstanding_requests{job="zookeeper"} > 500
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} outstanding requests on {{ $labels.instance }}" }
      - alert: ZooKeeperWritesSlow
        expr: updatelatency{job="zookeeper", quantile="0.99"} > 1000
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "p99 write latency is {{ $value }} ms at {{ $labels.instance }}" }
      - alert: ZooKeeperDiskSlow
        expr: histogram_quantile(0.99, rate(oxkeeper_stage_duration_seconds_bucket{job="zookeeper", stage="log_sync"}[5m])) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "p99 transaction log fsync time is {{ $value }} s at {{ $labels.instance }}" }
      - alert: ZooKeeperDigestsDiffer
        expr: increase(digest_mismatches_count{job="zookeeper"}[10m]) > 0
        labels: { severity: critical }
        annotations: { summary: "Digest mismatch: the data on {{ $labels.instance }} differs from the leader's" }
      - alert: ZooKeeperFilesRunOut
        expr: open_file_descriptor_count{job="zookeeper"} / max_file_descriptor_count{job="zookeeper"} > 0.85
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has used most of its file descriptors" }
      - alert: ZooKeeperConnectionsRefused
        expr: increase(connection_rejected{job="zookeeper"}[5m]) > 10
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} is rejecting client connections" }
      - alert: ZooKeeperConnectionLimit
        expr: oxkeeper_findings{job="zookeeper", kind="connection-limit"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has reached maxClientCnxns or maxCnxns. Its log names the refused clients" }
      - alert: ZooKeeperDiskErrors
        expr: oxkeeper_findings{job="zookeeper", kind="disk-errors"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} cannot write to a data directory, and may fail in the next election. See its /api/health" }
      # The health check ignores planned leadership transfers. ZooKeeper has only the counter, where increase() extrapolates 3 to a little more.
      - alert: ZooKeeperElectionsRepeat
        expr: oxkeeper_findings{job="zookeeper", kind="elections"} > 0 or (increase(election_time_count{job="zookeeper"}[15m]) > 3.5 unless on(namespace, instance) max_over_time(oxkeeper_findings{job="zookeeper", kind="elections"}[15m]))
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has lost its leader more than 3 times in 15 minutes" }
      - alert: ZooKeeperWritesStalled
        expr: oxkeeper_findings{job="zookeeper", kind="writes-stalled"} > 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "Writes at {{ $labels.instance }} are stalled. See the leader's /api/health for the cause" }
      - alert: ZooKeeperMemberWaits
        expr: oxkeeper_findings{job="zookeeper", kind=~"vote-waits|history-gap|vote-uncounted|history-differs|epoch-promised|leader-unreachable|link-refused|address-differs|awaiting-disk"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} cannot join the ensemble: {{ $labels.kind }}. See its /api/health for the fix" }
      - alert: ZooKeeperDiskLow
        expr: oxkeeper_findings{job="zookeeper", kind=~"disk-low|inodes-low"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "A disk of {{ $labels.instance }} is at least 80 % full: {{ $labels.kind }}" }
      - alert: ZooKeeperMemoryLow
        expr: oxkeeper_findings{job="zookeeper", kind="memory"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has used 80 % of its container memory limit" }
      - alert: ZooKeeperDescriptorsLow
        expr: oxkeeper_findings{job="zookeeper", kind="descriptors"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has used 80 % of its file descriptors" }
      - alert: ZooKeeperSizeNearLimit
        expr: oxkeeper_findings{job="zookeeper", kind=~"child-list|reply-size|data-size|request-size|ephemerals"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "A znode or client of {{ $labels.instance }} is near or over a limit: {{ $labels.kind }}. See its /api/health or log for details" }
      - alert: ZooKeeperCounterNearEnd
        expr: oxkeeper_findings{job="zookeeper", kind=~"sequence-counter|version-counter"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "A znode counter on {{ $labels.instance }} is near 2^31: {{ $labels.kind }}. See its /api/health or log for details" }
      # 16m exceeds the 15-minute rate window, so a one-off jump such as a copied file does not fire this.
      - alert: ZooKeeperDiskFillsUp
        expr: oxkeeper_limit_left_seconds{job="zookeeper", kind=~"disk-low|inodes-low"} < 4 * 3600
        for: 16m
        labels: { severity: critical }
        annotations: { summary: "At the current rate, a disk of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}" }
      # Covers every health check that has no rule of its own above.
      - alert: ZooKeeperFinding
        expr: oxkeeper_findings{job="zookeeper", kind!~"files-damaged|connection-limit|disk-errors|elections|writes-stalled|vote-waits|history-gap|vote-uncounted|history-differs|epoch-promised|leader-unreachable|link-refused|address-differs|awaiting-disk|disk-low|inodes-low|memory|descriptors|child-list|reply-size|data-size|request-size|ephemerals|sequence-counter|version-counter"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} fails the health check {{ $labels.kind }}. See its /api/health for the fix" }
      # Only ensembles that have had a backup with --retain-days have this series. One member's backup is enough.
      - alert: ZooKeeperBackupOverdue
        expr: min by (namespace, ensemble) (oxkeeper_backup_age_seconds{job="zookeeper", kind="scheduled"}) > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The last scheduled backup is {{ $value | humanizeDuration }} old. Repair and run oxkeeper-backup.timer or the CronJob. If backups were stopped on purpose, delete version-2/oxkeeper.last-scheduled-backup in each member's dataDir, or set backup.enabled=false in the chart"
      # A server cannot see a backup fail, so this asks kube-state-metrics or node_exporter's systemd collector. Adapt the names to yours.
      - alert: ZooKeeperBackupFailed
        expr: kube_job_failed{job_name=~"(zk|zookeeper|oxkeeper)-backup-[0-9]+", condition="true"} == 1 or node_systemd_unit_state{name="oxkeeper-backup.service", state="failed"} == 1
        labels: { severity: warning }
        annotations: { summary: "The backup {{ or $labels.job_name $labels.name }} has failed. Read its log: the ensemble may have lost data, or the member may be stale" }
