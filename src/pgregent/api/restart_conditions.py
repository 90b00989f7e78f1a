"""The conditions under which POST /restart restarts PostgreSQL."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from pgregent.api.body import invalid_value
from pgregent.api.node import Node
from pgregent.config.types import duration, version_number

_ROLES = ("primary", "standby_leader", "replica")
_FILTERS = ("schedule", "role", "postgres_version", "timeout", "restart_pending")


@dataclass(frozen=True, slots=True)
class Conditions:
    """Conditions for a restart; None or False means no condition. PostgreSQL must be older than
    `below_version` (such as 150004). `timeout` is how many seconds the response may take."""

    role: str | None
    below_version: int | None
    pending: bool
    timeout: float | None

    def are_met(self, node: Node) -> bool:
        """True if this member satisfies all conditions."""
        version = node.server_version()
        return (
            self.role in (None, node.role)
            and (
                self.below_version is None or (version is not None and version < self.below_version)
            )
            and (bool(node.current_pending_restart) or not self.pending)
        )


def parse_conditions(body: Mapping[str, Any]) -> Conditions:
    """Parse the conditions in a request's body. Raises HTTPBadRequest for invalid ones."""
    unknown = [key for key in body if key not in _FILTERS]
    if unknown:
        raise web.HTTPBadRequest(
            reason=f"unknown filter for the restart: {unknown[0]!r}, expected {', '.join(_FILTERS)}"
        )
    role, version, timeout = (body.get(key) for key in ("role", "postgres_version", "timeout"))
    if role is not None and role not in _ROLES:
        raise invalid_value("role", role, ", ".join(_ROLES))
    return Conditions(
        role,
        None if version is None else _version(version),
        bool(body.get("restart_pending")),
        None if timeout is None else _seconds(timeout),
    )


def _version(value: object) -> int:
    try:
        return version_number(value)
    except ValueError as error:
        raise invalid_value("postgres_version", value, str(error)) from None


def _seconds(value: object) -> float:
    with suppress(ValueError):
        if (seconds := duration(value)) > 0:
            return seconds
    raise invalid_value("timeout", value, "a number of seconds above 0, as in 30 or 1min")
