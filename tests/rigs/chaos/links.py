"""Injects network faults: partitions of several shapes, packet loss and latency."""

import random

from tests.rigs.chaos.cluster import CLIENT, ChaosCluster
from tests.rigs.chaos.nemesis import DCS_START_S, Nemesis

LOSS_PERCENT = 30
LATENCY_S = 0.1
"""The delay in each direction, so a round trip takes 200 ms."""


class Partition(Nemesis):
    """The base of the faults that drop packets between hosts. Healing restores all links."""

    def __init__(self, cluster: ChaosCluster, rng: random.Random, primary: str) -> None:
        super().__init__(cluster, rng, primary)
        self.endanger_rewinds(None)
        self.undo.callback(cluster.net.mend)

    def split(self, one: list[str], other: list[str]) -> None:
        self.description = f"{self.name}: {', '.join(one)} from {', '.join(other)}"
        self.cluster.net.split(one, other)


class PrimaryIsolated(Partition):
    """Cuts the primary off from the standbys and the DCS, and half of the time from the clients."""

    name = "primary-isolated"

    def strike(self) -> None:
        clients = [CLIENT] if self.rng.random() < 0.5 else []
        self.split([self.primary], [*self.standbys(), *self.cluster.dcs_servers, *clients])


class PrimaryWithMinority(Partition):
    """Leaves the primary with a minority of the members and DCS servers. Clients reach both
    sides."""

    name = "primary-with-minority"

    def strike(self) -> None:
        others, servers = self.standbys(), [*self.cluster.dcs_servers]
        self.rng.shuffle(others)
        self.rng.shuffle(servers)
        with_it = (len(others) - 1) // 2
        servers_with_it = (len(servers) - 1) // 2
        self.split(
            [self.primary, *others[:with_it], *servers[:servers_with_it]],
            [*others[with_it:], *servers[servers_with_it:]],
        )


class Ring(Partition):
    """Puts the members and DCS servers in a ring, in which each reaches only its two neighbours."""

    name = "ring"
    allowance_s = DCS_START_S
    """The DCS may have no leader during this fault."""

    def strike(self) -> None:
        hosts = [*self.cluster.names, *self.cluster.dcs_servers]
        self.rng.shuffle(hosts)
        self.description = f"{self.name}: {' '.join(hosts)}"
        count = len(hosts)
        for place, host in enumerate(hosts):
            near = {hosts[place - 1], host, hosts[(place + 1) % count]}
            self.cluster.net.split([host], [other for other in hosts if other not in near])


class OneWay(Partition):
    """Drops the primary's traffic with the standbys and the DCS in one direction, chosen at
    random."""

    name = "one-way"

    def strike(self) -> None:
        others = [*self.standbys(), *self.cluster.dcs_servers]
        deaf = self.rng.random() < 0.5
        self.description = (
            f"{self.name}: {self.primary} {'hears' if deaf else 'is heard by'} nobody"
        )
        for other in others:
            sender, receiver = (other, self.primary) if deaf else (self.primary, other)
            self.cluster.net.cut(sender, receiver)


class DcsFromPrimary(Partition):
    """Cuts the primary off from the DCS. All other links keep working."""

    name = "dcs-from-primary"

    def strike(self) -> None:
        self.split([self.primary], self.cluster.dcs_servers)


class StandbysFromPrimary(Partition):
    """Cuts the primary off from all standbys. It still reaches the DCS and its clients."""

    name = "standbys-from-primary"

    def strike(self) -> None:
        self.split([self.primary], self.standbys())


class PacketLoss(Partition):
    """Drops 30 % of the packets to and from a node."""

    name = "packet-loss"

    def strike(self) -> None:
        victim = self.victim()
        self.description = f"{self.name}: {LOSS_PERCENT} % of {victim}'s"
        self.cluster.net.lose(victim, LOSS_PERCENT)


class Latency(Nemesis):
    """Delays the packets to and from a node by 100 ms."""

    name = "latency"

    def strike(self) -> None:
        victim = self.victim()
        self.description = f"{self.name}: {2 * LATENCY_S * 1000:.0f} ms there and back to {victim}"
        self.undo.enter_context(self.cluster.net.delayed(victim, LATENCY_S))


LINKS: list[type[Nemesis]] = [
    PrimaryIsolated,
    PrimaryWithMinority,
    Ring,
    OneWay,
    DcsFromPrimary,
    StandbysFromPrimary,
    PacketLoss,
    Latency,
]
