"""The environment of PostgreSQL and of the operator's commands."""

import os
import pwd

from pgregent.adapters.postgres.render import Owner

_OWN_PREFIXES = ("PGREGENT_", "PATRONI_")
"""The agent's configuration, which may contain passwords."""
_OF_SYSTEMD = frozenset({"NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"})
"""With these, PostgreSQL would tell systemd that the agent's service is ready, or stops."""


def inherited(owner: Owner | None) -> dict[str, str]:
    """The agent's environment without its own variables, for a process that runs as `owner`.
    Backup tools are often configured by variables."""
    kept = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(_OWN_PREFIXES) and name not in _OF_SYSTEMD
    }
    return {**of_user(owner), **kept} if owner is None else {**kept, **of_user(owner)}


def of_user(owner: Owner | None) -> dict[str, str]:
    """The variables that describe the user. libpq looks for certificates in HOME, and fails if it
    may not look there."""
    try:
        user = pwd.getpwuid(os.geteuid() if owner is None else owner.uid)
    except KeyError:
        return {"HOME": "/"}
    return {"HOME": user.pw_dir, "USER": user.pw_name, "LOGNAME": user.pw_name}
