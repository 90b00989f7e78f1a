"""Plays a random schedule. Faults are injected while the invariants are checked; then the faults
end, and the surviving members have to become a healthy cluster."""

import random
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import Pgregent
from pgregent.member.config.timers import timing_settings
from tests.rigs.sim import (
    faults,
    mounts,
    operators,
    restores,
    sickness,
    sites,
    standby_cluster,
    successors,
    timeouts,
    upgrades,
    without_dcs,
)
from tests.rigs.sim.chaos import Chaos
from tests.rigs.sim.cluster import Cluster
from tests.rigs.sim.faults import AMBIENT, COUNTED
from tests.rigs.sim.node import Node
from tests.rigs.sim.outages import REMEDIES, OutageWatch
from tests.rigs.sim.phases import phases_of
from tests.rigs.sim.snapshot import restore
from tests.rigs.sim.tape import Strike, Tape
from tests.rigs.sim.world import Rates, Story, transcript

HEAL_LIMIT = 150.0
"""The cluster has to be healthy this many seconds after the faults end. That allows for a shutdown
that waits for a cut-off standby, a clone, a retry, a stuck standby, and the grace period of a
standby that does not return."""
CALM_PACE = 2.0
"""The clients' pauses are multiplied by this factor while no fault is injected."""
LONG_CHECKPOINTS = (5.0, 20.0)
"""In some runs, checkpoints take this many seconds, so that most faults occur during one."""

_OF_ONE_THEME = {
    **standby_cluster.FAULTS,
    **sites.FAULTS,
    **upgrades.FAULTS,
    **sickness.FAULTS,
    **successors.FAULTS,
    **restores.FAULTS,
    **mounts.FAULTS,
    **without_dcs.FAULTS,
}
_OUTCOMES = {**sickness.OUTCOMES, **sites.OUTCOMES, **without_dcs.OUTCOMES}
FAULTS: tuple[str, ...] = (
    *faults.FAULTS,
    *_OF_ONE_THEME,
    *COUNTED,
    *REMEDIES,
    successors.EMPTIED,
    timeouts.CHANGE,
)
"""These are the names of all faults, each of which has to occur in a large batch of schedules."""

_CRASHES = ("kill server", "kill node", "kill two nodes", "double strike")
_ALARMS = ("mute agent", "freeze agent", "kill agent", "stop postmaster")
_DCS = ("DCS away", "DCS full", "DCS slow", "cut the DCS", "DCS emptied", "DCS set back")

LOSSES = "accepted losses"
"""In this theme, the operator accepts a loss once all missing members are surely stopped."""
SHORT_LEASES = "short leases"
"""In this theme, replication is asynchronous, and the primary often loses contact."""
SHORT_FAULTS = "short faults"
"""This theme has Patroni's default timers, and all its faults end within TOLERANCE seconds."""
TOLERANCE = 20.0
THEMES: Mapping[str, tuple[str, ...]] = {
    "crashes": _CRASHES,
    "false alarms": (*_ALARMS, "primary seems dead"),
    "changes": ("cut replication", "kill server", "leave", "kill node", "change k"),
    "switchovers": (
        "switchover",
        "switchover",
        "leave",
        "kill server",
        "kill agent",
        "kill node",
        "mute agent",
        "DCS slow",
    ),
    "double strikes": ("double strike", "double strike", "kill node", "cut replication"),
    "relays": ("cut replication", "kill primary's node", "kill primary's node"),
    "freezes": ("freeze node", "kill server"),
    "DCS data loss": (
        *_DCS,
        "restore the register",
        "another cluster's DCS",
        "kill node",
        "leave",
        "isolate node",
    ),
    "guards": ("kill guard", "kill server", "stop postmaster", "kill agent"),
    "disks": ("slow disk", "slow disk", "kill node", "kill agent", "lose the data directory"),
    "hanging disks": ("disk hangs", "disk hangs", "disk full", "kill primary's node"),
    "membership": ("join", "leave for good", "kill node", "lose the data directory", "change k"),
    "tags": ("change a setting", "change a setting", "kill primary's node", "cut replication"),
    "readers": (
        "long reader on a standby",
        "cancel a commit",
        "pause replay",
        "raise the primary's parameters",
        *_CRASHES,
    ),
    "by hand": ("promoted by hand", "names changed by hand", "kill primary's node", "mute agent"),
    "maintenance": (
        "restart agent",
        "restart",
        "restart",
        "reinitialize",
        "pause",
        "kill server",
        "switchover",
    ),
    "snapshots": ("restored from a snapshot", "restored from a snapshot", "kill server"),
    "slow DCS": ("DCS slow", "mute agent", "isolate node", "freeze agent", "primary seems dead"),
    LOSSES: ("accept a loss", "DCS slow", "mute agent"),
    SHORT_LEASES: (*_ALARMS, *_DCS[:4], "isolate node", "isolate node", "freeze node"),
    SHORT_FAULTS: ("isolate node", "blackout", "freeze node", "cut the DCS", "DCS away"),
}
STANDBY_CLUSTER = "standby cluster"
"""In this theme, the cluster follows another one, is promoted, and is demoted again."""
_WHILE_FOLLOWING = (
    *standby_cluster.FAULTS,
    "kill server",
    "kill agent",
    "kill node",
    "cut replication",
    "leave",
    "pause",
    "restart",
    "reinitialize",
    "switchover",
)
UPGRADE = "upgrade"
"""In this theme, a major upgrade begins, and meets a few kinds of faults."""
SICK = "sick servers"
"""In this theme, servers get the faults of sickness.py, and some crash meanwhile."""
ONE_SICKNESS = "one sickness"
"""In this theme, one fault of sickness.py lasts, and the cluster must react as the manual says."""
_SICK_THEMES = (SICK, ONE_SICKNESS)
_WHILE_SICK = ("kill server", "kill primary's node", "kill agent", "cut replication", "switchover")
SITES = "sites"
"""In this theme, the members are in several sites, and get the faults of sites.py among others."""
ONE_SITE_FAULT = "one site fault"
"""In this theme, one fault of a site lasts, and commits must resume in spite of it."""
_SITE_THEMES = (SITES, ONE_SITE_FAULT)
_IN_SITES = (
    *_CRASHES,
    *_ALARMS,
    *_DCS[:4],
    "leave",
    "switchover",
    "change k",
    "reinitialize",
    "restart agent",
)
SUCCESSORS = "lost successors"
"""In this theme, a new primary is lost permanently before it serves clients."""
RESTORES = "restores"
"""In this theme, the operator restores backups."""
MOUNTS = "missing disks"
"""In this theme, members boot without a disk, or lose one while they run."""
WITHOUT_DCS = "restart without the DCS"
"""In this theme, the DCS stays unavailable, an agent restarts, and writes must continue."""
_MEANWHILE = (
    *_CRASHES,
    *_ALARMS,
    *_DCS[:4],
    "cut replication",
    "isolate node",
    "slow disk",
    "leave",
    "switchover",
    without_dcs.RESTART,
)
"""Each run of the themes SUCCESSORS, RESTORES and MOUNTS also gets two of these faults."""
_TIMERS = ("suspect_after", "lease", "silence_timeout", "isolation_timeout")
_LONG_TIMEOUTS: dict[str, Any] = {"suspect_after": 5.0, "lease": 5.0, "kill_after": 30.0}
"""If all members have these settings, they send heartbeats at the longest interval."""
_KILLS = ("kill agent", "kill node", "kill primary's node", "leave")
_SLOW = ("false alarms", "slow DCS", "hanging disks", SHORT_LEASES)
"""These themes have long faults and busy clients, so that a replaced primary keeps working for as
long as it can."""
ONE_FAULT = "one fault"
"""In this theme, a single fault is injected, and it may cause at most one failover."""
_LASTING_THEMES = (ONE_SICKNESS, ONE_SITE_FAULT, WITHOUT_DCS)
_SINGLE_THEMES = (ONE_FAULT, *_LASTING_THEMES)
ALL_THEMES = (
    *THEMES,
    STANDBY_CLUSTER,
    UPGRADE,
    SICK,
    ONE_SICKNESS,
    *_SITE_THEMES,
    SUCCESSORS,
    RESTORES,
    MOUNTS,
    WITHOUT_DCS,
    ONE_FAULT,
    "anything",
)
_RARE_THEMES = {
    SICK: (*[""] * 58, *_SICK_THEMES),
    SITES: (*[""] * 27, SITES, *_SITE_THEMES),
    SUCCESSORS: (*[""] * 42, *[SUCCESSORS] * 3, *[RESTORES] * 2, WITHOUT_DCS),
    MOUNTS: (*[""] * 19, MOUNTS),
}
"""Each entry is a separate choice that may select a rare theme. Adding an entry therefore leaves
the themes of most seeds unchanged."""
RESTART_AGENT = "restart agent"
"""This fault is an announced restart, which must not cause a failover."""
SINGLE = (
    "kill server",
    "kill guard",
    "kill node",
    "kill agent",
    RESTART_AGENT,
    "freeze node",
    "stop postmaster",
    "isolate node",
    "mute agent",
    "cut replication",
    "DCS away",
    "DCS full",
    "DCS slow",
    "slow disk",
    "disk hangs",
    "names changed by hand",
)


@dataclass(frozen=True)
class Outcome:
    """Holds the result of a schedule. `problem` is empty if all invariants held and the cluster
    became healthy again."""

    tape: Tape
    problem: str
    events: int
    terms: int
    acked: int
    story: Story
    struck: Counter[str]
    during: Counter[str]
    ways: frozenset[str] = field(default_factory=frozenset[str])

    @property
    def transcript(self) -> str:
        """Return the run's trace as text."""
        return transcript(self.story)


class Schedule:
    """Plays one run, whose tape determines the cluster, its settings, and the faults with their
    times. Most runs take their faults from one theme, and the others mix all kinds."""

    def __init__(self, tape: Tape) -> None:
        self.tape = tape
        self.draws = random.Random(f"{tape.seed} strikes")
        """This generator chooses the faults and their times if the tape is blank."""
        if "theme" not in tape.choices and tape.choose(STANDBY_CLUSTER, *[False] * 19, True):
            tape.choices["theme"] = STANDBY_CLUSTER
        if "theme" not in tape.choices and tape.choose(UPGRADE, *[False] * 39, True):
            tape.choices["theme"] = UPGRADE
        for name, options in _RARE_THEMES.items():
            if "theme" not in tape.choices and (rare := tape.choose(name, *options)):
                tape.choices["theme"] = rare
        self.theme: str = tape.choose("theme", *THEMES, ONE_FAULT, *["anything"] * 4)
        mixed = self.theme == "anything" and tape.choose("upgrades", *[False] * 14, True)
        self.upgrades: bool = mixed or self.theme == UPGRADE
        if self.theme == SHORT_LEASES:
            tape.choices.update(synchronous=False, short_lease=True)
        if self.theme == SHORT_FAULTS:
            tape.choices.update({"synchronous": False, "Patroni's timers": True})
        if self.theme in (ONE_SICKNESS, WITHOUT_DCS):
            tape.choices.update(lease=5.0)
        if self.theme == ONE_SITE_FAULT:
            tape.choices.update(synchronous=True, minimum_k=0, suspect_after=1.0, lease=5.0)
        self.is_long: bool = tape.choose("long", *[False] * 15, True)
        self.cluster = self._cluster(tape, self.is_long, self.theme)
        self.world = self.cluster.world
        self.chaos = Chaos(self.cluster, tape)
        self.faults = self._faults()
        self.pause = self.draws.choice((0.3, 1.0, 2.0, 3.0) if self.is_long else (0.3, 0.6, 1.5))
        self.pounces = self.draws.choice((0.0, 0.2, 0.5))
        self.pace: float = tape.choose("pace", 1.0, 0.2)
        self.cluster.k2 = tape.choose("operator's k = 2", 0.0, 0.0, 0.5)
        self.cluster.subscribes = tape.choose("subscription", False, False, True)
        self.cluster.changes_mode = tape.choose("operator's mode", False, False, False, True)
        if self.theme in _SLOW:
            self.chaos.longest, self.pace = 8.0, 0.1
        if self.theme == SHORT_FAULTS:
            self.chaos.longest, self.pace, self.pause = TOLERANCE, 1.0, 6.0
        if self.theme == UPGRADE:
            self.pounces, self.pace = self.draws.choice((0.2, 0.5)), 1.0
        if self.theme in (SICK, MOUNTS):
            self.chaos.longest = 15.0
        if self.theme in _LASTING_THEMES:
            self.chaos.shortest = self.chaos.longest = HEAL_LIMIT
        self.seen = 0

    def _faults(self) -> list[tuple[str, int]]:
        draws = self.draws
        if self.theme == ONE_FAULT:
            names = [draws.choice(SINGLE)]
        elif self.theme == "anything":
            names = [n for n in faults.FAULTS if draws.random() < 0.3] or [*_CRASHES]
        elif self.theme == STANDBY_CLUSTER:
            names = [*_WHILE_FOLLOWING]
        elif self.theme == ONE_SICKNESS:
            names = [draws.choice([*sickness.OUTCOMES])]
        elif self.theme == SICK:
            names = [*draws.sample([*sickness.FAULTS], 3), *draws.sample(_WHILE_SICK, 2)]
        elif self.theme == ONE_SITE_FAULT:
            names = [draws.choice([*sites.OUTCOMES])]
        elif self.theme == SITES:
            names = [sites.LOSE, *draws.sample([*sites.FAULTS], 3), *draws.sample(_IN_SITES, 2)]
        elif self.theme == SUCCESSORS:
            names = [*draws.sample([*successors.FAULTS], 2), *draws.sample(_MEANWHILE, 2)]
        elif self.theme == RESTORES:
            names = [*restores.FAULTS, *draws.sample(_MEANWHILE, 2)]
        elif self.theme == MOUNTS:
            names = [*mounts.FAULTS, "kill primary's node", *draws.sample(_MEANWHILE, 2)]
        elif self.theme == WITHOUT_DCS:
            names = [without_dcs.RESTART]
        elif self.theme == UPGRADE:
            names = [draws.choice(_KILLS), *draws.sample([*faults.FAULTS], 3)]
        else:
            names = [*THEMES[self.theme]]
        if self.upgrades:
            names += [*upgrades.FAULTS, upgrades.START]
        return [(n, draws.choice((1, 1, 2, 5))) for n in names]

    @staticmethod
    def _cluster(tape: Tape, is_long: bool, theme: str) -> Cluster:
        graces = (60.0, 5.0, 1.0) if is_long else (5.0, 1.0)
        leases = (5.0, 2.0, 1.0) if is_long else (2.0, 1.0)
        nodes: int = tape.choose("nodes", 1, 2, 2, 3, 3, 3, 3, 3, 3, 4, 5)
        layout: str = tape.choose("layout", *sites.LAYOUTS) if theme in _SITE_THEMES else ""
        nodes = len(layout) or (max(nodes, 3) if theme == SUCCESSORS else nodes)
        waits: bool = tape.choose("synchronous", *[True] * 5, False)
        settings: dict[str, Any] = {
            "synchronous": waits,
            "synchronous_node_count": tape.choose("k", 1, 1, 1, 2) if nodes > 2 else 1,
            "minimum_k": tape.choose("minimum_k", 0, 0, 0, 1) if nodes > 1 and waits else 0,
            "standby_grace": tape.choose("standby_grace", *graces),
            "lease": tape.choose("lease", *leases),
            "suspect_after": tape.choose("suspect_after", 1.0, 0.7),
            "use_pg_rewind": tape.choose("use_pg_rewind", True, True, False),
        }
        if tape.choose("strict_after_first_standby", False, True, True):
            settings["strict_after_first_standby"] = True
        settings["short_lease"] = tape.choose("short_lease", True, True, True, False)
        if tape.choose("Patroni's timers", *[False] * 7, True):
            defaults = timing_settings(Pgregent(), Dcs())
            settings |= {key: getattr(defaults, key) for key in _TIMERS}
        elif not is_long:
            settings["kill_after"] = tape.choose("kill_after", 30.0, 3.0)
        # The invariants of the other themes have time limits that assume their own timeouts.
        may_be_patient = theme not in (*_LASTING_THEMES, SHORT_FAULTS)
        is_patient = may_be_patient and tape.choose("long timeouts", *[False] * 9, True)
        if theme == STANDBY_CLUSTER:
            # A rewound member whose source has failed over meanwhile is cloned only after this.
            settings["primary_start_timeout"] = HEAL_LIMIT / 2
        if layout:
            settings |= {"layout": layout, **sites.settings(tape, any_mode=theme == SITES)}
        kinds = {
            STANDBY_CLUSTER: standby_cluster.StandbyCluster,
            **dict.fromkeys(_SICK_THEMES, sickness.SickCluster),
        }
        cluster = kinds.get(theme, Cluster)(tape.noise_seed, nodes, **settings)
        for name, node in cluster.nodes.items():
            steady = [1.0] * 5
            node.clock_rate = tape.choose(f"clock rate of {name}", *steady, 0.99, 0.999, 1.01)
            priority = tape.choose(f"priority of {name}", 1, 1, 1, 3)
            others = [n for n in cluster.nodes if n != name]
            relay = tape.choose(f"relay of {name}", *[""] * 8, *others[: 0 if layout else 2])
            source = tape.choose(f"{name} is cloned from", *[False] * 5, True)
            rank = tape.choose(f"sync_priority of {name}", *[1] * 10, 2, 3)
            node.settings = replace(
                node.settings,
                priority=priority,
                replicate_from=relay,
                clone_source=source,
                repairs_in_place=tape.choose(f"{name} has keep_data", *[False] * 4, True),
                sync_priority=rank,
            )
            if is_patient and tape.choose(f"long timeouts of {name}", *[True] * 7, False):
                node.settings = replace(node.settings, **_LONG_TIMEOUTS)
        return cluster

    def _rates(self) -> Rates:
        def some(name: str, *values: float) -> float:
            rate: float = self.tape.choose(f"rate of {name}", 0.0, *values)
            return rate

        return Rates(
            effect_fails=some("effect_fails", 0.01, 0.05),
            answer_lost=some("answer_lost", 0.02, 0.1),
            cas_unknown=some("cas_unknown", 0.05, 0.3),
            cas_fails=some("cas_fails", 0.05, 0.2),
            message_lost=some("message_lost", 0.02, 0.2),
            crash_in_step=some("crash_in_step", 0.002, 0.01),
            slow=some("slow", 0.01, 0.1),
            lagging=some("lagging", 0.3, 0.6),
            reordered=some("reordered", 0.01, 0.1),
        )

    # --- the phases ----------------------------------------------------------------------------

    def run(self) -> Outcome:
        cluster = self.cluster
        problem = self._begin()
        if not problem:
            special = {
                ONE_FAULT: self._one_fault,
                SHORT_FAULTS: self._short_faults,
                **dict.fromkeys(_LASTING_THEMES, self._one_lasting_fault),
            }
            problem = special.get(self.theme, self._many_faults)()
        if not problem:
            cluster.checker.at_the_end()
        violations = cluster.checker.violations
        if problem and not violations:
            self.world.say("CHECK", f"not healthy within {HEAL_LIMIT:.0f} s: {problem}")
        return Outcome(
            self.tape.recorded(),
            violations[0] if violations else problem,
            self.world.events,
            len(cluster.checker.appointed),
            cluster.checker.acked,
            self.world.trace,
            self.world.struck,
            self.world.during,
            frozenset(cluster.checker.ways),
        )

    def _begin(self) -> str:
        """Start the cluster, with data from a snapshot or without data. In most runs, wait until it
        is healthy. Return "", or what is wrong."""
        ways = ("up",) * (2 if self.is_long else 8)
        beginning: str = self.tape.choose("beginning", *ways, "made", "made", "at once")
        if beginning == "up" and self.theme != STANDBY_CLUSTER:
            restore(self.cluster)
        self.cluster.pace = CALM_PACE
        self.cluster.start()
        if beginning == "at once" and self.theme not in (*_SINGLE_THEMES, SHORT_FAULTS):
            return ""
        return self.cluster.settle(steadily=1.0 if self.is_long else 0.1)

    def _many_faults(self) -> str:
        cluster, chaos, tape = self.cluster, self.chaos, self.tape
        self.world.rates = self._rates()
        if tape.choose("long checkpoints", False, False, True):
            cluster.checkpoint_seconds = LONG_CHECKPOINTS
        cluster.ambient = {
            name: rate
            for name, rates in AMBIENT.items()
            if (rate := tape.choose(f"rate of {name}", *[0.0] * 3, *rates))
        }
        lengths = (10.0, 15.0, 20.0) if self.is_long else (1.5, 3.0, 6.0)
        if len(cluster.nodes) == 1 or self.theme in (*_SLOW, SICK, MOUNTS) or self.upgrades:
            lengths = (6.0, 8.0, 12.0)
        if self.theme in (LOSSES, STANDBY_CLUSTER):
            lengths = (15.0, 20.0, 30.0)
        if self.theme not in (STANDBY_CLUSTER, SICK):
            OutageWatch(chaos, accepts_loss=tape.choose("operator accepts a loss", False, True))
        if tape.choose("the timeout changes", False, False, False, True):
            timeouts.TimeoutChanges(chaos, random.Random(f"{tape.seed} timeouts"))
        self._trouble(tape.choose("seconds", *lengths))
        if cluster.checker.violations:
            return cluster.checker.violations[0]
        whole = {n.name: n for n in chaos.nodes()}
        with_core = tape.choose("core", False, False, False, True, True)
        # A member that is lost permanently might have the last intact copy of damaged WAL.
        with_core = with_core and self.theme not in (STANDBY_CLUSTER, SICK)
        core = self._apart("core", self._core) if with_core else None
        self._apart("heal", lambda: chaos.heal(core or whole))
        if self.theme == SICK:
            return sickness.settle(chaos, HEAL_LIMIT)
        return cluster.settle(HEAL_LIMIT)

    def _one_fault(self) -> str:
        """Inject one fault, and check that at most one failover follows (L2), after which the
        primary does not commit alone (S13)."""
        cluster, chaos = self.cluster, self.chaos
        before = len(cluster.checker.appointed)
        # A fault of a standby causes no failover, so it never matters for this check.
        cluster.checker.only_primary_fails()
        self._trouble(self.tape.choose("seconds", 3.0, 5.0, 10.0))
        self._apart("heal", lambda: chaos.heal({n.name: n for n in chaos.nodes()}))
        problem = cluster.settle(HEAL_LIMIT)
        failovers = len(cluster.checker.appointed) - before
        struck = [strike.fault for strike in self.tape.written]
        if failovers > 1 and len(struck) <= 1:
            cluster.checker.broken(f"L2: {failovers} failovers after one fault: {struck}")
        if failovers and struck == [RESTART_AGENT]:
            cluster.checker.broken("L2: a failover after a restart of an agent that was announced")
        return problem

    def _one_lasting_fault(self) -> str:
        """Inject one lasting fault, and check the reaction with _OUTCOMES (L5 to L10, and L13)."""
        cluster, chaos = self.cluster, self.chaos
        chaos.on_primary = 1.0 if self.theme == ONE_SICKNESS else chaos.on_primary
        self._trouble(0.0)
        for strike in self.tape.written:
            if cluster.world.struck[strike.fault]:
                _OUTCOMES[strike.fault](cluster)
        self._apart("heal", lambda: chaos.heal({n.name: n for n in chaos.nodes()}))
        return cluster.settle(HEAL_LIMIT)

    def _short_faults(self) -> str:
        """Inject short network faults, and check that no failover can lose commits (S10). The
        primary must also keep its sessions, unless it has to stop to save its commits (L4)."""
        cluster, chaos = self.cluster, self.chaos
        term, server = max(cluster.checker.appointed), cluster.primary.server
        had_to_vote = False

        def watch(primary: Node) -> None:
            nonlocal had_to_vote
            had_to_vote = had_to_vote or self._cannot_cancel_election(primary)
            if chaos.on:
                self.world.call(0.1, None, watch, primary)

        self.world.call(0.1, None, watch, cluster.primary)
        self._trouble(self.tape.choose("seconds", 3.0, 9.0, 15.0, TOLERANCE))
        self._apart("heal", lambda: chaos.heal({n.name: n for n in chaos.nodes()}))
        problem = cluster.settle(HEAL_LIMIT)
        if chaos.register and any(t.lossy and t.term > term for t in chaos.register.terms):
            cluster.checker.broken("S10: a failover could lose commits, within the tolerance")
        keeps_sessions = cluster.primary.settings.short_lease and not had_to_vote
        if keeps_sessions and cluster.primary.server is not server:
            cluster.checker.broken("L4: the primary's sessions ended, within the tolerance")
        return problem

    def _cannot_cancel_election(self, primary: Node) -> bool:
        """Return whether the primary has known of an election for almost 5 s, and lacks the DCS."""
        state = primary.agent.state if primary.agent else None
        if state is None or state.register is None or not state.register.electing:
            return False
        has_dcs = not self.cluster.dcs.away and self.world.net.both("dcs", primary.name, "dcs")
        return not has_dcs and state.now - state.dcs.register_seen_at > 4.5

    def _apart[T](self, what: str, do: Callable[[], T]) -> T:
        return self.world.apart(f"{self.tape.seed} {what}", do)

    def _core(self) -> Mapping[str, Node] | None:
        """Choose the nodes that survive: a few that can continue without the others, or None if all
        are needed. In some runs, choose as many as possible that cannot have a primary."""
        nodes = self.chaos.nodes()
        self.chaos.random.shuffle(nodes)
        if self.tape.choose("too few", *[False] * 4, True) and self.chaos.can_go_on(nodes):
            for count in range(len(nodes) - 1, 0, -1):
                if not self.chaos.can_have_primary(nodes[:count]):
                    return {n.name: n for n in nodes[:count]}
        for count in range(1, len(nodes)):
            core = {n.name: n for n in sorted(nodes[:count], key=lambda n: n.name)}
            if self.chaos.can_go_on(core.values()):
                return core
        return None

    # --- striking ------------------------------------------------------------------------------

    def _trouble(self, seconds: float) -> None:
        """Inject the tape's faults for `seconds`. If the tape is blank, draw and record them."""
        self.chaos.on = True
        self.world.phases = lambda: phases_of(self.cluster)
        self.cluster.pace = self.pace
        if self.tape.strikes is not None:
            for strike in self.tape.strikes:
                if strike.at > self.world.now:
                    self.world.at(strike.at, self._strike, strike.fault, strike.seed)
                else:
                    self._strike(strike.fault, strike.seed)
        elif self.theme in _SINGLE_THEMES:
            self._strike(self.faults[0][0], self.draws.getrandbits(32))
        else:
            if self.upgrades:
                self._strike(self.draws.choice((upgrades.START, upgrades.START_KEEPING)), 0)
                self.world.call(self.draws.uniform(0.0, 6.0), None, self._draw)
            elif self.theme in (SUCCESSORS, RESTORES, MOUNTS):
                self._strike(self.faults[0][0], self.draws.getrandbits(32))
                self.world.call(self.draws.uniform(0.0, 2.0), None, self._draw)
            else:
                self._draw()
            self.cluster.dcs.watchers["chaos"] = self._pounce
        self.cluster.run(seconds)
        self.cluster.dcs.watchers.pop("chaos", None)
        self.cluster.pace = CALM_PACE
        self.chaos.on = False

    def _draw(self) -> None:
        if self.chaos.on:
            self.world.call(self.draws.expovariate(1 / self.pause), None, self._draw)
            weights = [weight for _, weight in self.faults]
            name, _ = self.draws.choices(self.faults, weights)[0]
            self._strike(name, self.draws.getrandbits(32))

    def _pounce(self) -> None:
        """Sometimes inject a fault just after the register changes, to hit an operation midway."""
        draws, register = self.draws, self.cluster.dcs.register
        seq = register.seq if register else 0
        if seq != self.seen and draws.random() < self.pounces:
            name, _ = draws.choice(self.faults)
            delay = draws.uniform(0.0, draws.choice((0.02, 0.1, 0.4)))
            self.world.call(delay, None, self._strike, name, draws.getrandbits(32))
        self.seen = seq

    def _strike(self, name: str, seed: int) -> None:
        if self.chaos.on:
            self.tape.written.append(Strike(self.world.now, name, seed))
            self.world.say("!", name)
            fault = _OF_ONE_THEME.get(name) or faults.FAULTS[name]
            self.world.apart(seed, lambda: self.chaos.strike(name, fault))


def play(seed: int, theme: str = "") -> Outcome:
    """Play the schedule of this seed, with the given theme or else the one that the seed
    chooses."""
    return replay(Tape(seed, {"theme": theme} if theme else None))


def replay(tape: Tape) -> Outcome:
    """Play a tape. If it is blank, its seed determines the run, which is recorded on it."""
    return Schedule(tape).run()


__all__ = ["FAULTS", "THEMES", "Outcome", "Schedule", "operators", "play", "replay"]
