"""Adds the faults of a server's disks and sessions to its observation."""

from pgregent.core.types.large_value import updated
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.core.types.problem_kinds import MEMBER_UNFIT
from pgregent.member.server.monitor import disks
from pgregent.member.server.monitor.observer import Observer


def with_faults(
    seen: Postgres,
    observer: Observer,
    monitor: disks.DiskMonitor,
    watchdog_error: str,
    *,
    closing: bool,
) -> Postgres:
    """Return `seen` with its fault, and with the problems of its disks and watchdog. Blocks."""
    config = observer.config
    fault = None
    unfit = watchdog_error or disks.full_disk_message(config.data_dir, config.data_dir / "pg_wal")
    if seen.state in (PgState.PRIMARY, PgState.STANDBY) and not closing:
        fault = observer.session_fault or monitor.check(config, seen) or observer.login_hang
    else:
        monitor.close()
    found = (Problem(kind=MEMBER_UNFIT, text=unfit),) if unfit else ()
    return updated(seen, problems=(*seen.problems, *found, *monitor.problems), fault=fault)
