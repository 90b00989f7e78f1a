"""Whether the DCS would keep its majority without some hosts."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum


@dataclass(frozen=True, slots=True)
class Server:
    """An address of the DCS. `serves` is None if that is not known."""

    host: str
    serves: bool | None = None


@dataclass(frozen=True, slots=True)
class Ensemble:
    """What an agent knows of the DCS's servers."""

    servers: tuple[Server, ...] = ()
    voters: int = 0
    """The number of voting servers that the DCS reports; 0 if it does not tell."""

    @staticmethod
    def unchecked(hosts: Iterable[str]) -> Ensemble:
        return Ensemble(tuple(Server(host) for host in hosts))


class Majority(Enum):
    KEPT = "kept"
    LOST = "lost"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class Remainder:
    """What a loss leaves of the DCS. If the majority is lost, at most `left` of its `total` servers
    remain, and `down` has the hosts of those that were found not to serve."""

    majority: Majority
    left: int = 0
    total: int = 0
    down: tuple[str, ...] = ()


def dcs_after_loss(
    ensemble: Ensemble, lost: frozenset[str], spared: frozenset[str], others: int
) -> Remainder:
    """Judge a DCS that has its majority now. The hosts `lost` fail, and the hosts `spared` do not;
    both are in lower case. Up to `others` of the remaining addresses may fail too, because a host
    can have several names, and a site can have hosts without a member."""
    servers = ensemble.servers
    total = ensemble.voters or len(servers)
    # A single address may be that of a proxy, and so may more addresses than there are servers.
    if len(servers) < 2 or sum(server.serves is True for server in servers) > total:
        return Remainder(majority=Majority.UNKNOWN)
    unlisted = max(0, total - len(servers))
    running = [server for server in servers if server.serves is not False]
    if 2 * (len(running) + unlisted) <= total:  # Then some are only out of this member's reach.
        servers = running = [Server(server.host, server.serves or None) for server in servers]
    left = [server for server in running if server.host.lower() not in lost]
    if 2 * (len(left) + unlisted) <= total:
        down = tuple(server.host for server in servers if server.serves is False)
        return Remainder(majority=Majority.LOST, left=len(left) + unlisted, total=total, down=down)
    if not unlisted and all(server.host.lower() in spared for server in running):
        return Remainder(majority=Majority.KEPT)
    serving = [server.host.lower() for server in left if server.serves]
    at_risk = sorted((serving.count(host) for host in set(serving) - spared), reverse=True)
    certain = len(serving) - sum(at_risk[:others])
    return Remainder(majority=Majority.KEPT if 2 * certain > total else Majority.UNKNOWN)
