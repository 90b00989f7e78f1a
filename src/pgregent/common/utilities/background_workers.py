"""The settings that keep a copy of a cluster from running its original's subscriptions and jobs.

A subscription's worker would take rows from the original, because a publisher sends each change
only once. A job of pg_cron could write to production's foreign servers.

- A temporary server has NO_WORKERS: a copy for reading, and those of an upgrade and its rehearsal.
- A rehearsal's members begin as standbys, which need as many max_worker_processes as their primary.
  So they have NO_SUBSCRIPTION_WORKERS, and preload their libraries `without_workers`.
- A restore and a backup's test recover in single-user mode, which has no workers, and the trial of
  a configuration has no data. Restored data that becomes a cluster has its subscriptions disabled.

Rejected design: cron.launch_active_jobs, which pg_cron has only since version 1.6.
"""

from collections.abc import Mapping
from pathlib import PurePath

PRELOADED = "shared_preload_libraries"
SUBSCRIPTION_WORKERS = "max_logical_replication_workers"

NO_SUBSCRIPTION_WORKERS: Mapping[str, str] = {SUBSCRIPTION_WORKERS: "0"}
NO_WORKERS: Mapping[str, str] = {**NO_SUBSCRIPTION_WORKERS, "max_worker_processes": "0"}

_LIBRARIES = frozenset({"pg_cron", "pgactive", "pglogical", "spock"})
"""Their workers run jobs or subscriptions, and WAL can be replayed without them."""


def without_workers(libraries: str) -> str:
    """Return this value of PRELOADED without the libraries that run jobs or subscriptions."""
    return ",".join(one for one in libraries.split(",") if not _has_workers(one)).strip()


def loads_workers(libraries: str) -> bool:
    """Whether this value of PRELOADED has a library that runs jobs or subscriptions."""
    return any(_has_workers(one) for one in libraries.split(","))


def needs_restart(pending: Mapping[str, tuple[str, str]], *, stops_subscriptions: bool) -> bool:
    """Whether only a restart stops or starts a rehearsal's workers. `pending` has the running and
    the configured value of each parameter that waits for one."""
    running, configured = pending.get(PRELOADED, ("", ""))
    if loads_workers(running) != loads_workers(configured):
        return True
    return stops_subscriptions and SUBSCRIPTION_WORKERS in pending


def _has_workers(library: str) -> bool:
    return PurePath(library.strip().strip('"')).stem in _LIBRARIES
