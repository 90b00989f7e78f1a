"""The kinds of a `Problem`. Scripts, metrics and other releases know them by these values.

A problem is a finding that the agent notices at once, and sends in its heartbeats. It needs its
kind here, a monitor that reports it, called from adapters/postgres/monitor/health.py, and an entry
in core/reports/finding_kinds.py, but no check function.

A problem also prevents a failback to its member, unless core/operations/failback.py exempts its
kind. A primary of an older release does not know a new exemption.
"""

ARCHIVE_FAILING = "archive_failing"
"""WAL waits for the archive, and archiving it fails."""
ARCHIVE_GAP = "archive_gap"
"""The archive may lack WAL that no member can archive any more."""
FOREIGN_ARCHIVE = "foreign_archive"
"""archive_command names the pgBackRest stanza of another cluster."""
SLOT_MISSING = "slot_missing"
"""This standby has no usable copy of a logical slot."""
SLOT_LOST = "slot_lost"
"""The consumer of a logical slot has missed changes, or received some that were discarded."""
SLOT_UNPROTECTED = "slot_unprotected"
"""The consumer of a logical slot can receive commits that no standby has yet."""
CATALOG_LOCKED = "catalog_locked"
"""New sessions, or the agent's queries, wait for a lock on a system catalog."""
CPU_THROTTLED = "cpu_throttled"
"""The server's control group has used up its CPU quota."""
FAILOVER_LAG = "failover_lag"
"""All standbys lag by more than maximum_lag_on_failover, so none would take over."""
STANDBY_STUCK = "standby_stuck"
"""This standby gets no more WAL."""
LOCALE_MISSING = "locale_missing"
"""This member's host lacks the locale of a database, which therefore rejects logins."""
MEMBER_UNFIT = "member_unfit"
"""This member could not take over, for a reason that the operator has not chosen."""
DURABILITY_REDUCED = "durability_reduced"
"""A setting lets commits be acknowledged that a failover can lose."""
SITE_UNKNOWN = "site_unknown"
"""synchronous_cross_site is set, and a member has no valid site."""
SITE_UNPROTECTED = "site_unprotected"
"""The settings ask for each commit to be stored in two sites, but some commits may exist only in
the primary's site."""
STORAGE_MISSING = "storage_missing"
"""The disk of the data directory, of pg_wal or of a tablespace is not in place."""
STORAGE_INCOMPLETE = "storage_incomplete"
"""The server has run without one of its disks, so its data may lack changes."""
CHECKSUM_FAILURE = "checksum_failure"
"""This member has read pages that failed their checksums."""
TABLESPACE_STALLED = "tablespace_stalled"
"""The disk of a tablespace completes no writes."""
WORK_FAILING = "work_failing"
"""A clone, a start or other work of the agent keeps failing."""
WRAPAROUND = "wraparound"
"""A database is close to the wraparound of transaction IDs or multixact IDs."""
