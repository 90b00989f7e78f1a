"""Sets the PostgreSQL address that the core publishes to the other members.

A changed `postgresql.listen` applies from PostgreSQL's next start. If only the agent restarts, the
server still listens on its old address, which is in this member's key in the DCS.
"""

from collections.abc import Callable
from dataclasses import replace

from pgregent.core.codec import Keys, decode
from pgregent.core.errors import Refused
from pgregent.core.state import State
from pgregent.core.types.record import Record
from pgregent.member.agent.patroni_keys.reader import Entries
from pgregent.postgres.connections.sql import Server


def address_publisher(
    state: State, dcs_keys: Keys, entries: Entries
) -> Callable[[Server | None], None]:
    """Return a callback that takes the server's old address, or None if it listens on the
    configured one. `entries` are the DCS's keys at the agent's start."""
    configured = state.settings
    known = _published_address(state, dcs_keys, entries)

    def publish(old_address: Server | None) -> None:
        host = configured.host
        port = configured.port
        if old_address is not None:
            host, port = known or (host, old_address.port)
        state.settings = replace(state.settings, host=host, port=port)

    return publish


def _published_address(state: State, dcs_keys: Keys, entries: Entries) -> tuple[str, int] | None:
    """Return the address in this member's key in the DCS; None if it is unknown."""
    key = dcs_keys.member(state.me.name)
    try:
        record = decode(Record, entries[key].value, key)
    except KeyError, Refused:
        return None
    return (record.host, record.port) if record.incarnation == state.me and record.host else None
