"""The variables, working directory and permissions of PostgreSQL and the operator's commands."""

import os
import pwd
import re
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner

_OWN_PREFIXES = ("PGREGENT_", "PATRONI_")
_NOT_FOR_SCRIPTS = re.compile(r"PGREGENT_.*|PATRONI_.*_PASSWORD(_FILE)?")
"""The agent has removed its other secrets when it started."""
_SYSTEMD_VARIABLES = frozenset({"NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"})
"""With these, PostgreSQL would notify systemd on behalf of the agent's service."""


def server_environment(owner: Owner | None) -> dict[str, str]:
    """Return the server's environment. As in Patroni, PG_MALLOC_ARENA_MAX sets MALLOC_ARENA_MAX."""
    env = script_environment(owner)
    kept = {name: value for name, value in env.items() if not name.startswith(_OWN_PREFIXES)}
    if "PG_MALLOC_ARENA_MAX" in kept:
        kept["MALLOC_ARENA_MAX"] = kept.pop("PG_MALLOC_ARENA_MAX")
    return kept


def callback_environment() -> dict[str, str]:
    """Return a callback's environment: the agent's, so that it can run `pgregent`."""
    return {name: value for name, value in os.environ.items() if name not in _SYSTEMD_VARIABLES}


def script_environment(owner: Owner | None) -> dict[str, str]:
    """Return the agent's environment minus its own variables; backup tools often need the rest."""
    env = callback_environment()
    user = user_environment(owner)
    kept = {name: value for name, value in env.items() if not _NOT_FOR_SCRIPTS.fullmatch(name)}
    return {**user, **kept} if owner is None else {**kept, **user}


def user_environment(owner: Owner | None) -> dict[str, str]:
    """Return HOME, USER and LOGNAME. libpq seeks certificates in HOME, and fails without access."""
    try:
        user = pwd.getpwuid(os.geteuid() if owner is None else owner.uid)
    except KeyError:
        return {"HOME": "/"}
    return {"HOME": user.pw_dir, "USER": user.pw_name, "LOGNAME": user.pw_name}


def working_directory(owner: Owner | None) -> Path:
    """Return the directory for the operator's commands: the agent's, if `owner` can enter it."""
    try:
        here = Path.cwd()
        if all(has_access(directory, owner, os.X_OK) for directory in (here, *here.parents)):
            return here
    except OSError:
        pass
    return Path("/")


def may_write(directory: Path, owner: Owner | None) -> bool:
    """True if a process of `owner` can create files in the directory. Raises OSError."""
    return has_access(directory, owner, os.W_OK | os.X_OK)


def has_access(directory: Path, owner: Owner | None, wanted: int) -> bool:
    if owner is None:
        return os.access(directory, wanted)
    found = directory.stat()
    shift = 6 if found.st_uid == owner.uid else 3 if found.st_gid == owner.gid else 0
    return found.st_mode >> shift & wanted == wanted
