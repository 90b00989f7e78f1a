"""Has the core publish the address at which others reach this member's PostgreSQL.

A changed `postgresql.listen` counts from PostgreSQL's next start. If the agent alone is restarted,
the server still listens where it did, and this member's key in the DCS has the address for that.
"""

from collections.abc import Callable
from dataclasses import replace

from pgregent.adapters.postgres.sql import Server
from pgregent.agent.patroni_keys.reader import Entries
from pgregent.core.codec import Keys, decode
from pgregent.core.errors import Refused
from pgregent.core.state import State
from pgregent.core.types import Record


def publisher(state: State, place: Keys, entries: Entries) -> Callable[[Server | None], None]:
    """A function that is to be told where the server still listens, None for where the
    configuration says. `entries`: the DCS's keys at the agent's start."""
    configured = state.settings
    known = _told(state, place, entries)

    def publish(still_at: Server | None) -> None:
        host, port = configured.host, configured.port
        if still_at is not None:
            host, port = known or (host, still_at.port)
        state.settings = replace(state.settings, host=host, port=port)

    return publish


def _told(state: State, place: Keys, entries: Entries) -> tuple[str, int] | None:
    """The address that this member's key in the DCS has; None if that is unknown."""
    key = place.member(state.me.name)
    try:
        record = decode(Record, entries[key].value, key)
    except (KeyError, Refused):
        return None
    return (record.host, record.port) if record.incarnation == state.me and record.host else None
