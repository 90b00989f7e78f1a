"""Injects faults into a whole site, with its members and its DCS server. They need `--sites`."""

from pgregent.common.adapters.faults import kill_at_once
from tests.rigs.chaos.cluster import CLIENT
from tests.rigs.chaos.links import Partition
from tests.rigs.chaos.nemesis import DCS_START_S, are_gone
from tests.rigs.waiting import until


class _OfSite(Partition):
    allowance_s = DCS_START_S
    alone = True
    is_outlasted = True

    def hosts(self, site: str) -> list[str]:
        return [name for name, own in self.cluster.sites.items() if own == site]

    def cut_off(self, *also: str) -> list[str]:
        """Separate a site from the others, mostly the primary's, and return its hosts."""
        site = self.cluster.sites[self.victim()]
        inside = self.hosts(site)
        self.cluster.net.isolate(inside, also)
        has = [
            *(["the primary"] if self.primary in inside else []),
            *(["the DCS's leader"] if self.dcs_leader in inside else []),
        ]
        self.description = f"{self.name}: {site}" + (f" with {' and '.join(has)}" if has else "")
        return inside

    def strike(self) -> None:
        self.dcs_leader = next(iter(self.cluster.dcs_leaders()), "")


class SiteLost(_OfSite):
    """Simulates a site's power failure: its processes die, and no packet tells the other sites."""

    name = "site-lost"

    def strike(self) -> None:
        super().strike()
        inside = self.cut_off(CLIENT)
        self.cluster.services.down.update(inside)
        self.undo.callback(self.cluster.services.down.difference_update, inside)
        pids = {pid for name in inside for pid in self.cluster.all_processes_of(name)}
        kill_at_once(pids)
        until(f"{self.description}: gone", lambda: are_gone(pids))


class SiteIsolated(_OfSite):
    """Cuts a running site off from the other sites. The clients still reach it."""

    name = "site-isolated"

    def strike(self) -> None:
        super().strike()
        self.cut_off()


class SiteLinkCut(_OfSite):
    """Cuts the link between the primary's site and one other site. Both still reach the third site,
    and no failover may happen."""

    name = "site-link-cut"

    def strike(self) -> None:
        super().strike()
        home = self.cluster.sites[self.primary]
        other = self.rng.choice(sorted(set(self.cluster.settings.layout) - {home}))
        self.split(self.hosts(home), self.hosts(other))
        self.description += f"; {self.dcs_leader} leads the DCS"

    def heal(self) -> None:
        has_stayed = self.cluster.writable(self.cluster.names) == [self.primary]
        super().heal()
        assert has_stayed, f"{self.description}: {self.primary} is no longer the primary"


SITES = [SiteLost, SiteIsolated, SiteLinkCut]
