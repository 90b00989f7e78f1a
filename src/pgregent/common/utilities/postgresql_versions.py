"""All that depends on PostgreSQL's major version. docs/development.md says how to add one.

core/minor_releases.py lists the minor releases that store data differently.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Major:
    """tests/postgres/test_formats.py compares the formats with PostgreSQL's own tools."""

    first_minor: int = 0
    """The first in which a commit always waits for standbys. In older ones, backends that start
    before the checkpointer do not ("Fix race with synchronous_standby_names at startup", 2025)."""
    wal_magic: int
    """XLOG_PAGE_MAGIC."""
    control: int
    """PG_CONTROL_VERSION."""
    segment_size_at: int
    """The bytes between floatFormat and xlog_seg_size in pg_control."""
    slot: int
    """SLOT_VERSION."""


MAJORS = {
    14: Major(first_minor=18, wal_magic=0xD10D, control=1300, segment_size_at=12, slot=2),
    15: Major(first_minor=13, wal_magic=0xD110, control=1300, segment_size_at=12, slot=2),
    16: Major(first_minor=9, wal_magic=0xD113, control=1300, segment_size_at=12, slot=3),
    17: Major(first_minor=5, wal_magic=0xD116, control=1700, segment_size_at=12, slot=5),
    18: Major(wal_magic=0xD118, control=1800, segment_size_at=12, slot=5),
    19: Major(wal_magic=0xD122, control=1905, segment_size_at=16, slot=5),
}
SUPPORTED = f"PostgreSQL {min(MAJORS)} to {max(MAJORS)}"


class Since:
    """The first major version of each behaviour."""

    ARCHIVE_LIBRARY = 15
    BOOT_WITHOUT_PROCESS_TYPE = 15
    DATABASE_COLLATION_VERSION = 15
    IDENT_VIEW = 15
    LOCALE_PROVIDER = 15
    SHARED_MEMORY_SIZE = 15
    STATISTICS_IN_MEMORY = 15

    HBA_PATTERNS = 16
    """Regular expressions as names, and included files."""
    NO_TRIGGER_FILE = 16

    BUILTIN_COLLATIONS = 17
    FAILOVER_SLOTS = 17
    """Slots have the flags `failover` and `synced`."""
    LOGIN_TRIGGERS = 17
    TRANSACTION_TIMEOUT = 17
    UPGRADE_KEEPS_SLOTS = 17
    """It keeps the state of subscriptions too."""

    ANALYZE_ONLY = 18
    CHECKSUMS_BY_DEFAULT = 18
    LIBDIR_IS_SEARCHED = 18
    ORIGINS_LIMIT = 18
    UPGRADE_KEEPS_STATISTICS = 18

    CONFLICT_SLOT = 19
    DECODING_ON_DEMAND = 19
    """A logical slot can be created with wal_level = replica."""
    HALVED_LOCK_TABLE = 19
    """max_locks_per_transaction has to be twice as high for the same number of locks."""
    HOSTS_FILE = 19
    PROMOTION_WAITS_FOR_PROCESSES = 19
    WALSENDER_SHUTDOWN_TIMEOUT = 19
