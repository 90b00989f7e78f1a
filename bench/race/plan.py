"""What a race measures, and in which order."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from bench.race.auto_failover import AutoFailover
from bench.race.competitor import Competitor
from bench.race.floor import Floor
from bench.race.patroni import PatroniAtItsFastest, PatroniByDefault
from bench.race.pgregent import Pgregent, PgregentAtItsFastest
from bench.race.production import IN_PRODUCTION
from bench.race.repmgr import Repmgr
from bench.race.rounds import PRODUCTION, Fault
from bench.workloads import Workload

_LEAST_SLICES = 4
COMPETITORS: tuple[type[Competitor], ...] = (
    Floor,
    Pgregent,
    PgregentAtItsFastest,
    Repmgr,
    AutoFailover,
    PatroniAtItsFastest,
    PatroniByDefault,
)


@dataclass(frozen=True, slots=True)
class Entrant:
    """One cluster, and how often it gets each fault under workloads that share their tables."""

    kind: type[Competitor]
    synchronous: bool
    workloads: Sequence[Workload]
    rounds: int
    slices: int = _LEAST_SLICES
    """How often its commit rate is compared with that of the stopped tool."""


@dataclass(frozen=True, slots=True)
class Plan:
    """`rounds` has the competitors. `modes`: True for synchronous replication."""

    rounds: Mapping[type[Competitor], int]
    modes: Sequence[bool]
    workloads: Sequence[Workload]
    faults: Sequence[Fault]
    slices_per_round: int

    def entrants(self) -> list[Entrant]:
        """Return the clusters in order. Those that are compared follow each other."""
        groups: dict[object, list[Workload]] = {}
        for workload in self.workloads:
            groups.setdefault((workload.clusters, workload.name == PRODUCTION), []).append(workload)
        return [
            Entrant(kind, mode, group, rounds, max(_LEAST_SLICES, rounds * self.slices_per_round))
            for group in groups.values()
            for mode in self.modes
            for kind, rounds in self._rounds_under(group[0]).items()
            if mode in kind.modes and (kind.runs_on_hosts or not group[0].round_trip_ms)
        ]

    def _rounds_under(self, workload: Workload) -> Mapping[type[Competitor], int]:
        if workload.name != PRODUCTION:
            return self.rounds
        return {IN_PRODUCTION[k]: n for k, n in self.rounds.items() if k in IN_PRODUCTION}
