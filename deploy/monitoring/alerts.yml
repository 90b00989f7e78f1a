# Prometheus alerts for pgregent clusters. `remedy` is the first step, and `runbook` the address of the
# manual's section at an agent that answers, if possible one of the same cluster.
# pgregent_finding_ignored has the kinds of findings in pgregent.doctor.ignore.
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
          remedy: "Run `pgregent why`; start missing members."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#no-primary{{ else }}troubleshooting.md (section: no primary) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCommitsWait
        expr: >-
          max by (scope) (pgregent_commits_blocked) == 1
          unless on (scope) pgregent_finding_ignored{kind="commits_blocked"}
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: commits are blocked; pgregent why names the cause"
          remedy: "Start a standby; cancel no sessions."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#commits-hang{{ else }}troubleshooting.md (section: commits hang) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentAgentDown
        expr: up{job="pgregent"} == 0 or pgregent_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the agent is down or not responding"
          remedy: "Check the host. If it is lost, replace it; otherwise read the agent's log."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-host-or-its-agent-is-down{{ else }}troubleshooting.md (section: a host or its agent is down) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentGateBroken
        expr: >-
          up{job="pgregent-gate"} == 0 or pgregent_gate_agents == 0
          or pgregent_gate_problem{kind="no_news"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the gate is down, or has no news and could not follow a failover"
          remedy: "Read the gate's log."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/gate#when-something-is-wrong{{ else }}gate.md (section: when something is wrong) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsUnreachable
        expr: >-
          timestamp(patroni_dcs_last_seen) - patroni_dcs_last_seen > 60
          unless on (scope) pgregent_finding_ignored{kind="dcs_unreachable"}
        # An agent that has just started reports 0, and that sample lasts until the next scrape.
        for: 90s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} cannot reach the DCS, or the DCS has lost its data"
          remedy: "Repair the DCS; restart nothing else."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-dcs-is-unreachable{{ else }}troubleshooting.md (section: the dcs is unreachable) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoSecondCopy
        expr: >-
          pgregent_rule_members == 0 and patroni_primary == 1
          unless on (scope) pgregent_finding_ignored{kind="no_candidate"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: the primary {{ $labels.name }} has no standby that can take over; only it has the latest commits"
          remedy: "Start or add a standby."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/messages#members-are-missing{{ else }}messages.md (section: members are missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPostgresDown
        expr: >-
          patroni_postgres_running == 0
          unless on (scope) pgregent_finding_ignored{kind="postgres_down"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: PostgreSQL is down on {{ $labels.name }}"
          remedy: "Check the data disk and `postgresql.log`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-does-not-come-back{{ else }}troubleshooting.md (section: a standby does not come back) in the folder that `pgregent --help` names{{ end }}'

      # Exclude a delayed standby from this alert, PgregentStandbyStuck and PgregentStandbyBehind.
      - alert: PgregentStandbyDoesNotStream
        expr: >-
          patroni_replica == 1 and patroni_postgres_streaming == 0
          unless on (scope) pgregent_finding_ignored{kind="not_streaming"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: standby {{ $labels.name }} is not streaming"
          remedy: "Read the standby's `postgresql.log`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-does-not-come-back{{ else }}troubleshooting.md (section: a standby does not come back) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCatalogLocked
        expr: >-
          pgregent_catalog_locked == 1
          unless on (scope) pgregent_finding_ignored{kind="catalog_locked"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: new sessions on {{ $labels.name }} wait for a lock on a system catalog"
          remedy: "Wait, or end the locking session."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-system-catalog-is-locked{{ else }}troubleshooting.md (section: a system catalog is locked) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCpuThrottled
        expr: >-
          pgregent_cpu_throttled == 1
          unless on (scope) pgregent_finding_ignored{kind="cpu_throttled"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: PostgreSQL on {{ $labels.name }} has used up its CPU limit"
          remedy: "Remove the CPU limit."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-cpu-limit-is-used-up{{ else }}troubleshooting.md (section: a cpu limit is used up) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStandbyStuck
        expr: >-
          pgregent_standby_stuck == 1
          unless on (scope) pgregent_finding_ignored{kind="standby_stuck"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: standby {{ $labels.name }} no longer receives WAL"
          remedy: "Run `pgregent why` for the cause."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-gets-no-wal{{ else }}troubleshooting.md (section: a standby gets no wal) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentLocaleMissing
        expr: >-
          pgregent_locale_missing == 1
          unless on (scope) pgregent_finding_ignored{kind="locale_missing"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a database rejects logins on {{ $labels.name }}, which lacks its locale"
          remedy: "Install the locale."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-locale-is-missing{{ else }}troubleshooting.md (section: a locale is missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentMemberUnfit
        expr: >-
          pgregent_member_unfit == 1
          unless on (scope) pgregent_finding_ignored{kind="member_unfit"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} cannot be promoted in a failover"
          remedy: "Repair what `pgregent why` names."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-member-is-unfit{{ else }}troubleshooting.md (section: a member is unfit) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStorageMissing
        expr: >-
          pgregent_storage_missing == 1
          unless on (scope) pgregent_finding_ignored{kind="storage_missing"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: a disk of {{ $labels.name }} is missing"
          remedy: "Mount the disk."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-disk-is-missing{{ else }}troubleshooting.md (section: a disk is missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStorageIncomplete
        expr: >-
          pgregent_storage_incomplete == 1
          unless on (scope) pgregent_finding_ignored{kind="storage_incomplete"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} has run without one of its disks"
          remedy: "Switch over if it is the primary; a standby is recloned."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-member-has-run-without-a-disk{{ else }}troubleshooting.md (section: a member has run without a disk) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentChecksumFailure
        expr: >-
          pgregent_checksum_failure == 1
          unless on (scope) pgregent_finding_ignored{kind="checksum_failure"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: pages on {{ $labels.name }} have failed their checksums"
          remedy: "Check the disk; switch over if it is the primary."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-checksum-fails{{ else }}troubleshooting.md (section: a checksum fails) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentTablespaceStalled
        expr: >-
          pgregent_tablespace_stalled == 1
          unless on (scope) pgregent_finding_ignored{kind="tablespace_stalled"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the disk of a tablespace on {{ $labels.name }} does not complete writes"
          remedy: "Repair the disk, or switch over."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-tablespace-hangs{{ else }}troubleshooting.md (section: a tablespace hangs) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentWorkFailing
        expr: >-
          pgregent_work_failing == 1
          unless on (scope) pgregent_finding_ignored{kind="work_failing"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a clone, a start or other work keeps failing on {{ $labels.name }}"
          remedy: "Fix the cause; run `pgregent reload`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#work-keeps-failing{{ else }}troubleshooting.md (section: work keeps failing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentWraparound
        expr: >-
          pgregent_wraparound == 1
          unless on (scope) pgregent_finding_ignored{kind="wraparound"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a database is close to transaction ID wraparound, which stops writes"
          remedy: "End old transactions, then `VACUUM`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#transaction-ids-run-out{{ else }}troubleshooting.md (section: transaction ids run out) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDurabilityReduced
        expr: >-
          pgregent_durability_reduced == 1
          unless on (scope) pgregent_finding_ignored{kind="durability_reduced"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a setting on {{ $labels.name }} allows acknowledged commits to be lost"
          remedy: "Reset the role's or database's `synchronous_commit`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-setting-lets-commits-be-lost{{ else }}troubleshooting.md (section: a setting lets commits be lost) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSiteUnprotected
        expr: >-
          pgregent_site_unprotected == 1
          unless on (scope) pgregent_finding_ignored{kind="site_unprotected"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the loss of the primary's site could lose acknowledged commits"
          remedy: "Start a standby in another site."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/sites#while-a-site-is-missing{{ else }}sites.md (section: while a site is missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSiteUnknown
        expr: >-
          pgregent_site_unknown == 1
          unless on (scope) pgregent_finding_ignored{kind="site_unknown"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a member has no valid site"
          remedy: "Give every member a site."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/sites#set-it-up{{ else }}sites.md (section: set it up) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStandbyBehind
        expr: >-
          max by (scope) (patroni_xlog_location)
          - on (scope) group_right () (patroni_xlog_replayed_location > 0) > 1e8
          unless on (scope) pgregent_finding_ignored{kind="replay_lag"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: replay on {{ $labels.name }} lags by {{ $value | humanize1024 }}B"
          remedy: "Check the standby's network, disk and queries."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#replication-lags{{ else }}troubleshooting.md (section: replication lags) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentReplayPaused
        expr: >-
          patroni_xlog_paused == 1
          unless on (scope) pgregent_finding_ignored{kind="replay_paused"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: replay is paused on {{ $labels.name }}"
          remedy: "Call `pg_wal_replay_resume()` on the standby."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#replication-lags{{ else }}troubleshooting.md (section: replication lags) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentArchiveFailing
        expr: >-
          pgregent_archive_failing == 1
          unless on (scope) pgregent_finding_ignored{kind="archive_failing"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} cannot archive WAL"
          remedy: "Repair `archive_command` or its destination."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#archiving-fails{{ else }}troubleshooting.md (section: archiving fails) in the folder that `pgregent --help` names{{ end }}'

      # This alert and PgregentSlotLost fire until you run `pgregent clear-reports`.
      - alert: PgregentArchiveGap
        expr: >-
          pgregent_archive_gap == 1
          unless on (scope) pgregent_finding_ignored{kind="archive_gap"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} reports a gap in the WAL archive; take a base backup"
          remedy: "Take a base backup now, and then run `pgregent clear-reports archive_gap`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-archive-has-a-gap{{ else }}troubleshooting.md (section: the archive has a gap) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoBackup
        expr: >-
          max by (scope) (pgregent_last_backup_timestamp_seconds) == 0
          unless on (scope) pgregent_finding_ignored{kind="no_backup"}
          unless on (scope) ALERTS{alertname=~"PgregentArchiveGap|PgregentBackupDamaged"}
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: no backup is known"
          remedy: "Set up backups; run `pgregent backup run`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      # Eight days allow for weekly backups. Lower the limit if yours are daily.
      - alert: PgregentBackupOld
        expr: >-
          time() - max by (scope) (pgregent_last_backup_timestamp_seconds != 0) > 691200
          unless on (scope) pgregent_finding_ignored{kind="backup_old"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the last backup is {{ $value | humanizeDuration }} old"
          remedy: "Take a backup; check the schedule."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupTestFailed
        expr: >-
          max by (scope) (pgregent_backup_test_failed) == 1
          unless on (scope) pgregent_finding_ignored{kind="backup_test_failed"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the last backup test failed; pgregent backup list shows the cause"
          remedy: "Read the cause in `pgregent backup list`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentRepositoryUnreadable
        expr: >-
          pgregent_repository_unreadable == 1
          unless on (scope) pgregent_finding_ignored{kind="repository_unreadable"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} cannot read the backup repository"
          remedy: "Repair access to the backup repository."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotMissing
        expr: >-
          pgregent_slot_missing == 1
          unless on (scope) pgregent_finding_ignored{kind="slot_missing"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a failover to {{ $labels.name }} would lose a logical slot"
          remedy: "Let the standby and the consumer catch up."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-lacks-a-logical-slot{{ else }}troubleshooting.md (section: a standby lacks a logical slot) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotLost
        expr: >-
          pgregent_slot_lost == 1
          unless on (scope) pgregent_finding_ignored{kind="slot_lost"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} reports that a logical replication consumer is out of sync"
          remedy: "Copy the consumer's data again, and then run `pgregent clear-reports slot_lost`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-logical-slot-was-lost{{ else }}troubleshooting.md (section: a logical slot was lost) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotUnprotected
        expr: >-
          pgregent_slot_unprotected == 1
          unless on (scope) pgregent_finding_ignored{kind="slot_unprotected"}
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: a logical replication consumer of {{ $labels.name }} can receive commits that a failover discards"
          remedy: "Compare the consumer's data after failovers."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-logical-consumer-can-get-ahead{{ else }}troubleshooting.md (section: a logical consumer can get ahead) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFailoverLag
        expr: >-
          pgregent_failover_lag == 1
          unless on (scope) pgregent_finding_ignored{kind="failover_lag"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: all standbys lag by more than maximum_lag_on_failover, so automatic failover is not possible"
          remedy: "Reduce the lag, or raise `maximum_lag_on_failover`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#lag-prevents-a-failover{{ else }}troubleshooting.md (section: lag prevents a failover) in the folder that `pgregent --help` names{{ end }}'

      # Needs node_exporter. Adapt `mountpoint` to the file systems of your data directories.
      - alert: PgregentDiskFillsUp
        expr: >-
          node_filesystem_avail_bytes{mountpoint=~"/|/var/lib/postgresql.*"}
          / node_filesystem_size_bytes < 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: only {{ $value | humanizePercentage }} of {{ $labels.mountpoint }} is free"
          remedy: "Free space, but never delete from `pg_wal`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-disk-is-full{{ else }}troubleshooting.md (section: a disk is full) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPrimaryChanged
        expr: max by (scope) (changes(pgregent_term[15m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: the primary has changed, or the same member was promoted again"
          remedy: "Read the cause in `pgregent history`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#an-unexpected-failover{{ else }}troubleshooting.md (section: an unexpected failover) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFailoverDamped
        expr: max by (scope) (pgregent_failover_damped) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the primary's link keeps failing, so a dead host would be replaced late"
          remedy: "Repair the primary's network link."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#failovers-are-damped{{ else }}troubleshooting.md (section: failovers are damped) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCertificateExpires
        expr: >-
          min by (scope, name) (pgregent_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
          unless on (scope) pgregent_finding_ignored{kind="certificate_expiry"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a certificate or CA of {{ $labels.name }} expires within 30 days, or has expired; pgregent doctor names it"
          remedy: "Renew the certificate."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/security#renew-certificates{{ else }}security.md (section: renew certificates) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPaused
        expr: >-
          max by (scope) (patroni_is_paused) == 1
          unless on (scope) pgregent_finding_ignored{kind="paused"}
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: automatic failover is paused; run pgregent resume to enable it"
          remedy: "Run `pgregent resume` after the maintenance."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/commands#resume{{ else }}commands.md (section: resume) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentRestartPending
        expr: >-
          patroni_pending_restart == 1
          unless on (scope) pgregent_finding_ignored{kind="pending_restart"}
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: changed parameters on {{ $labels.name }} need a restart; run pgregent restart --pending"
          remedy: "Run `pgregent restart --pending`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/commands#restart{{ else }}commands.md (section: restart) in the folder that `pgregent --help` names{{ end }}'

      # If no cluster at all is scraped, PgregentNoPrimary fires. Silence this alert for a cluster that
      # you have removed: it ends after three days.
      - alert: PgregentNoAgent
        expr: >-
          group by (scope) (last_over_time(pgregent_up[3d])) unless on (scope) pgregent_up
          and on () pgregent_up
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: Prometheus gets no metrics from any agent of this cluster"
          remedy: "Check the hosts, and Prometheus' targets."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#what-silence-means{{ else }}monitoring.md (section: what silence means) in the folder that `pgregent --help` names{{ end }}'

      # A target that is down raises PgregentAgentDown instead.
      - alert: PgregentMemberNotScraped
        expr: >-
          max by (scope, member) (pgregent_peer_up) == 1
          unless on (scope, member) label_replace(
            pgregent_up or (last_over_time(pgregent_up[1d]) and on (job, instance) up{job="pgregent"} == 0),
            "member", "$1", "name", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.member }} is running, but Prometheus does not scrape its agent"
          remedy: "Add the target to Prometheus."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#what-silence-means{{ else }}monitoring.md (section: what silence means) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentChecksStale
        expr: pgregent_checks_stale == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the regular checks have stopped on {{ $labels.name }}; read its agent's log"
          remedy: "Read the agent's log."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#what-silence-means{{ else }}monitoring.md (section: what silence means) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPrivateFinding
        expr: max by (scope) (pgregent_finding{kind="private",severity!="note"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: there is a finding that only pgregent doctor shows"
          remedy: "Run `pgregent doctor`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#doctor{{ else }}monitoring.md (section: doctor) in the folder that `pgregent --help` names{{ end }}'

      # The remaining rules are generated from the kinds of findings.
      - alert: PgregentNoPrimary
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="no_primary",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentNoPrimary",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: no_primary}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: no primary accepts writes"
          remedy: "run `pgregent why` for the details; start the members that are down"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#no-primary{{ else }}troubleshooting.md (section: no primary) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCommitsWait
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="commits_blocked",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentCommitsWait",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: commits_blocked}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: commits are blocked"
          remedy: "bring a standby back"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#commits-hang{{ else }}troubleshooting.md (section: commits hang) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentReplaced
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="replaced",severity!="note"})
        for: 1m
        labels: {severity: "{{ $labels.severity }}", kind: replaced}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a promoted standby cluster has replaced this cluster"
          remedy: "run `pgregent why` for the details; demote this cluster with the command that the finding names; until then, it is closed to writers, and archives no WAL"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#come-back{{ else }}second-site.md (section: come back) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPaused
        expr: >-
          max by (scope, member) (pgregent_finding{kind="paused",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentPaused",kind="",alertstate="firing"}
        for: 60m
        labels: {severity: warning, kind: paused}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: automatic failover is paused"
          remedy: "run `pgregent resume`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/commands#resume{{ else }}commands.md (section: resume) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentRehearsal
        expr: >-
          max by (scope, member) (pgregent_finding{kind="rehearsal",severity!="note"})
        for: 60m
        labels: {severity: warning, kind: rehearsal}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a rehearsal has not ended, so the upstream cluster has no second site"
          remedy: "end it with `pgregent demote-cluster`; to keep this cluster instead, run `pgregent promote-cluster --replace`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#rehearse{{ else }}second-site.md (section: rehearse) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentAgentDown
        expr: >-
          max by (scope, member) (pgregent_finding{kind="agent_unreachable",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentAgentDown",kind="",alertstate="firing"}
          unless on (scope) (last_over_time(pgregent_up[1d]) and on (job, instance) up{job="pgregent"} == 0)
        for: 5m
        labels: {severity: warning, kind: agent_unreachable}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: an agent does not answer the other agents"
          remedy: "check its host, start the agent, and check its REST port; if the host is lost, replace it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-host-or-its-agent-is-down{{ else }}troubleshooting.md (section: a host or its agent is down) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPostgresDown
        expr: >-
          max by (scope, member) (pgregent_finding{kind="postgres_down",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentPostgresDown",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: postgres_down}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: PostgreSQL is not running"
          remedy: "run `pgregent why` for the details; remove the cause that the finding names, and check the member's disks"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-does-not-come-back{{ else }}troubleshooting.md (section: a standby does not come back) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentMemberUnfit
        expr: >-
          max by (scope, member) (pgregent_finding{kind="member_unfit",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentMemberUnfit",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: member_unfit}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a disk, watchdog or file problem would prevent promotion"
          remedy: "run `pgregent why` for the details; repair the fault that the finding names"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-member-is-unfit{{ else }}troubleshooting.md (section: a member is unfit) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStandbyStuck
        expr: >-
          max by (scope, member) (pgregent_finding{kind="standby_stuck",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStandbyStuck",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: standby_stuck}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby has stopped receiving WAL"
          remedy: "run `pgregent why` for the details; fix the cause that the finding names, and read the standby's PostgreSQL log"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-gets-no-wal{{ else }}troubleshooting.md (section: a standby gets no wal) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentWorkFailing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="work_failing",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentWorkFailing",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: work_failing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a clone, a start or other work of the agent keeps failing"
          remedy: "run `pgregent why` for the details; fix the cause that the finding names, then run `pgregent reload`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#work-keeps-failing{{ else }}troubleshooting.md (section: work keeps failing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentScriptRunsLong
        expr: >-
          max by (scope, member) (pgregent_finding{kind="script_runs_long",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: script_runs_long}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a script that restores a backup is still running"
          remedy: "wait if it makes progress; otherwise end it, and the agent tries again"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/configuration#scripts{{ else }}configuration.md (section: scripts) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlowFailover
        expr: >-
          max by (scope, member) (pgregent_finding{kind="slow_failover",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: slow_failover}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a failover would be slow, because the short lease is not in force"
          remedy: "check the round trips to the standbys, and whether a member's file turns the short lease off"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/design#the-short-lease{{ else }}design.md (section: the short lease) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSiteUnknown
        expr: >-
          max by (scope, member) (pgregent_finding{kind="site_unknown",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentSiteUnknown",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: site_unknown}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: synchronous_cross_site is set, and a member has no valid site"
          remedy: "give every member a site in its file"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/sites#set-it-up{{ else }}sites.md (section: set it up) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSiteUnprotected
        expr: >-
          max by (scope, member) (pgregent_finding{kind="site_unprotected",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentSiteUnprotected",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: site_unprotected}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: commits that should be in two sites may be only in one"
          remedy: "start a standby in another site than the primary's"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/sites#while-a-site-is-missing{{ else }}sites.md (section: while a site is missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentReplicationLimit
        expr: >-
          max by (scope, member) (pgregent_finding{kind="replication_limit",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: replication_limit}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: max_wal_senders or max_replication_slots is too low"
          remedy: "raise it with `pgregent edit-config --pg`, then run `pgregent restart --pending`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#change-the-configuration{{ else }}operations.md (section: change the configuration) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentAsynchronous
        expr: >-
          max by (scope, member) (pgregent_finding{kind="asynchronous",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: asynchronous}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a failover can lose commits"
          remedy: "to lose none, run `pgregent edit-config --set synchronous_mode=quorum`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/safety#asynchronous-replication{{ else }}safety.md (section: asynchronous replication) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentReplayPaused
        expr: >-
          max by (scope, member) (pgregent_finding{kind="replay_paused",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentReplayPaused",kind="",alertstate="firing"}
        for: 10m
        labels: {severity: warning, kind: replay_paused}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: replay is paused"
          remedy: "run `SELECT pg_wal_replay_resume()` on this standby"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#replication-lags{{ else }}troubleshooting.md (section: replication lags) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentWarmupFailing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="warmup_failing",severity!="note"})
        for: 30m
        labels: {severity: warning, kind: warmup_failing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a cache cannot be warmed"
          remedy: "run `pgregent doctor` for the details; remove the cause that the finding names"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/warmup{{ else }}warmup.md in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCacheCold
        expr: >-
          max by (scope, member) (pgregent_finding{kind="cache_cold",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: cache_cold}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a new primary would be slow at first"
          remedy: "run `pgregent doctor` for the details; remove the cause that the finding names"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/warmup{{ else }}warmup.md in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFailoverLag
        expr: >-
          max by (scope, member) (pgregent_finding{kind="failover_lag",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentFailoverLag",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: failover_lag}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: all standbys lag by more than maximum_lag_on_failover"
          remedy: "reduce the lag, or raise maximum_lag_on_failover"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#lag-prevents-a-failover{{ else }}troubleshooting.md (section: lag prevents a failover) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCatalogLocked
        expr: >-
          max by (scope, member) (pgregent_finding{kind="catalog_locked",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentCatalogLocked",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: catalog_locked}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: new sessions wait for a lock on a system catalog"
          remedy: "wait for the session that holds the lock, or end it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-system-catalog-is-locked{{ else }}troubleshooting.md (section: a system catalog is locked) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCpuThrottled
        expr: >-
          max by (scope, member) (pgregent_finding{kind="cpu_throttled",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentCpuThrottled",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: cpu_throttled}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: PostgreSQL has used up the CPU quota of its control group"
          remedy: "remove the CPU limit, or reduce the active sessions with a pooler"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-cpu-limit-is-used-up{{ else }}troubleshooting.md (section: a cpu limit is used up) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNearMiss
        expr: >-
          max by (scope, member) (pgregent_finding{kind="near_miss",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: near_miss}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a member was silent for almost as long as the failover timeout, or longer"
          remedy: "look for the cause on its host and network, or raise failover_timeout"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/timeout#choose-it-from-evidence{{ else }}timeout.md (section: choose it from evidence) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentTimeoutAdvice
        expr: >-
          max by (scope, member) (pgregent_finding{kind="timeout_advice",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: timeout_advice}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the recorded stalls suggest another failover timeout"
          remedy: "run `pgregent doctor` for the details; compare the recorded stalls with failover_timeout"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/timeout#choose-it-from-evidence{{ else }}timeout.md (section: choose it from evidence) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentArchiveGap
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="archive_gap",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentArchiveGap",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: archive_gap}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the archive may lack WAL that a restore needs"
          remedy: "take a base backup, and then run `pgregent clear-reports archive_gap`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-archive-has-a-gap{{ else }}troubleshooting.md (section: the archive has a gap) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSwitchUnfinished
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="switch_unfinished",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: switch_unfinished}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a switch between two sites has not finished, so both may be read-only"
          remedy: "on the site that was to take over, run `pgregent switch-cluster` to finish it, or `pgregent switch-cluster --cancel` to stay with the first site"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#if-the-switch-is-interrupted{{ else }}second-site.md (section: if the switch is interrupted) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentForeignArchive
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="foreign_archive",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: foreign_archive}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the archive belongs to another cluster, or may do so"
          remedy: "if another cluster has replaced this one, demote or stop this one; if this cluster is the archive's owner or replaces it permanently, run `pgregent claim-archive`; if it is a copy, give it its own archive, or none: `pgregent edit-config --pg archive_mode=off --pg archive_command=null`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#whose-archive-it-is{{ else }}backup.md (section: whose archive it is) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentForeignTimeline
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="foreign_timeline",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: foreign_timeline}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: another cluster has written to the archive"
          remedy: "remove nothing until you know which of the two is production; if the other one is, demote or stop this cluster; otherwise give the copy an archive of its own"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-copy-has-written-to-the-archive{{ else }}troubleshooting.md (section: a copy has written to the archive) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentArchiveFailing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="archive_failing",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentArchiveFailing",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: archive_failing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: WAL is waiting to be archived, and archiving fails"
          remedy: "read the output of archive_command in PostgreSQL's log, and repair the command or its destination"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#archiving-fails{{ else }}troubleshooting.md (section: archiving fails) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentArchiveDiscarded
        expr: >-
          max by (scope, member) (pgregent_finding{kind="archive_discarded",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: archive_discarded}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: WAL is discarded instead of archived, or would be after a failover"
          remedy: "set a real archive_command, then take a base backup"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-archive-has-a-gap{{ else }}troubleshooting.md (section: the archive has a gap) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoArchive
        expr: >-
          max by (scope, member) (pgregent_finding{kind="no_archive",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: no_archive}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: WAL is not archived"
          remedy: "set up pgBackRest, or another WAL archive"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup{{ else }}backup.md in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupDamaged
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="backup_damaged",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: backup_damaged}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a backup has damaged pages"
          remedy: "find the damaged files with `pgbackrest info --set=LABEL`, and repair the primary"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-backup-has-damaged-pages{{ else }}troubleshooting.md (section: a backup has damaged pages) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupIncomplete
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backup_incomplete",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: backup_incomplete}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: files of a backup are missing"
          remedy: "stop whatever deletes files in the repository, and remove the backup with `pgbackrest expire --set=LABEL`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#usable-backups{{ else }}backup.md (section: usable backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupsNeverExpire
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backups_never_expire",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: backups_never_expire}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: no retention applies to the agent's backups"
          remedy: "set repo1-retention-full in pgBackRest's file on each database host, also if a repository host has it, and run `pgregent backup run`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#schedule-and-options{{ else }}backup.md (section: schedule and options) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPgbackrestWarning
        expr: >-
          max by (scope, member) (pgregent_finding{kind="pgbackrest_warning",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: pgbackrest_warning}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: pgBackRest warns about its configuration"
          remedy: "correct the line of pgBackRest's file, or the variable, that it names"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#schedule-and-options{{ else }}backup.md (section: schedule and options) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupFailing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backup_failing",severity!="note"})
        for: 15m
        labels: {severity: warning, kind: backup_failing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: scheduled backups fail"
          remedy: "`pgregent backup run` shows the cause; correct it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#list-take-and-test-backups{{ else }}backup.md (section: list take and test backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupTestOverdue
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backup_test_overdue",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: backup_test_overdue}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a scheduled backup test is overdue"
          remedy: "`pgregent backup test` shows the cause; correct it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#list-take-and-test-backups{{ else }}backup.md (section: list take and test backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoBackup
        expr: >-
          max by (scope, member) (pgregent_finding{kind="no_backup",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentNoBackup",kind="",alertstate="firing"}
        for: 60m
        labels: {severity: warning, kind: no_backup}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a usable backup is missing"
          remedy: "run `pgregent backup run`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupOld
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backup_old",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentBackupOld",kind="",alertstate="firing"}
        for: 10m
        labels: {severity: warning, kind: backup_old}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the last backup is too old"
          remedy: "run `pgregent backup run`, and check the schedule"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupTestFailed
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backup_test_failed",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentBackupTestFailed",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: backup_test_failed}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the last backup test failed"
          remedy: "`pgregent backup list` shows the cause; correct it, and test again"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentRepositoryUnreadable
        expr: >-
          max by (scope, member) (pgregent_finding{kind="repository_unreadable",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentRepositoryUnreadable",kind="",alertstate="firing"}
        for: 15m
        labels: {severity: warning, kind: repository_unreadable}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a backup repository cannot be read"
          remedy: "run `pgbackrest info` on this member's host"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#backups{{ else }}monitoring.md (section: backups) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentRepositoryNotShared
        expr: >-
          max by (scope, member) (pgregent_finding{kind="repository_not_shared",severity!="note"})
        for: 15m
        labels: {severity: warning, kind: repository_not_shared}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the members do not see the same backup repository"
          remedy: "mount the same storage on all hosts, or use an object store"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#pgbackrest{{ else }}backup.md (section: pgbackrest) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupUnknown
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backup_unknown",severity!="note"})
        for: 60m
        labels: {severity: warning, kind: backup_unknown}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: archive_command is no plain call of pgBackRest, so no backup is checked"
          remedy: "call pgBackRest directly, or monitor your backup tool yourself and list backup_unknown in pgregent.doctor.ignore"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-backups-are-unknown{{ else }}troubleshooting.md (section: the backups are unknown) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotLost
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="slot_lost",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentSlotLost",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: slot_lost}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a logical consumer missed changes, or received discarded ones"
          remedy: "copy the consumer's data again, and then run `pgregent clear-reports slot_lost`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-logical-slot-was-lost{{ else }}troubleshooting.md (section: a logical slot was lost) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSubscriptionGap
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="subscription_gap",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: subscription_gap}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a subscription may have missed rows in a failover"
          remedy: "compare the subscribed tables with the publisher's, and copy them again if they differ; then run `pgregent clear-reports subscription_gap`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-subscription-may-lack-rows{{ else }}troubleshooting.md (section: a subscription may lack rows) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSubscriptionUnprotected
        expr: >-
          max by (scope, member) (pgregent_finding{kind="subscription_unprotected",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: subscription_unprotected}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a failover can lose rows of a subscription, such as one of pglogical"
          remedy: "replace it with CREATE SUBSCRIPTION, or make its worker wait for a standby"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#subscribe-with-pglogical{{ else }}operations.md (section: subscribe with pglogical) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSubscriptionDisabled
        expr: >-
          max by (scope, member) (pgregent_finding{kind="subscription_disabled",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: subscription_disabled}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a cluster that was created from a backup does not run its subscriptions"
          remedy: "leave them disabled in a copy; if the original is gone, copy the subscribed tables again, and enable them; then run `pgregent clear-reports subscription_disabled`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/backup#subscriptions-in-restored-data{{ else }}backup.md (section: subscriptions in restored data) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSubscriptionLag
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="subscription_lag",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: subscription_lag}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a subscription's lag keeps growing, which fills its publisher's disk"
          remedy: "if its commits wait for a standby, and a failover may lose its rows, list it in `asynchronous_subscriptions`, and then run ALTER SUBSCRIPTION … SET (synchronous_commit = off)"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-subscription-falls-behind{{ else }}troubleshooting.md (section: a subscription falls behind) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotInvalidated
        expr: >-
          max by (scope, member) (pgregent_finding{kind="slot_invalidated",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: slot_invalidated}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: WAL that a physical slot needs has been removed"
          remedy: "a member recovers by itself; otherwise drop the slot, and set its consumer up again"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#wal-fills-the-disk{{ else }}troubleshooting.md (section: wal fills the disk) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotCopyDropped
        expr: >-
          max by (scope, member) (pgregent_finding{kind="slot_copy_dropped",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: slot_copy_dropped}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby has no room for the WAL of a physical slot"
          remedy: "start the slot's member or consumer"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#wal-fills-the-disk{{ else }}troubleshooting.md (section: wal fills the disk) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotRetainsWal
        expr: >-
          max by (scope, member) (pgregent_finding{kind="slot_retains_wal",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: slot_retains_wal}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a slot retains much WAL"
          remedy: "start its consumer; drop the slot only if nobody needs it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#wal-fills-the-disk{{ else }}troubleshooting.md (section: wal fills the disk) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotMissing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="slot_missing",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentSlotMissing",kind="",alertstate="firing"}
        for: 10m
        labels: {severity: warning, kind: slot_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby has no usable copy of a logical slot"
          remedy: "make sure that the standby streams, and let the consumer catch up"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-lacks-a-logical-slot{{ else }}troubleshooting.md (section: a standby lacks a logical slot) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentConsumerGone
        expr: >-
          max by (scope, member) (pgregent_finding{kind="consumer_gone",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: consumer_gone}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a logical consumer has not reconnected since the agent disconnected it"
          remedy: "start the consumer again"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-logical-consumer-can-get-ahead{{ else }}troubleshooting.md (section: a logical consumer can get ahead) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotUnprotected
        expr: >-
          max by (scope, member) (pgregent_finding{kind="slot_unprotected",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentSlotUnprotected",kind="",alertstate="firing"}
        for: 10m
        labels: {severity: warning, kind: slot_unprotected}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a logical consumer can receive commits that no standby has"
          remedy: "compare the consumer's data after a failover"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-logical-consumer-can-get-ahead{{ else }}troubleshooting.md (section: a logical consumer can get ahead) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStorageMissing
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="storage_missing",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStorageMissing",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: storage_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a disk of the data directory is missing"
          remedy: "mount the disk that `pgregent disks` names"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-disk-is-missing{{ else }}troubleshooting.md (section: a disk is missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentChecksumFailure
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="checksum_failure",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentChecksumFailure",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: checksum_failure}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the server has read pages that failed their checksums"
          remedy: "check the disk, and that another member can read the table; only then `pgregent reinit` the member, after a switchover if it is the primary; pg_stat_reset() in the database clears the count"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-checksum-fails{{ else }}troubleshooting.md (section: a checksum fails) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStorageIncomplete
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="storage_incomplete",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStorageIncomplete",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: storage_incomplete}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the server has run without a disk, and may lack changes"
          remedy: "mount the disk, and switch over if the member is the primary; a standby is recloned"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-member-has-run-without-a-disk{{ else }}troubleshooting.md (section: a member has run without a disk) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDiskFillsUp
        expr: >-
          max by (scope, member) (pgregent_finding{kind="disk_space",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentDiskFillsUp",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: disk_space}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a disk is nearly full"
          remedy: "free some space, or grow the disk"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-disk-is-full{{ else }}troubleshooting.md (section: a disk is full) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoRoomForClone
        expr: >-
          max by (scope, member) (pgregent_finding{kind="no_room_for_clone",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: no_room_for_clone}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a clone would not fit next to a member's data"
          remedy: "grow the disk, or use `pgregent reinit --in-place` when it needs a repair"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/repair#repair-in-place{{ else }}repair.md (section: repair in place) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentTablespaceStalled
        expr: >-
          max by (scope, member) (pgregent_finding{kind="tablespace_stalled",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentTablespaceStalled",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: tablespace_stalled}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the disk of a tablespace does not complete writes"
          remedy: "repair the disk, or switch over if the member is the primary"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-tablespace-hangs{{ else }}troubleshooting.md (section: a tablespace hangs) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStorageSuspect
        expr: >-
          max by (scope, member) (pgregent_finding{kind="storage_suspect",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: storage_suspect}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the log suggests that the server has run without a tablespace's disk"
          remedy: "`pgregent reinit` the member, after a switchover if it is the primary; if you know that its data is complete, run `pgregent disks --trust` for it instead"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-member-has-run-without-a-disk{{ else }}troubleshooting.md (section: a member has run without a disk) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStaleTablespace
        expr: >-
          max by (scope, member) (pgregent_finding{kind="stale_tablespace",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: stale_tablespace}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: an old copy of a tablespace takes up space"
          remedy: "delete it, unless another server or a data directory that you have moved needs it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/disks#old-copies-of-a-tablespace{{ else }}disks.md (section: old copies of a tablespace) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentInvalidIndex
        expr: >-
          max by (scope, member) (pgregent_finding{kind="invalid_index",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: invalid_index}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: an index is invalid, and nobody is building it"
          remedy: "run `pgregent doctor` for the details; run REINDEX INDEX CONCURRENTLY for each, or drop it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#running-migrations{{ else }}operations.md (section: running migrations) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentWraparound
        expr: >-
          max by (scope, member) (pgregent_finding{kind="wraparound",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentWraparound",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: wraparound}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a transaction ID or multixact ID is close to wraparound"
          remedy: "end old transactions, also prepared ones, let slots catch up or drop those that nobody needs, then VACUUM that database"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#transaction-ids-run-out{{ else }}troubleshooting.md (section: transaction ids run out) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCertificateExpires
        expr: >-
          max by (scope, member) (pgregent_finding{kind="certificate_expiry",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentCertificateExpires",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: certificate_expiry}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a certificate or CA expires soon, or has expired"
          remedy: "renew it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/security#renew-certificates{{ else }}security.md (section: renew certificates) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCertificateNotLoaded
        expr: >-
          max by (scope, member) (pgregent_finding{kind="certificate_not_loaded",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: certificate_not_loaded}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: PostgreSQL has not loaded a changed certificate"
          remedy: "run `pgregent reload`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/security#renew-certificates{{ else }}security.md (section: renew certificates) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsUnreachable
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="dcs_unreachable",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentDcsUnreachable",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: dcs_unreachable}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: an agent cannot use the DCS"
          remedy: "start the DCS's servers, or repair the way to them; restart nothing else"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-dcs-is-unreachable{{ else }}troubleshooting.md (section: the dcs is unreachable) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsAlarm
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="dcs_alarm",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: dcs_alarm}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: etcd has raised an alarm, and rejects writes"
          remedy: "remove the cause, then run `etcdctl alarm disarm`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-dcs-refuses-writes{{ else }}troubleshooting.md (section: the dcs refuses writes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsQuota
        expr: >-
          max by (scope, member) (pgregent_finding{kind="dcs_quota",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: dcs_quota}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: etcd has nearly used up its quota"
          remedy: "compact and defragment etcd, or raise its quota"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-dcs-refuses-writes{{ else }}troubleshooting.md (section: the dcs refuses writes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsNotRedundant
        expr: >-
          max by (scope, member) (pgregent_finding{kind="dcs_not_redundant",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: dcs_not_redundant}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the DCS has fewer than three servers"
          remedy: "run three servers on three hosts"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/install#1-prepare{{ else }}install.md (section: 1 prepare) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsMajorityUnknown
        expr: >-
          max by (scope, member) (pgregent_finding{kind="dcs_majority_unknown",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: dcs_majority_unknown}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: it is unknown whether a failover could use the DCS after the loss of a host"
          remedy: "give each member the address of every server of the DCS"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-majority-of-the-dcs-is-unknown{{ else }}troubleshooting.md (section: the majority of the dcs is unknown) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentOldRelease
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="old_release",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: old_release}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: an agent or a guard is of an unsupported release"
          remedy: "upgrade such an agent, and restart the service of a member with such a guard"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#if-the-upgrade-is-refused{{ else }}operations.md (section: if the upgrade is refused) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentAgentVersionSkew
        expr: >-
          max by (scope, member) (pgregent_finding{kind="agent_version_skew",severity!="note"})
        for: 60m
        labels: {severity: warning, kind: agent_version_skew}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the agents' versions differ"
          remedy: "upgrade all agents"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#upgrade-pgregent{{ else }}operations.md (section: upgrade pgregent) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPostgresVersionSkew
        expr: >-
          max by (scope, member) (pgregent_finding{kind="postgres_version_skew",severity!="note"})
        for: 60m
        labels: {severity: warning, kind: postgres_version_skew}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: PostgreSQL's versions differ"
          remedy: "install the same version on all members, then run `pgregent upgrade --to`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#patch-postgresql{{ else }}operations.md (section: patch postgresql) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPostgresTooOld
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="postgres_too_old",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: postgres_too_old}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a member's PostgreSQL writes rows that the cluster's newer one cannot read"
          remedy: "install the current minor release there, then run `pgregent upgrade --to`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/upgrade#minor-releases-that-store-data-differently{{ else }}upgrade.md (section: minor releases that store data differently) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpgradeUnfinished
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upgrade_unfinished",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: upgrade_unfinished}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a major upgrade is not finished"
          remedy: "take a base backup, then run `pgregent upgrade --finish`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/upgrade#afterwards{{ else }}upgrade.md (section: afterwards) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPurgeDeletesData
        expr: >-
          max by (scope, member) (pgregent_finding{kind="purge_deletes_data",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: purge_deletes_data}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: purging the package of another version of PostgreSQL would delete the data"
          remedy: "keep that package until you have taken its configuration out of use"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/upgrade#before{{ else }}upgrade.md (section: before) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCommandDiffers
        expr: >-
          max by (scope, member) (pgregent_finding{kind="command_differs",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: command_differs}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a command differs between the members"
          remedy: "copy the setting to all members, then run `pgregent reload`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#keep-the-members-equal{{ else }}operations.md (section: keep the members equal) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSettingDiffers
        expr: >-
          max by (scope, member) (pgregent_finding{kind="setting_differs",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: setting_differs}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a parameter differs between the members"
          remedy: "run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#keep-the-members-equal{{ else }}operations.md (section: keep the members equal) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentAccessDiffers
        expr: >-
          max by (scope, member) (pgregent_finding{kind="access_differs",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: access_differs}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: pg_hba or pg_ident differs between the members"
          remedy: "run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#keep-the-members-equal{{ else }}operations.md (section: keep the members equal) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentProxyAccessMissing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="proxy_access_missing",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: proxy_access_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a member's proxies refuse clients that those of the other members admit"
          remedy: "run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#admit-an-application{{ else }}operations.md (section: admit an application) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentTuningDiffers
        expr: >-
          max by (scope, member) (pgregent_finding{kind="tuning_differs",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: tuning_differs}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the members are tuned differently"
          remedy: "unless that is intended, run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#keep-the-members-equal{{ else }}operations.md (section: keep the members equal) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentRestartPending
        expr: >-
          max by (scope, member) (pgregent_finding{kind="pending_restart",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentRestartPending",kind="",alertstate="firing"}
        for: 1440m
        labels: {severity: warning, kind: pending_restart}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: changed parameters need a restart"
          remedy: "run `pgregent restart --pending`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/commands#restart{{ else }}commands.md (section: restart) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentConfigInvalid
        expr: >-
          max by (scope, member) (pgregent_finding{kind="config_invalid",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: config_invalid}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: an agent would not start again"
          remedy: "run `pgregent config check` on this member's file"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#an-agent-does-not-start{{ else }}troubleshooting.md (section: an agent does not start) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUnsafeSetting
        expr: >-
          max by (scope, member) (pgregent_finding{kind="unsafe_setting",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: unsafe_setting}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a parameter has an unsafe value"
          remedy: "change it with `pgregent edit-config --pg`, or where else it is set"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#change-the-configuration{{ else }}operations.md (section: change the configuration) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDurabilityReduced
        expr: >-
          max by (scope, member) (pgregent_finding{kind="durability_reduced",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentDurabilityReduced",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: durability_reduced}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a setting allows acknowledged commits to be lost"
          remedy: "reset the role's or the database's synchronous_commit"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-setting-lets-commits-be-lost{{ else }}troubleshooting.md (section: a setting lets commits be lost) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDrillEnabled
        expr: >-
          max by (scope, member) (pgregent_finding{kind="drill_enabled",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: drill_enabled}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: pgregent drill may kill and freeze a member"
          remedy: "unless this is a staging cluster, remove pgregent.drill"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/install#drills{{ else }}install.md (section: drills) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpstreamAccessMissing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upstream_access_missing",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: upstream_access_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby cluster would reject logins that its upstream admits"
          remedy: "run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#keep-it-ready{{ else }}second-site.md (section: keep it ready) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpstreamSettingDiffers
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upstream_setting_differs",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: upstream_setting_differs}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby cluster lacks a setting of its upstream"
          remedy: "run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#keep-it-ready{{ else }}second-site.md (section: keep it ready) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpstreamSlotUnsafe
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upstream_slot_unsafe",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: upstream_slot_unsafe}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the upstream's slot for a standby cluster is missing, lost or without a limit"
          remedy: "run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#keep-it-ready{{ else }}second-site.md (section: keep it ready) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpstreamLag
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upstream_lag",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: upstream_lag}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby cluster may lack many commits of its upstream"
          remedy: "run `pgregent why` for the details; check the way to the upstream and to its archive"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#keep-it-ready{{ else }}second-site.md (section: keep it ready) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpstreamNotChecked
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upstream_not_checked",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: upstream_not_checked}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby cluster cannot read its upstream"
          remedy: "check that the upstream runs, and that its pg_hba admits the superuser from this cluster's hosts"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#keep-it-ready{{ else }}second-site.md (section: keep it ready) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpstreamDiffers
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upstream_differs",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: upstream_differs}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby cluster has other tuning than its upstream, or more access rules"
          remedy: "unless that is intended, follow the remedy that `pgregent doctor` prints"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#keep-it-ready{{ else }}second-site.md (section: keep it ready) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSettingNotApplied
        expr: >-
          max by (scope, member) (pgregent_finding{kind="setting_not_applied",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: setting_not_applied}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a configured setting is not in effect"
          remedy: "run `pgregent reload`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#change-the-configuration{{ else }}operations.md (section: change the configuration) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSettingOverridden
        expr: >-
          max by (scope, member) (pgregent_finding{kind="setting_overridden",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: setting_overridden}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a configured setting is overridden"
          remedy: "remove what overrides it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/configuration#postgresqls-parameters{{ else }}configuration.md (section: postgresqls parameters) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSettingUnsupported
        expr: >-
          max by (scope, member) (pgregent_finding{kind="setting_unsupported",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: setting_unsupported}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: Patroni's settings for one role have no effect"
          remedy: "make the keys without a suffix suit all roles, then remove those with one"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/from-patroni#settings-for-one-role{{ else }}from-patroni.md (section: settings for one role) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSettingLocal
        expr: >-
          max by (scope, member) (pgregent_finding{kind="setting_local",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: setting_local}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a member or a role has its own value"
          remedy: "unless that is intended, remove what overrides it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/configuration#postgresqls-parameters{{ else }}configuration.md (section: postgresqls parameters) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStartWouldFail
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="start_would_fail",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: start_would_fail}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: PostgreSQL would not start again"
          remedy: "correct this before PostgreSQL stops"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#probes{{ else }}monitoring.md (section: probes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentLoginFailed
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="login_failed",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: login_failed}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a role of the agent cannot log in"
          remedy: "correct the role, pg_hba or postgresql.authentication, while connections last"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#change-passwords{{ else }}operations.md (section: change passwords) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentGateBlocked
        expr: >-
          max by (scope, member) (pgregent_finding{kind="gate_blocked",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: gate_blocked}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a gate cannot reach a member"
          remedy: "open the member's ports for the gate's host; the gate's log has the cause"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/gate#admit-the-host{{ else }}gate.md (section: admit the host) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentGateLacksCa
        expr: >-
          max by (scope, member) (pgregent_finding{kind="gate_lacks_ca",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: gate_lacks_ca}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a gate lacks a CA that the members trust"
          remedy: "give the gate the new ca.crt before the next step of the CA's change"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/security#renew-certificates{{ else }}security.md (section: renew certificates) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentGateHasRival
        expr: >-
          max by (scope, member) (pgregent_finding{kind="gate_has_rival",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: gate_has_rival}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a gate hears more than one cluster that accepts writes"
          remedy: "run `pgregent demote-cluster` on one, or remove its agents from the gate"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/gate#a-second-site-or-new-hosts{{ else }}gate.md (section: a second site or new hosts) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPoolerBlocked
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="pooler_blocked",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: pooler_blocked}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a pooler does not serve clients"
          remedy: "run RESUME or ENABLE in PgBouncer's admin console, or start PgBouncer"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/pgbouncer#how-a-pause-ends{{ else }}pgbouncer.md (section: how a pause ends) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentRoleExpiry
        expr: >-
          max by (scope, member) (pgregent_finding{kind="role_expiry",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: role_expiry}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the password of a role of the agent expires soon, or has expired"
          remedy: "run `ALTER ROLE … VALID UNTIL` on the primary"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#change-passwords{{ else }}operations.md (section: change passwords) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentReadOnly
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="read_only",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: read_only}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: clients cannot write, or could not after a promotion"
          remedy: "unless that is intended, reset the parameter where it is set"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#writes-are-refused{{ else }}troubleshooting.md (section: writes are refused) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentLibraryMissing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="library_missing",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: library_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a library is missing or cannot be loaded"
          remedy: "install the same packages on all members"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#probes{{ else }}monitoring.md (section: probes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentLocaleMissing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="locale_missing",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentLocaleMissing",kind="",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: locale_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a host lacks the locale of a database"
          remedy: "install the same locales on all members"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-locale-is-missing{{ else }}troubleshooting.md (section: a locale is missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentProgramMissing
        expr: >-
          max by (scope, member) (pgregent_finding{kind="program_missing",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: program_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the program of a command is missing"
          remedy: "install it on this member, or correct the setting"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#probes{{ else }}monitoring.md (section: probes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSlotPluginRefused
        expr: >-
          max by (scope, member) (pgregent_finding{kind="slot_plugin_refused",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: slot_plugin_refused}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the output plugin of a logical slot is missing or forbidden"
          remedy: "install the plugin on all members, and list it in output_plugin_libraries"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#keep-the-slots-of-other-consumers{{ else }}operations.md (section: keep the slots of other consumers) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFileUnreadable
        expr: >-
          max by (scope, member) (pgregent_finding{kind="file_unreadable",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: file_unreadable}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: backups, clones and rewinds would fail on unreadable files"
          remedy: "move them elsewhere, or chown them to PostgreSQL's user"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#probes{{ else }}monitoring.md (section: probes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCollationMismatch
        expr: >-
          max by (scope, member) (pgregent_finding{kind="collation_mismatch",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: collation_mismatch}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the sort order may have changed, so indexes may be wrong"
          remedy: "use the same C and ICU libraries on all members; REINDEX, then run `ALTER DATABASE … REFRESH COLLATION VERSION` or `ALTER COLLATION … REFRESH VERSION`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/upgrade#collations{{ else }}upgrade.md (section: collations) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentIndexesMisordered
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="indexes_misordered",severity!="note"})
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: indexes_misordered}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the primary has another collation version than its indexes"
          remedy: "rebuild them, and record the new version"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/upgrade#collations{{ else }}upgrade.md (section: collations) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentInternalError
        expr: >-
          max by (scope, member) (pgregent_finding{kind="internal_error",severity!="note"})
        for: 5m
        labels: {severity: warning, kind: internal_error}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a check failed because of a bug in pgregent"
          remedy: "report this in pgregent's issue tracker, with the output of `pgregent --version`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#report-a-bug{{ else }}troubleshooting.md (section: report a bug) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoAgent
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="no_agent",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentNoAgent",kind="",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentNoPrimary",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: no_agent}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: no agent answers"
          remedy: "start the agents, or check the way to their REST ports"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#what-silence-means{{ else }}monitoring.md (section: what silence means) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStandbyDoesNotStream
        expr: >-
          max by (scope, member) (pgregent_finding{kind="not_streaming",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStandbyDoesNotStream",kind="",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentStandbyStuck",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: not_streaming}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a standby does not stream"
          remedy: "run `pgregent why` for the details; read the end of the standby's PostgreSQL log"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-standby-does-not-come-back{{ else }}troubleshooting.md (section: a standby does not come back) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentStandbyBehind
        expr: >-
          max by (scope, member) (pgregent_finding{kind="replay_lag",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStandbyBehind",kind="",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentReplayPaused"}
        for: 5m
        labels: {severity: warning, kind: replay_lag}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: replay lags"
          remedy: "end long queries on it, and check its disk and network"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#replication-lags{{ else }}troubleshooting.md (section: replication lags) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentArchiveBacklog
        expr: >-
          max by (scope, member) (pgregent_finding{kind="archive_backlog",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentArchiveFailing",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: archive_backlog}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: archiving does not keep up with the WAL"
          remedy: "repair archive_command, or make it faster"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#archiving-fails{{ else }}troubleshooting.md (section: archiving fails) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentBackupUntested
        expr: >-
          max by (scope, member) (pgregent_finding{kind="backup_untested",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentBackupTestOverdue",alertstate="firing"}
        for: 60m
        labels: {severity: warning, kind: backup_untested}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: no recent test has shown that a backup can be restored"
          remedy: "schedule a weekly backup test"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-backups-are-not-tested{{ else }}troubleshooting.md (section: the backups are not tested) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsLost
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="dcs_lost",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentDcsUnreachable",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: dcs_lost}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the DCS has lost the register"
          remedy: "start all agents, so that they write it back; do not restore a backup of the DCS"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-dcs-was-wiped{{ else }}troubleshooting.md (section: the dcs was wiped) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsServerDown
        expr: >-
          max by (scope, member) (pgregent_finding{kind="dcs_server_down",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentDcsUnreachable",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: dcs_server_down}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a server of the DCS does not serve"
          remedy: "start it, or check the way to it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-dcs-is-unreachable{{ else }}troubleshooting.md (section: the dcs is unreachable) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPostgresOutdated
        expr: >-
          max by (scope, member) (pgregent_finding{kind="postgres_outdated",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentPostgresVersionSkew",alertstate="firing"}
        for: 60m
        labels: {severity: warning, kind: postgres_outdated}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: another version of PostgreSQL is installed than is running"
          remedy: "run `pgregent upgrade --to BIN_DIR`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/operations#patch-postgresql{{ else }}operations.md (section: patch postgresql) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentMemberKept
        expr: >-
          max by (scope, member) (pgregent_finding{kind="member_kept",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentPostgresDown",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: member_kept}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a member is kept stopped for a rollback"
          remedy: "once you no longer need a rollback, run `pgregent upgrade --finish`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/upgrade#the-way-back{{ else }}upgrade.md (section: the way back) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentHbaInvalid
        expr: >-
          max by (scope, member) (pgregent_finding{kind="hba_invalid",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStartWouldFail",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: hba_invalid}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: pg_hba.conf is invalid"
          remedy: "correct the line, then run `pgregent reload`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/configuration#who-may-log-in{{ else }}configuration.md (section: who may log in) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentUpstreamSlotNotCopied
        expr: >-
          max by (scope, member) (pgregent_finding{kind="upstream_slot_not_copied",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentSlotMissing"}
        for: 5m
        labels: {severity: warning, kind: upstream_slot_not_copied}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a promotion would lose a logical slot of the upstream"
          remedy: "run the command that `pgregent doctor` prints for it"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/second-site#keep-it-ready{{ else }}second-site.md (section: keep it ready) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentTablespaceMissing
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="tablespace_missing",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStorageMissing",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: tablespace_missing}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the files of a tablespace are missing"
          remedy: "check that its disk is mounted; only if its data is lost, `pgregent reinit` the member"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-disk-is-missing{{ else }}troubleshooting.md (section: a disk is missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentReloadWouldFail
        expr: >-
          max by (scope, member) (pgregent_finding{kind="reload_would_fail",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStartWouldFail",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: reload_would_fail}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a reload of PostgreSQL's configuration would fail"
          remedy: "correct the line, then run `pgregent reload`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#probes{{ else }}monitoring.md (section: probes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDatabaseUnusable
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="database_unusable",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentLocaleMissing",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: database_unusable}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: new sessions fail in a database"
          remedy: "install what is missing, or correct the setting"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#probes{{ else }}monitoring.md (section: probes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentSiteCritical
        expr: >-
          max by (scope, member) (pgregent_finding{kind="site_critical",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentSiteUnprotected",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentDcsServerDown",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: site_critical}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the loss of one site would lose commits, or stop writes or the DCS"
          remedy: "spread the members and the DCS's servers over three sites"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/sites{{ else }}sites.md in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentArchiveWouldFail
        expr: >-
          max by (scope, member) (pgregent_finding{kind="archive_would_fail",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentArchiveFailing",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentRepositoryUnreadable"}
        for: 5m
        labels: {severity: warning, kind: archive_would_fail}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a member could not archive WAL as the primary"
          remedy: "run `pgregent doctor` for the details; correct the path or the access that the finding names"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-member-could-not-archive{{ else }}troubleshooting.md (section: a member could not archive) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentHostCritical
        expr: >-
          max by (scope, member) (pgregent_finding{kind="host_critical",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentDcsServerDown",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentDcsNotRedundant",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentPostgresDown",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: host_critical}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: the loss of one host would lose commits, or stop writes or the DCS"
          remedy: "run the members and at least three servers of the DCS on separate hosts, and start those that are down"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#forecasts{{ else }}monitoring.md (section: forecasts) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFileNotLoaded
        expr: >-
          max by (scope, member) (pgregent_finding{kind="file_not_loaded",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentStartWouldFail",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentHbaInvalid",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentReloadWouldFail",alertstate="firing"}
        for: 5m
        labels: {severity: warning, kind: file_not_loaded}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a changed file takes effect at the next reload or failover"
          remedy: "run `pgregent reload`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#probes{{ else }}monitoring.md (section: probes) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoCandidate
        expr: >-
          max by (scope, member, severity) (pgregent_finding{kind="no_candidate",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentNoSecondCopy",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentPaused"}
          unless on (scope) ALERTS{alertname="PgregentFailoverLag",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentCommitsWait",alertstate="firing"}
        for: 5m
        labels: {severity: "{{ $labels.severity }}", kind: no_candidate}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: no standby could take over"
          remedy: "resolve the other findings, or add a standby that may be promoted"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/safety#failures-that-block-a-failover{{ else }}safety.md (section: failures that block a failover) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNotChecked
        expr: >-
          max by (scope, member) (pgregent_finding{kind="not_checked",severity!="note"})
          unless on (scope) ALERTS{alertname="PgregentPostgresDown",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentAgentDown",alertstate="firing"}
          unless on (scope) ALERTS{alertname="PgregentAgentVersionSkew"}
          unless on (scope) ALERTS{alertname="PgregentRepositoryUnreadable",alertstate="firing"}
        for: 15m
        labels: {severity: warning, kind: not_checked}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a check could not run"
          remedy: "remove the cause, or check this manually"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#doctor{{ else }}monitoring.md (section: doctor) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFinding
        expr: >-
          max by (scope, member, kind) (pgregent_finding{severity!="note",kind!~"no_agent|no_primary|commits_blocked|replaced|no_candidate|paused|rehearsal|agent_unreachable|postgres_down|not_streaming|member_unfit|standby_stuck|work_failing|script_runs_long|slow_failover|host_critical|site_critical|site_unknown|site_unprotected|replication_limit|asynchronous|replay_lag|replay_paused|warmup_failing|cache_cold|failover_lag|catalog_locked|cpu_throttled|near_miss|timeout_advice|archive_gap|switch_unfinished|foreign_archive|foreign_timeline|archive_failing|archive_backlog|archive_discarded|no_archive|backup_damaged|backup_incomplete|backups_never_expire|pgbackrest_warning|backup_failing|backup_test_overdue|no_backup|backup_old|backup_test_failed|repository_unreadable|repository_not_shared|backup_untested|backup_unknown|slot_lost|subscription_gap|subscription_unprotected|subscription_disabled|subscription_lag|slot_invalidated|slot_copy_dropped|slot_retains_wal|slot_missing|consumer_gone|slot_unprotected|storage_missing|checksum_failure|storage_incomplete|disk_space|no_room_for_clone|tablespace_stalled|storage_suspect|stale_tablespace|invalid_index|wraparound|certificate_expiry|certificate_not_loaded|dcs_unreachable|dcs_lost|dcs_alarm|dcs_quota|dcs_server_down|dcs_not_redundant|dcs_majority_unknown|old_release|agent_version_skew|postgres_version_skew|postgres_too_old|postgres_outdated|member_kept|upgrade_unfinished|purge_deletes_data|command_differs|setting_differs|access_differs|proxy_access_missing|tuning_differs|pending_restart|config_invalid|hba_invalid|unsafe_setting|durability_reduced|drill_enabled|upstream_access_missing|upstream_setting_differs|upstream_slot_not_copied|upstream_slot_unsafe|upstream_lag|upstream_not_checked|upstream_differs|setting_not_applied|setting_overridden|setting_unsupported|setting_local|start_would_fail|tablespace_missing|reload_would_fail|file_not_loaded|login_failed|database_unusable|gate_blocked|gate_lacks_ca|gate_has_rival|pooler_blocked|role_expiry|read_only|library_missing|locale_missing|program_missing|archive_would_fail|slot_plugin_refused|file_unreadable|collation_mismatch|indexes_misordered|not_checked|internal_error|private"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: a newer agent reports {{ $labels.kind }}"
          remedy: "run `pgregent doctor`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#doctor{{ else }}monitoring.md (section: doctor) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFindingCritical
        expr: >-
          max by (scope, member, kind) (pgregent_finding{severity="critical",kind!~"no_agent|no_primary|commits_blocked|replaced|no_candidate|archive_gap|switch_unfinished|foreign_archive|foreign_timeline|backup_damaged|slot_lost|subscription_gap|subscription_lag|storage_missing|checksum_failure|storage_incomplete|dcs_unreachable|dcs_lost|dcs_alarm|old_release|postgres_too_old|start_would_fail|tablespace_missing|login_failed|database_unusable|pooler_blocked|read_only|indexes_misordered"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: {{ $labels.kind }} has become critical"
          remedy: "run `pgregent doctor`"
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#doctor{{ else }}monitoring.md (section: doctor) in the folder that `pgregent --help` names{{ end }}'
