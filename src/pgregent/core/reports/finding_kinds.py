"""The one definition of each kind of finding. Users' programs and alerts read the kinds.

`pgregent doctor`, the web page, the metrics and `pgregent.doctor.ignore` use this table.
`python -m tests.tools.docs.finding_tables` generates the alerts and the manual's table from it.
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
    """What is wrong, for the alert."""
    remedy: str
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
    alert: str = ""
    """The alert's name after "Pgregent", if that is not the kind in CamelCase."""
    explained_by: tuple[str, ...] = ()
    """Other alerts that report the usual cause. This one is silent while they fire."""
    minutes: int = 5
    """How long the finding must last before its alert fires. That must exceed what a switchover or
    a restart causes, plus two intervals of the checks. A hand-written rule of the same name may
    raise it."""


def _see(section: str) -> str:
    return f"see docs/troubleshooting.md#{section}"


BY_SUBJECT = {
    "redundancy": {
        "no_agent": Kind(
            severity=CRITICAL,
            summary="no agent answers",
            remedy="start the agents, or check the way to their REST ports",
            explained_by=("NoPrimary",),
        ),
        "no_primary": Kind(
            severity=CRITICAL,
            summary="no primary accepts writes",
            remedy=f"run `pgregent why`; {_see('no-primary')}",
        ),
        "commits_blocked": Kind(
            severity=CRITICAL,
            summary="commits are blocked",
            remedy=f"bring a standby back; {_see('commits-hang')}",
            alert="CommitsWait",
        ),
        kinds.REPLACED: Kind(
            severity=CRITICAL,
            summary="a promoted standby cluster has replaced this cluster",
            remedy="demote this cluster with the command that `pgregent why` shows; until then, it "
            "archives no WAL and takes no backups; see docs/second-site.md#come-back",
            minutes=1,
        ),
        "no_candidate": Kind(
            severity=CRITICAL,
            summary="no standby could take over",
            remedy="resolve the other findings, or add a standby that may be promoted",
            explained_by=("NoSecondCopy", "Paused", "FailoverLag", "CommitsWait"),
        ),
        "paused": Kind(
            severity=WARNING, summary="automatic failover is paused", remedy="run `pgregent resume`"
        ),
        kinds.REHEARSING: Kind(
            severity=WARNING,
            summary="a rehearsal has not ended, so the upstream cluster has no second site",
            remedy="end it with `pgregent demote-cluster`; to keep this cluster instead, run "
            "`pgregent promote-cluster --replace`",
            minutes=60,
        ),
        "agent_unreachable": Kind(
            severity=WARNING,
            summary="an agent does not answer the other agents",
            remedy="check its host: if that is lost, see docs/operations.md#replace-a-host; "
            "otherwise start the agent, and check its REST port",
            alert="AgentDown",
        ),
        "postgres_down": Kind(
            severity=WARNING,
            summary="PostgreSQL is not running",
            remedy=_see("a-standby-does-not-come-back"),
        ),
        "not_streaming": Kind(
            severity=WARNING,
            summary="a standby does not stream",
            remedy=_see("a-standby-does-not-come-back"),
            alert="StandbyDoesNotStream",
            explained_by=("StandbyStuck",),
        ),
        kinds.MEMBER_UNFIT: Kind(
            severity=WARNING,
            summary="a disk, watchdog or file problem would prevent promotion",
            remedy=_see("a-member-is-unfit"),
            has_gauge=True,
        ),
        kinds.STANDBY_STUCK: Kind(
            severity=WARNING,
            summary="a standby has stopped receiving WAL",
            remedy=_see("a-standby-gets-no-wal"),
            has_gauge=True,
        ),
        kinds.WORK_FAILING: Kind(
            severity=WARNING,
            summary="a clone, a start or other work of the agent keeps failing",
            remedy=_see("work-keeps-failing"),
            has_gauge=True,
        ),
        kinds.SCRIPT_RUNS_LONG: Kind(
            severity=WARNING,
            summary="a script that restores a backup is still running",
            remedy="wait if it makes progress; otherwise end it, and the agent tries again",
            detail="over 1 h",
        ),
        "slow_failover": Kind(
            severity=WARNING,
            summary="a failover would be slow, because the short lease is not in force",
            remedy="docs/design.md#the-short-lease lists the causes",
        ),
        "host_critical": Kind(
            severity=WARNING,
            summary="the loss of one host would lose commits, or stop writes or the DCS",
            remedy="run the members and at least three servers of the DCS on separate hosts, and "
            "start those that are down",
            explained_by=("DcsServerDown", "DcsNotRedundant", "PostgresDown"),
        ),
        "site_critical": Kind(
            severity=WARNING,
            summary="the loss of one site would lose commits, or stop writes or the DCS",
            remedy="see docs/sites.md",
            explained_by=("SiteUnprotected", "DcsServerDown"),
        ),
        kinds.SITE_UNKNOWN: Kind(
            severity=WARNING,
            summary="synchronous_cross_site is set, and a member has no valid site",
            remedy="see docs/sites.md#set-it-up",
            has_gauge=True,
        ),
        kinds.SITE_UNPROTECTED: Kind(
            severity=WARNING,
            summary="commits that should be in two sites may be only in one",
            remedy="see docs/sites.md#while-a-site-is-missing",
            has_gauge=True,
        ),
        "replication_limit": Kind(
            severity=WARNING,
            summary="max_wal_senders or max_replication_slots is too low",
            remedy="raise it with `pgregent edit-config --pg`, then run `pgregent restart "
            "--pending`",
        ),
        "asynchronous": Kind(
            severity=NOTE,
            summary="a failover can lose commits",
            remedy="to lose none, run `pgregent edit-config --set synchronous_mode=quorum`",
        ),
    },
    "delays": {
        "replay_lag": Kind(
            severity=WARNING,
            summary="replay lags",
            remedy="end long queries on it, and check its disk and network; "
            f"{_see('replication-lags')}",
            detail="over 100 MB",
            alert="StandbyBehind",
            explained_by=("ReplayPaused",),
        ),
        "replay_paused": Kind(
            severity=WARNING,
            summary="replay is paused",
            remedy="run `SELECT pg_wal_replay_resume()` on this standby",
        ),
        "warmup_failing": Kind(
            severity=WARNING,
            summary="a cache cannot be warmed, or tables miss their vacuum after a failover",
            remedy="remove the cause that `pgregent doctor` names; see docs/warmup.md",
            quotes_errors=True,
            minutes=30,
        ),
        "cache_cold": Kind(
            severity=NOTE,
            summary="a new primary would be slow at first",
            remedy="see docs/warmup.md",
        ),
        kinds.FAILOVER_LAG: Kind(
            severity=WARNING,
            summary="all standbys lag by more than maximum_lag_on_failover",
            remedy=_see("lag-prevents-a-failover"),
            has_gauge=True,
        ),
        kinds.CATALOG_LOCKED: Kind(
            severity=WARNING,
            summary="new sessions wait for a lock on a system catalog",
            remedy=_see("a-system-catalog-is-locked"),
            has_gauge=True,
        ),
        kinds.CPU_THROTTLED: Kind(
            severity=WARNING,
            summary="PostgreSQL has used up the CPU quota of its control group",
            remedy=_see("a-cpu-limit-is-used-up"),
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
            remedy="see docs/timeout.md#choose-it-from-evidence",
        ),
    },
    "archive": {
        kinds.ARCHIVE_GAP: Kind(
            severity=CRITICAL,
            summary="the archive may lack WAL that a restore needs",
            remedy=f"take a base backup; {_see('the-archive-has-a-gap')}",
            has_gauge=True,
        ),
        kinds.SWITCH_UNFINISHED: Kind(
            severity=CRITICAL,
            summary="a switch between two sites has not finished, so both may be read-only",
            remedy="on the site that was to take over, run `pgregent switch-cluster` to finish it, "
            "or `pgregent switch-cluster --cancel` to stay with the first site",
        ),
        kinds.FOREIGN_ARCHIVE: Kind(
            severity=CRITICAL,
            summary="the archive belongs to another cluster, or may do so",
            remedy="if another cluster has replaced this one, demote or stop this one; if this "
            "cluster is the archive's owner or replaces it permanently, run "
            "`pgregent claim-archive`; if it is a copy, give it its own archive, or none: "
            "`pgregent edit-config --pg archive_mode=off --pg archive_command=null`",
        ),
        "foreign_timeline": Kind(
            severity=CRITICAL,
            summary="another cluster has written to the archive",
            remedy="remove nothing until you know which of the two is production; if the other one "
            "is, demote or stop this cluster; otherwise give the copy an archive of its own; "
            f"{_see('a-copy-has-written-to-the-archive')}",
        ),
        kinds.ARCHIVE_FAILING: Kind(
            severity=WARNING,
            summary="WAL is waiting to be archived, and archiving fails",
            remedy=_see("archiving-fails"),
            has_gauge=True,
        ),
        "archive_backlog": Kind(
            severity=WARNING,
            summary="archiving does not keep up with the WAL",
            remedy=f"repair archive_command, or make it faster; {_see('archiving-fails')}",
            detail="over 5 min",
            explained_by=("ArchiveFailing",),
        ),
        "archive_discarded": Kind(
            severity=WARNING,
            summary="WAL is discarded instead of archived, or would be after a failover",
            remedy="set a real archive_command, then take a base backup",
        ),
        "no_archive": Kind(
            severity=NOTE, summary="WAL is not archived", remedy="see docs/backup.md"
        ),
    },
    "[backups](#backups)": {
        "backup_damaged": Kind(
            severity=CRITICAL,
            summary="a backup has damaged pages",
            remedy=_see("a-backup-has-damaged-pages"),
        ),
        "backup_incomplete": Kind(
            severity=WARNING,
            summary="files of a backup are missing",
            remedy="stop whatever deletes files in the repository, and remove the backup with "
            "`pgbackrest expire --set=LABEL`",
        ),
        "backups_never_expire": Kind(
            severity=WARNING,
            summary="no retention applies to the agent's backups",
            remedy="set repo1-retention-full in pgBackRest's file on each database host, also if "
            "a repository host has it, and run `pgregent backup run`",
        ),
        "pgbackrest_warning": Kind(
            severity=WARNING,
            summary="pgBackRest warns about its configuration",
            quotes_errors=True,
            remedy="correct the line of pgBackRest's file, or the variable, that it names",
        ),
        "backup_failing": Kind(
            severity=WARNING,
            summary="scheduled backups fail",
            quotes_errors=True,
            remedy="`pgregent backup run` shows the cause; correct it",
            minutes=15,
        ),
        "backup_test_overdue": Kind(
            severity=WARNING,
            summary="a scheduled backup test is overdue",
            remedy="`pgregent backup test` shows the cause; correct it",
        ),
        "no_backup": Kind(
            severity=WARNING,
            summary="a usable backup is missing",
            remedy="run `pgregent backup run`",
        ),
        "backup_old": Kind(
            severity=WARNING,
            summary="the last backup is too old",
            remedy="run `pgregent backup run`, and check the schedule",
            detail="over 8 days",
        ),
        "backup_test_failed": Kind(
            severity=WARNING,
            summary="the last backup test failed",
            remedy="`pgregent backup list` shows the cause; correct it, and test again",
        ),
        "repository_unreadable": Kind(
            severity=WARNING,
            summary="a backup repository cannot be read",
            quotes_errors=True,
            remedy="run `pgbackrest info` on this member's host",
        ),
        "repository_not_shared": Kind(
            severity=WARNING,
            summary="the members do not see the same backup repository",
            remedy="mount the same storage on all hosts, or use an object store",
            minutes=15,
        ),
        "backup_untested": Kind(
            severity=WARNING,
            summary="no recent test has shown that a backup can be restored",
            remedy=f"schedule a weekly backup test; {_see('the-backups-are-not-tested')}",
            detail="never, or over 35 days ago",
            explained_by=("BackupTestOverdue",),
            minutes=60,
        ),
        "backup_unknown": Kind(
            severity=WARNING,
            summary="archive_command is no plain call of pgBackRest, so no backup is checked",
            remedy="call pgBackRest directly, or monitor your backup tool yourself and list "
            f"backup_unknown in pgregent.doctor.ignore; {_see('the-backups-are-unknown')}",
            minutes=60,
        ),
    },
    "slots": {
        kinds.SLOT_LOST: Kind(
            severity=CRITICAL,
            summary="a logical consumer missed changes, or received discarded ones",
            remedy=_see("a-logical-slot-was-lost"),
            has_gauge=True,
        ),
        kinds.SUBSCRIPTION_DISABLED: Kind(
            severity=WARNING,
            summary="a cluster that was created from a backup does not run its subscriptions",
            remedy="see docs/backup.md#subscriptions-in-restored-data",
        ),
        kinds.SUBSCRIPTION_LAG: Kind(
            severity=CRITICAL,
            summary="a subscription's lag keeps growing, which fills its publisher's disk",
            remedy="if its commits wait for a standby, and a failover may lose its rows, list it "
            "in `asynchronous_subscriptions`, and then run ALTER SUBSCRIPTION … SET "
            f"(synchronous_commit = off); {_see('a-subscription-falls-behind')}",
            detail="for 15 minutes",
        ),
        "slot_invalidated": Kind(
            severity=WARNING,
            summary="WAL that a physical slot needs has been removed",
            remedy="a member recovers by itself; otherwise drop the slot, and set its consumer up "
            "again",
        ),
        kinds.SLOT_COPY_DROPPED: Kind(
            severity=WARNING,
            summary="a standby has no room for the WAL of a physical slot",
            remedy=f"start the slot's member or consumer; {_see('wal-fills-the-disk')}",
        ),
        "slot_retains_wal": Kind(
            severity=WARNING,
            summary="a slot retains much WAL",
            remedy="start its consumer; drop the slot only if nobody needs it; "
            f"{_see('wal-fills-the-disk')}",
            detail="inactive, over 100 MB",
        ),
        kinds.SLOT_MISSING: Kind(
            severity=WARNING,
            summary="a standby has no usable copy of a logical slot",
            remedy=_see("a-standby-lacks-a-logical-slot"),
            has_gauge=True,
        ),
        kinds.CONSUMER_GONE: Kind(
            severity=WARNING,
            summary="a logical consumer has not reconnected since the agent disconnected it",
            remedy=_see("a-logical-consumer-can-get-ahead"),
        ),
        kinds.SLOT_UNPROTECTED: Kind(
            severity=NOTE,
            summary="a logical consumer can receive commits that no standby has",
            remedy=_see("a-logical-consumer-can-get-ahead"),
            has_gauge=True,
        ),
    },
    "storage": {
        kinds.STORAGE_MISSING: Kind(
            severity=CRITICAL,
            summary="a disk of the data directory is missing",
            remedy=_see("a-disk-is-missing"),
            has_gauge=True,
        ),
        "checksum_failure": Kind(
            severity=CRITICAL,
            summary="the server has read pages that failed their checksums",
            remedy="check the disk, and that another member can read the table; only then "
            "`pgregent "
            "reinit` the member, after a switchover if it is the primary; pg_stat_reset() in the "
            "database clears the count",
            has_gauge=True,
        ),
        kinds.STORAGE_INCOMPLETE: Kind(
            severity=CRITICAL,
            summary="the server has run without a disk, and may lack changes",
            remedy=_see("a-member-has-run-without-a-disk"),
            has_gauge=True,
        ),
        "disk_space": Kind(
            severity=WARNING,
            summary="a disk is nearly full",
            remedy=f"free some space, or grow the disk; {_see('a-disk-is-full')}",
            detail="under 20% free; critical under 5%",
            alert="DiskFillsUp",
        ),
        "no_room_for_clone": Kind(
            severity=NOTE,
            summary="a clone would not fit next to a member's data",
            remedy="grow the disk, or use `pgregent reinit --in-place` when it needs a repair",
        ),
        kinds.TABLESPACE_STALLED: Kind(
            severity=WARNING,
            summary="the disk of a tablespace does not complete writes",
            remedy=_see("a-tablespace-hangs"),
            has_gauge=True,
        ),
        kinds.STORAGE_SUSPECT: Kind(
            severity=WARNING,
            summary="the log suggests that the server has run without a tablespace's disk",
            remedy="`pgregent reinit` the member, after a switchover if it is the primary; if you "
            "know that its data is complete, run `pgregent disks --trust` for it instead",
        ),
        kinds.STALE_TABLESPACE: Kind(
            severity=WARNING,
            summary="an old copy of a tablespace takes up space",
            remedy="delete it, unless another server or a data directory that you have moved "
            "needs it; see docs/disks.md#old-copies-of-a-tablespace",
        ),
        kinds.WRAPAROUND: Kind(
            severity=WARNING,
            summary="a transaction ID or multixact ID is close to wraparound",
            remedy="end old transactions, also prepared ones, let slots catch up or drop "
            "those that "
            "nobody needs, then VACUUM that database",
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
            alert="CertificateExpires",
        ),
        "certificate_not_loaded": Kind(
            severity=WARNING,
            summary="PostgreSQL has not loaded a changed certificate",
            remedy="run `pgregent reload`",
        ),
    },
    "DCS": {
        "dcs_unreachable": Kind(
            severity=CRITICAL,
            summary="an agent cannot use the DCS",
            remedy=_see("the-dcs-is-unreachable"),
        ),
        "dcs_lost": Kind(
            severity=CRITICAL,
            summary="the DCS has lost the register",
            remedy=_see("the-dcs-was-wiped"),
            explained_by=("DcsUnreachable",),
        ),
        "dcs_alarm": Kind(
            severity=CRITICAL,
            summary="etcd has raised an alarm, and rejects writes",
            remedy="remove the cause, then run `etcdctl alarm disarm`; "
            f"{_see('the-dcs-refuses-writes')}",
        ),
        "dcs_quota": Kind(
            severity=WARNING,
            summary="etcd has nearly used up its quota",
            remedy="compact and defragment etcd, or raise its quota; "
            f"{_see('the-dcs-refuses-writes')}",
        ),
        "dcs_server_down": Kind(
            severity=WARNING,
            summary="a server of the DCS does not serve",
            remedy=f"start it, or check the way to it; {_see('the-dcs-is-unreachable')}",
            explained_by=("DcsUnreachable",),
        ),
        "dcs_not_redundant": Kind(
            severity=WARNING,
            summary="the DCS has fewer than three servers",
            remedy="run three servers on three hosts",
        ),
        "dcs_majority_unknown": Kind(
            severity=WARNING,
            summary="it is unknown whether a failover could use the DCS after the loss of a host",
            remedy="give each member the address of every server of the DCS; "
            f"{_see('the-majority-of-the-dcs-is-unknown')}",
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
            remedy="install the same version on all members, then run `pgregent upgrade --to`",
            minutes=60,
        ),
        "postgres_outdated": Kind(
            severity=WARNING,
            summary="another version of PostgreSQL is installed than is running",
            remedy="run `pgregent upgrade --to BIN_DIR`",
            explained_by=("PostgresVersionSkew",),
            minutes=60,
        ),
        "member_kept": Kind(
            severity=WARNING,
            summary="a member is kept stopped for a rollback",
            remedy="once you no longer need a rollback, run `pgregent upgrade --finish`",
            explained_by=("PostgresDown",),
        ),
        "upgrade_unfinished": Kind(
            severity=NOTE,
            summary="a major upgrade is not finished",
            remedy="take a base backup, then run `pgregent upgrade --finish`",
        ),
    },
    "settings": {
        "command_differs": Kind(
            severity=WARNING,
            summary="a command differs between the members",
            remedy="copy the setting to all members, then run `pgregent reload`",
        ),
        "setting_differs": Kind(
            severity=WARNING,
            summary="a parameter differs between the members",
            remedy="run the command that `pgregent doctor` prints for it",
            quotes_errors=True,
        ),
        "access_differs": Kind(
            severity=WARNING,
            summary="pg_hba or pg_ident differs between the members",
            remedy="run the command that `pgregent doctor` prints for it",
            quotes_errors=True,
        ),
        "tuning_differs": Kind(
            severity=NOTE,
            summary="the members are tuned differently",
            remedy="unless that is intended, run the command that `pgregent doctor` prints for it",
        ),
        "pending_restart": Kind(
            severity=WARNING,
            summary="changed parameters need a restart",
            remedy="run `pgregent restart --pending`",
            alert="RestartPending",
        ),
        "config_invalid": Kind(
            severity=WARNING,
            summary="an agent would not start again",
            remedy="run `pgregent config check` on this member's file",
        ),
        "hba_invalid": Kind(
            severity=WARNING,
            summary="pg_hba.conf is invalid",
            remedy="correct the line, then run `pgregent reload`",
            explained_by=("StartWouldFail",),
        ),
        "unsafe_setting": Kind(
            severity=WARNING,
            summary="a parameter has an unsafe value",
            remedy="change it with `pgregent edit-config --pg`, or where else it is set",
        ),
        kinds.DURABILITY_REDUCED: Kind(
            severity=WARNING,
            summary="a setting allows acknowledged commits to be lost",
            remedy=_see("a-setting-lets-commits-be-lost"),
            has_gauge=True,
        ),
        "drill_enabled": Kind(
            severity=WARNING,
            summary="pgregent drill may kill and freeze a member",
            remedy="unless this is a staging cluster, remove pgregent.drill",
        ),
    },
    "a standby cluster's upstream": {
        "upstream_access_missing": Kind(
            severity=WARNING,
            summary="a standby cluster would reject logins that its upstream admits",
            remedy="run the command that `pgregent doctor` prints for it",
            quotes_errors=True,
        ),
        "upstream_setting_differs": Kind(
            severity=WARNING,
            summary="a standby cluster lacks a setting of its upstream",
            remedy="run the command that `pgregent doctor` prints for it",
            quotes_errors=True,
        ),
        "upstream_slot_not_copied": Kind(
            severity=WARNING,
            summary="a promotion would lose a logical slot of the upstream",
            remedy="run the command that `pgregent doctor` prints for it",
            quotes_errors=True,
            explained_by=("SlotMissing",),
        ),
        "upstream_slot_unsafe": Kind(
            severity=WARNING,
            summary="the upstream's slot for a standby cluster is missing, lost or without a limit",
            remedy="run the command that `pgregent doctor` prints for it",
        ),
        "upstream_lag": Kind(
            severity=WARNING,
            summary="a standby cluster may lack many commits of its upstream",
            remedy="run `pgregent why`, and check the way to the upstream and to its archive",
            detail="over 5 min beyond the apply delay; over 1 h with only an archive",
        ),
        "upstream_not_checked": Kind(
            severity=WARNING,
            summary="a standby cluster cannot read its upstream",
            remedy="check that the upstream runs, and that its pg_hba admits the superuser from "
            "this cluster's hosts",
            detail="a note with only an archive",
            quotes_errors=True,
        ),
        "upstream_differs": Kind(
            severity=NOTE,
            summary="a standby cluster has other tuning than its upstream, or more access rules",
            remedy="unless that is intended, follow the remedy that `pgregent doctor` prints",
            quotes_errors=True,
        ),
    },
    "settings in effect †": {
        "setting_not_applied": Kind(
            severity=WARNING,
            summary="a configured setting is not in effect",
            remedy="run `pgregent reload`",
        ),
        "setting_overridden": Kind(
            severity=WARNING,
            summary="a configured setting is overridden",
            remedy="remove what overrides it",
            detail="as by `ALTER SYSTEM`",
        ),
        "setting_unsupported": Kind(
            severity=WARNING,
            summary="Patroni's settings for one role have no effect",
            remedy="see docs/from-patroni.md#settings-for-one-role",
            detail="such as `pg_hba_primary`",
        ),
        "setting_local": Kind(
            severity=NOTE,
            summary="a member or a role has its own value",
            remedy="unless that is intended, remove what overrides it",
            detail="a member's or a role's own value",
        ),
    },
    "a trial start †": {
        "start_would_fail": Kind(
            severity=CRITICAL,
            summary="PostgreSQL would not start again",
            remedy="correct this before PostgreSQL stops",
        ),
        "tablespace_missing": Kind(
            severity=CRITICAL,
            summary="the files of a tablespace are missing",
            remedy="check that its disk is mounted; only if its data is lost, `pgregent "
            "reinit` the "
            "member",
            explained_by=("StorageMissing",),
        ),
        "reload_would_fail": Kind(
            severity=WARNING,
            summary="a reload of PostgreSQL's configuration would fail",
            remedy="correct the line, then run `pgregent reload`",
            explained_by=("StartWouldFail",),
        ),
        "file_not_loaded": Kind(
            severity=WARNING,
            summary="a changed file takes effect at the next reload or failover",
            remedy="run `pgregent reload`, then `pgregent doctor` again",
            explained_by=("StartWouldFail", "HbaInvalid", "ReloadWouldFail"),
        ),
    },
    "new connections †": {
        "login_failed": Kind(
            severity=CRITICAL,
            summary="a role of the agent cannot log in",
            remedy="correct the role, pg_hba or postgresql.authentication, while connections last",
        ),
        "database_unusable": Kind(
            severity=CRITICAL,
            summary="new sessions fail in a database",
            remedy="install what is missing, or correct the setting",
            explained_by=("LocaleMissing",),
        ),
        "gate_blocked": Kind(
            severity=WARNING,
            summary="a gate cannot reach a member",
            remedy="open the member's ports for the gate's host; the gate's log has the cause",
        ),
        "gate_lacks_ca": Kind(
            severity=WARNING,
            summary="a gate lacks a CA that the members trust",
            remedy="give the gate the new ca.crt before the next step of the CA's change",
        ),
        "gate_has_rival": Kind(
            severity=WARNING,
            summary="a gate hears more than one cluster that accepts writes",
            remedy="run `pgregent demote-cluster` on one, or remove its agents from the gate",
        ),
        "pooler_blocked": Kind(
            severity=CRITICAL,
            summary="a pooler does not serve clients",
            remedy="run RESUME or ENABLE in PgBouncer's admin console, or start PgBouncer",
        ),
        "role_expiry": Kind(
            severity=WARNING,
            summary="the password of a role of the agent expires soon, or has expired",
            remedy="run `ALTER ROLE … VALID UNTIL` on the primary",
        ),
    },
    "what a primary needs †": {
        kinds.READ_ONLY: Kind(
            severity=CRITICAL,
            summary="clients cannot write, or could not after a promotion",
            remedy="unless that is intended, reset the parameter where it is set",
        ),
        "library_missing": Kind(
            severity=WARNING,
            summary="a library is missing or cannot be loaded",
            remedy="install the same packages on all members",
        ),
        kinds.LOCALE_MISSING: Kind(
            severity=WARNING,
            summary="a host lacks the locale of a database",
            remedy="install the same locales on all members",
            has_gauge=True,
        ),
        "program_missing": Kind(
            severity=WARNING,
            summary="the program of a command is missing",
            remedy="install it on this member, or correct the setting",
        ),
        "archive_would_fail": Kind(
            severity=WARNING,
            summary="a member could not archive WAL as the primary",
            remedy="correct the path or the access that `pgregent doctor` names; "
            f"{_see('a-member-could-not-archive')}",
            explained_by=("ArchiveFailing", "RepositoryUnreadable"),
        ),
        "slot_plugin_refused": Kind(
            severity=WARNING,
            summary="the output plugin of a logical slot is missing or forbidden",
            remedy="install the plugin on all members, and list it in output_plugin_libraries",
        ),
    },
    "data †": {
        "file_unreadable": Kind(
            severity=WARNING,
            summary="backups, clones and rewinds would fail on unreadable files",
            remedy="move them elsewhere, or chown them to PostgreSQL's user",
        ),
        kinds.COLLATION_MISMATCH: Kind(
            severity=WARNING,
            summary="the sort order may have changed, so indexes may be wrong",
            remedy="use the same C and ICU libraries on all members; REINDEX, then run `ALTER "
            "DATABASE … REFRESH COLLATION VERSION` or `ALTER COLLATION … REFRESH VERSION`",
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
            remedy="set restapi.authentication",
            private=True,
        ),
        "rest_without_tls": Kind(
            severity=WARNING,
            summary="the REST API has no TLS",
            remedy="set restapi.certfile on all members",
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
            remedy="remove that setting, and name the CA file",
            private=True,
        ),
        "dcs_without_authentication": Kind(
            severity=WARNING,
            summary="the DCS is open to anyone who reaches it",
            remedy="see docs/security.md#dcs",
            private=True,
        ),
        "remote_trust": Kind(
            severity=WARNING,
            summary="pg_hba.conf trusts other hosts",
            remedy="write scram-sha-256 instead, then run `pgregent reload`",
            private=True,
        ),
        "weak_passwords": Kind(
            severity=WARNING,
            summary="passwords are stored as MD5 hashes",
            remedy="set password_encryption, then set the passwords again",
            private=True,
        ),
        "config_warnings": Kind(
            severity=NOTE,
            summary="there are warnings about a configuration file",
            remedy="run `pgregent config check` on this member's file",
            private=True,
        ),
    },
    "not checked": {
        "not_checked": Kind(
            severity=UNKNOWN,
            summary="a check could not run",
            remedy="remove the cause, or check this manually",
            explained_by=("PostgresDown", "AgentDown", "AgentVersionSkew", "RepositoryUnreadable"),
            minutes=15,
        ),
        INTERNAL_ERROR: Kind(
            severity=UNKNOWN,
            summary="a check failed because of a bug in pgregent",
            quotes_errors=True,
            remedy="report this in pgregent's issue tracker, with the output of `pgregent "
            "--version`",
            detail="a bug",
        ),
    },
}
"""The kinds, by the rows of the manual's table. The mark † means that they need the probes."""

KINDS = {name: kind for group in BY_SUBJECT.values() for name, kind in group.items()}

OF_PRODUCTION = frozenset(
    {*BY_SUBJECT["archive"], *BY_SUBJECT["[backups](#backups)"]}
    | {"archive_would_fail", "gate_has_rival", "slot_invalidated", "slot_retains_wal"}
    | {kinds.CONSUMER_GONE}
)
"""The kinds that a replaced cluster does not report. Its archive, gates and consumers have gone to
its successor, and the remedies could harm that."""
