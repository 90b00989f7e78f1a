"""Decides whether a standby cluster's member can still follow the upstream cluster.

The PostgreSQL adapter compares this member's WAL with the upstream cluster's, and only reports the
result. Acting on a finding rewinds or replaces a data directory, so one comparison, or one failure
of restore_command, is not enough.
"""

from pgregent.core.timing import LONG_WAIT
from pgregent.core.types.observation import Postgres

CONFIRMATIONS = 2
"""How many WAL comparisons in a row must show that a standby has diverged from the upstream
cluster. One is not enough, because that cluster may just have failed over."""


def diverged_at(postgres: Postgres) -> int:
    """The LSN from which this standby's WAL differs from the upstream cluster's; NEEDS_CLONE if no
    rewind can help; 0 if it can follow, as far as is known."""
    found = postgres.divergence
    if found is None or found.comparisons < CONFIRMATIONS:
        return 0
    return found.lsn if found.archive_failed_for >= LONG_WAIT else 0
