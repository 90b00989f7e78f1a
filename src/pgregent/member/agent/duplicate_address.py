"""Warns about members that report this member's address, as after copying a configuration file."""

import logging

from pgregent.core.state import State
from pgregent.core.types.record import Record

log = logging.getLogger("pgregent")


class DuplicateAddressCheck:
    """Logs one warning per member, until that member reports another address."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._reported: set[str] = set()

    def check(self, record: Record) -> None:
        """Check the address in a record that a running member has sent."""
        name = record.incarnation.name
        own = self._state.settings
        if not own.host or (record.host, record.port) != (own.host, own.port):
            self._reported.discard(name)
        elif name not in self._reported:
            self._reported.add(name)
            log.warning(
                "%s reports the same PostgreSQL address as this member (%s:%d); correct "
                "postgresql.connect_address on one of them and restart its agent",
                name,
                own.host,
                own.port,
            )
