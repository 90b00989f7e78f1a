"""The one definition of each kind of finding. Users' programs and alerts read the kinds.

`pgregent doctor`, the web page, the metrics and `pgregent.doctor.ignore` use this table. The
alerts take its texts and times from the metrics, so a new kind needs no rule.
`python -m tests.tools.docs.finding_tables` generates the manual's table from it.
"""

from dataclasses import dataclass

from pgregent.core.types import problem_kinds as kinds

OK = "ok"
NOTE = "note"
UNKNOWN = "unknown"
WARNING = "warning"
CRITICAL = "critical"
SEVERITIES = (CRITICAL, WARNING, UNKNOWN, NOTE)
"""The severities of findings, the worst first, as monitoring plugins rank them. A note needs no
action, and raises no alert."""
INTERNAL_ERROR = "internal_error"
"""The kind of finding that reports a programming error in pgregent. It cannot be ignored."""
PRIVATE = "private"
"""What the metrics show instead of a private kind."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """One kind of finding. A check may choose another `severity` or `remedy` for one finding."""

    severity: str
    summary: str
    """What is wrong, for the alert. The metrics show it and the remedy to anyone."""
    remedy: str
    """The first step in words, and then "; see" with a reference to the manual. `why` and `doctor`
    print it below the finding, so it must not send their reader back to them."""
    details_from: str = ""
    """The command that the alert's reader needs first: an alert lacks the finding's text."""
    detail: str = ""
    """What the manual's table adds to the name, such as a threshold."""
    private: bool = False
    """Whether the finding would help an attacker, so that only callers with the agents' key learn
    its kind and its member."""
    quotes_errors: bool = False
    """Whether a finding's text may contain an address or a secret, so that the web page shows the
    summary instead. That goes for all findings of the probes anyway."""
    has_gauge: bool = False
    """Whether a `Problem` of this kind also has the gauge pgregent_KIND, as in earlier releases."""
    minutes: int = 5
    """How long the finding must last before its alert fires. That must exceed what a switchover or
    a restart causes, plus two intervals of the checks."""


BY_SUBJECT = {
    "redundancy": {
        "no_agent": Kind(
            severity=CRITICAL,
            summary="no agent answers",
            remedy="start the agents, or check the way to their REST ports; "
            "see docs/troubleshooting.md#a-host-or-its-agent-is-down",
        ),
        "no_primary": Kind(
            severity=CRITICAL,
            summary="no primary accepts writes",
            details_from="why",
            remedy="start the members that are down; see docs/troubleshooting.md#no-primary",
        ),
        "commits_blocked": Kind(
            severity=CRITICAL,
            summary="commits are blocked",
            remedy="bring a standby back; see docs/troubleshooting.md#commits-hang",
        ),
        kinds.REPLACED: Kind(
            severity=CRITICAL,
            summary="a promoted standby cluster has replaced this cluster",
            details_from="why",
            remedy="demote this cluster with the command that the finding names; until then, it "
            "is closed to writers, and archives no WAL; see docs/second-site.md#come-back",
            minutes=1,
        ),
        "no_candidate": Kind(
            severity=CRITICAL,
            summary="no standby could take over",
            remedy="resolve the other findings, or add a standby that may be promoted; "
            "see docs/safety.md#failures-that-block-a-failover",
        ),
        "paused": Kind(
            severity=WARNING,
            summary="automatic failover is paused",
            remedy="run `pgregent resume`; see docs/operations.md#pause-automatic-failover",
            minutes=60,
        ),
        kinds.REHEARSING: Kind(
            severity=WARNING,
            summary="a rehearsal has not ended, so the upstream cluster has no second site",
            remedy="end it with `pgregent demote-cluster`; to keep this cluster instead, run "
            "`pgregent promote-cluster --replace`; see docs/second-site.md#rehearse",
            minutes=60,
        ),
        "agent_unreachable": Kind(
            severity=WARNING,
            summary="an agent does not answer the other agents",
            remedy="check its host, start the agent, and check its REST port; if the host is "
            "lost, replace it; see docs/troubleshooting.md#a-host-or-its-agent-is-down",
        ),
        "postgres_down": Kind(
            severity=WARNING,
            summary="PostgreSQL is not running",
            details_from="why",
            remedy="remove the cause that the finding names, and check the member's disks; "
            "see docs/troubleshooting.md#a-standby-does-not-come-back",
        ),
        "not_streaming": Kind(
            severity=WARNING,
            summary="a standby does not stream",
            details_from="why",
            remedy="read the end of the standby's PostgreSQL log; "
            "see docs/troubleshooting.md#a-standby-does-not-come-back",
        ),
        kinds.MEMBER_UNFIT: Kind(
            severity=WARNING,
            summary="a disk, watchdog or file problem would prevent promotion",
            details_from="why",
            remedy="repair the fault that the finding names; "
            "see docs/troubleshooting.md#a-member-is-unfit",
            has_gauge=True,
        ),
        kinds.STANDBY_STUCK: Kind(
            severity=WARNING,
            summary="a standby has stopped receiving WAL",
            details_from="why",
            remedy="fix the cause that the finding names, and read the standby's PostgreSQL log; "
            "see docs/troubleshooting.md#a-standby-gets-no-wal",
            has_gauge=True,
        ),
        kinds.WORK_FAILING: Kind(
            severity=WARNING,
            summary="a clone, a start or other work of the agent keeps failing",
            details_from="why",
            remedy="fix the cause that the finding names, then run `pgregent reload`; "
            "see docs/troubleshooting.md#work-keeps-failing",
            has_gauge=True,
        ),
        kinds.SCRIPT_RUNS_LONG: Kind(
            severity=WARNING,
            summary="a script that restores a backup is still running",
            remedy="wait if it makes progress; otherwise end it, and the agent tries again; "
            "see docs/configuration.md#scripts",
            detail="over 1 h",
        ),
        "slow_failover": Kind(
            severity=WARNING,
            summary="a failover would be slow, because the short lease is not in force",
            remedy="check the round trips to the standbys, and whether a member's file turns the "
            "short lease off; see docs/design.md#the-short-lease",
        ),
        "host_critical": Kind(
            severity=WARNING,
            summary="the loss of one host would lose commits, or stop writes or the DCS",
            remedy="run the members and at least three servers of the DCS on separate hosts, and "
            "start those that are down; see docs/monitoring.md#forecasts",
        ),
        "site_critical": Kind(
            severity=WARNING,
            summary="the loss of one site would lose commits, or stop writes or the DCS",
            remedy="spread the members and the DCS's servers over three sites; see docs/sites.md",
        ),
        kinds.SITE_UNKNOWN: Kind(
            severity=WARNING,
            summary="synchronous_cross_site is set, and a member has no valid site",
            remedy="give every member a site in its file; see docs/sites.md#set-it-up",
            has_gauge=True,
        ),
        kinds.SITE_UNPROTECTED: Kind(
            severity=WARNING,
            summary="commits that should be in two sites may be only in one",
            remedy="start a standby in another site than the primary's; "
            "see docs/sites.md#while-a-site-is-missing",
            has_gauge=True,
        ),
        "replication_limit": Kind(
            severity=WARNING,
            summary="max_wal_senders or max_replication_slots is too low",
            remedy="raise it with `pgregent edit-config --pg`, then run `pgregent restart "
            "--pending`; see docs/operations.md#change-the-configuration",
        ),
        "asynchronous": Kind(
            severity=NOTE,
            summary="a failover can lose commits",
            remedy="to lose none, run `pgregent edit-config --set synchronous_mode=quorum`; "
            "see docs/safety.md#asynchronous-replication",
        ),
    },
    "delays": {
        "replay_lag": Kind(
            severity=WARNING,
            summary="replay lags",
            remedy="end long queries on it, and check its disk and network; "
            "see docs/troubleshooting.md#replication-lags",
            detail="over 100 MB",
        ),
        "replay_paused": Kind(
            severity=WARNING,
            summary="replay is paused",
            remedy="run `SELECT pg_wal_replay_resume()` on this standby; "
            "see docs/troubleshooting.md#replication-lags",
            minutes=10,
        ),
        "warmup_failing": Kind(
            severity=WARNING,
            summary="a cache cannot be warmed",
            details_from="doctor",
            remedy="remove the cause that the finding names; see docs/warmup.md",
            quotes_errors=True,
            minutes=30,
        ),
        "cache_cold": Kind(
            severity=NOTE,
            summary="a new primary would be slow at first",
            details_from="doctor",
            remedy="remove the cause that the finding names; see docs/warmup.md",
        ),
        kinds.FAILOVER_LAG: Kind(
            severity=WARNING,
            summary="all standbys lag by more than maximum_lag_on_failover",
            remedy="reduce the lag, or raise maximum_lag_on_failover; "
            "see docs/troubleshooting.md#lag-prevents-a-failover",
            has_gauge=True,
        ),
        kinds.CATALOG_LOCKED: Kind(
            severity=WARNING,
            summary="new sessions wait for a lock on a system catalog",
            remedy="wait for the session that holds the lock, or end it; "
            "see docs/troubleshooting.md#a-system-catalog-is-locked",
            has_gauge=True,
        ),
        kinds.CPU_THROTTLED: Kind(
            severity=WARNING,
            summary="PostgreSQL has used up the CPU quota of its control group",
            remedy="remove the CPU limit, or reduce the active sessions with a pooler; "
            "see docs/troubleshooting.md#a-cpu-limit-is-used-up",
            has_gauge=True,
        ),
    },
    "[stalls](timeout.md#choose-it-from-evidence)": {
        "near_miss": Kind(
            severity=WARNING,
            summary="a member was silent for almost as long as the failover timeout, or longer",
            remedy="look for the cause on its host and network, or raise failover_timeout; see "
            "docs/timeout.md#choose-it-from-evidence",
            detail="for an hour, then a note for a day",
        ),
        "timeout_advice": Kind(
            severity=NOTE,
            summary="the recorded stalls suggest another failover timeout",
            details_from="doctor",
            remedy="compare the recorded stalls with failover_timeout; "
            "see docs/timeout.md#choose-it-from-evidence",
        ),
    },
    "archive": {
        kinds.ARCHIVE_GAP: Kind(
            severity=CRITICAL,
            summary="the archive may lack WAL that a restore needs",
            remedy="take a base backup, and then run `pgregent clear-reports archive_gap`; "
            "see docs/troubleshooting.md#the-archive-has-a-gap",
            has_gauge=True,
        ),
        kinds.SWITCH_UNFINISHED: Kind(
            severity=CRITICAL,
            summary="a switch between two sites has not finished, so both may be read-only",
            remedy="on the site that was to take over, run `pgregent switch-cluster` to finish "
            "it, or `pgregent switch-cluster --cancel` to stay with the first site; "
            "see docs/second-site.md#if-the-switch-is-interrupted",
        ),
        kinds.FOREIGN_ARCHIVE: Kind(
            severity=CRITICAL,
            summary="the archive belongs to another cluster, or may do so",
            remedy="if another cluster has replaced this one, demote or stop this one; if this "
            "cluster is the archive's owner or replaces it permanently, run `pgregent "
            "claim-archive`; if it is a copy, give it its own archive, or none: `pgregent "
            "edit-config --pg archive_mode=off --pg archive_command=null`; "
            "see docs/backup.md#whose-archive-it-is",
        ),
        "foreign_timeline": Kind(
            severity=CRITICAL,
            summary="another cluster has written to the archive",
            remedy="remove nothing until you know which of the two is production; if the other "
            "one is, demote or stop this cluster; otherwise give the copy an archive of its own; "
            "see docs/troubleshooting.md#a-copy-has-written-to-the-archive",
        ),
        kinds.ARCHIVE_FAILING: Kind(
            severity=WARNING,
            summary="WAL is waiting to be archived, and archiving fails",
            remedy="read the output of archive_command in PostgreSQL's log, and repair the "
            "command or its destination; see docs/troubleshooting.md#archiving-fails",
            has_gauge=True,
        ),
        "archive_backlog": Kind(
            severity=WARNING,
            summary="archiving does not keep up with the WAL",
            remedy="repair archive_command, or make it faster; "
            "see docs/troubleshooting.md#archiving-fails",
            detail="over 5 min",
        ),
        "archive_discarded": Kind(
            severity=WARNING,
            summary="WAL is discarded instead of archived, or would be after a failover",
            remedy="set a real archive_command, then take a base backup; "
            "see docs/troubleshooting.md#the-archive-has-a-gap",
        ),
        "no_archive": Kind(
            severity=NOTE,
            summary="WAL is not archived",
            remedy="set up pgBackRest, or another WAL archive; see docs/backup.md",
        ),
    },
    "[backups](#backups)": {
        "backup_damaged": Kind(
            severity=CRITICAL,
            summary="a backup has damaged pages",
            remedy="find the damaged files with `pgbackrest info --set=LABEL`, and repair the "
            "primary; see docs/troubleshooting.md#a-backup-has-damaged-pages",
        ),
        "backup_incomplete": Kind(
            severity=WARNING,
            summary="files of a backup are missing",
            remedy="stop whatever deletes files in the repository, and remove the backup with "
            "`pgbackrest expire --set=LABEL`; see docs/backup.md#usable-backups",
        ),
        "backups_never_expire": Kind(
            severity=WARNING,
            summary="no retention applies to the agent's backups",
            remedy="set repo1-retention-full in pgBackRest's file on each database host, also if "
            "a repository host has it, and run `pgregent backup run`; "
            "see docs/backup.md#schedule-and-options",
        ),
        "pgbackrest_warning": Kind(
            severity=WARNING,
            summary="pgBackRest warns about its configuration",
            quotes_errors=True,
            remedy="correct the line of pgBackRest's file, or the variable, that it names; "
            "see docs/backup.md#schedule-and-options",
        ),
        "backup_failing": Kind(
            severity=WARNING,
            summary="scheduled backups fail",
            quotes_errors=True,
            remedy="`pgregent backup run` shows the cause; correct it; "
            "see docs/backup.md#list-take-and-test-backups",
            minutes=15,
        ),
        "backup_test_overdue": Kind(
            severity=WARNING,
            summary="a scheduled backup test is overdue",
            remedy="`pgregent backup test` shows the cause; correct it; "
            "see docs/backup.md#list-take-and-test-backups",
        ),
        "no_backup": Kind(
            severity=WARNING,
            summary="a usable backup is missing",
            remedy="run `pgregent backup run`; see docs/backup.md#list-take-and-test-backups",
            minutes=60,
        ),
        "backup_old": Kind(
            severity=WARNING,
            summary="the last backup is too old",
            remedy="run `pgregent backup run`, and check the schedule; "
            "see docs/backup.md#schedule-and-options",
            detail="over 8 days",
            minutes=10,
        ),
        "backup_test_failed": Kind(
            severity=WARNING,
            summary="the last backup test failed",
            remedy="`pgregent backup list` shows the cause; correct it, and test again; "
            "see docs/backup.md#list-take-and-test-backups",
        ),
        "repository_unreadable": Kind(
            severity=WARNING,
            summary="a backup repository cannot be read",
            quotes_errors=True,
            remedy="run `pgbackrest info` on this member's host; see docs/backup.md#pgbackrest",
            minutes=15,
        ),
        "repository_not_shared": Kind(
            severity=WARNING,
            summary="the members do not see the same backup repository",
            remedy="mount the same storage on all hosts, or use an object store; "
            "see docs/backup.md#pgbackrest",
            minutes=15,
        ),
        "backup_untested": Kind(
            severity=WARNING,
            summary="no recent test has shown that a backup can be restored",
            remedy="schedule a weekly backup test; "
            "see docs/troubleshooting.md#the-backups-are-not-tested",
            detail="never, or over 35 days ago",
            minutes=60,
        ),
        "backup_unknown": Kind(
            severity=WARNING,
            summary="archive_command is no plain call of pgBackRest, so no backup is checked",
            remedy="call pgBackRest directly, or monitor your backup tool yourself and list "
            "backup_unknown in pgregent.doctor.ignore; "
            "see docs/troubleshooting.md#the-backups-are-unknown",
            minutes=60,
        ),
    },
    "slots": {
        kinds.SLOT_LOST: Kind(
            severity=CRITICAL,
            summary="a logical consumer missed changes, or received discarded ones",
            remedy="copy the consumer's data again, and then run `pgregent clear-reports "
            "slot_lost`; "
            "see docs/troubleshooting.md#a-logical-slot-was-lost",
            has_gauge=True,
        ),
        kinds.SUBSCRIPTION_GAP: Kind(
            severity=CRITICAL,
            summary="a subscription may have missed rows in a failover",
            remedy="compare the subscribed tables with the publisher's, and copy them again if "
            "they differ; then run `pgregent clear-reports subscription_gap`; "
            "see docs/troubleshooting.md#a-subscription-may-lack-rows",
        ),
        kinds.SUBSCRIPTION_UNPROTECTED: Kind(
            severity=WARNING,
            summary="a failover can lose rows of a subscription, such as one of pglogical",
            remedy="replace it with CREATE SUBSCRIPTION, or make its worker wait for a standby; "
            "see docs/operations.md#subscribe-with-pglogical",
        ),
        kinds.SUBSCRIPTION_DISABLED: Kind(
            severity=WARNING,
            summary="a cluster that was created from a backup does not run its subscriptions",
            remedy="leave them disabled in a copy; if the original is gone, copy the subscribed "
            "tables again, and enable them; then run `pgregent clear-reports "
            "subscription_disabled`; see docs/backup.md#subscriptions-in-restored-data",
        ),
        kinds.SUBSCRIPTION_LAG: Kind(
            severity=CRITICAL,
            summary="a subscription's lag keeps growing, which fills its publisher's disk",
            remedy="if its commits wait for a standby, and a failover may lose its rows, list it "
            "in `asynchronous_subscriptions`, and then run ALTER SUBSCRIPTION … SET "
            "(synchronous_commit = off); see docs/troubleshooting.md#a-subscription-falls-behind",
            detail="for 15 minutes",
        ),
        "slot_invalidated": Kind(
            severity=WARNING,
            summary="WAL that a physical slot needs has been removed",
            remedy="a member recovers by itself; otherwise drop the slot, and set its consumer up "
            "again; see docs/troubleshooting.md#wal-fills-the-disk",
        ),
        kinds.SLOT_COPY_DROPPED: Kind(
            severity=WARNING,
            summary="a standby has no room for the WAL of a physical slot",
            remedy="start the slot's member or consumer; "
            "see docs/troubleshooting.md#wal-fills-the-disk",
        ),
        "slot_retains_wal": Kind(
            severity=WARNING,
            summary="a slot retains much WAL",
            remedy="start its consumer; drop the slot only if nobody needs it; "
            "see docs/troubleshooting.md#wal-fills-the-disk",
            detail="inactive, over 100 MB",
        ),
        kinds.SLOT_MISSING: Kind(
            severity=WARNING,
            summary="a standby has no usable copy of a logical slot",
            remedy="make sure that the standby streams, and let the consumer catch up; "
            "see docs/troubleshooting.md#a-standby-lacks-a-logical-slot",
            has_gauge=True,
            minutes=10,
        ),
        kinds.CONSUMER_GONE: Kind(
            severity=WARNING,
            summary="a logical consumer has not reconnected since the agent disconnected it",
            remedy="start the consumer again; "
            "see docs/troubleshooting.md#a-logical-consumer-can-get-ahead",
        ),
        kinds.SLOT_UNPROTECTED: Kind(
            severity=NOTE,
            summary="a logical consumer can receive commits that no standby has",
            remedy="compare the consumer's data after a failover; "
            "see docs/troubleshooting.md#a-logical-consumer-can-get-ahead",
            has_gauge=True,
            minutes=10,
        ),
    },
    "storage": {
        kinds.STORAGE_MISSING: Kind(
            severity=CRITICAL,
            summary="a disk of the data directory is missing",
            remedy="mount the disk that `pgregent disks` names; "
            "see docs/troubleshooting.md#a-disk-is-missing",
            has_gauge=True,
        ),
        "checksum_failure": Kind(
            severity=CRITICAL,
            summary="the server has read pages that failed their checksums",
            remedy="check the disk, and that another member can read the table; only then "
            "`pgregent reinit` the member, after a switchover if it is the primary; "
            "pg_stat_reset() in the database clears the count; "
            "see docs/troubleshooting.md#a-checksum-fails",
            has_gauge=True,
        ),
        kinds.STORAGE_INCOMPLETE: Kind(
            severity=CRITICAL,
            summary="the server has run without a disk, and may lack changes",
            remedy="mount the disk, and switch over if the member is the primary; a standby is "
            "recloned; see docs/troubleshooting.md#a-member-has-run-without-a-disk",
            has_gauge=True,
        ),
        "disk_space": Kind(
            severity=WARNING,
            summary="a disk is nearly full",
            remedy="free some space, or grow the disk; see docs/troubleshooting.md#a-disk-is-full",
            detail="under 20% free; critical under 5%",
        ),
        "no_room_for_clone": Kind(
            severity=NOTE,
            summary="a clone would not fit next to a member's data",
            remedy="grow the disk, or use `pgregent reinit --in-place` when it needs a repair; "
            "see docs/repair.md#repair-in-place",
        ),
        kinds.TABLESPACE_STALLED: Kind(
            severity=WARNING,
            summary="the disk of a tablespace does not complete writes",
            remedy="repair the disk, or switch over if the member is the primary; "
            "see docs/troubleshooting.md#a-tablespace-hangs",
            has_gauge=True,
        ),
        kinds.STORAGE_SUSPECT: Kind(
            severity=WARNING,
            summary="the log suggests that the server has run without a tablespace's disk",
            remedy="`pgregent reinit` the member, after a switchover if it is the primary; if you "
            "know that its data is complete, run `pgregent disks --trust` for it instead; "
            "see docs/troubleshooting.md#a-member-has-run-without-a-disk",
        ),
        kinds.STALE_TABLESPACE: Kind(
            severity=WARNING,
            summary="an old copy of a tablespace takes up space",
            remedy="delete it, unless another server or a data directory that you have moved "
            "needs it; see docs/disks.md#old-copies-of-a-tablespace",
        ),
        "invalid_index": Kind(
            severity=WARNING,
            summary="an index is invalid, and nobody is building it",
            details_from="doctor",
            remedy="run REINDEX INDEX CONCURRENTLY for each, or drop it; "
            "see docs/operations.md#running-migrations",
        ),
        kinds.WRAPAROUND: Kind(
            severity=WARNING,
            summary="a transaction ID or multixact ID is close to wraparound",
            remedy="end old transactions, also prepared ones, let slots catch up or drop those "
            "that nobody needs, then VACUUM that database; "
            "see docs/troubleshooting.md#transaction-ids-run-out",
            detail="an age over 1.5 billion; critical over 2",
            has_gauge=True,
        ),
    },
    "certificates": {
        "certificate_expiry": Kind(
            severity=WARNING,
            summary="a certificate or CA expires soon, or has expired",
            remedy="renew it; see docs/security.md#renew-certificates",
            detail="within 30 days; critical within one",
        ),
    },
    "DCS": {
        "dcs_unreachable": Kind(
            severity=CRITICAL,
            summary="an agent cannot use the DCS",
            remedy="start the DCS's servers, or repair the way to them; restart nothing else; "
            "see docs/troubleshooting.md#the-dcs-is-unreachable",
        ),
        "dcs_lost": Kind(
            severity=CRITICAL,
            summary="the DCS has lost the register",
            remedy="start all agents, so that they write it back; do not restore a backup of the "
            "DCS; see docs/troubleshooting.md#the-dcs-was-wiped",
        ),
        "dcs_alarm": Kind(
            severity=CRITICAL,
            summary="etcd has raised an alarm, and rejects writes",
            remedy="remove the cause, then run `etcdctl alarm disarm`; "
            "see docs/troubleshooting.md#the-dcs-refuses-writes",
        ),
        "dcs_quota": Kind(
            severity=WARNING,
            summary="etcd has nearly used up its quota",
            remedy="compact and defragment etcd, or raise its quota; "
            "see docs/troubleshooting.md#the-dcs-refuses-writes",
        ),
        "dcs_server_down": Kind(
            severity=WARNING,
            summary="a server of the DCS does not serve",
            remedy="start it, or check the way to it; "
            "see docs/troubleshooting.md#the-dcs-is-unreachable",
        ),
        "dcs_not_redundant": Kind(
            severity=WARNING,
            summary="the DCS has fewer than three servers",
            remedy="run three servers on three hosts; see docs/install.md#1-prepare",
        ),
        "dcs_majority_unknown": Kind(
            severity=WARNING,
            summary="it is unknown whether a failover could use the DCS after the loss of a host",
            remedy="give each member the address of every server of the DCS; "
            "see docs/troubleshooting.md#the-majority-of-the-dcs-is-unknown",
        ),
    },
    "versions": {
        kinds.OLD_RELEASE: Kind(
            severity=CRITICAL,
            summary="an agent or a guard is of an unsupported release",
            remedy="upgrade such an agent, and restart the service of a member with such a guard; "
            "see docs/operations.md#if-the-upgrade-is-refused",
        ),
        "agent_version_skew": Kind(
            severity=WARNING,
            summary="the agents' versions differ",
            remedy="upgrade all agents; see docs/operations.md#upgrade-pgregent",
            minutes=60,
        ),
        "postgres_version_skew": Kind(
            severity=WARNING,
            summary="PostgreSQL's versions differ",
            remedy="install the same version on all members, then run `pgregent upgrade --to`; "
            "see docs/operations.md#patch-postgresql",
            minutes=60,
        ),
        kinds.POSTGRES_TOO_OLD: Kind(
            severity=CRITICAL,
            summary="a member's PostgreSQL writes rows that the cluster's newer one cannot read",
            remedy="install the current minor release there, then run `pgregent upgrade --to`; "
            "see docs/upgrade.md#minor-releases-that-store-data-differently",
        ),
        "postgres_outdated": Kind(
            severity=WARNING,
            summary="another version of PostgreSQL is installed than is running",
            remedy="run `pgregent upgrade --to BIN_DIR`; see docs/operations.md#patch-postgresql",
            minutes=60,
        ),
        "member_kept": Kind(
            severity=WARNING,
            summary="a member is kept stopped for a rollback",
            remedy="once you no longer need a rollback, run `pgregent upgrade --finish`; "
            "see docs/upgrade.md#the-way-back",
        ),
        "upgrade_unfinished": Kind(
            severity=NOTE,
            summary="a major upgrade is not finished",
            remedy="take a base backup, then run `pgregent upgrade --finish`; "
            "see docs/upgrade.md#afterwards",
        ),
        "purge_deletes_data": Kind(
            severity=WARNING,
            summary="purging the package of another version of PostgreSQL would delete the data",
            remedy="keep that package until you have taken its configuration out of use; "
            "see docs/upgrade.md#before",
        ),
    },
    "settings": {
        "command_differs": Kind(
            severity=WARNING,
            summary="a command differs between the members",
            remedy="copy the setting to all members, then run `pgregent reload`; "
            "see docs/operations.md#keep-the-members-equal",
        ),
        "setting_differs": Kind(
            severity=WARNING,
            summary="a parameter differs between the members",
            remedy="run the command that `pgregent doctor` prints for it; "
            "see docs/operations.md#keep-the-members-equal",
            quotes_errors=True,
        ),
        "access_differs": Kind(
            severity=WARNING,
            summary="pg_hba or pg_ident differs between the members",
            remedy="run the command that `pgregent doctor` prints for it; "
            "see docs/operations.md#keep-the-members-equal",
            quotes_errors=True,
        ),
        "proxy_access_missing": Kind(
            severity=WARNING,
            summary="a member's proxies refuse clients that those of the other members admit",
            remedy="run the command that `pgregent doctor` prints for it; "
            "see docs/operations.md#admit-an-application",
            quotes_errors=True,
        ),
        "tuning_differs": Kind(
            severity=NOTE,
            summary="the members are tuned differently",
            remedy="unless that is intended, run the command that `pgregent doctor` prints for "
            "it; see docs/operations.md#keep-the-members-equal",
        ),
        "pending_restart": Kind(
            severity=WARNING,
            summary="changed parameters need a restart",
            remedy="run `pgregent restart --pending`; see docs/operations.md#restart-postgresql",
            minutes=24 * 60,
        ),
        "config_invalid": Kind(
            severity=WARNING,
            summary="an agent would not start again",
            remedy="run `pgregent config check` on this member's file; "
            "see docs/troubleshooting.md#an-agent-does-not-start",
        ),
        "invalid_line": Kind(
            severity=WARNING,
            summary="a line in PostgreSQL's configuration files is invalid, so a reload would fail",
            details_from="doctor",
            remedy="correct the line, then run `pgregent reload`; see docs/monitoring.md#probes",
            detail="in `pg_hba.conf`, or † another file",
        ),
        "reload_needed": Kind(
            severity=WARNING,
            summary="PostgreSQL has not loaded a changed certificate or configuration file",
            remedy="run `pgregent reload`; see docs/operations.md#change-the-configuration",
            detail="for a changed certificate, or † another file",
        ),
        "unsafe_setting": Kind(
            severity=WARNING,
            summary="a parameter has an unsafe value",
            remedy="change it with `pgregent edit-config --pg`, or where else it is set; "
            "see docs/operations.md#change-the-configuration",
        ),
        kinds.DURABILITY_REDUCED: Kind(
            severity=WARNING,
            summary="a setting allows acknowledged commits to be lost",
            remedy="reset the role's or the database's synchronous_commit; "
            "see docs/troubleshooting.md#a-setting-lets-commits-be-lost",
            has_gauge=True,
        ),
        "drill_enabled": Kind(
            severity=WARNING,
            summary="pgregent drill may kill and freeze a member",
            remedy="unless this is a staging cluster, remove pgregent.drill; "
            "see docs/install.md#drills",
        ),
    },
    "a standby cluster's upstream": {
        "upstream_access_missing": Kind(
            severity=WARNING,
            summary="a standby cluster would reject logins that its upstream admits",
            remedy="run the command that `pgregent doctor` prints for it; "
            "see docs/second-site.md#keep-it-ready",
            quotes_errors=True,
        ),
        "upstream_setting_differs": Kind(
            severity=WARNING,
            summary="a standby cluster lacks a setting of its upstream",
            remedy="run the command that `pgregent doctor` prints for it; "
            "see docs/second-site.md#keep-it-ready",
            quotes_errors=True,
        ),
        "upstream_slot_not_copied": Kind(
            severity=WARNING,
            summary="a promotion would lose a logical slot of the upstream",
            remedy="run the command that `pgregent doctor` prints for it; "
            "see docs/second-site.md#keep-it-ready",
            quotes_errors=True,
        ),
        "upstream_slot_unsafe": Kind(
            severity=WARNING,
            summary="the upstream's slot for a standby cluster is missing, lost or without a limit",
            remedy="run the command that `pgregent doctor` prints for it; "
            "see docs/second-site.md#keep-it-ready",
        ),
        "upstream_lag": Kind(
            severity=WARNING,
            summary="a standby cluster may lack many commits of its upstream",
            details_from="why",
            remedy="check the way to the upstream and to its archive; "
            "see docs/second-site.md#keep-it-ready",
            detail="over 5 min beyond the apply delay; over 1 h with only an archive",
        ),
        "upstream_not_checked": Kind(
            severity=WARNING,
            summary="a standby cluster cannot read its upstream",
            remedy="check that the upstream runs, and that its pg_hba admits the superuser from "
            "this cluster's hosts; see docs/second-site.md#keep-it-ready",
            detail="a note with only an archive",
            quotes_errors=True,
        ),
        "upstream_differs": Kind(
            severity=NOTE,
            summary="a standby cluster has other tuning than its upstream, or more access rules",
            remedy="unless that is intended, follow the remedy that `pgregent doctor` prints; "
            "see docs/second-site.md#keep-it-ready",
            quotes_errors=True,
        ),
    },
    "settings in effect †": {
        "setting_not_applied": Kind(
            severity=WARNING,
            summary="a configured setting is not in effect",
            remedy="run `pgregent reload`; see docs/operations.md#change-the-configuration",
        ),
        "setting_overridden": Kind(
            severity=WARNING,
            summary="a configured setting is overridden",
            remedy="remove what overrides it; see docs/configuration.md#postgresqls-parameters",
            detail="as by `ALTER SYSTEM`",
        ),
        "setting_unsupported": Kind(
            severity=WARNING,
            summary="Patroni's settings for one role have no effect",
            remedy="make the keys without a suffix suit all roles, then remove those with one; "
            "see docs/from-patroni.md#settings-for-one-role",
            detail="such as `pg_hba_primary`",
        ),
        "setting_local": Kind(
            severity=NOTE,
            summary="a member or a role has its own value",
            remedy="unless that is intended, remove what overrides it; "
            "see docs/configuration.md#postgresqls-parameters",
            detail="a member's or a role's own value",
        ),
    },
    "a trial start †": {
        "start_would_fail": Kind(
            severity=CRITICAL,
            summary="PostgreSQL would not start again",
            remedy="correct this before PostgreSQL stops; see docs/monitoring.md#probes",
        ),
        "tablespace_missing": Kind(
            severity=CRITICAL,
            summary="the files of a tablespace are missing",
            remedy="check that its disk is mounted; only if its data is lost, `pgregent reinit` "
            "the member; see docs/troubleshooting.md#a-disk-is-missing",
        ),
    },
    "new connections †": {
        "login_failed": Kind(
            severity=CRITICAL,
            summary="a role of the agent cannot log in",
            remedy="correct the role, pg_hba or postgresql.authentication, while connections "
            "last; see docs/operations.md#change-passwords",
        ),
        "database_unusable": Kind(
            severity=CRITICAL,
            summary="new sessions fail in a database",
            remedy="install what is missing, or correct the setting; see docs/monitoring.md#probes",
        ),
        "gate_blocked": Kind(
            severity=WARNING,
            summary="a gate cannot reach a member",
            remedy="open the member's ports for the gate's host; the gate's log has the cause; "
            "see docs/gate.md#admit-the-host",
        ),
        "gate_lacks_ca": Kind(
            severity=WARNING,
            summary="a gate lacks a CA that the members trust",
            remedy="give the gate the new ca.crt before the next step of the CA's change; "
            "see docs/security.md#renew-certificates",
        ),
        "gate_has_rival": Kind(
            severity=WARNING,
            summary="a gate hears more than one cluster that accepts writes",
            remedy="run `pgregent demote-cluster` on one, or remove its agents from the gate; "
            "see docs/gate.md#a-second-site-or-new-hosts",
        ),
        "pooler_blocked": Kind(
            severity=CRITICAL,
            summary="a pooler does not serve clients",
            remedy="run RESUME or ENABLE in PgBouncer's admin console, or start PgBouncer; "
            "see docs/pgbouncer.md#how-a-pause-ends",
        ),
        "role_expiry": Kind(
            severity=WARNING,
            summary="the password of a role of the agent expires soon, or has expired",
            remedy="run `ALTER ROLE … VALID UNTIL` on the primary; "
            "see docs/operations.md#change-passwords",
        ),
    },
    "what a primary needs †": {
        kinds.READ_ONLY: Kind(
            severity=CRITICAL,
            summary="clients cannot write, or could not after a promotion",
            remedy="unless that is intended, reset the parameter where it is set; "
            "see docs/troubleshooting.md#writes-are-refused",
        ),
        "library_missing": Kind(
            severity=WARNING,
            summary="a library is missing or cannot be loaded",
            remedy="install the same packages on all members; see docs/monitoring.md#probes",
        ),
        kinds.LOCALE_MISSING: Kind(
            severity=WARNING,
            summary="a host lacks the locale of a database",
            remedy="install the same locales on all members; "
            "see docs/troubleshooting.md#a-locale-is-missing",
            has_gauge=True,
        ),
        "program_missing": Kind(
            severity=WARNING,
            summary="the program of a command is missing",
            remedy="install it on this member, or correct the setting; "
            "see docs/monitoring.md#probes",
        ),
        "archive_would_fail": Kind(
            severity=WARNING,
            summary="a member could not archive WAL as the primary",
            details_from="doctor",
            remedy="correct the path or the access that the finding names; "
            "see docs/troubleshooting.md#a-member-could-not-archive",
        ),
        "slot_plugin_refused": Kind(
            severity=WARNING,
            summary="the output plugin of a logical slot is missing or forbidden",
            remedy="install the plugin on all members, and list it in output_plugin_libraries; "
            "see docs/operations.md#keep-the-slots-of-other-consumers",
        ),
    },
    "data †": {
        "file_unreadable": Kind(
            severity=WARNING,
            summary="backups, clones and rewinds would fail on unreadable files",
            remedy="move them elsewhere, or chown them to PostgreSQL's user; "
            "see docs/monitoring.md#probes",
        ),
        kinds.COLLATION_MISMATCH: Kind(
            severity=WARNING,
            summary="the sort order may have changed, so indexes may be wrong",
            remedy="use the same C and ICU libraries on all members; REINDEX, then run `ALTER "
            "DATABASE … REFRESH COLLATION VERSION` or `ALTER COLLATION … REFRESH VERSION`; "
            "see docs/upgrade.md#collations",
            detail="also until the indexes are rebuilt after [an upgrade](upgrade.md#collations)",
        ),
        "indexes_misordered": Kind(
            severity=CRITICAL,
            summary="the primary has another collation version than its indexes",
            remedy="rebuild them, and record the new version; see docs/upgrade.md#collations",
        ),
    },
    "open access": {
        "rest_without_authentication": Kind(
            severity=WARNING,
            summary="the REST API accepts changes without a password",
            remedy="set restapi.authentication; see docs/security.md#rest-authentication",
            private=True,
        ),
        "rest_without_tls": Kind(
            severity=WARNING,
            summary="the REST API has no TLS",
            remedy="set restapi.certfile on all members; see docs/security.md#tls",
            private=True,
        ),
        "no_key": Kind(
            severity=WARNING,
            summary="the agents have no secret key",
            remedy="set pgregent.key; see docs/security.md#the-agents-key",
            private=True,
        ),
        "old_key": Kind(
            severity=WARNING,
            summary="the agents still accept an earlier key",
            remedy="give all members this release and the same passwords, and start or remove "
            "those that are down; see docs/security.md#the-agents-key",
            private=True,
        ),
        "tls_unverified": Kind(
            severity=WARNING,
            summary="certificates are not verified",
            remedy="remove that setting, and name the CA file; see docs/security.md#tls",
            private=True,
        ),
        "dcs_without_authentication": Kind(
            severity=WARNING,
            summary="the DCS is open to anyone who reaches it",
            remedy="turn on the DCS's authentication, and give the agents a login; "
            "see docs/security.md#dcs",
            private=True,
        ),
        "proxies_open": Kind(
            severity=CRITICAL,
            summary="the proxies admit clients that PostgreSQL would refuse",
            remedy="run `pgregent install` with --close-proxies or --keep-proxies-open; "
            "see docs/security.md#close-the-proxies-of-an-older-cluster",
            private=True,
        ),
        "remote_trust": Kind(
            severity=WARNING,
            summary="pg_hba.conf trusts other hosts",
            remedy="write scram-sha-256 instead, then run `pgregent reload`; "
            "see docs/configuration.md#who-may-log-in",
            private=True,
        ),
        "weak_passwords": Kind(
            severity=WARNING,
            summary="passwords are stored as MD5 hashes",
            remedy="set password_encryption, then set the passwords again; "
            "see docs/operations.md#change-passwords",
            private=True,
        ),
        "config_warnings": Kind(
            severity=NOTE,
            summary="there are warnings about a configuration file",
            remedy="run `pgregent config check` on this member's file; "
            "see docs/commands.md#config-check",
            private=True,
        ),
    },
    "not checked": {
        "not_checked": Kind(
            severity=UNKNOWN,
            summary="a check could not run",
            remedy="remove the cause, or check this manually; see docs/monitoring.md#doctor",
            minutes=15,
        ),
        INTERNAL_ERROR: Kind(
            severity=UNKNOWN,
            summary="a check failed because of a bug in pgregent",
            quotes_errors=True,
            remedy="report this in pgregent's issue tracker, with the output of `pgregent "
            "--version`; see docs/troubleshooting.md#report-a-bug",
            detail="a bug",
        ),
    },
}
"""The kinds, by the rows of the manual's table. The mark † means that they need the probes."""

PRIVATE_KIND = Kind(
    severity=WARNING,
    summary="there is a finding that only `pgregent doctor` shows",
    remedy="run `pgregent doctor`; see docs/monitoring.md#doctor",
)
"""What callers without the key learn of any private kind."""

KINDS = {name: kind for group in BY_SUBJECT.values() for name, kind in group.items()}

MERGED_INTO = {
    "certificate_not_loaded": "reload_needed",
    "file_not_loaded": "reload_needed",
    "hba_invalid": "invalid_line",
    "reload_would_fail": "invalid_line",
}
"""The kinds of release 0.7 that are part of another kind. Its agents report them, and users may
still ignore them. That has no effect: the wider kind has a new name, so that nobody ignores more
than they have chosen."""

OF_PRODUCTION = frozenset(
    {*BY_SUBJECT["archive"], *BY_SUBJECT["[backups](#backups)"]}
    | {"archive_would_fail", "gate_has_rival", "slot_invalidated", "slot_retains_wal"}
    | {kinds.CONSUMER_GONE, kinds.STANDBY_STUCK, kinds.SLOT_MISSING}
    | {"no_primary", "no_candidate", "host_critical", "postgres_down", "not_streaming"}
    | {"not_checked"}
)
"""The kinds that a replaced cluster does not report. Its primary is stopped on purpose. Its
archive, gates and consumers have gone to its successor, and the remedies could harm that."""


def why_not_ignored(kind: str) -> str:
    """Return the warning that ignoring this kind has no effect; empty if it has one."""
    wider = MERGED_INTO.get(kind)
    if wider is None:
        return ""
    parts = " and ".join(name for name, into in MERGED_INTO.items() if into == wider)
    return f"{kind} is not ignored: the kind {wider} replaces {parts}, so ignore that instead"
