"""What stops a conversion, or the installation of a second site.

A change that clients could notice has a name, under which the operator must accept it. Members'
files store these names. A name that the manual lists is also the finding's kind; that of any other
parameter has the kind setting:NAME.
"""

from collections.abc import Collection, Iterable

from pgregent.core.errors import Refused
from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import Policy, note
from pgregent.operations.client.output import listed

SERVER_UNSUITED = "server_unsuited"
HOST_LACKS = "host_lacks"
_SETTING = "setting:"
_NAMED = (
    *("certificate", "port", "listen_addresses", "pg_hba", "pg_ident", "roles", "environment"),
    *("fsync", "synchronous_commit", "synchronous_standby_names", "synchronized_standby_slots"),
    *("archive_command", "archive_library", "max_slot_wal_keep_size"),
)
CONVERSION = Policy(firm=(SERVER_UNSUITED, HOST_LACKS), acceptable=(*_NAMED, f"{_SETTING}NAME"))


def change(text: str, name: str = "") -> Finding:
    """Return a change of the server, which is only shown unless it has a name. `text` contains no
    secret."""
    return CONVERSION.obstacle(_kind_of(name), text) if name else note(text)


def name_of(kind: str) -> str:
    """Return the name of the change with this kind, as a member's file stores it."""
    return kind.removeprefix(_SETTING)


def _kind_of(name: str) -> str:
    name = name.lower()
    return name if name in _NAMED else _SETTING + name


def unsuited(texts: Iterable[str]) -> list[Finding]:
    """Return the obstacles that the server's operator has to remove."""
    return [CONVERSION.obstacle(SERVER_UNSUITED, text) for text in texts]


def lacking(texts: Iterable[str]) -> list[Finding]:
    """Return the obstacles for what hosts lack."""
    return [CONVERSION.obstacle(HOST_LACKS, text) for text in texts]


def refuse_obstacles(title: str, found: Iterable[Finding], accepted: Collection[str]) -> None:
    """Raise Refused if a finding blocks. `accepted` has the names of changes."""
    if blocking := CONVERSION.blocking(found, {_kind_of(name) for name in accepted}):
        raise Refused(listed(title, map(CONVERSION.explain, blocking)), "would_change")
