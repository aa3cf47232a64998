# Prometheus alert rules for Holdfast. See docs/operating/monitoring.md.
#
# Each cluster is one scrape job whose name begins with "holdfast".
# critical: sales are failing or the figures are in doubt. warning: the cluster still sells.
groups:
  - name: holdfast
    rules:
      # Service discovery drops the targets of a lost cluster, so a job counts for another hour.
      - alert: HoldfastClusterDown
        expr: |
          group by (job) (last_over_time(up{job=~"holdfast.*"}[1h])) unless on (job) up == 1
          or absent_over_time(up{job=~"holdfast.*"}[1h])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus can scrape no node of a Holdfast cluster.
          runbook_url: docs/reference/alerts.md#cluster-down

      # A node without data reports no shard, so no rule about shards can fire.
      - alert: HoldfastClusterEmpty
        expr: max by (job) (up{job=~"holdfast.*"}) == 1 unless on (job) holdfast_shard_leading
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Nodes of {{ $labels.job }} answer, but none has a shard.
          runbook_url: docs/reference/alerts.md#cluster-empty

      - alert: HoldfastNodeDown
        expr: up{job=~"holdfast.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} cannot be scraped.
          runbook_url: docs/reference/alerts.md#node-down

      - alert: HoldfastNodeNotReady
        expr: holdfast_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} runs but is not ready.
          runbook_url: docs/reference/alerts.md#node-not-ready

      - alert: HoldfastNodeLostWrites
        expr: holdfast_lost_writes == 1
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} has lost data, and must be replaced.
          runbook_url: docs/reference/alerts.md#node-lost-writes

      # An isolated node reports a lost quorum while the others sell, so that reason counts only
      # when every node reports a pause. Any other reason counts when the leader reports it.
      - alert: HoldfastShardPaused
        expr: |
          min by (job, shard) (max by (job, instance, shard) (holdfast_shard_paused)) == 1
          or max by (job, shard) (
            holdfast_shard_paused{reason!="quorum-lost"}
            and on (job, instance, shard) holdfast_shard_leading == 1
          ) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Shard {{ $labels.shard }} has no leader or is paused.
          runbook_url: docs/reference/alerts.md#shard-paused

      # The symptom, whatever its cause: more calls fail than placements get a verdict, or an entry
      # is stuck. A refusal is a verdict. A pause counts only if every node has seen one, because an
      # isolated node refuses while the others sell. `for` exceeds the window, so that one failover
      # does not fire. If the window has fewer than two samples, the last two count, unless the
      # node's latest scrape has failed: a dead node would repeat its last rate for minutes.
      - alert: HoldfastSalesFailing
        expr: |
          sum by (job, shard) (
            (rate(holdfast_unknown_outcomes_total[40s])
              or irate(holdfast_unknown_outcomes_total[150s]) and holdfast_unknown_outcomes_total)
            + (rate(holdfast_shed_total[40s])
              or irate(holdfast_shed_total[150s]) and holdfast_shed_total)
          ) + sum by (job, shard) (
            (rate(holdfast_paused_refusals_total[40s])
              or irate(holdfast_paused_refusals_total[150s]) and holdfast_paused_refusals_total)
          ) * min by (job, shard) (
            max by (job, instance, shard) (max_over_time(holdfast_shard_paused[40s]) or holdfast_shard_paused)
          ) > sum by (job, shard) (
            (rate(holdfast_grants_total[40s])
              or irate(holdfast_grants_total[150s]) and holdfast_grants_total)
            + (rate(holdfast_replays_total[40s])
              or irate(holdfast_replays_total[150s]) and holdfast_replays_total)
            + sum without (reason) (rate(holdfast_refusals_total[40s])
              or irate(holdfast_refusals_total[150s]) and holdfast_refusals_total)
          )
          or max by (job, shard) (holdfast_shard_commit_wait_seconds) > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Most calls to shard {{ $labels.shard }} fail, or its entries do not commit.
          runbook_url: docs/reference/alerts.md#sales-failing

      # `max`, because an isolated node reports 0 even when four of five nodes are healthy.
      - alert: HoldfastNoFailureTolerated
        expr: max by (job) (holdfast_failures_tolerated) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} cannot lose another node.
          runbook_url: docs/reference/alerts.md#no-failure-tolerated

      # `for` exceeds the window, so that one slow sync on an idle node does not fire.
      - alert: HoldfastLogSyncSlow
        expr: histogram_quantile(0.99, rate(holdfast_log_sync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 of log syncs on {{ $labels.instance }} is above 100 ms.
          runbook_url: docs/reference/alerts.md#log-sync-slow

      - alert: HoldfastDiskFilling
        expr: |
          holdfast_disk_free_bytes < 2^30
          or predict_linear(holdfast_disk_free_bytes[1h], 4 * 3600) < 0
          or holdfast_disk_free_inodes < 10000
          or predict_linear(holdfast_disk_free_inodes[1h], 4 * 3600) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is running out of disk space or inodes.
          runbook_url: docs/reference/alerts.md#disk-filling

      - alert: HoldfastDiskFull
        expr: holdfast_disk_full == 1 or holdfast_log_waits_for_room_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} refuses new holds because its disk is full.
          runbook_url: docs/reference/alerts.md#disk-full

      # Every node holds all data in memory. A replica that is rebuilt needs a second copy of it.
      - alert: HoldfastMemoryHigh
        expr: holdfast_memory_resident_bytes / holdfast_memory_limit_bytes > 0.75
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory.
          runbook_url: docs/reference/alerts.md#memory-high

      - alert: HoldfastClockWrong
        expr: holdfast_clock_wild == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} disagrees with the majority.
          runbook_url: docs/reference/alerts.md#clock-wrong

      # As in `holdfast status`: a leader corrects the calendar within the allowed offset. An error
      # of ledger time alone shifts no sale and needs no operator.
      - alert: HoldfastLedgerTimeWrong
        expr: |
          max by (job) (
            abs(holdfast_calendar_error_seconds) > 2 * holdfast_clock_offset_allowed_seconds
          )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The time of {{ $labels.job }} is {{ $value | humanizeDuration }} from its clocks.
          runbook_url: docs/reference/alerts.md#ledger-time-wrong

      # A replica can rebuild itself between two scrapes, which only the counter records.
      - alert: HoldfastReplicasDiffer
        expr: |
          max by (job, shard) (holdfast_digest_trouble) == 1
          or sum by (job, shard) (increase(holdfast_digest_mismatches_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: Replicas of shard {{ $labels.shard }} differ, or did within the last hour.
          runbook_url: docs/reference/alerts.md#replicas-differ

      - alert: HoldfastBooksBroken
        expr: max by (job, shard) (holdfast_invariant_failures) > 0
        labels: {severity: critical}
        annotations:
          summary: The units of an item on shard {{ $labels.shard }} do not add up.
          runbook_url: docs/reference/alerts.md#books-broken

      # `unless`, so that the 14 days still apply to a build that reports no lifetime.
      - alert: HoldfastCertificateExpiring
        expr: |
          holdfast_certificate_expiry_seconds < 14 * 86400
          unless holdfast_certificate_expiry_seconds > holdfast_certificate_lifetime_seconds / 6
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Renew the {{ $labels.port }} certificate of {{ $labels.instance }}.
          runbook_url: docs/reference/alerts.md#certificate-expiring

      # Only ready nodes count: an empty one has no tokens, and a cut-off one has old ones.
      - alert: HoldfastTokenExpiring
        expr: |
          max by (job) (
            holdfast_tokens{state="expiring"} and on (job, instance) holdfast_ready == 1
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replace the tokens of {{ $labels.job }} that expire soon.
          runbook_url: docs/reference/alerts.md#token-expiring

      - alert: HoldfastTokenRefused
        expr: |
          max by (job, state) (
            holdfast_tokens{state=~"expired|suspended"} and on (job, instance) holdfast_ready == 1
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has {{ $labels.state }} tokens, whose calls fail.
          runbook_url: docs/reference/alerts.md#token-refused

      - alert: HoldfastAccessOpen
        expr: holdfast_access_open_on_public_address == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} accepts calls from the network without a token.
          runbook_url: docs/reference/alerts.md#access-open

      - alert: HoldfastHistoryLost
        expr: min by (job, shard) (holdfast_history_volumes_lost) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No running node has a volume of shard {{ $labels.shard }}'s history.
          runbook_url: docs/reference/alerts.md#history-lost

      # A new node is silent here while it makes progress. The index may trail by eight volumes.
      - alert: HoldfastHistoryIncomplete
        expr: |
          group by (job, instance) (
            holdfast_history_failed > 0
            or (holdfast_history_volumes_missing > 0 and delta(holdfast_history_volumes_missing[5m]) >= 0)
            or (holdfast_history_volumes_unindexed > 8 and delta(holdfast_history_volumes_unindexed[5m]) >= 0)
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} cannot complete its history.
          runbook_url: docs/reference/alerts.md#history-incomplete

      # The second term covers damage that a start finds before the first scrape.
      - alert: HoldfastHistoryDamaged
        expr: |
          group by (job, instance) (
            increase(holdfast_history_damages_total[1h]) > 0
            or (holdfast_history_damages_total > 0 and on (job, instance) holdfast_uptime_seconds < 3600)
          )
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} has found damaged files of history.
          runbook_url: docs/reference/alerts.md#history-damaged

      - alert: HoldfastWebhookStuck
        expr: max by (job) (holdfast_webhooks{state="stopped"} > 0 or holdfast_webhook_lag_seconds > 600)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A webhook has stopped, or is more than ten minutes behind.
          runbook_url: docs/reference/alerts.md#webhook-stuck

      # The newest backup that any node has reported, even a node that is down or replaced by now.
      # The window ends when HoldfastBackupMissing takes over. 26 hours suit a nightly job.
      - alert: HoldfastBackupStale
        expr: |
          time() - max by (job) (max_over_time((time() - holdfast_backup_age_seconds)[28h:5m]))
            > 26 * 3600
          and on (job) holdfast_shard_leading
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old.
          runbook_url: docs/reference/alerts.md#backups

      # A node exports this gauge for a week after the last file of `backup --follow`.
      - alert: HoldfastBackupOverdue
        expr: min by (job) (holdfast_backup_overdue_seconds) > 300
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The following backup job of {{ $labels.job }} stores no files.
          runbook_url: docs/reference/alerts.md#backups

      # A node exports the age only after a backup has reported to it.
      - alert: HoldfastBackupMissing
        expr: |
          group by (job) (holdfast_shard_leading)
          unless on (job) last_over_time(holdfast_backup_age_seconds[26h])
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: No node of {{ $labels.job }} knows of a backup.
          runbook_url: docs/reference/alerts.md#backups
