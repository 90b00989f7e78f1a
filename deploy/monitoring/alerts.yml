# Prometheus alerts for pgregent clusters. `runbook` is the manual's section for the alert.
groups:
  - name: pgregent
    rules:
      # A standby cluster has a standby leader instead. Its `scope` label must differ from that
      # of its upstream cluster.
      - alert: PgregentNoPrimary
        expr: sum by (scope) (patroni_primary + patroni_standby_leader) != 1 or absent(patroni_primary)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: no primary accepts writes, or more than one member claims to be the primary"
          runbook: docs/troubleshooting.md#no-primary

      # The second condition is for agents of older releases.
      - alert: PgregentCommitsWait
        expr: >-
          max by (scope) (pgregent_commits_blocked) == 1
          or sum by (scope) (patroni_postgres_streaming) < max by (scope) (pgregent_rule_k)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: commits are blocked; pgregent why names the cause"
          runbook: docs/troubleshooting.md#commits-hang

      - alert: PgregentAgentDown
        expr: up{job="pgregent"} == 0 or pgregent_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the agent is down or not responding"
          runbook: docs/troubleshooting.md#an-agent-does-not-start

      - alert: PgregentDcsUnreachable
        expr: time() - patroni_dcs_last_seen > 60
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} cannot reach the DCS, or the DCS has lost its data"
          runbook: docs/troubleshooting.md#the-dcs-is-unreachable

      - alert: PgregentNoSecondCopy
        expr: pgregent_rule_members == 0 and patroni_primary == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: the primary {{ $labels.name }} has no standby that can take over; only it has the latest commits"
          runbook: docs/messages.md#members-are-missing

      - alert: PgregentPostgresDown
        expr: patroni_postgres_running == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: PostgreSQL is down on {{ $labels.name }}"
          runbook: docs/troubleshooting.md#a-standby-does-not-come-back

      # Exclude a delayed standby from this alert, PgregentStandbyStuck and PgregentStandbyBehind.
      - alert: PgregentStandbyDoesNotStream
        expr: patroni_replica == 1 and patroni_postgres_streaming == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: standby {{ $labels.name }} is not streaming"
          runbook: docs/troubleshooting.md#a-standby-does-not-come-back

      - alert: PgregentCatalogLocked
        expr: pgregent_catalog_locked == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: new sessions on {{ $labels.name }} wait for a lock on a system catalog"
          runbook: docs/troubleshooting.md#a-system-catalog-is-locked

      - alert: PgregentCpuThrottled
        expr: pgregent_cpu_throttled == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: PostgreSQL on {{ $labels.name }} has used up its CPU limit"
          runbook: docs/troubleshooting.md#a-cpu-limit-is-used-up

      - alert: PgregentStandbyStuck
        expr: pgregent_standby_stuck == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: standby {{ $labels.name }} no longer receives WAL"
          runbook: docs/troubleshooting.md#a-standby-gets-no-wal

      - alert: PgregentLocaleMissing
        expr: pgregent_locale_missing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a database rejects logins on {{ $labels.name }}, which lacks its locale"
          runbook: docs/troubleshooting.md#a-locale-is-missing

      - alert: PgregentMemberUnfit
        expr: pgregent_member_unfit == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} cannot be promoted in a failover"
          runbook: docs/troubleshooting.md#a-member-is-unfit

      - alert: PgregentStorageMissing
        expr: pgregent_storage_missing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: a disk of {{ $labels.name }} is missing"
          runbook: docs/troubleshooting.md#a-disk-is-missing

      - alert: PgregentStorageIncomplete
        expr: pgregent_storage_incomplete == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} has run without one of its disks"
          runbook: docs/troubleshooting.md#a-member-has-run-without-a-disk

      - alert: PgregentChecksumFailure
        expr: pgregent_checksum_failure == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: pages on {{ $labels.name }} have failed their checksums"
          runbook: docs/troubleshooting.md#a-checksum-fails

      - alert: PgregentTablespaceStalled
        expr: pgregent_tablespace_stalled == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the disk of a tablespace on {{ $labels.name }} does not complete writes"
          runbook: docs/troubleshooting.md#a-tablespace-hangs

      - alert: PgregentWorkFailing
        expr: pgregent_work_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a clone, a start or other work keeps failing on {{ $labels.name }}"
          runbook: docs/troubleshooting.md#work-keeps-failing

      - alert: PgregentWraparound
        expr: pgregent_wraparound == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a database is close to transaction ID wraparound, which stops writes"
          runbook: docs/troubleshooting.md#transaction-ids-run-out

      - alert: PgregentDurabilityReduced
        expr: pgregent_durability_reduced == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a setting on {{ $labels.name }} allows acknowledged commits to be lost"
          runbook: docs/troubleshooting.md#a-setting-lets-commits-be-lost

      - alert: PgregentSiteUnprotected
        expr: pgregent_site_unprotected == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the loss of the primary's site could lose acknowledged commits"
          runbook: docs/sites.md#while-a-site-is-missing

      - alert: PgregentSiteUnknown
        expr: pgregent_site_unknown == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a member has no valid site"
          runbook: docs/sites.md#set-it-up

      - alert: PgregentStandbyBehind
        expr: >-
          max by (scope) (patroni_xlog_location)
          - on (scope) group_right () (patroni_xlog_replayed_location > 0) > 1e8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: replay on {{ $labels.name }} lags by {{ $value | humanize1024 }}B"
          runbook: docs/troubleshooting.md#replication-lags

      - alert: PgregentReplayPaused
        expr: patroni_xlog_paused == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: replay is paused on {{ $labels.name }}"
          runbook: docs/troubleshooting.md#replication-lags

      - alert: PgregentArchiveFailing
        expr: pgregent_archive_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} cannot archive WAL"
          runbook: docs/troubleshooting.md#archiving-fails

      # This alert and PgregentSlotLost fire for a day, or until <data_dir>.pgregent/incidents.json is removed.
      - alert: PgregentArchiveGap
        expr: pgregent_archive_gap == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} reports a gap in the WAL archive; take a base backup"
          runbook: docs/troubleshooting.md#the-archive-has-a-gap

      - alert: PgregentNoBackup
        expr: max by (scope) (pgregent_last_backup_timestamp_seconds) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: no backup is known"
          runbook: docs/monitoring.md#backups

      # Eight days allow for weekly backups. Lower the limit if yours are daily.
      - alert: PgregentBackupOld
        expr: time() - max by (scope) (pgregent_last_backup_timestamp_seconds != 0) > 691200
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the last backup is {{ $value | humanizeDuration }} old"
          runbook: docs/monitoring.md#backups

      - alert: PgregentBackupTestFailed
        expr: max by (scope) (pgregent_backup_test_failed) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the last backup test failed; pgregent backup list shows the cause"
          runbook: docs/monitoring.md#backups

      - alert: PgregentRepositoryUnreadable
        expr: pgregent_repository_unreadable == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} cannot read the backup repository"
          runbook: docs/monitoring.md#backups

      - alert: PgregentSlotMissing
        expr: pgregent_slot_missing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a failover to {{ $labels.name }} would lose a logical slot"
          runbook: docs/troubleshooting.md#a-standby-lacks-a-logical-slot

      - alert: PgregentSlotLost
        expr: pgregent_slot_lost == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} reports that a logical replication consumer is out of sync"
          runbook: docs/troubleshooting.md#a-logical-slot-was-lost

      - alert: PgregentSlotUnprotected
        expr: pgregent_slot_unprotected == 1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: a logical replication consumer of {{ $labels.name }} can receive commits that a failover discards"
          runbook: docs/troubleshooting.md#a-logical-consumer-can-get-ahead

      - alert: PgregentFailoverLag
        expr: pgregent_failover_lag == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: all standbys lag by more than maximum_lag_on_failover, so automatic failover is not possible"
          runbook: docs/troubleshooting.md#lag-prevents-a-failover

      # Needs node_exporter. Adapt `mountpoint` to the file systems of your data directories.
      - alert: PgregentDiskFillsUp
        expr: >-
          node_filesystem_avail_bytes{mountpoint=~"/|/var/lib/postgresql.*"}
          / node_filesystem_size_bytes < 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: only {{ $value | humanizePercentage }} of {{ $labels.mountpoint }} is free"
          runbook: docs/troubleshooting.md#a-disk-is-full

      - alert: PgregentPrimaryChanged
        expr: max by (scope) (changes(pgregent_term[15m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: the primary has changed, or the same member was promoted again"
          runbook: docs/troubleshooting.md#an-unexpected-failover

      - alert: PgregentFailoverDamped
        expr: max by (scope) (pgregent_failover_damped) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the primary's link keeps failing, so a dead host would be replaced late"
          runbook: docs/troubleshooting.md#failovers-are-damped

      - alert: PgregentCertificateExpires
        expr: min by (scope, name) (pgregent_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a certificate or CA of {{ $labels.name }} expires within 30 days, or has expired; pgregent doctor names it"
          runbook: docs/security.md#renew-certificates

      - alert: PgregentPaused
        expr: max by (scope) (patroni_is_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: automatic failover is paused; run pgregent resume to enable it"
          runbook: docs/commands.md#resume

      - alert: PgregentRestartPending
        expr: patroni_pending_restart == 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: changed parameters on {{ $labels.name }} need a restart; run pgregent restart --pending"
          runbook: docs/commands.md#restart
