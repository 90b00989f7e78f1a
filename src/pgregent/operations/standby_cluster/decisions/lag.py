"""Decides for how many seconds a standby cluster may lack its upstream's commits.

PostgreSQL cannot tell when the first missing commit happened, so the result is an upper bound. The
time since the last replayed commit is one, but alone it would grow while the upstream is idle.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from pgregent.operations.standby_cluster.decisions.readiness import Lag


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """How far a server has got."""

    at: float
    """When the agent asked, by its monotonic clock."""
    clock: float
    """The Unix time on the server's host."""
    timeline: int
    lsn: int
    oldest_open_xid: int
    """All transactions below this ID have ended."""
    next_xid: int
    """No transaction from this ID on has ended."""
    last_commit: float = 0.0
    """The Unix time of the last replayed commit; 0 if there was none since the server's start."""
    apply_delay: float = 0.0


def has_all_commits(own: Progress, upstream: Progress) -> bool:
    """WAL without a commit, such as that of a checkpoint, does not count. On another timeline, the
    same position or transaction ID may have other contents."""
    has_them = own.lsn >= upstream.lsn or own.oldest_open_xid >= upstream.next_xid
    return has_them and own.timeline == upstream.timeline


def find_lag(own: Progress, upstream: Progress | None, earlier: Iterable[Progress]) -> Lag:
    """`upstream` was read just before `own`; None if it did not answer. `earlier` are its earlier
    answers."""
    size = None if upstream is None else max(0, upstream.lsn - own.lsn)
    if upstream is not None and has_all_commits(own, upstream):
        return Lag(seconds=0.0, size=size, apply_delay=own.apply_delay)
    bounds = [own.at - one.at for one in earlier if has_all_commits(own, one)]
    # A commit has the time of the upstream's clock. If that is ahead, the difference says nothing.
    if own.last_commit and (age := (upstream or own).clock - own.last_commit) > 0:
        bounds.append(age)
    return Lag(seconds=min(bounds, default=None), size=size, apply_delay=own.apply_delay)
