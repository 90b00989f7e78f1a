"""Defines a nemesis, which injects one kind of fault, and those that kill or suspend processes."""

import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import ClassVar

from pgregent.common.adapters.faults import frozen, kill_at_once
from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.cluster.processes import alive
from tests.rigs.waiting import until

AGENT_START_S = 5.0
"""The seconds that a killed node gets to run again: half a second until it is restarted, then
Python's startup and crash recovery. The fault only counts as over after that."""

DCS_START_S = 6.0
"""The seconds for a DCS server to start, for a leader's election, and for agents to reconnect."""


class Nemesis(ABC):
    """One fault. `strike` injects it and asserts that it took effect, and `heal` undoes it."""

    name: ClassVar[str]
    allowance_s: ClassVar[float] = 0.0
    """The seconds beyond `rounds.HEALED_WITHIN_S` that writes may take to resume after healing,
    because killed processes have to start and a server has to recover."""
    alone: ClassVar[bool] = False
    """Whether it needs a cluster without another fault."""
    is_outlasted: ClassVar[bool] = False
    """Whether writes have to resume while the fault still lasts."""

    def __init__(self, cluster: ChaosCluster, rng: random.Random, primary: str) -> None:
        self.cluster = cluster
        self.rng = rng
        self.primary = primary
        self.description = self.name
        """A few words about the injected fault, for the run's output."""
        self.undo = ExitStack()
        """The callbacks that `strike` registers and `heal` runs."""

    @abstractmethod
    def strike(self) -> None: ...

    def heal(self) -> None:
        """Undo the fault. All steps are tried, even if one of them fails."""
        self.undo.close()

    def endanger_rewinds(self, hosts: Iterable[str] | None) -> None:
        """Record that, until it is healed, this fault can break a rewind to or from these hosts, or
        any rewind if that is None. Call this before injecting it."""
        self.undo.enter_context(self.cluster.journal.fault(hosts))

    def kill(self, host: str, pids: Iterable[int]) -> None:
        """Kill processes of a member. That can break only a rewind which has already begun."""
        with self.cluster.journal.fault([host]):
            kill_at_once(sorted(pids))

    def standbys(self) -> list[str]:
        """Return the members that were standbys before the fault."""
        return [name for name in self.cluster.names if name != self.primary]

    def victim(self) -> str:
        """Choose a member at random; 70 % of the time it is the primary."""
        return self.primary if self.rng.random() < 0.7 else self.rng.choice(self.standbys())


Pids = Callable[[ChaosCluster, str], set[int]]


def _agent(cluster: ChaosCluster, name: str) -> set[int]:
    return {pid} if (pid := cluster.node(name).agent) else set()


def _guard(cluster: ChaosCluster, name: str) -> set[int]:
    return {pid} if (pid := cluster.node(name).guard) else set()


def _postmaster(cluster: ChaosCluster, name: str) -> set[int]:
    return {pid} if (pid := cluster.node(name).postmaster) else set()


def _postgres(cluster: ChaosCluster, name: str) -> set[int]:
    return cluster.postgres_processes(name) | _postmaster(cluster, name)


def _node(cluster: ChaosCluster, name: str) -> set[int]:
    return cluster.all_processes_of(name)


PROCESSES: dict[str, Pids] = {
    "agent": _agent,
    "guard": _guard,
    "postmaster": _postmaster,
    "postgres": _postgres,
    "node": _node,
}


class _Signal(Nemesis):
    what: ClassVar[str]

    def choose(self) -> tuple[str, set[int]]:
        """Choose a member that has processes of the kind `what`. Return its name and their pids."""
        others = self.rng.sample(self.cluster.names, len(self.cluster.names))
        for victim in (self.victim(), *others):
            if pids := PROCESSES[self.what](self.cluster, victim):
                self.description = f"{self.name} of {victim}: {len(pids)} processes"
                return victim, pids
        raise AssertionError(f"{self.name}: no member has any")


class Kill(_Signal):
    """Sends SIGKILL. A whole node stays down until the fault is healed. Single processes are
    restarted at once by whatever supervises them."""

    allowance_s = AGENT_START_S

    def strike(self) -> None:
        victim, pids = self.choose()
        if self.what == "node":
            self.cluster.services.down.add(victim)
            self.undo.callback(self.cluster.services.down.discard, victim)
        self.kill(victim, pids)
        until(f"{self.description}: gone", lambda: are_gone(pids))


class Freeze(_Signal):
    """Suspends processes with SIGSTOP. Healing resumes them with SIGCONT."""

    def strike(self) -> None:
        victim, pids = self.choose()
        self.endanger_rewinds([victim])
        self.undo.enter_context(frozen(pids))
        until(f"{self.description}: stopped", lambda: all(map(is_stopped, pids)))


def state_of(pid: int) -> str:
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return "X"
    return stat[stat.rindex(")") + 2]


def is_stopped(pid: int) -> bool:
    """Return whether the process does nothing: it was stopped, is gone, or waits for a disk."""
    return state_of(pid) in "TDZX"


def are_gone(pids: Iterable[int]) -> bool:
    """Return whether all these processes have exited. One that waits for a frozen disk counts as
    exited, because it dies when the disk is thawed."""
    return not any(alive(pid) and state_of(pid) != "D" for pid in pids)


def _named(base: type[Nemesis], verb: str, what: str) -> type[Nemesis]:
    name = f"{verb}-{what}"
    return type(name, (base,), {"name": name, "what": what, "__doc__": base.__doc__})


SIGNALS: list[type[Nemesis]] = [
    _named(base, verb, what)
    for base, verb in ((Kill, "kill"), (Freeze, "freeze"))
    for what in PROCESSES
]
