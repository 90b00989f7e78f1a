"""What agents answer to the requests of `switch-cluster`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pgregent.core.types.gate_status import GateStatus


@dataclass(frozen=True, kw_only=True)
class ServerState:
    """A server of the other site, as a member sees it."""

    address: str
    failure: str = ""
    """Why the superuser or the replication role cannot log in."""
    is_stopped: bool = False
    """True if its host answers that nothing listens on the port."""
    written: int = 0
    """The end of its WAL, if it is a primary."""


@dataclass(frozen=True, kw_only=True)
class Surroundings:
    servers: Sequence[ServerState] = ()
    gates: Sequence[GateStatus] = ()
    archive: str = ""
    """A fingerprint of archive_command; empty if the member does not archive."""


@dataclass(frozen=True, kw_only=True)
class Progress:
    """How far a member's WAL goes. The LSNs are 0 unless its server runs as a standby."""

    incarnation: str
    timeline: int = 0
    received: int = 0
    replayed: int = 0
    has_replayed_all: bool = False
    """True if recovery waits for more WAL."""
    shutdown_lsn: int = 0
    """Where the last replayed record begins, if it is a shutdown checkpoint."""
    slots: Mapping[str, int] = frozendict()
    """The confirmed LSN of each usable logical slot."""


@dataclass(frozen=True, kw_only=True)
class ArchiveState:
    waiting: int = 0
    """How many of the member's files are not archived yet."""
    foreign: str = ""
    """Why the archive counts as another cluster's."""
