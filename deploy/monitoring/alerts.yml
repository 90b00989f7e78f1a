# Prometheus alerts for pgregent clusters. `remedy` is the first step, and `runbook` the address of the
# manual's section at an agent that answers, if possible one of the same cluster. The label `kind` is
# the kind that `pgregent doctor` shows; pgregent_finding_ignored has those in pgregent.doctor.ignore.
#
# Each rule can read the results of those before it, so keep them in one group, and in this order.
groups:
  - name: pgregent
    rules:
      # A standby cluster has a standby leader instead. Its `scope` label must differ from that
      # of its upstream cluster.
      - record: pgregent:no_primary:since
        expr: |
          (pgregent:no_primary:since or group by (scope) (patroni_primary) * time() or vector(time()))
          and (sum by (scope) (patroni_primary + patroni_standby_leader) != 1 or absent(patroni_primary))

      # Members are scraped at different times, and a sample lasts until the next scrape. So this waits
      # for 15 s, and until each member has been scraped again, with or without success.
      - alert: PgregentNoPrimary
        expr: |
          (sum by (scope) (patroni_primary + patroni_standby_leader) != 1 or absent(patroni_primary))
          unless time() - pgregent:no_primary:since < 15
          unless pgregent:no_primary:since >= min by (scope) (
            group by (scope, job, instance) (last_over_time(pgregent_up[10m]))
            * on (job, instance) group_left () max by (job, instance) (timestamp(up{job="pgregent"}))
          )
        labels: {severity: critical, kind: no_primary}
        annotations:
          summary: "{{ $labels.scope }}: no primary accepts writes, or more than one member claims to be the primary"
          remedy: "Run `pgregent why`; start missing members."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#no-primary{{ else }}troubleshooting.md (section: no primary) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentCommitsWait
        expr: |
          max by (scope) (pgregent_commits_blocked) == 1
          unless on (scope) pgregent_finding_ignored{kind="commits_blocked"}
        for: 30s
        labels: {severity: critical, kind: commits_blocked}
        annotations:
          summary: "{{ $labels.scope }}: commits are blocked; pgregent why names the cause"
          remedy: "Start a standby; cancel no sessions."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#commits-hang{{ else }}troubleshooting.md (section: commits hang) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentNoSecondCopy
        expr: |
          pgregent_rule_members == 0 and patroni_primary == 1
          unless on (scope) pgregent_finding_ignored{kind="no_candidate"}
        for: 1m
        labels: {severity: critical, kind: no_candidate}
        annotations:
          summary: "{{ $labels.scope }}: the primary {{ $labels.name }} has no standby that can take over; only it has the latest commits"
          remedy: "Start or add a standby."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/messages#members-are-missing{{ else }}messages.md (section: members are missing) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentDcsUnreachable
        expr: |
          timestamp(patroni_dcs_last_seen) - patroni_dcs_last_seen > 60
          unless on (scope) pgregent_finding_ignored{kind="dcs_unreachable"}
        # An agent that has just started reports 0, and that sample lasts until the next scrape.
        for: 90s
        labels: {severity: critical, kind: dcs_unreachable}
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.scope }} cannot reach the DCS, or the DCS has lost its data"
          remedy: "Repair the DCS; restart nothing else."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#the-dcs-is-unreachable{{ else }}troubleshooting.md (section: the dcs is unreachable) in the folder that `pgregent --help` names{{ end }}'

      # If no cluster at all is scraped, PgregentNoPrimary fires. Silence this alert for a cluster that
      # you have removed: it ends after three days.
      - alert: PgregentNoAgent
        expr: |
          group by (scope) (last_over_time(pgregent_up[3d])) unless on (scope) pgregent_up
          and on () pgregent_up
        for: 1m
        labels: {severity: critical, kind: no_agent}
        annotations:
          summary: "{{ $labels.scope }}: Prometheus gets no metrics from any agent of this cluster"
          remedy: "Check the hosts, and Prometheus' targets."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#what-silence-means{{ else }}monitoring.md (section: what silence means) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentAgentDown
        expr: up{job="pgregent"} == 0 or pgregent_up == 0
        for: 1m
        labels: {severity: warning, kind: agent_unreachable}
        annotations:
          summary: "{{ $labels.instance }}: the agent is down or not responding"
          remedy: "Check the host. If it is lost, replace it; otherwise read the agent's log."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-host-or-its-agent-is-down{{ else }}troubleshooting.md (section: a host or its agent is down) in the folder that `pgregent --help` names{{ end }}'

      # A target that is down raises PgregentAgentDown instead.
      - alert: PgregentMemberNotScraped
        expr: |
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

      - alert: PgregentGateBroken
        expr: |
          up{job="pgregent-gate"} == 0 or pgregent_gate_agents == 0
          or pgregent_gate_problem{kind="no_news"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the gate is down, or has no news and could not follow a failover"
          remedy: "Read the gate's log."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/gate#when-something-is-wrong{{ else }}gate.md (section: when something is wrong) in the folder that `pgregent --help` names{{ end }}'

      # Needs node_exporter. Adapt `mountpoint` to the file systems of your data directories.
      - alert: PgregentDiskFillsUp
        expr: |
          node_filesystem_avail_bytes{mountpoint=~"/|/var/lib/postgresql.*"}
          / node_filesystem_size_bytes < 0.2
        for: 5m
        labels: {severity: warning, kind: disk_space}
        annotations:
          summary: "{{ $labels.instance }}: only {{ $value | humanizePercentage }} of {{ $labels.mountpoint }} is free"
          remedy: "Free space, but never delete from `pg_wal`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#a-disk-is-full{{ else }}troubleshooting.md (section: a disk is full) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentFailoverDamped
        expr: max by (scope) (pgregent_failover_damped) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the primary's link keeps failing, so a dead host would be replaced late"
          remedy: "Repair the primary's network link."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#failovers-are-damped{{ else }}troubleshooting.md (section: failovers are damped) in the folder that `pgregent --help` names{{ end }}'

      - alert: PgregentPrimaryChanged
        expr: max by (scope) (changes(pgregent_term[15m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: the primary has changed, or the same member was promoted again"
          remedy: "Read the cause in `pgregent history`."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/troubleshooting#an-unexpected-failover{{ else }}troubleshooting.md (section: an unexpected failover) in the folder that `pgregent --help` names{{ end }}'

      # The remaining rules raise PgregentFinding for all other faults. One `for` cannot serve them all, so
      # pgregent:fault:wait has a series for each fault, whose value is the seconds that it must last.
      #
      # These are the findings of the agents' regular checks. A critical one also counts as a warning,
      # so that a warning which becomes critical stays raised until the critical alert follows.
      - record: pgregent:fault:wait
        labels: {source: checks}
        expr: |
          (
            label_replace(max by (scope, member, kind) (pgregent_finding{severity!="note"}), "severity", "warning", "", "")
            or max by (scope, member, kind, severity) (pgregent_finding{severity="critical"})
          )
          * on (scope, kind) group_left () (
            max by (scope, kind) (pgregent_finding_wait_seconds)
            or max by (scope, kind) (
              # Agents of release 0.7 do not export these times.
              pgregent_finding{kind="replaced"} * 60
              or pgregent_finding{kind=~"backup_old|replay_paused|slot_missing|slot_unprotected"} * 600
              or pgregent_finding{kind=~"backup_failing|not_checked|repository_not_shared|repository_unreadable"} * 900
              or pgregent_finding{kind="warmup_failing"} * 1800
              or pgregent_finding{kind=~"paused|rehearsal|no_backup|backup_untested|backup_unknown"} * 3600
              or pgregent_finding{kind=~"agent_version_skew|postgres_version_skew|postgres_outdated"} * 3600
              or pgregent_finding{kind="pending_restart"} * 86400
              or pgregent_finding * 300
            )
          )

      # These faults have a gauge too. It is quicker than the checks, and works if they have stopped.
      - record: pgregent:fault:wait
        labels: {source: gauge}
        expr: |
          label_replace(label_replace(label_replace(label_replace(
            label_replace({__name__=~"pgregent_(archive_gap|checksum_failure|slot_lost)"} == 1, "kind", "$1", "__name__", "pgregent_(.+)") * 0
            or label_replace({__name__=~"pgregent_(storage_missing|storage_incomplete|tablespace_stalled|member_unfit|work_failing)"} == 1, "kind", "$1", "__name__", "pgregent_(.+)") * 60
            or label_replace({__name__=~"pgregent_(standby_stuck|failover_lag|durability_reduced|site_unprotected)"} == 1, "kind", "$1", "__name__", "pgregent_(.+)") * 60
            or label_replace({__name__=~"pgregent_(catalog_locked|cpu_throttled|locale_missing|wraparound)"} == 1, "kind", "$1", "__name__", "pgregent_(.+)") * 60
            or label_replace({__name__=~"pgregent_(archive_failing|site_unknown)"} == 1, "kind", "$1", "__name__", "pgregent_(.+)") * 300
            or label_replace({__name__=~"pgregent_(slot_missing|slot_unprotected)"} == 1, "kind", "$1", "__name__", "pgregent_(.+)") * 600
            or label_replace(pgregent_repository_unreadable == 1, "kind", "repository_unreadable", "", "") * 900
            or label_replace(patroni_replica == 1 and patroni_postgres_streaming == 0, "kind", "not_streaming", "", "") * 120
            or label_replace(patroni_xlog_paused == 1, "kind", "replay_paused", "", "") * 600
            or label_replace(patroni_pending_restart == 1, "kind", "pending_restart", "", "") * 86400
            or label_replace(max by (scope) (patroni_is_paused) == 1, "kind", "paused", "", "") * 3600
            or label_replace(max by (scope) (pgregent_backup_test_failed) == 1, "kind", "backup_test_failed", "", "") * 60
            or label_replace(patroni_postgres_running == 0, "kind", "postgres_down", "", "") + 300
            or label_replace(
              max by (scope) (pgregent_last_backup_timestamp_seconds) == 0
              unless on (scope) pgregent:fault:since{kind=~"archive_gap|backup_damaged"},
              "kind", "no_backup", "", "") + 3600
            # Eight days allow for weekly backups. Lower the limit if yours are daily.
            or label_replace(
              time() - max by (scope) (pgregent_last_backup_timestamp_seconds != 0) > 691200,
              "kind", "backup_old", "", "") * 0 + 600
            or label_replace(
              max by (scope) (patroni_xlog_location) - on (scope) group_right () (patroni_xlog_replayed_location > 0) > 1e8,
              "kind", "replay_lag", "", "") * 0 + 300
            or label_replace(
              min by (scope, name) (pgregent_certificate_expiry_timestamp_seconds) - time() < 30 * 86400,
              "kind", "certificate_expiry", "", "") * 0,
          "member", "$1", "name", "(.*)"),
          "severity", "warning", "", ""),
          "severity", "critical", "kind", "archive_gap|checksum_failure|slot_lost|storage_missing|storage_incomplete"),
          "severity", "info", "kind", "slot_unprotected|pending_restart")
          unless on (scope, kind) pgregent_finding_ignored

      # The faults that have lasted long enough, including those with an alert of their own.
      - record: pgregent:fault:raised
        expr: |
          group by (scope, member, kind, severity, source) (
            time() - pgregent:fault:since >= pgregent:fault:wait
            or pgregent:fault:wait == 0
            or label_replace(
              ALERTS{alertname=~"Pgregent.+", alertname!="PgregentFinding", alertstate="firing", kind!=""},
              "source", "gauge", "", "")
          )

      # One cause raises one alert: these findings are silent while their usual cause is raised. A cause
      # that is only waiting does not count, because it may come and go without ever being raised.
      - record: pgregent:fault:explained
        expr: |
          pgregent:fault:wait{source="checks"} and (
            pgregent:fault:wait{severity="warning"} and on (scope, kind) pgregent:fault:raised{source="gauge"}
            or pgregent:fault:wait and on (scope, kind) pgregent:fault:raised{source="gauge", severity="critical"}
            or pgregent:fault:wait{kind="no_agent"} and on (scope) pgregent:fault:raised{kind="no_primary"}
            or pgregent:fault:wait{kind="no_candidate"} and on (scope) pgregent:fault:raised{kind=~"failover_lag|commits_blocked"}
            or pgregent:fault:wait{kind="not_streaming"} and on (scope) pgregent:fault:raised{kind="standby_stuck"}
            or pgregent:fault:wait{kind="host_critical"} and on (scope) pgregent:fault:raised{kind=~"dcs_server_down|dcs_not_redundant|postgres_down"}
            or pgregent:fault:wait{kind="site_critical"} and on (scope) pgregent:fault:raised{kind=~"dcs_server_down|site_unprotected"}
            or pgregent:fault:wait{kind=~"archive_backlog|archive_would_fail"} and on (scope) pgregent:fault:raised{kind="archive_failing"}
            or pgregent:fault:wait{kind="backup_untested"} and on (scope) pgregent:fault:raised{kind="backup_test_overdue"}
            or pgregent:fault:wait{kind=~"dcs_lost|dcs_server_down"} and on (scope) pgregent:fault:raised{kind="dcs_unreachable"}
            or pgregent:fault:wait{kind="postgres_outdated"} and on (scope) pgregent:fault:raised{kind="postgres_version_skew"}
            or pgregent:fault:wait{kind="member_kept"} and on (scope) pgregent:fault:raised{kind="postgres_down"}
            or pgregent:fault:wait{kind="tablespace_missing"} and on (scope) pgregent:fault:raised{kind="storage_missing"}
            or pgregent:fault:wait{kind="database_unusable"} and on (scope) pgregent:fault:raised{kind="locale_missing"}
            # Agents of release 0.7 report hba_invalid, reload_would_fail and file_not_loaded.
            or pgregent:fault:wait{kind=~"invalid_line|hba_invalid|reload_would_fail"} and on (scope) pgregent:fault:raised{kind="start_would_fail"}
            or pgregent:fault:wait{kind=~"reload_needed|file_not_loaded"}
              and on (scope, member) pgregent:fault:raised{kind=~"start_would_fail|invalid_line|hba_invalid|reload_would_fail"}
            or pgregent:fault:wait{kind="not_checked"} and on (scope) pgregent:fault:raised{kind=~"postgres_down|agent_unreachable|repository_unreadable"}
            # A cause that waits longer than its effect, such as a pause, grants the effect that time too.
            or pgregent:fault:wait{kind="no_candidate"} and on (scope) pgregent:fault:wait{kind="paused"}
            or pgregent:fault:wait{kind="replay_lag"} and on (scope) pgregent:fault:wait{kind="replay_paused"}
            or pgregent:fault:wait{kind="archive_would_fail"} and on (scope) pgregent:fault:wait{kind="repository_unreadable"}
            or pgregent:fault:wait{kind="upstream_slot_not_copied"} and on (scope) pgregent:fault:wait{kind="slot_missing"}
            or pgregent:fault:wait{kind="not_checked"} and on (scope) pgregent:fault:wait{kind="agent_version_skew"}
            # The alert about a target that is down has no scope, unless the target's earlier samples tell.
            or pgregent:fault:wait{kind="agent_unreachable"} and on (scope) (
              last_over_time(pgregent_up[1d]) and on (job, instance) up{job="pgregent"} == 0)
          )

      # When each fault began. It keeps its earlier value for as long as the fault lasts.
      - record: pgregent:fault:since
        expr: |
          (pgregent:fault:since or pgregent:fault:wait * 0 + time())
          and (pgregent:fault:wait unless pgregent:fault:explained)

      - alert: PgregentFinding
        expr: |
          max without (source) (
            time() - pgregent:fault:since >= pgregent:fault:wait
            unless (
              pgregent:fault:since{severity="warning"}
              and ignoring (severity) time() - pgregent:fault:since{severity="critical"} >= pgregent:fault:wait
            )
          )
        annotations:
          summary: '{{ $labels.scope }}{{ with $labels.member }}, {{ . }}{{ end }}: {{ with printf "pgregent_finding_info{scope=%q,kind=%q}" $labels.scope $labels.kind | query }}{{ (first .).Labels.summary }}{{ else }}{{ $labels.kind }}{{ end }}'
          remedy: '{{ with printf "pgregent_finding_info{scope=%q,kind=%q}" $labels.scope $labels.kind | query }}{{ (first .).Labels.remedy }}{{ else }}run `pgregent doctor`{{ end }}'
          runbook: '{{ with printf "pgregent_finding_info{scope=%q,kind=%q}" $labels.scope $labels.kind | query }}{{ (first .).Labels.runbook }}{{ else }}{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#doctor{{ else }}monitoring.md (section: doctor) in the folder that `pgregent --help` names{{ end }}{{ end }}'

      # PgregentFinding is silent if the recording rules fail, or their results cannot be read back.
      - alert: PgregentRulesBroken
        expr: |
          group by (scope) (pgregent_finding{severity!="note"})
          unless on (scope) (pgregent:fault:since or pgregent:fault:explained)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: there are findings, but the recording rules that raise their alerts give no result"
          remedy: "Run `pgregent doctor`, and read the errors of the recording rules in Prometheus."
          runbook: '{{ with printf "pgregent_manual_info{scope=%q} or pgregent_manual_info" $labels.scope | query }}{{ (first .).Labels.url }}/monitoring#how-findings-raise-alerts{{ else }}monitoring.md (section: how findings raise alerts) in the folder that `pgregent --help` names{{ end }}'
