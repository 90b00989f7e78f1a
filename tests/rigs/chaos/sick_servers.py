"""Injects faults in which PostgreSQL keeps running, but does not work properly."""

from tests.rigs.chaos.nemesis import AGENT_START_S, Nemesis
from tests.rigs.cluster import sickness


class CatalogLocked(Nemesis):
    """Locks a system catalog, so that no member accepts a login."""

    name = "catalog-locked"
    alone = True

    def strike(self) -> None:
        self.undo.enter_context(sickness.catalog_locked(self.cluster.direct(self.primary)))


class CannotFork(Nemesis):
    """Keeps a postmaster from forking. Existing sessions work, and every new one fails."""

    name = "cannot-fork"
    allowance_s = AGENT_START_S
    alone = True

    def strike(self) -> None:
        victim = self.victim()
        self.description = f"{self.name} on {victim}"
        postmaster = self.cluster.node(victim).postmaster
        assert postmaster is not None
        self.undo.enter_context(sickness.unable_to_fork(postmaster))


class DamagedWal(Nemesis):
    """Damages WAL on a standby's disk after the standby has confirmed it."""

    name = "damaged-wal"
    alone = True

    def strike(self) -> None:
        cluster, victim = self.cluster, self.rng.choice(self.standbys())
        self.description = f"{self.name} on {victim}"
        servers = cluster.direct(self.primary), cluster.direct(victim)
        sickness.damage_received_wal(*servers, cluster.members[victim].data_dir)


SICK_SERVERS: list[type[Nemesis]] = [CatalogLocked, CannotFork, DamagedWal]
