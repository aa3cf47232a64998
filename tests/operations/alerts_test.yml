# Unit tests of the alert rules, for `promtool test rules`. Samples are one minute apart.
rule_files: [../../docs/deploy/alerts.yml]
evaluation_interval: 1m
tests:
  - name: the cluster is down only when its last node is
    interval: 1m
    input_series:
      - series: up{job="holdfast",instance="a"}
        values: 0x9
      - series: up{job="holdfast",instance="b"}
        values: 1x4 0x4
    alert_rule_test:
      - {alertname: HoldfastClusterDown, eval_time: 4m, exp_alerts: []}
      - alertname: HoldfastClusterDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Prometheus can scrape no node of a Holdfast cluster.
              runbook_url: docs/reference/alerts.md#cluster-down

  - name: a missing job fires
    interval: 1m
    input_series:
      - series: up{job="other",instance="a"}
        values: 1x5
    alert_rule_test:
      - alertname: HoldfastClusterDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus can scrape no node of a Holdfast cluster.
              runbook_url: docs/reference/alerts.md#cluster-down

  - name: a cluster whose targets vanish fires beside a healthy one
    interval: 1m
    input_series:
      - series: up{job="holdfast",instance="a"}
        values: 1 1 stale
      - series: up{job="holdfast-test",instance="b"}
        values: 1x70
    alert_rule_test:
      - {alertname: HoldfastClusterDown, eval_time: 2m, exp_alerts: []}
      - alertname: HoldfastClusterDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Prometheus can scrape no node of a Holdfast cluster.
              runbook_url: docs/reference/alerts.md#cluster-down
      - {alertname: HoldfastClusterDown, eval_time: 70m, exp_alerts: []}

  - name: the cluster is empty only when its last node with data is gone
    interval: 1m
    input_series:
      - series: up{job="holdfast",instance="a"}
        values: 1x9
      - series: holdfast_shard_leading{job="holdfast",instance="b",shard="0"}
        values: 0x4 stale
    alert_rule_test:
      - {alertname: HoldfastClusterEmpty, eval_time: 6m, exp_alerts: []}
      - alertname: HoldfastClusterEmpty
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Nodes of holdfast answer, but none has a shard.
              runbook_url: docs/reference/alerts.md#cluster-empty

  - name: a restart and other jobs do not count as a node down
    interval: 1m
    input_series:
      - series: up{job="holdfast",instance="a"}
        values: 1 0 1 0 0
      - series: up{job="other",instance="b"}
        values: 0x4
    alert_rule_test:
      - {alertname: HoldfastNodeDown, eval_time: 1m, exp_alerts: []}
      - alertname: HoldfastNodeDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a cannot be scraped.
              runbook_url: docs/reference/alerts.md#node-down

  - name: a node has ten minutes to become ready
    interval: 1m
    input_series:
      - series: holdfast_ready{job="holdfast",instance="a"}
        values: 0x10
      - series: holdfast_ready{job="holdfast",instance="b"}
        values: 1x10
    alert_rule_test:
      - {alertname: HoldfastNodeNotReady, eval_time: 9m, exp_alerts: []}
      - alertname: HoldfastNodeNotReady
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a runs but is not ready.
              runbook_url: docs/reference/alerts.md#node-not-ready

  - name: an isolated old leader is not a paused shard
    interval: 1m
    input_series:
      - series: holdfast_shard_leading{job="holdfast",instance="a",shard="0"}
        values: 1x9
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="0",reason="quorum-lost"}
        values: 1x9
      - series: holdfast_shard_paused{job="holdfast",instance="b",shard="0",reason="quorum-lost"}
        values: 0x4 1x4
      - series: holdfast_shard_paused{job="holdfast",instance="b",shard="0",reason="invariant"}
        values: 0x9
    alert_rule_test:
      - {alertname: HoldfastShardPaused, eval_time: 4m, exp_alerts: []}
      - {alertname: HoldfastShardPaused, eval_time: 5m, exp_alerts: []}
      - alertname: HoldfastShardPaused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: 0}
            exp_annotations:
              summary: Shard 0 has no leader or is paused.
              runbook_url: docs/reference/alerts.md#shard-paused

  - name: a pause that only the leader knows fires
    interval: 1m
    input_series:
      - series: holdfast_shard_leading{job="holdfast",instance="a",shard="0"}
        values: 0x4 1x4
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="0",reason="invariant"}
        values: 1x9
      - series: holdfast_shard_paused{job="holdfast",instance="b",shard="0",reason="invariant"}
        values: 0x9
    alert_rule_test:
      - {alertname: HoldfastShardPaused, eval_time: 4m, exp_alerts: []}
      - alertname: HoldfastShardPaused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: 0}
            exp_annotations:
              summary: Shard 0 has no leader or is paused.
              runbook_url: docs/reference/alerts.md#shard-paused

  - name: a node that has lost writes fires at once
    interval: 1m
    input_series:
      - series: holdfast_lost_writes{job="holdfast",instance="a"}
        values: 0 0 1
    alert_rule_test:
      - {alertname: HoldfastNodeLostWrites, eval_time: 1m, exp_alerts: []}
      - alertname: HoldfastNodeLostWrites
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a has lost data, and must be replaced.
              runbook_url: docs/reference/alerts.md#node-lost-writes

  - name: the best-connected node decides the tolerance
    interval: 1m
    input_series:
      - series: holdfast_failures_tolerated{job="holdfast",instance="a"}
        values: 0x20
      - series: holdfast_failures_tolerated{job="holdfast",instance="b"}
        values: 1x9 0x10
    alert_rule_test:
      - {alertname: HoldfastNoFailureTolerated, eval_time: 14m, exp_alerts: []}
      - alertname: HoldfastNoFailureTolerated
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast cannot lose another node.
              runbook_url: docs/reference/alerts.md#no-failure-tolerated

  - name: lasting slow syncs fire and a single one does not
    interval: 1m
    input_series:
      - series: holdfast_log_sync_seconds_bucket{job="holdfast",instance="a",le="0.1"}
        values: 0+90x20
      - series: holdfast_log_sync_seconds_bucket{job="holdfast",instance="a",le="1"}
        values: 0+100x20
      - series: holdfast_log_sync_seconds_bucket{job="holdfast",instance="a",le="+Inf"}
        values: 0+100x20
      - series: holdfast_log_sync_seconds_bucket{job="holdfast",instance="b",le="0.1"}
        values: 0x20
      - series: holdfast_log_sync_seconds_bucket{job="holdfast",instance="b",le="1"}
        values: 0 1x19
      - series: holdfast_log_sync_seconds_bucket{job="holdfast",instance="b",le="+Inf"}
        values: 0 1x19
    alert_rule_test:
      - {alertname: HoldfastLogSyncSlow, eval_time: 4m, exp_alerts: []}
      - alertname: HoldfastLogSyncSlow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: The p99 of log syncs on a is above 100 ms.
              runbook_url: docs/reference/alerts.md#log-sync-slow

  - name: a low disk and a fast decline fire and a slow decline does not
    interval: 1m
    input_series:
      - series: holdfast_disk_free_bytes{job="holdfast",instance="a"}
        values: 500000000x30
      - series: holdfast_disk_free_bytes{job="holdfast",instance="b"}
        values: 20000000000-100000000x30
      - series: holdfast_disk_free_bytes{job="holdfast",instance="c"}
        values: 20000000000-1000000x30
      - series: holdfast_disk_free_inodes{job="holdfast",instance="c"}
        values: 1000000-100x30
      - series: holdfast_disk_free_inodes{job="holdfast",instance="d"}
        values: 9000x30
      - series: holdfast_disk_free_inodes{job="holdfast",instance="e"}
        values: 1000000-10000x30
    alert_rule_test:
      - {alertname: HoldfastDiskFilling, eval_time: 14m, exp_alerts: []}
      - alertname: HoldfastDiskFilling
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a is running out of disk space or inodes.
              runbook_url: docs/reference/alerts.md#disk-filling
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: Node b is running out of disk space or inodes.
              runbook_url: docs/reference/alerts.md#disk-filling
          - exp_labels: {severity: warning, job: holdfast, instance: d}
            exp_annotations:
              summary: Node d is running out of disk space or inodes.
              runbook_url: docs/reference/alerts.md#disk-filling
          - exp_labels: {severity: warning, job: holdfast, instance: e}
            exp_annotations:
              summary: Node e is running out of disk space or inodes.
              runbook_url: docs/reference/alerts.md#disk-filling

  - name: lasting use of memory fires, and a peak or a larger machine does not
    interval: 1m
    input_series:
      - series: holdfast_memory_resident_bytes{job="holdfast",instance="a"}
        values: 800x20
      - series: holdfast_memory_limit_bytes{job="holdfast",instance="a"}
        values: 1000x20
      - series: holdfast_memory_resident_bytes{job="holdfast",instance="b"}
        values: 900x9 500 900x9
      - series: holdfast_memory_limit_bytes{job="holdfast",instance="b"}
        values: 1000x20
      - series: holdfast_memory_resident_bytes{job="holdfast",instance="c"}
        values: 800x20
      - series: holdfast_memory_limit_bytes{job="holdfast",instance="c"}
        values: 1100x20
    alert_rule_test:
      - {alertname: HoldfastMemoryHigh, eval_time: 14m, exp_alerts: []}
      - alertname: HoldfastMemoryHigh
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a uses 80% of its memory.
              runbook_url: docs/reference/alerts.md#memory-high

  - name: shedding and waiting for space both fire
    interval: 1m
    input_series:
      - series: holdfast_disk_full{job="holdfast",instance="a"}
        values: 0 0 1 1
      - series: holdfast_log_waits_for_room_seconds{job="holdfast",instance="b"}
        values: 0 0 5 65
    alert_rule_test:
      - {alertname: HoldfastDiskFull, eval_time: 2m, exp_alerts: []}
      - alertname: HoldfastDiskFull
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a refuses new holds because its disk is full.
              runbook_url: docs/reference/alerts.md#disk-full
          - exp_labels: {severity: critical, job: holdfast, instance: b}
            exp_annotations:
              summary: Node b refuses new holds because its disk is full.
              runbook_url: docs/reference/alerts.md#disk-full

  - name: a wrong clock fires until it is corrected
    interval: 1m
    input_series:
      - series: holdfast_clock_wild{job="holdfast",instance="a"}
        values: 1 1 1 0
    alert_rule_test:
      - {alertname: HoldfastClockWrong, eval_time: 1m, exp_alerts: []}
      - alertname: HoldfastClockWrong
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: The clock of a disagrees with the majority.
              runbook_url: docs/reference/alerts.md#clock-wrong
      - {alertname: HoldfastClockWrong, eval_time: 3m, exp_alerts: []}

  - name: a wrong calendar fires through a change of leader, and wrong ledger time alone does not
    interval: 1m
    input_series:
      - series: holdfast_calendar_error_seconds{job="holdfast",instance="a"}
        values: -28800 -28800 0x5
      - series: holdfast_calendar_error_seconds{job="holdfast",instance="b"}
        values: 0 0 -28800 4x4
      - series: holdfast_ledger_time_error_seconds{job="holdfast",instance="b"}
        values: 0 0 -28800x5
      - series: holdfast_clock_offset_allowed_seconds{job="holdfast",instance="a"}
        values: 2x7
      - series: holdfast_clock_offset_allowed_seconds{job="holdfast",instance="b"}
        values: 2x7
    alert_rule_test:
      - {alertname: HoldfastLedgerTimeWrong, eval_time: 1m, exp_alerts: []}
      - alertname: HoldfastLedgerTimeWrong
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: The time of holdfast is 8h 0m 0s from its clocks.
              runbook_url: docs/reference/alerts.md#ledger-time-wrong
      - {alertname: HoldfastLedgerTimeWrong, eval_time: 6m, exp_alerts: []}

  - name: a repaired replica fires for an hour
    interval: 1m
    input_series:
      - series: holdfast_digest_mismatches_total{job="holdfast",instance="a",shard="0"}
        values: 0 0 1x70
      - series: holdfast_digest_trouble{job="holdfast",instance="a",shard="1"}
        values: 0 0 1 0x69
    alert_rule_test:
      - {alertname: HoldfastReplicasDiffer, eval_time: 1m, exp_alerts: []}
      - alertname: HoldfastReplicasDiffer
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: 0}
            exp_annotations:
              summary: Replicas of shard 0 differ, or did within the last hour.
              runbook_url: docs/reference/alerts.md#replicas-differ
          - exp_labels: {severity: critical, job: holdfast, shard: 1}
            exp_annotations:
              summary: Replicas of shard 1 differ, or did within the last hour.
              runbook_url: docs/reference/alerts.md#replicas-differ
      - alertname: HoldfastReplicasDiffer
        eval_time: 55m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: 0}
            exp_annotations:
              summary: Replicas of shard 0 differ, or did within the last hour.
              runbook_url: docs/reference/alerts.md#replicas-differ
      - {alertname: HoldfastReplicasDiffer, eval_time: 65m, exp_alerts: []}

  - name: broken books fire at once and once per shard
    interval: 1m
    input_series:
      - series: holdfast_invariant_failures{job="holdfast",instance="a",shard="0"}
        values: 0 1
      - series: holdfast_invariant_failures{job="holdfast",instance="b",shard="0"}
        values: 0 1
    alert_rule_test:
      - {alertname: HoldfastBooksBroken, eval_time: 0m, exp_alerts: []}
      - alertname: HoldfastBooksBroken
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: 0}
            exp_annotations:
              summary: The units of an item on shard 0 do not add up.
              runbook_url: docs/reference/alerts.md#books-broken

  - name: a certificate of unknown lifetime fires for its last 14 days
    interval: 1m
    input_series:
      - series: holdfast_certificate_expiry_seconds{job="holdfast",instance="a",port="peer"}
        values: 1209600-60x9
      - series: holdfast_certificate_expiry_seconds{job="holdfast",instance="a",port="http"}
        values: 7776000-60x9
    alert_rule_test:
      - {alertname: HoldfastCertificateExpiring, eval_time: 5m, exp_alerts: []}
      - alertname: HoldfastCertificateExpiring
        eval_time: 6m
        exp_alerts: &expiring
          - exp_labels: {severity: warning, job: holdfast, instance: a, port: peer}
            exp_annotations:
              summary: Renew the peer certificate of a.
              runbook_url: docs/reference/alerts.md#certificate-expiring

  - name: a certificate of 6 days fires on its last day and until its renewal
    interval: 1m
    input_series:
      - series: holdfast_certificate_expiry_seconds{job="holdfast",instance="a",port="peer"}
        values: 86401x9 86400x9 -60x9 518400x9
      - series: holdfast_certificate_lifetime_seconds{job="holdfast",instance="a",port="peer"}
        values: 518400x39
      # A year's certificate with 15 days left.
      - series: holdfast_certificate_expiry_seconds{job="holdfast",instance="a",port="http"}
        values: 1296000x39
      - series: holdfast_certificate_lifetime_seconds{job="holdfast",instance="a",port="http"}
        values: 31536000x39
    alert_rule_test:
      - {alertname: HoldfastCertificateExpiring, eval_time: 9m, exp_alerts: []}
      - {alertname: HoldfastCertificateExpiring, eval_time: 15m, exp_alerts: *expiring}
      - {alertname: HoldfastCertificateExpiring, eval_time: 29m, exp_alerts: *expiring}
      - {alertname: HoldfastCertificateExpiring, eval_time: 30m, exp_alerts: []}

  - name: an expiring token fires once for its cluster, until the ready nodes know of its end
    interval: 1m
    input_series:
      - series: holdfast_tokens{job="holdfast",instance="a",state="expiring"}
        values: 0 1x9 0x5
      - series: holdfast_tokens{job="holdfast",instance="a",state="active"}
        values: 3x16
      - series: holdfast_ready{job="holdfast",instance="a"}
        values: 1x16
      # This node is cut off before the token is revoked.
      - series: holdfast_tokens{job="holdfast",instance="b",state="expiring"}
        values: 0 1x15
      - series: holdfast_ready{job="holdfast",instance="b"}
        values: 1x7 0x8
    alert_rule_test:
      - {alertname: HoldfastTokenExpiring, eval_time: 5m, exp_alerts: []}
      - alertname: HoldfastTokenExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Replace the tokens of holdfast that expire soon.
              runbook_url: docs/reference/alerts.md#token-expiring
      - {alertname: HoldfastTokenExpiring, eval_time: 11m, exp_alerts: []}
      - {alertname: HoldfastTokenRefused, eval_time: 10m, exp_alerts: []}

  - name: suspended tokens fire until they are resumed, and then an expired one does
    interval: 1m
    input_series:
      - series: holdfast_tokens{job="holdfast",instance="a",state="suspended"}
        values: 2x6 0x13
      - series: holdfast_tokens{job="holdfast",instance="a",state="expired"}
        values: 0x9 1x10
      - series: holdfast_ready{job="holdfast",instance="a"}
        values: 1x20
    alert_rule_test:
      - alertname: HoldfastTokenRefused
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, state: suspended}
            exp_annotations:
              summary: Cluster holdfast has suspended tokens, whose calls fail.
              runbook_url: docs/reference/alerts.md#token-refused
      - {alertname: HoldfastTokenRefused, eval_time: 7m, exp_alerts: []}
      - alertname: HoldfastTokenRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, state: expired}
            exp_annotations:
              summary: Cluster holdfast has expired tokens, whose calls fail.
              runbook_url: docs/reference/alerts.md#token-refused

  - name: open access fires until tokens are required
    interval: 1m
    input_series:
      - series: holdfast_access_open_on_public_address{job="holdfast",instance="a"}
        values: 1x15 0
    alert_rule_test:
      - {alertname: HoldfastAccessOpen, eval_time: 14m, exp_alerts: []}
      - alertname: HoldfastAccessOpen
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a accepts calls from the network without a token.
              runbook_url: docs/reference/alerts.md#access-open
      - {alertname: HoldfastAccessOpen, eval_time: 16m, exp_alerts: []}

  - name: history is lost only if every node says so, and a node that makes progress is no fault
    interval: 1m
    input_series:
      - series: holdfast_history_volumes_lost{job="holdfast",instance="a",shard="0"}
        values: 1x20
      - series: holdfast_history_volumes_lost{job="holdfast",instance="b",shard="0"}
        values: 0x9 1x10
      - series: holdfast_history_volumes_missing{job="holdfast",instance="a",shard="0"}
        values: 1x20
      - series: holdfast_history_volumes_missing{job="holdfast",instance="b",shard="0"}
        values: 900-10x20
      - series: holdfast_history_damages_total{job="holdfast",instance="a",shard="0"}
        values: 0x4 1x70
    alert_rule_test:
      - {alertname: HoldfastHistoryLost, eval_time: 9m, exp_alerts: []}
      - alertname: HoldfastHistoryLost
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: "0"}
            exp_annotations:
              summary: No running node has a volume of shard 0's history.
              runbook_url: docs/reference/alerts.md#history-lost
      - {alertname: HoldfastHistoryIncomplete, eval_time: 9m, exp_alerts: []}
      - alertname: HoldfastHistoryIncomplete
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a cannot complete its history.
              runbook_url: docs/reference/alerts.md#history-incomplete
      - alertname: HoldfastHistoryDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: Node a has found damaged files of history.
              runbook_url: docs/reference/alerts.md#history-damaged
      - {alertname: HoldfastHistoryDamaged, eval_time: 70m, exp_alerts: []}

  - name: a stopped or lagging webhook fires once for its cluster
    interval: 1m
    input_series:
      - series: holdfast_webhooks{job="holdfast",instance="a",state="stopped"}
        values: 1x5 0x20
      - series: holdfast_webhook_lag_seconds{job="holdfast",instance="a"}
        values: 0+60x20
    alert_rule_test:
      - alertname: HoldfastWebhookStuck
        eval_time: 5m
        exp_alerts: &stuck
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: A webhook has stopped, or is more than ten minutes behind.
              runbook_url: docs/reference/alerts.md#webhook-stuck
      - {alertname: HoldfastWebhookStuck, eval_time: 15m, exp_alerts: []}
      - {alertname: HoldfastWebhookStuck, eval_time: 16m, exp_alerts: *stuck}

  - name: a following job is overdue on every node, until its next file
    interval: 1m
    input_series:
      - series: holdfast_backup_overdue_seconds{job="holdfast",instance="a"}
        values: 0+60x10 0x5
      # A node that the job does not reach.
      - series: holdfast_backup_overdue_seconds{job="holdfast",instance="b"}
        values: 9000+60x16
      - series: holdfast_backup_overdue_seconds{job="holdfast-test",instance="c"}
        values: 0x16
    alert_rule_test:
      - {alertname: HoldfastBackupOverdue, eval_time: 7m, exp_alerts: []}
      - alertname: HoldfastBackupOverdue
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: The following backup job of holdfast stores no files.
              runbook_url: docs/reference/alerts.md#backups
      - {alertname: HoldfastBackupOverdue, eval_time: 11m, exp_alerts: []}

  # From here on, samples are five minutes apart: 12 an hour.
  - name: a backup is stale after 26 hours on every node, until the next one
    interval: 5m
    input_series:
      - series: holdfast_shard_leading{job="holdfast",instance="a",shard="0"}
        values: 1x60
      - series: holdfast_backup_age_seconds{job="holdfast",instance="a"}
        values: 90000+300x35 0+300x24
      # A node that missed the last backups.
      - series: holdfast_backup_age_seconds{job="holdfast",instance="b"}
        values: 900000+300x60
      # Another cluster's backup does not count.
      - series: holdfast_shard_leading{job="holdfast-test",instance="c",shard="0"}
        values: 1x60
      - series: holdfast_backup_age_seconds{job="holdfast-test",instance="c"}
        values: 10x60
    alert_rule_test:
      - {alertname: HoldfastBackupStale, eval_time: 1h10m, exp_alerts: []}
      - alertname: HoldfastBackupStale
        eval_time: 2h
        exp_alerts: &stale
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: The last backup of holdfast is 1d 3h 0m 0s old.
              runbook_url: docs/reference/alerts.md#backups
      - {alertname: HoldfastBackupMissing, eval_time: 2h, exp_alerts: []}
      - {alertname: HoldfastBackupStale, eval_time: 3h, exp_alerts: []}

  - name: a cluster without any backup fires beside one that has one
    interval: 5m
    input_series:
      - series: holdfast_shard_leading{job="holdfast",instance="a",shard="0"}
        values: 1x30
      - series: holdfast_backup_age_seconds{job="holdfast",instance="a"}
        values: _x24 0+300x6
      - series: holdfast_shard_leading{job="holdfast-test",instance="c",shard="0"}
        values: 1x30
      - series: holdfast_backup_age_seconds{job="holdfast-test",instance="c"}
        values: 0+300x30
    alert_rule_test:
      - {alertname: HoldfastBackupMissing, eval_time: 59m, exp_alerts: []}
      - alertname: HoldfastBackupMissing
        eval_time: 1h
        exp_alerts: &missing
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: No node of holdfast knows of a backup.
              runbook_url: docs/reference/alerts.md#backups
      - {alertname: HoldfastBackupStale, eval_time: 1h, exp_alerts: []}
      - {alertname: HoldfastBackupMissing, eval_time: 2h, exp_alerts: []}

  - name: a backup ages as usual when the only node that knew of it is dead or replaced
    interval: 5m
    input_series:
      - series: holdfast_backup_age_seconds{job="holdfast",instance="a"}
        values: 0 300 stale
      - series: holdfast_shard_leading{job="holdfast",instance="b",shard="0"}
        values: 1x360
    alert_rule_test:
      - {alertname: HoldfastBackupStale, eval_time: 26h, exp_alerts: []}
      - {alertname: HoldfastBackupMissing, eval_time: 26h, exp_alerts: []}
      - {alertname: HoldfastBackupStale, eval_time: 27h, exp_alerts: *stale}
      - {alertname: HoldfastBackupMissing, eval_time: 28h, exp_alerts: *missing}
      - {alertname: HoldfastBackupStale, eval_time: 29h, exp_alerts: []}

  - name: a restart neither raises nor clears a backup alert, and a retired cluster has none
    interval: 5m
    input_series:
      - series: holdfast_shard_leading{job="holdfast",instance="b",shard="0"}
        values: 1x30
      - series: holdfast_backup_age_seconds{job="holdfast",instance="a"}
        values: 90000+300x22 stale _ 97500+300x5
      - series: holdfast_shard_leading{job="holdfast-test",instance="c",shard="0"}
        values: 1x30
      - series: holdfast_backup_age_seconds{job="holdfast-test",instance="c"}
        values: 0 stale _x23 7500+300x5
      - series: holdfast_backup_age_seconds{job="holdfast-test",instance="d"}
        values: 900000+300x30
      - series: holdfast_shard_leading{job="holdfast-retired",instance="e",shard="0"}
        values: 1 stale
      - series: holdfast_backup_age_seconds{job="holdfast-retired",instance="e"}
        values: 90000 stale
    alert_rule_test:
      - {alertname: HoldfastBackupStale, eval_time: 2h, exp_alerts: *stale}
      - {alertname: HoldfastBackupMissing, eval_time: 2h, exp_alerts: []}

  - name: failing calls page, but neither a sell-out nor one failover does
    interval: 15s
    input_series:
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="0",reason="quorum-lost"}
        values: 0x24
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="1",reason="quorum-lost"}
        values: 0x24
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="2",reason="quorum-lost"}
        values: 0x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="0"}
        values: 0x8 100+100x15
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="0"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="0"}
        values: 0x24
      - series: holdfast_grants_total{job="holdfast",instance="a",shard="0"}
        values: 0+100x8 800x15
      - series: holdfast_replays_total{job="holdfast",instance="a",shard="0"}
        values: 0x24
      - series: holdfast_refusals_total{job="holdfast",instance="a",shard="0",reason="sold-out"}
        values: 0x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="1"}
        values: 0+1x24
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="1"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="1"}
        values: 0x24
      - series: holdfast_grants_total{job="holdfast",instance="a",shard="1"}
        values: 0x24
      - series: holdfast_replays_total{job="holdfast",instance="a",shard="1"}
        values: 0x24
      - series: holdfast_refusals_total{job="holdfast",instance="a",shard="1",reason="sold-out"}
        values: 0+9000x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="2"}
        values: 0x8 5x15
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="2"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="2"}
        values: 0x24
      - series: holdfast_grants_total{job="holdfast",instance="a",shard="2"}
        values: 0x24
      - series: holdfast_replays_total{job="holdfast",instance="a",shard="2"}
        values: 0x24
      - series: holdfast_refusals_total{job="holdfast",instance="a",shard="2",reason="sold-out"}
        values: 0x24
    alert_rule_test:
      - {alertname: HoldfastSalesFailing, eval_time: 2m, exp_alerts: []}
      - alertname: HoldfastSalesFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: "0"}
            exp_annotations:
              summary: Most calls to shard 0 fail, or its entries do not commit.
              runbook_url: docs/reference/alerts.md#sales-failing

  - name: pauses that come and go page, but the refusals of one isolated node do not
    interval: 15s
    input_series:
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="0",reason="quorum-lost"}
        values: 1x24
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="0"}
        values: 0+300x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="0"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="0"}
        values: 0x24
      - series: holdfast_shard_paused{job="holdfast",instance="b",shard="0",reason="quorum-lost"}
        values: 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0
      - series: holdfast_paused_refusals_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_grants_total{job="holdfast",instance="b",shard="0"}
        values: 0+1x24
      - series: holdfast_replays_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_refusals_total{job="holdfast",instance="b",shard="0",reason="sold-out"}
        values: 0x24
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="1",reason="quorum-lost"}
        values: 1x24
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="1"}
        values: 0+300x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="1"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="1"}
        values: 0x24
      - series: holdfast_shard_paused{job="holdfast",instance="b",shard="1",reason="quorum-lost"}
        values: 0x24
      - series: holdfast_paused_refusals_total{job="holdfast",instance="b",shard="1"}
        values: 0x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="b",shard="1"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="b",shard="1"}
        values: 0x24
      - series: holdfast_grants_total{job="holdfast",instance="b",shard="1"}
        values: 0+1x24
      - series: holdfast_replays_total{job="holdfast",instance="b",shard="1"}
        values: 0x24
      - series: holdfast_refusals_total{job="holdfast",instance="b",shard="1",reason="sold-out"}
        values: 0x24
    alert_rule_test:
      - alertname: HoldfastSalesFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: "0"}
            exp_annotations:
              summary: Most calls to shard 0 fail, or its entries do not commit.
              runbook_url: docs/reference/alerts.md#sales-failing

  - name: failing calls page at the default interval of a minute, and one failover does not
    interval: 1m
    input_series:
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="0",reason="quorum-lost"}
        values: 0x8
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="0"}
        values: 0x2 400+400x5
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="0"}
        values: 0x8
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="0"}
        values: 0x8
      - series: holdfast_grants_total{job="holdfast",instance="a",shard="0"}
        values: 0+400x2 800x5
      - series: holdfast_replays_total{job="holdfast",instance="a",shard="0"}
        values: 0x8
      - series: holdfast_refusals_total{job="holdfast",instance="a",shard="0",reason="sold-out"}
        values: 0x8
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="1",reason="quorum-lost"}
        values: 0x8
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="1"}
        values: 0x2 20x5
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="1"}
        values: 0x8
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="1"}
        values: 0x8
      - series: holdfast_grants_total{job="holdfast",instance="a",shard="1"}
        values: 0+400x8
      - series: holdfast_replays_total{job="holdfast",instance="a",shard="1"}
        values: 0x8
      - series: holdfast_refusals_total{job="holdfast",instance="a",shard="1",reason="sold-out"}
        values: 0x8
    alert_rule_test:
      - {alertname: HoldfastSalesFailing, eval_time: 3m, exp_alerts: []}
      - alertname: HoldfastSalesFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: "0"}
            exp_annotations:
              summary: Most calls to shard 0 fail, or its entries do not commit.
              runbook_url: docs/reference/alerts.md#sales-failing

  - name: the last scrape of a dead leader does not page while its successor sells
    interval: 15s
    input_series:
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="0",reason="quorum-lost"}
        values: 0x8 stale
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="0"}
        values: 0x7 900 stale
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="0"}
        values: 0x8 stale
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="0"}
        values: 0x8 stale
      - series: holdfast_grants_total{job="holdfast",instance="a",shard="0"}
        values: 0+100x7 700 stale
      - series: holdfast_replays_total{job="holdfast",instance="a",shard="0"}
        values: 0x8 stale
      - series: holdfast_refusals_total{job="holdfast",instance="a",shard="0",reason="sold-out"}
        values: 0x8 stale
      - series: holdfast_shard_paused{job="holdfast",instance="b",shard="0",reason="quorum-lost"}
        values: 0x24
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_paused_refusals_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_shed_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_grants_total{job="holdfast",instance="b",shard="0"}
        values: 0x8 100+100x15
      - series: holdfast_replays_total{job="holdfast",instance="b",shard="0"}
        values: 0x24
      - series: holdfast_refusals_total{job="holdfast",instance="b",shard="0",reason="sold-out"}
        values: 0x24
    alert_rule_test:
      - {alertname: HoldfastSalesFailing, eval_time: 3m, exp_alerts: []}
      - {alertname: HoldfastSalesFailing, eval_time: 4m, exp_alerts: []}

  - name: the last sales of a dead leader do not hide the failures of its successor
    interval: 1m
    input_series:
      - series: holdfast_shard_paused{job="holdfast",instance="a",shard="0",reason="quorum-lost"}
        values: 0x2 stale
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="a",shard="0"}
        values: 0x2 stale
      - series: holdfast_paused_refusals_total{job="holdfast",instance="a",shard="0"}
        values: 0x2 stale
      - series: holdfast_shed_total{job="holdfast",instance="a",shard="0"}
        values: 0x2 stale
      - series: holdfast_grants_total{job="holdfast",instance="a",shard="0"}
        values: 0+9000x2 stale
      - series: holdfast_replays_total{job="holdfast",instance="a",shard="0"}
        values: 0x2 stale
      - series: holdfast_refusals_total{job="holdfast",instance="a",shard="0",reason="sold-out"}
        values: 0x2 stale
      - series: holdfast_shard_paused{job="holdfast",instance="b",shard="0",reason="quorum-lost"}
        values: 0x5
      - series: holdfast_unknown_outcomes_total{job="holdfast",instance="b",shard="0"}
        values: 0x2 400+400x2
      - series: holdfast_paused_refusals_total{job="holdfast",instance="b",shard="0"}
        values: 0x5
      - series: holdfast_shed_total{job="holdfast",instance="b",shard="0"}
        values: 0x5
      - series: holdfast_grants_total{job="holdfast",instance="b",shard="0"}
        values: 0x5
      - series: holdfast_replays_total{job="holdfast",instance="b",shard="0"}
        values: 0x5
      - series: holdfast_refusals_total{job="holdfast",instance="b",shard="0",reason="sold-out"}
        values: 0x5
    alert_rule_test:
      - {alertname: HoldfastSalesFailing, eval_time: 3m, exp_alerts: []}
      - alertname: HoldfastSalesFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: "0"}
            exp_annotations:
              summary: Most calls to shard 0 fail, or its entries do not commit.
              runbook_url: docs/reference/alerts.md#sales-failing

  - name: an entry that does not commit pages in a quiet shop
    interval: 1m
    input_series:
      - series: holdfast_shard_commit_wait_seconds{job="holdfast",instance="a",shard="0"}
        values: 0 20 80
    alert_rule_test:
      - {alertname: HoldfastSalesFailing, eval_time: 1m, exp_alerts: []}
      - alertname: HoldfastSalesFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, shard: "0"}
            exp_annotations:
              summary: Most calls to shard 0 fail, or its entries do not commit.
              runbook_url: docs/reference/alerts.md#sales-failing
