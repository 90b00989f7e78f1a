"""Notices members that claim this one's address: somebody has copied a configuration file."""

import logging

from pgregent.core.state import State
from pgregent.core.types import Record

log = logging.getLogger("pgregent")


class Claims:
    """Logs each claim once, until the claimant gives it up."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._claimants: set[str] = set()

    def hear(self, record: Record) -> None:
        """Look at what a living member says of itself."""
        name, own = record.incarnation.name, self._state.settings
        if not own.host or (record.host, record.port) != (own.host, own.port):
            self._claimants.discard(name)
        elif name not in self._claimants:
            self._claimants.add(name)
            log.warning(
                "%s says that its PostgreSQL is at %s:%d, which is this member's address: correct "
                "postgresql.connect_address in the file of one of them, and restart its agent",
                name,
                own.host,
                own.port,
            )
