"""The requests of `pgregent report` to an agent."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pgregent.common.messages.request import Request
from pgregent.common.messages.signing import REPORT


@dataclass(frozen=True, kw_only=True)
class Entry:
    """An event, or an entry of a log. Its text may have several lines."""

    at: float
    """The Unix time, by the member's clock."""
    kind: str
    """`event`, `guard`, or the level of an entry of the agent's log."""
    text: str


@dataclass(frozen=True, kw_only=True)
class MemberPart:
    """What a report has from one member's host. The member's own secrets are already removed."""

    name: str
    host: str = ""
    versions: Mapping[str, str] = frozendict()
    """The versions of `pgregent`, `Python`, the `OS` and `PostgreSQL`, if they are known."""
    configuration: dict[str, Any] | None = None
    dynamic_configuration: dict[str, Any] | None = None
    """The member's copy."""
    documents: Mapping[str, Any] = frozendict()
    """The contents of JSON files in the state directory, by their names in the archive."""
    entries: Sequence[Entry] = ()
    server_logs: Mapping[str, str] = frozendict()
    """The ends of PostgreSQL's log files, by their names."""
    missing: Sequence[str] = ()
    """What could not be read or was cut, each with the reason."""


@dataclass(frozen=True, kw_only=True)
class ReadMember(Request[MemberPart]):
    """Read the member's configuration, state and logs."""

    path = REPORT
    action = "read"
    is_private = True

    since: float
    """The Unix time of the oldest entries to return."""
    postgresql_log: bool = False


@dataclass(frozen=True, kw_only=True)
class ClockReading:
    now: float
    """The Unix time."""


@dataclass(frozen=True, kw_only=True)
class ReadClock(Request[ClockReading]):
    path = REPORT
    action = "clock"


@dataclass(frozen=True, kw_only=True)
class Span:
    """The positions of the first character of a secret, and of the one after it."""

    start: int
    end: int


@dataclass(frozen=True, kw_only=True)
class SecretsFound:
    spans: Sequence[Span]


@dataclass(frozen=True, kw_only=True)
class FindSecrets(Request[SecretsFound]):
    """Say where a text has secrets that this member knows. No agent sends its secrets."""

    path = REPORT
    action = "find_secrets"

    pieces: Sequence[str]
    """The text, in pieces, because the strings in a request have a limited length."""
