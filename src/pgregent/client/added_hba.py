"""Keeps added lines of pg_hba from replacing a pg_hba.conf that the operator manages.

Agents cannot decide this. They get the whole list, and an operator who sets that list does mean to
replace the file, as in Patroni.
"""

import time
from collections.abc import Mapping
from typing import Any

from pgregent.client.agent_requests import ask_agent
from pgregent.client.target import Target, poll_agents_or_fail
from pgregent.core.errors import Refused, Unavailable
from pgregent.messages.report import ReadMember
from pgregent.messages.status import Status

_READ_S = 15.0
"""Seconds to wait for an agent of release 0.6, which also reads its logs."""
_MANUAL = "see docs/configuration.md#who-may-log-in"


def require_hba_addable(target: Target, config: Mapping[str, Any]) -> None:
    """Call this before adding lines to the pg_hba of the dynamic configuration `config`. Raises
    Refused if they could become all of a member's pg_hba.conf, and Unavailable."""
    section: dict[str, Any] = config.get("postgresql") or {}
    if section.get("pg_hba"):
        return
    statuses = sorted(poll_agents_or_fail(target).by_node.items())
    if names := [name for name, status in statuses if not _has_own_hba(target, name, status)]:
        raise Refused(
            f"the added lines would replace the whole pg_hba.conf of {', '.join(names)}, because "
            "postgresql.pg_hba is not set there; add them to that file by hand and reload "
            "PostgreSQL, or first put all its records into postgresql.pg_hba with `pgregent "
            f"edit-config`; {_MANUAL}"
        )


def _has_own_hba(target: Target, name: str, status: Status | None) -> bool:
    """Whether the member's file sets pg_hba. Raises Refused if that is not known."""
    if status is None:
        raise _unknown(name, "its agent does not answer; start it")
    if "has_own_hba" in status:
        return status["has_own_hba"]
    try:
        part = ask_agent(target, name, ReadMember(since=time.time()), _READ_S)
    except (Refused, Unavailable) as error:
        raise _unknown(name, f"{error}; upgrade that agent") from None
    section: dict[str, Any] = (part.configuration or {}).get("postgresql") or {}
    return bool(section.get("pg_hba"))


def _unknown(name: str, why: str) -> Refused:
    return Refused(
        f"could not check whether the added lines would replace the whole pg_hba.conf of {name}: "
        f"{why}, or set postgresql.pg_hba yourself with `pgregent edit-config`; {_MANUAL}"
    )
