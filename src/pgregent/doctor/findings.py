"""The kinds of findings, with their severities and remedies. Users' programs read the kinds."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pgregent.core.types import problem_kinds as kinds

OK = "ok"
NOTE = "note"
UNKNOWN = "unknown"
WARNING = "warning"
CRITICAL = "critical"
SEVERITIES = (CRITICAL, WARNING, UNKNOWN, NOTE)
"""The severities of findings, the worst first, as monitoring plugins rank them. A note needs no
action."""
INTERNAL_ERROR = "internal_error"
"""The kind of finding that reports a programming error in pgregent."""
DAY = 86400.0
_LISTED = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """The default severity and remedy of one kind of finding. A `private` finding would help an
    attacker, so it is shown only to callers who have the agents' secret key."""

    severity: str
    remedy: str
    private: bool = False


def _see(section: str) -> str:
    return f"see docs/troubleshooting.md#{section}"


KINDS = {
    "no_agent": Kind(
        severity=CRITICAL, remedy="start the agents, or check the way to their REST ports"
    ),
    "no_primary": Kind(severity=CRITICAL, remedy=f"run `pgregent why`; {_see('no-primary')}"),
    "commits_blocked": Kind(
        severity=CRITICAL, remedy=f"bring a standby back; {_see('commits-hang')}"
    ),
    "no_candidate": Kind(
        severity=CRITICAL,
        remedy="resolve the other findings, or add a standby that may be promoted",
    ),
    "paused": Kind(severity=WARNING, remedy="run `pgregent resume`"),
    "agent_unreachable": Kind(
        severity=WARNING,
        remedy="start the agent and check its REST port; `pgregent remove` only a member that "
        "will never return",
    ),
    "postgres_down": Kind(severity=WARNING, remedy=_see("a-standby-does-not-come-back")),
    "not_streaming": Kind(severity=WARNING, remedy=_see("a-standby-does-not-come-back")),
    "asynchronous": Kind(
        severity=NOTE,
        remedy="to lose none, run `pgregent edit-config --set synchronous_mode=quorum`",
    ),
    "host_critical": Kind(
        severity=WARNING,
        remedy="start the DCS's servers that are down, and run at least three on separate hosts",
    ),
    "site_critical": Kind(severity=WARNING, remedy="see docs/sites.md"),
    kinds.SITE_UNKNOWN: Kind(severity=WARNING, remedy="see docs/sites.md#set-it-up"),
    kinds.SITE_UNPROTECTED: Kind(
        severity=WARNING, remedy="see docs/sites.md#while-a-site-is-missing"
    ),
    "slow_failover": Kind(
        severity=WARNING, remedy="docs/design.md#the-short-lease lists the causes"
    ),
    "replication_limit": Kind(
        severity=WARNING,
        remedy="raise it with `pgregent edit-config --pg`, then run `pgregent restart --pending`",
    ),
    kinds.MEMBER_UNFIT: Kind(severity=WARNING, remedy=_see("a-member-is-unfit")),
    kinds.STANDBY_STUCK: Kind(severity=WARNING, remedy=_see("a-standby-gets-no-wal")),
    kinds.STORAGE_MISSING: Kind(severity=CRITICAL, remedy=_see("a-disk-is-missing")),
    kinds.STORAGE_INCOMPLETE: Kind(
        severity=CRITICAL, remedy=_see("a-member-has-run-without-a-disk")
    ),
    kinds.TABLESPACE_STALLED: Kind(severity=WARNING, remedy=_see("a-tablespace-hangs")),
    kinds.WORK_FAILING: Kind(severity=WARNING, remedy=_see("work-keeps-failing")),
    kinds.FAILOVER_LAG: Kind(severity=WARNING, remedy=_see("lag-prevents-a-failover")),
    "replay_lag": Kind(
        severity=WARNING,
        remedy="end long queries on it, and check its disk and network; "
        f"{_see('replication-lags')}",
    ),
    "replay_paused": Kind(
        severity=WARNING, remedy="run `SELECT pg_wal_replay_resume()` on this standby"
    ),
    "no_archive": Kind(severity=NOTE, remedy="see docs/backup.md"),
    "archive_discarded": Kind(
        severity=WARNING, remedy="set a real archive_command, then take a base backup"
    ),
    "archive_backlog": Kind(
        severity=WARNING,
        remedy=f"repair archive_command, or make it faster; {_see('archiving-fails')}",
    ),
    kinds.ARCHIVE_FAILING: Kind(severity=WARNING, remedy=_see("archiving-fails")),
    kinds.ARCHIVE_GAP: Kind(
        severity=CRITICAL, remedy=f"take a base backup; {_see('the-archive-has-a-gap')}"
    ),
    "no_backup": Kind(severity=WARNING, remedy="run `pgregent backup run`"),
    "backup_old": Kind(
        severity=WARNING, remedy="run `pgregent backup run`, and check the schedule"
    ),
    "backup_test_failed": Kind(
        severity=WARNING,
        remedy="`pgregent backup list` shows the cause; correct it, and test again",
    ),
    "repository_unreadable": Kind(
        severity=WARNING, remedy="run `pgbackrest info` on this member's host"
    ),
    "backup_damaged": Kind(
        severity=CRITICAL,
        remedy="keep the older backups; repair the pages, then run `pgregent backup run`",
    ),
    "backup_failing": Kind(
        severity=WARNING, remedy="`pgregent backup run` shows the cause; correct it"
    ),
    "backup_test_overdue": Kind(
        severity=WARNING, remedy="`pgregent backup test` shows the cause; correct it"
    ),
    "foreign_timeline": Kind(
        severity=CRITICAL,
        remedy="find the copy that writes to this archive, and give it an archive of its own",
    ),
    "foreign_archive": Kind(
        severity=CRITICAL, remedy="give this cluster an archive of its own; see docs/backup.md"
    ),
    "backup_untested": Kind(severity=NOTE, remedy="run `pgregent backup test`"),
    "backup_unknown": Kind(
        severity=NOTE, remedy="monitor the backups with the tool that takes them"
    ),
    "slot_retains_wal": Kind(
        severity=WARNING,
        remedy="start its consumer; drop the slot only if nobody needs it; "
        f"{_see('wal-fills-the-disk')}",
    ),
    "slot_invalidated": Kind(
        severity=WARNING,
        remedy="a member recovers by itself; otherwise drop the slot, and set its consumer up "
        "again",
    ),
    kinds.SLOT_MISSING: Kind(severity=WARNING, remedy=_see("a-standby-lacks-a-logical-slot")),
    kinds.SLOT_LOST: Kind(severity=CRITICAL, remedy=_see("a-logical-slot-was-lost")),
    kinds.SLOT_UNPROTECTED: Kind(severity=NOTE, remedy=_see("a-logical-consumer-can-get-ahead")),
    "disk_space": Kind(
        severity=WARNING, remedy=f"free some space, or grow the disk; {_see('a-disk-is-full')}"
    ),
    kinds.WRAPAROUND: Kind(
        severity=WARNING,
        remedy="end old transactions, also prepared ones, let slots catch up or drop those that "
        "nobody needs, then VACUUM that database",
    ),
    "certificate_expiry": Kind(
        severity=WARNING, remedy="renew it; see docs/security.md#renew-certificates"
    ),
    "certificate_not_loaded": Kind(severity=WARNING, remedy="run `pgregent reload`"),
    "dcs_unreachable": Kind(severity=CRITICAL, remedy=_see("the-dcs-is-unreachable")),
    "dcs_lost": Kind(severity=CRITICAL, remedy=_see("the-dcs-was-wiped")),
    "dcs_server_down": Kind(
        severity=WARNING,
        remedy=f"start it, or check the way to it; {_see('the-dcs-is-unreachable')}",
    ),
    "dcs_not_redundant": Kind(severity=WARNING, remedy="run three servers on three hosts"),
    "dcs_alarm": Kind(
        severity=CRITICAL,
        remedy="remove the cause, then run `etcdctl alarm disarm`; "
        f"{_see('the-dcs-refuses-writes')}",
    ),
    "dcs_quota": Kind(
        severity=WARNING,
        remedy=f"compact and defragment etcd, or raise its quota; {_see('the-dcs-refuses-writes')}",
    ),
    "agent_version_skew": Kind(
        severity=WARNING, remedy="upgrade all agents; see docs/operations.md#upgrade-pgregent"
    ),
    "postgres_version_skew": Kind(
        severity=WARNING,
        remedy="install the same version on all members, then run `pgregent upgrade --to`",
    ),
    "command_differs": Kind(
        severity=WARNING, remedy="copy the setting to all members, then run `pgregent reload`"
    ),
    "setting_differs": Kind(
        severity=WARNING,
        remedy="set it with `pgregent edit-config --pg`, and remove it from the members' files",
    ),
    "setting_not_applied": Kind(severity=WARNING, remedy="run `pgregent reload`"),
    "setting_overridden": Kind(severity=WARNING, remedy="remove what overrides it"),
    "setting_local": Kind(
        severity=NOTE, remedy="unless that is intended, remove what overrides it"
    ),
    "file_unreadable": Kind(
        severity=WARNING, remedy="move them elsewhere, or chown them to PostgreSQL's user"
    ),
    "postgres_outdated": Kind(severity=WARNING, remedy="run `pgregent upgrade --to BIN_DIR`"),
    "upgrade_unfinished": Kind(
        severity=NOTE, remedy="take a base backup, then run `pgregent upgrade --finish`"
    ),
    "member_kept": Kind(
        severity=WARNING,
        remedy="once you no longer need a rollback, run `pgregent upgrade --finish`",
    ),
    "pending_restart": Kind(severity=WARNING, remedy="run `pgregent restart --pending`"),
    "config_invalid": Kind(
        severity=WARNING, remedy="run `pgregent config check` on this member's file"
    ),
    "config_warnings": Kind(
        severity=NOTE, remedy="run `pgregent config check` on this member's file", private=True
    ),
    "start_would_fail": Kind(severity=CRITICAL, remedy="correct this before PostgreSQL stops"),
    "reload_would_fail": Kind(
        severity=WARNING, remedy="correct the line, then run `pgregent reload`"
    ),
    "file_not_loaded": Kind(
        severity=WARNING, remedy="run `pgregent reload`, then `pgregent doctor` again"
    ),
    "program_missing": Kind(
        severity=WARNING, remedy="install it on this member, or correct the setting"
    ),
    "library_missing": Kind(severity=WARNING, remedy="install the same packages on all members"),
    kinds.LOCALE_MISSING: Kind(severity=WARNING, remedy="install the same locales on all members"),
    "tablespace_missing": Kind(
        severity=CRITICAL,
        remedy="check that its disk is mounted; only if its data is lost, `pgregent reinit` the "
        "member",
    ),
    "login_failed": Kind(
        severity=CRITICAL,
        remedy="correct the role, pg_hba or postgresql.authentication, while connections last",
    ),
    "role_expiry": Kind(severity=WARNING, remedy="run `ALTER ROLE … VALID UNTIL` on the primary"),
    "database_unusable": Kind(
        severity=CRITICAL, remedy="install what is missing, or correct the setting"
    ),
    "checksum_failure": Kind(
        severity=CRITICAL,
        remedy="check the disk, and that another member can read the table; only then `pgregent "
        "reinit` the member, after a switchover if it is the primary; pg_stat_reset() in the "
        "database clears the count",
    ),
    "collation_mismatch": Kind(
        severity=WARNING,
        remedy="use the same C and ICU libraries on all members; REINDEX, then run `ALTER "
        "DATABASE … REFRESH COLLATION VERSION` or `ALTER COLLATION … REFRESH VERSION`",
    ),
    "read_only": Kind(
        severity=CRITICAL, remedy="unless that is intended, reset the parameter where it is set"
    ),
    "slot_plugin_refused": Kind(
        severity=WARNING,
        remedy="install the plugin on all members, and list it in output_plugin_libraries",
    ),
    "pooler_blocked": Kind(
        severity=CRITICAL,
        remedy="run RESUME or ENABLE in PgBouncer's admin console, or start PgBouncer",
    ),
    kinds.CATALOG_LOCKED: Kind(severity=WARNING, remedy=_see("a-system-catalog-is-locked")),
    kinds.CPU_THROTTLED: Kind(severity=WARNING, remedy=_see("a-cpu-limit-is-used-up")),
    "hba_invalid": Kind(severity=WARNING, remedy="correct the line, then run `pgregent reload`"),
    "unsafe_setting": Kind(
        severity=WARNING,
        remedy="change it with `pgregent edit-config --pg`, or where else it is set",
    ),
    kinds.DURABILITY_REDUCED: Kind(severity=WARNING, remedy=_see("a-setting-lets-commits-be-lost")),
    "rest_without_authentication": Kind(
        severity=WARNING, remedy="set restapi.authentication", private=True
    ),
    "rest_without_tls": Kind(
        severity=WARNING, remedy="set restapi.certfile on all members", private=True
    ),
    "no_key": Kind(
        severity=WARNING,
        remedy="set pgregent.key; see docs/security.md#the-agents-key",
        private=True,
    ),
    "tls_unverified": Kind(
        severity=WARNING, remedy="remove that setting, and name the CA file", private=True
    ),
    "dcs_without_authentication": Kind(
        severity=WARNING, remedy="see docs/security.md#dcs", private=True
    ),
    "remote_trust": Kind(
        severity=WARNING,
        remedy="write scram-sha-256 instead, then run `pgregent reload`",
        private=True,
    ),
    "weak_passwords": Kind(
        severity=WARNING,
        remedy="set password_encryption, then set the passwords again",
        private=True,
    ),
    "drill_enabled": Kind(
        severity=WARNING, remedy="unless this is a staging cluster, remove pgregent.drill"
    ),
    "not_checked": Kind(severity=UNKNOWN, remedy="remove the cause, or check this manually"),
    INTERNAL_ERROR: Kind(
        severity=UNKNOWN,
        remedy="report this in pgregent's issue tracker, with the output of `pgregent --version`",
    ),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One problem that `pgregent doctor` reports. `member` is None if it concerns the whole
    cluster."""

    kind: str
    severity: str
    member: str | None
    text: str
    remedy: str


def finding(
    kind: str, member: str | None, text: str, severity: str = "", remedy: str = ""
) -> Finding:
    """Return a finding; its severity and remedy default to those of its kind."""
    usual = KINDS[kind]
    return Finding(
        kind=kind,
        severity=severity or usual.severity,
        member=member,
        text=text,
        remedy=remedy or usual.remedy,
    )


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Sort the findings by severity, and drop duplicates."""
    return sorted(dict.fromkeys(findings), key=lambda one: SEVERITIES.index(one.severity))


def format_size(size: int) -> str:
    return f"{size / (1 << 30):.1f} GB" if size >= 1 << 30 else f"{size >> 20} MB"


def format_duration(seconds: float) -> str:
    if seconds < 3600:
        return f"{seconds:.0f} s" if seconds < 60 else f"{seconds / 60:.0f} min"
    return f"{seconds / DAY:.0f} days" if seconds >= 2 * DAY else f"{seconds / 3600:.0f} h"


def format_expiry(left: float) -> str:
    span = format_duration(abs(left))
    return f"expires in {span}" if left > 0 else f"expired {span} ago"


def format_list(items: Sequence[str]) -> str:
    """Join the first few items, and count the others."""
    more = f" and {len(items) - _LISTED} more" if len(items) > _LISTED else ""
    return ", ".join(items[:_LISTED]) + more
