"""Plays the rounds of a chaos run on one cluster after another. One seed determines all choices."""

import random
import shutil
import time
import traceback
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import psycopg

from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.dcs import DCS
from tests.rigs.chaos.links import LINKS
from tests.rigs.chaos.machines import MACHINES, DcsRefusesWrites, DiskFrozen
from tests.rigs.chaos.nemesis import SIGNALS, Nemesis
from tests.rigs.chaos.rounds import Player, Round
from tests.rigs.chaos.settings import drawn, in_sites
from tests.rigs.chaos.sick_servers import SICK_SERVERS
from tests.rigs.chaos.sites import SITES
from tests.rigs.chaos.twice import DoubleStrike
from tests.rigs.cluster.checkers.clones import totals
from tests.rigs.cluster.workloads import WORKLOADS

NEMESES = {kind.name: kind for kind in (*SIGNALS, *LINKS, *MACHINES, *SICK_SERVERS, DoubleStrike)}
SITE_NEMESES: dict[str, type[Nemesis]] = {kind.name: kind for kind in SITES}
_ROUNDS_OF_A_CLUSTER = (8, 16)
PAIRS = 0.4


def say(text: str) -> None:
    print(text, flush=True)


@dataclass(slots=True)
class Run:
    """The options of a chaos run, and the results of the rounds that it has played."""

    seed: int
    rounds: int
    """The number of rounds to play. With 0, the run plays as many as fit into `limit_s`."""
    limit_s: float
    nodes: int | None
    dcs: str | None
    only: list[str]
    pairs: float
    workload: str | None
    synchronous: bool
    evidence: Path
    layout: str = ""
    """A letter for each member's site. If it is set, all rounds are played on one such cluster."""
    played: list[Round] = field(default_factory=list[Round])
    failures: int = 0

    _rng: random.Random = field(init=False)
    _deck: Iterator[type[Nemesis]] = field(init=False)
    _until: float = field(init=False)

    def __post_init__(self) -> None:
        self._rng = random.Random(self.seed)
        self._deck = self._deal()
        self._until = time.monotonic() + self.limit_s

    def _deal(self) -> Iterator[type[Nemesis]]:
        """Yield every nemesis once in random order, and repeat that endlessly."""
        while True:
            known = NEMESES | SITE_NEMESES if self.layout else NEMESES
            kinds = [known[name] for name in self.only or known]
            if self.dcs is not None and DCS[self.dcs].refuses is None:
                kinds = [kind for kind in kinds if kind is not DcsRefusesWrites] or kinds
            self._rng.shuffle(kinds)
            yield from kinds

    def _next(self) -> list[type[Nemesis]]:
        kinds = [next(self._deck)]
        if self._rng.random() < self.pairs and len(self.only) != 1 and not kinds[0].alone:
            other = next(self._deck)
            kinds += [] if other is kinds[0] or other.alone else [other]
        # A disk that is frozen cannot be filled.
        return sorted(kinds, key=lambda kind: kind is DiskFrozen)

    def over(self) -> bool:
        """Return whether all rounds were played, or the time is up."""
        return 0 < self.rounds <= len(self.played) or time.monotonic() > self._until

    def passed(self) -> bool:
        return not self.failures

    async def play(self, bin_dir: Path) -> None:
        """Play all rounds, on one cluster after the other."""
        while not self.over():
            settings = drawn(self._rng, self.nodes, self.dcs)
            settings = in_sites(settings, self.layout) if self.layout else settings
            settings = replace(settings, synchronous=self.synchronous)
            say(f"new cluster: {settings}")
            cluster = ChaosCluster(bin_dir, settings)
            try:
                cluster.start()
                player = Player(cluster, random.Random(self._rng.random()))
                try:
                    await self._play_on(player)
                finally:
                    player.close()
            finally:
                cluster.close()

    async def _play_on(self, player: Player) -> None:
        for _ in range(self.rounds if self.layout else self._rng.randint(*_ROUNDS_OF_A_CLUSTER)):
            if self.over() or (await self.play_round(player)).violations:
                return

    async def play_round(self, player: Player) -> Round:
        """Play the next round, and print it."""
        kinds = self._next()
        workload = self.workload
        if workload is None:
            workload = self._rng.choice(sorted(WORKLOADS))
        began = time.monotonic()
        try:
            found = await player.play(kinds, workload)
        except (AssertionError, OSError, TimeoutError, psycopg.Error) as error:
            found = Round([kind.name for kind in kinds], workload, player.cluster.settings.dcs)
            found.violations.append(f"{type(error).__name__}: {error}")
            say(traceback.format_exc())
        self.played.append(found)
        outages = ", ".join(f"{name} {gap:.2f}" for name, gap in found.outages.items())
        say(
            f"{len(self.played)}{f'/{self.rounds}' if self.rounds else ''} "
            f"{found.description or found.nemeses} [{found.workload}]: outage "
            f"{outages} s, after healing {found.resumed_s:.2f} s, healthy after "
            f"{found.redundant_s:.1f} s; {found.acknowledged} acknowledged, {found.unknown} in"
            f" doubt, {len(found.violations)} violations ({time.monotonic() - began:.0f} s)"
            + (f" point: {found.point}" if found.point else "")
            + (f" lost as announced: {found.lost}" if found.lost else "")
            + (f" {totals(found.clones)}" if found.clones else "")
        )
        if found.violations:
            self.failures += 1
            self._keep(player, found)
        return found

    def _keep(self, player: Player, found: Round) -> None:
        """Copy the logs and the history, and print where they are."""
        cluster = player.cluster
        to = self.evidence / f"round-{len(self.played)}"
        to.mkdir(parents=True)
        for log in [*cluster.base.glob("*.log"), *cluster.base.glob("*.yml")]:
            shutil.copy(log, to)
        for name, disk in cluster.disks.items():
            for folder in ("log", "data.pgregent"):
                if (disk.place / folder).is_dir():
                    shutil.copytree(disk.place / folder, to / name / folder, ignore=_sockets)
        (to / "history").write_text("\n".join(map(str, player.history)))
        (to / "violations").write_text("\n".join([found.description, *found.violations]))
        for violation in found.violations[:10]:
            say(f"  {violation}")
        say(f"  seed {self.seed}, round {len(self.played)}; everything about it: {to}")


def _sockets(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if (Path(folder) / name).is_socket()]
