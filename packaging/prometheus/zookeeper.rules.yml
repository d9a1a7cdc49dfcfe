# Alerts for servers of ZooKeeper's kind, by the names of its Prometheus provider; those with oxkeeper_* need Oxkeeper.
# The scrape job is to be named zookeeper, and the label ensemble tells several apart. compat-tests/vectors/alerts.test.yml fires each alert.
groups:
  - name: zookeeper
    rules:
      - alert: ZooKeeperMemberDown
        expr: up{job="zookeeper"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} does not answer" }
      - alert: ZooKeeperNotServing
        expr: oxkeeper_serving{job="zookeeper"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "Clients of {{ $labels.instance }} cannot read and write. Its /api/health says why" }
      - alert: ZooKeeperDiskFull
        expr: oxkeeper_disk_full{job="zookeeper"} == 1
        labels: { severity: critical }
        annotations: { summary: "The disk of {{ $labels.instance }} has no room for the transaction log" }
      - alert: ZooKeeperFilesDamaged
        expr: oxkeeper_findings{job="zookeeper", kind="files-damaged"} > 0
        labels: { severity: critical }
        annotations: { summary: "Data files of {{ $labels.instance }} were removed or corrupted. Read its /api/health before you restart it" }
      - alert: ZooKeeperNoLeader
        expr: count by (namespace, ensemble) (up{job="zookeeper"} == 1) > 1 unless on(namespace, ensemble) leader_uptime{job="zookeeper"}
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "No server says that it leads" }
      - alert: ZooKeeperFollowersMissing
        expr: synced_followers{job="zookeeper"} < quorum_size{job="zookeeper"} - 1
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "The leader {{ $labels.instance }} has {{ $value }} followers in step" }
      - alert: ZooKeeperRequestsPileUp
        expr: outstanding_requests{job="zookeeper"} > 500
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} requests wait at {{ $labels.instance }}" }
      - alert: ZooKeeperWritesSlow
        expr: updatelatency{job="zookeeper", quantile="0.99"} > 1000
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "One write in a hundred takes {{ $value }} ms at {{ $labels.instance }}" }
      - alert: ZooKeeperDiskSlow
        expr: histogram_quantile(0.99, rate(oxkeeper_stage_duration_seconds_bucket{job="zookeeper", stage="log_sync"}[5m])) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "One sync of the log in a hundred takes {{ $value }} s at {{ $labels.instance }}" }
      - alert: ZooKeeperDigestsDiffer
        expr: increase(digest_mismatches_count{job="zookeeper"}[10m]) > 0
        labels: { severity: critical }
        annotations: { summary: "The data of {{ $labels.instance }} are not what the leader announced" }
      - alert: ZooKeeperFilesRunOut
        expr: open_file_descriptor_count{job="zookeeper"} / max_file_descriptor_count{job="zookeeper"} > 0.85
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has used most of its file descriptors" }
      - alert: ZooKeeperConnectionsRefused
        expr: increase(connection_rejected{job="zookeeper"}[5m]) > 10
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} refuses clients" }
      - alert: ZooKeeperElectionsRepeat
        expr: increase(election_time_count{job="zookeeper"}[15m]) > 3
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has looked for a leader {{ $value }} times in 15 minutes" }
      - alert: ZooKeeperWritesStalled
        expr: oxkeeper_findings{job="zookeeper", kind="writes-stalled"} > 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "Writes at {{ $labels.instance }} do not complete. The /api/health of the leader says why" }
      - alert: ZooKeeperMemberWaits
        expr: oxkeeper_findings{job="zookeeper", kind=~"vote-waits|history-gap|vote-uncounted|history-differs|epoch-promised|leader-unreachable|link-refused|address-differs|awaiting-disk"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} cannot join: {{ $labels.kind }}. Its /api/health says what to do" }
      - alert: ZooKeeperDiskLow
        expr: oxkeeper_findings{job="zookeeper", kind=~"disk-low|inodes-low"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "A disk of {{ $labels.instance }} is 80 % full: {{ $labels.kind }}" }
      - alert: ZooKeeperMemoryLow
        expr: oxkeeper_findings{job="zookeeper", kind="memory"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has used 80 % of the memory of its container" }
      - alert: ZooKeeperDescriptorsLow
        expr: oxkeeper_findings{job="zookeeper", kind="descriptors"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has used 80 % of its file descriptors" }
      - alert: ZooKeeperSizeNearLimit
        expr: oxkeeper_findings{job="zookeeper", kind=~"child-list|reply-size|data-size|request-size|ephemerals"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "A znode or client of {{ $labels.instance }} is near a limit: {{ $labels.kind }}. Its /api/health or its log names it" }
      - alert: ZooKeeperCounterNearEnd
        expr: oxkeeper_findings{job="zookeeper", kind=~"sequence-counter|version-counter"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "A counter of a znode at {{ $labels.instance }} is near 2^31: {{ $labels.kind }}. Its /api/health or its log names it" }
      # A single step, such as a copied file, leaves the window of the rate before this fires.
      - alert: ZooKeeperDiskFillsUp
        expr: oxkeeper_limit_left_seconds{job="zookeeper", kind=~"disk-low|inodes-low"} < 4 * 3600
        for: 16m
        labels: { severity: critical }
        annotations: { summary: "At the present rate a disk of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}" }
      - alert: ZooKeeperFinding
        expr: oxkeeper_findings{job="zookeeper", kind=~"reactor-stalled|output-backlog|member-outside|member-incompatible|member-behind|member-differs|member-address|member-files|slow-syncs|clock|certificate|certificate-host|protection|keeper-znodes|newer-data"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} reports {{ $labels.kind }}. Its /api/health says what to do" }
