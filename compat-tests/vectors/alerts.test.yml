# For `promtool test rules`: each alert of packaging/prometheus/zookeeper.rules.yml fires in the first group where it should, and none
# does in the second one, where all is well.
rule_files: [../../packaging/prometheus/zookeeper.rules.yml]
evaluation_interval: 30s
tests:
  - interval: 30s
    name: a sick ensemble
    input_series:
      - { series: 'kube_job_failed{job_name="zk-backup-1", condition="true"}', values: "1x40" }
      - { series: 'node_systemd_unit_state{name="oxkeeper-backup.service", state="failed"}', values: "1x40" }
      - { series: 'up{job="zookeeper", instance="a"}', values: "1x40" }
      - { series: 'up{job="zookeeper", instance="b"}', values: "1x40" }
      - { series: 'up{job="zookeeper", instance="c"}', values: "0x40" }
      - { series: 'oxkeeper_serving{job="zookeeper", instance="a"}', values: "0x40" }
      - { series: 'oxkeeper_disk_full{job="zookeeper", instance="a"}', values: "1x40" }
      - { series: 'synced_followers{job="zookeeper", instance="a"}', values: "1x40" }
      - { series: 'quorum_size{job="zookeeper", instance="a"}', values: "3x40" }
      - { series: 'outstanding_requests{job="zookeeper", instance="a"}', values: "501x40" }
      - { series: 'updatelatency{job="zookeeper", instance="a", quantile="0.99"}', values: "1001x40" }
      - { series: 'oxkeeper_stage_duration_seconds_bucket{job="zookeeper", instance="a", stage="log_sync", le="0.5"}', values: "0x40" }
      - { series: 'oxkeeper_stage_duration_seconds_bucket{job="zookeeper", instance="a", stage="log_sync", le="1.0"}', values: "0+10x40" }
      - { series: 'oxkeeper_stage_duration_seconds_bucket{job="zookeeper", instance="a", stage="log_sync", le="+Inf"}', values: "0+10x40" }
      - { series: 'digest_mismatches_count{job="zookeeper", instance="a"}', values: "0+1x40" }
      - { series: 'open_file_descriptor_count{job="zookeeper", instance="a"}', values: "900x40" }
      - { series: 'max_file_descriptor_count{job="zookeeper", instance="a"}', values: "1000x40" }
      - { series: 'connection_rejected{job="zookeeper", instance="a"}', values: "0+5x40" }
      - { series: 'election_time_count{job="zookeeper", instance="a"}', values: "0+1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="b", kind="elections"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="connection-limit"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="disk-errors"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="clock"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="writes-stalled"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="vote-waits"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="history-gap"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="vote-uncounted"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="history-differs"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="epoch-promised"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="leader-unreachable"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="link-refused"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="address-differs"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="awaiting-disk"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="disk-low"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="inodes-low"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="memory"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="descriptors"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="child-list"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="reply-size"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="data-size"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="request-size"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="ephemerals"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="sequence-counter"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="version-counter"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="member-outside"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="member-missing"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="no-quorum"}', values: "1x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="files-damaged"}', values: "1x40" }
      - { series: 'oxkeeper_limit_left_seconds{job="zookeeper", instance="a", kind="disk-low"}', values: "9000-30x40" }
      - { series: 'oxkeeper_backup_age_seconds{job="zookeeper", instance="a", kind="scheduled"}', values: "93600+30x40" }
      - { series: 'oxkeeper_backup_age_seconds{job="zookeeper", instance="a", kind="any"}', values: "0+30x40" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - { labels: '{alertname="ZooKeeperMemberDown"}', value: 1 }
          - { labels: '{alertname="ZooKeeperNotServing"}', value: 1 }
          - { labels: '{alertname="ZooKeeperDiskFull"}', value: 1 }
          - { labels: '{alertname="ZooKeeperFilesDamaged"}', value: 1 }
          - { labels: '{alertname="ZooKeeperNoLeader"}', value: 1 }
          - { labels: '{alertname="ZooKeeperFollowersMissing"}', value: 1 }
          - { labels: '{alertname="ZooKeeperRequestsPileUp"}', value: 1 }
          - { labels: '{alertname="ZooKeeperWritesSlow"}', value: 1 }
          - { labels: '{alertname="ZooKeeperDiskSlow"}', value: 1 }
          - { labels: '{alertname="ZooKeeperDigestsDiffer"}', value: 1 }
          - { labels: '{alertname="ZooKeeperFilesRunOut"}', value: 1 }
          - { labels: '{alertname="ZooKeeperConnectionsRefused"}', value: 1 }
          - { labels: '{alertname="ZooKeeperElectionsRepeat"}', value: 2 }
          - { labels: '{alertname="ZooKeeperConnectionLimit"}', value: 1 }
          - { labels: '{alertname="ZooKeeperDiskErrors"}', value: 1 }
          - { labels: '{alertname="ZooKeeperWritesStalled"}', value: 1 }
          - { labels: '{alertname="ZooKeeperMemberWaits"}', value: 9 }
          - { labels: '{alertname="ZooKeeperDiskLow"}', value: 2 }
          - { labels: '{alertname="ZooKeeperMemoryLow"}', value: 1 }
          - { labels: '{alertname="ZooKeeperDescriptorsLow"}', value: 1 }
          - { labels: '{alertname="ZooKeeperSizeNearLimit"}', value: 5 }
          - { labels: '{alertname="ZooKeeperCounterNearEnd"}', value: 2 }
          - { labels: '{alertname="ZooKeeperDiskFillsUp"}', value: 1 }
          - { labels: '{alertname="ZooKeeperFinding"}', value: 4 }
          - { labels: '{alertname="ZooKeeperBackupOverdue"}', value: 1 }
          - { labels: '{alertname="ZooKeeperBackupFailed"}', value: 2 }
  - interval: 30s
    name: a healthy ensemble
    input_series:
      - { series: 'kube_job_failed{job_name="zk-backup-1", condition="true"}', values: "0x40" }
      - { series: 'node_systemd_unit_state{name="oxkeeper-backup.service", state="failed"}', values: "0x40" }
      - { series: 'up{job="zookeeper", instance="a"}', values: "1x40" }
      - { series: 'up{job="zookeeper", instance="b"}', values: "1x40" }
      - { series: 'oxkeeper_serving{job="zookeeper", instance="a"}', values: "1x40" }
      - { series: 'oxkeeper_disk_full{job="zookeeper", instance="a"}', values: "0x40" }
      - { series: 'leader_uptime{job="zookeeper", instance="a"}', values: "0+30000x40" }
      - { series: 'synced_followers{job="zookeeper", instance="a"}', values: "2x40" }
      - { series: 'quorum_size{job="zookeeper", instance="a"}', values: "3x40" }
      - { series: 'outstanding_requests{job="zookeeper", instance="a"}', values: "12x40" }
      - { series: 'updatelatency{job="zookeeper", instance="a", quantile="0.99"}', values: "20x40" }
      - { series: 'oxkeeper_stage_duration_seconds_bucket{job="zookeeper", instance="a", stage="log_sync", le="0.5"}', values: "0+10x40" }
      - { series: 'oxkeeper_stage_duration_seconds_bucket{job="zookeeper", instance="a", stage="log_sync", le="+Inf"}', values: "0+10x40" }
      - { series: 'digest_mismatches_count{job="zookeeper", instance="a"}', values: "1x40" }
      - { series: 'open_file_descriptor_count{job="zookeeper", instance="a"}', values: "50x40" }
      - { series: 'max_file_descriptor_count{job="zookeeper", instance="a"}', values: "1000x40" }
      - { series: 'connection_rejected{job="zookeeper", instance="a"}', values: "3x40" }
      - { series: 'election_time_count{job="zookeeper", instance="a"}', values: "2x40" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="clock"}', values: "0x40" }
      - { series: 'oxkeeper_limit_left_seconds{job="zookeeper", instance="a", kind="disk-low"}', values: "90000x40" }
      - { series: 'oxkeeper_backup_age_seconds{job="zookeeper", instance="a", kind="scheduled"}', values: "0+30x40" }
      - { series: 'oxkeeper_backup_age_seconds{job="zookeeper", instance="b", kind="scheduled"}', values: "900000+30x40" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS)
        eval_time: 18m
        exp_samples: []
  - interval: 30s
    name: a rolling restart, in which b is stopped and c runs ZooKeeper
    input_series:
      - { series: 'election_time_count{job="zookeeper", instance="a"}', values: "1x20 2 3 4 5 6x15" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="a", kind="elections"}', values: "0x40" }
      - { series: 'election_time_count{job="zookeeper", instance="b"}', values: "1x20 2 3 4 5 6x8 stale" }
      - { series: 'oxkeeper_findings{job="zookeeper", instance="b", kind="elections"}', values: "0x33 stale" }
      - { series: 'election_time_count{job="zookeeper", instance="c"}', values: "_x7 1x13 2 3 4x17" }
    alert_rule_test:
      - { alertname: ZooKeeperElectionsRepeat, eval_time: 18m, exp_alerts: [] }
