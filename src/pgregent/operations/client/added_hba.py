"""Keeps added lines of pg_hba from replacing a pg_hba.conf that the operator manages.

Agents cannot decide this. They get the whole list, and an operator who sets that list does mean to
replace the file, as in Patroni.
"""

from collections.abc import Mapping
from typing import Any

from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused
from pgregent.operations.client.target import Target, poll_agents_or_fail

_MANUAL = "see docs/configuration.md#who-may-log-in"


def require_hba_addable(target: Target, config: Mapping[str, Any]) -> None:
    """Call this before adding lines to the pg_hba of the dynamic configuration `config`. Raises
    Refused if they could become all of a member's pg_hba.conf, and Unavailable."""
    section: dict[str, Any] = config.get("postgresql") or {}
    if section.get("pg_hba"):
        return
    statuses = sorted(poll_agents_or_fail(target).by_node.items())
    if names := [name for name, status in statuses if not _has_own_hba(name, status)]:
        raise Refused(
            f"the added lines would replace the whole pg_hba.conf of {', '.join(names)}, because "
            "postgresql.pg_hba is not set there; add them to that file by hand and reload "
            "PostgreSQL, or first put all its records into postgresql.pg_hba with `pgregent "
            f"edit-config`; {_MANUAL}"
        )


def _has_own_hba(name: str, status: Status | None) -> bool:
    """Whether the member's file sets pg_hba. Raises Refused if that is not known."""
    if status is None:
        raise Refused(
            "could not check whether the added lines would replace the whole pg_hba.conf of "
            f"{name}: its agent does not answer; start it, or set postgresql.pg_hba yourself with "
            f"`pgregent edit-config`; {_MANUAL}"
        )
    return status.has_own_hba
