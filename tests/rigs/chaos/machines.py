"""Injects faults into disks, clocks and the DCS, kills agents in the middle of the protocol, and
runs an operator's commands."""

import subprocess
from abc import abstractmethod
from typing import ClassVar

import psycopg

from pgregent.common.adapters.faults import frozen, kill_at_once
from tests.rigs.chaos.dcs import DCS
from tests.rigs.chaos.hooked_agent import POINTS
from tests.rigs.chaos.nemesis import AGENT_START_S, DCS_START_S, Nemesis, are_gone, is_stopped
from tests.rigs.chaos.settings import SCOPE
from tests.rigs.cluster.checkers.clones import REINIT
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.cluster.processes import alive
from tests.rigs.waiting import until

_CLOCK_ERRORS_S = (-86400.0, -3600.0, -5.0, 5.0, 3600.0, 86400.0)


class DiskFull(Nemesis):
    """Fills a node's disk completely."""

    name = "disk-full"
    allowance_s = AGENT_START_S

    def strike(self) -> None:
        disk = self.cluster.disks[self.victim()]
        self.description = f"{self.name} of {disk.place.name}"
        self.endanger_rewinds([disk.place.name])
        self.undo.callback(disk.empty)
        disk.fill()
        assert disk.free_bytes() < 1 << 20, f"{disk.free_bytes()} bytes are free"


class DiskFrozen(Nemesis):
    """Blocks every write to a node's disk."""

    name = "disk-frozen"

    def strike(self) -> None:
        disk = self.cluster.disks[self.victim()]
        self.description = f"{self.name} of {disk.place.name}"
        self.endanger_rewinds([disk.place.name])
        disk.freeze()
        self.undo.callback(disk.thaw)


class ClockJump(Nemesis):
    """Shifts an agent's wall clock until the fault is healed. Half of the time it also kills the
    agent, because an agent numbers its messages by the clock at its start."""

    name = "clock-jump"
    allowance_s = AGENT_START_S

    def strike(self) -> None:
        victim, error = self.victim(), self.rng.choice(_CLOCK_ERRORS_S)
        self.description = f"{self.name} of {victim}: {error:+.0f} s"
        file = self.cluster.base / f"clock-{victim}"
        file.write_text(str(error))
        self.undo.callback(file.unlink)
        agent = self.cluster.node(victim).agent
        if agent is not None and self.rng.random() < 0.5:
            self.description += ", its agent killed"
            self.kill(victim, [agent])


class _Dcs(Nemesis):
    allowance_s = DCS_START_S

    def leader(self) -> str:
        servers = self.cluster.dcs_servers
        # During another fault, the DCS may have no leader.
        leader = (self.cluster.dcs_leaders() or [self.rng.choice(servers)])[0]
        self.description = f"{self.name}: {leader} of {len(servers)}"
        return leader


class DcsLeaderKilled(_Dcs):
    """Kills the DCS's leader, and keeps it down until the fault is healed."""

    name = "dcs-leader-killed"

    def strike(self) -> None:
        leader = self.leader()
        self.cluster.services.down.add(leader)
        self.undo.callback(self.cluster.services.down.discard, leader)
        pids = self.cluster.net.processes(leader)
        kill_at_once(pids)
        until(f"{leader} is gone", lambda: not any(map(alive, pids)))


class DcsLeaderFrozen(_Dcs):
    """Suspends the DCS's leader with SIGSTOP."""

    name = "dcs-leader-frozen"

    def strike(self) -> None:
        pids = self.cluster.net.processes(self.leader())
        self.undo.enter_context(frozen(pids))
        until(f"{self.description}: stopped", lambda: all(map(is_stopped, pids)))


class DcsRefusesWrites(_Dcs):
    """Raises etcd's NOSPACE alarm, or makes ZooKeeper's keys read-only. The agents must report
    it."""

    name = "dcs-refuses-writes"
    alone = True

    def strike(self) -> None:
        refuses = DCS[self.cluster.settings.dcs].refuses
        assert refuses is not None
        where = self.cluster.net.hosts[self.leader()].address, f"/service/{SCOPE}/pgregent"
        self.undo.callback(refuses, *where, False)
        refuses(*where, True)
        expected = "writes to the DCS fail"
        until("`why` reports it", lambda: expected in self.cluster.cli("why").out)


class AlterSystem(Nemesis):
    """Turns off `fsync` and `synchronous_commit` with ALTER SYSTEM. The agent has to undo that."""

    name = "alter-system"
    alone = True

    def strike(self) -> None:
        victim = self.victim()
        self.description = f"{self.name} on {victim}"
        with psycopg.connect(self.cluster.direct(victim), autocommit=True) as conn:
            for name in ("synchronous_commit", "fsync"):
                conn.execute(f"ALTER SYSTEM SET {name} = off".encode())
            conn.execute("SELECT pg_reload_conf()")

            def is_undone() -> bool:
                query = (
                    "SELECT current_setting('synchronous_commit'), current_setting('fsync'),"
                    " pg_read_file('postgresql.auto.conf') ~ 'fsync'"
                )
                return conn.execute(query).fetchone() == ("on", "on", False)

            until("ALTER SYSTEM is undone", is_undone)


class AgentKilledAt(Nemesis):
    """Kills the primary's PostgreSQL, and then the first agent that reaches a random point of the
    election, or of the following change of the synchronous standby set."""

    name = "agent-killed-at"
    allowance_s = AGENT_START_S

    def strike(self) -> None:
        self.point = self.rng.choice(POINTS)
        file = self._file = self.cluster.base / "point"
        self.undo.callback(file.unlink, missing_ok=True)
        new = self.cluster.base / "point.new"
        new.write_text(self.point)
        new.rename(file)
        self.description = f"{self.name}: {self.point}"
        pids = self.cluster.postgres_processes(self.primary)
        self.kill(self.primary, pids)
        until(f"{self.primary}'s server is gone", lambda: are_gone(pids))

    def is_due(self) -> bool:
        """Return whether the point has yet to be reached by an agent."""
        return self._file.exists()

    def died(self) -> str:
        """Return the member whose agent died at the point, or "" if none reached it before
        healing."""
        found = [*self.cluster.base.glob("point-of-*")]
        for file in found:
            file.unlink()
        return ", ".join(file.name.removeprefix("point-of-") for file in found)


class Operator(Nemesis):
    """Runs an operator's command in the background. Healing does not stop the command."""

    command: ClassVar[str]

    @abstractmethod
    def wants(self) -> list[str]:
        """Choose the command's target, and return its further arguments."""

    def strike(self) -> None:
        file = str(self.cluster.base / f"{self.cluster.names[0]}.yml")
        words = [self.command, "--force", "-c", file, *self.wants()]
        with (self.cluster.base / f"{self.command}.log").open("ab") as log:
            self._asked = subprocess.Popen(
                [*COMMAND, *words],
                env=clean_environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def finish(self) -> str:
        """Wait until the command exits, and return the last line of its output."""
        self._asked.wait(90)
        return (self.cluster.base / f"{self.command}.log").read_text().splitlines()[-1:][0]


class Switchover(Operator):
    """Requests a switchover, to a random standby or without naming a candidate."""

    name = command = "switchover"

    def wants(self) -> list[str]:
        to = self.rng.choice(["", *self.standbys()])
        self.endanger_rewinds(None)  # It stops whichever member is the primary by then.
        self.description = f"{self.name} from {self.primary}" + (f" to {to}" if to else "")
        return ["--candidate", to]


class Restart(Operator):
    """Requests a restart of a member's PostgreSQL."""

    name = command = "restart"

    def wants(self) -> list[str]:
        victim = self.victim()
        self.description = f"{self.name} of {victim}"
        self.endanger_rewinds([victim])
        return ["--timeout", "60", victim]


class Reinit(Operator):
    """Requests that a standby be cloned again."""

    name = command = "reinit"

    def wants(self) -> list[str]:
        victim = self.rng.choice(self.standbys())
        self.description = f"{self.name} of {victim}"
        self.cluster.journal.allow(REINIT, victim)
        return ["--wait", victim]


MACHINES: list[type[Nemesis]] = [
    DiskFull,
    DiskFrozen,
    ClockJump,
    DcsLeaderKilled,
    DcsLeaderFrozen,
    DcsRefusesWrites,
    AlterSystem,
    AgentKilledAt,
    Switchover,
    Restart,
    Reinit,
]
