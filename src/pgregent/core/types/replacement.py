"""What a promoted standby cluster says to the cluster that it has followed."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacement:
    """The notice that a cluster has replaced its upstream. It is sent to agents, saved by them, and
    recorded in the archive, so other releases read it."""

    system_id: str
    parent: int
    """The last timeline that the successor has got from its upstream."""
    term: int
    """The successor's first timeline of its own."""
    servers: tuple[tuple[str, ...], ...]
    """The PostgreSQL host and port of each of the successor's members."""
    slot: str = ""
    """The slot that the successor keeps for a standby cluster."""
    is_confirmed: bool = False
    """As in the successor's `Promotion`."""
    is_withdrawn: bool = False
    """True if the promotion was made a rehearsal afterwards, or the successor was demoted."""
    seq: int = field(default=0, compare=False)
    """The version of the successor's register, which orders the notices about one promotion."""
