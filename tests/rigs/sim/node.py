"""Simulates a node with its disk, guard, server and agent, each of which can fail separately."""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from pgregent.core.events import Leave, PostgresExited, RestartAgent, SuspensionChanged
from pgregent.core.timing import AGENT_RESTART_LIMIT, DCS_FRESH
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation
from pgregent.core.types.settings import Settings
from tests.rigs.sim.agent import SimAgent
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.fake_upgrade import UpgradeFiles
from tests.rigs.sim.fake_wal import Disk
from tests.rigs.sim.port import REAPED
from tests.rigs.sim.world import Proc, World

if TYPE_CHECKING:
    from tests.rigs.sim.cluster import Cluster
    from tests.rigs.sim.invariants import Checker


START = 100.0
EPOCH = 1_700_000_000.0
Snapshot = tuple[Disk, Durable, UpgradeFiles]


class Guard:
    """Simulates the guard process, which suspends or kills PostgreSQL when its lease ends."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.proc = Proc(f"{node.name} guard")
        self.deadline: float | None = None
        self.grace = self.kill_at = 0.0
        self.heard = 0
        """This is the sequence number of the last deadline that an agent has sent to the guard."""
        self.suspend_at: float | None = None
        self.suspend_number = 0
        self.suspended_since: float | None = None

    def set_suspend_at(self, at: float | None) -> None:
        """Set the time from which the server is to be suspended, or clear it with None."""
        self.check()
        self.suspend_at = at
        self._resume(at)

    def set_deadline(self, at: float | None, grace: float = 0.0) -> None:
        """Arrange to suspend the running server at `at`, and to kill it `grace` seconds later."""
        self.check()
        self.deadline, self.grace = at, grace
        self._resume(at)

    def report(self, resumed_after: float = 0.0) -> None:
        """Tell the agent whether the server is suspended."""
        if (agent := self.node.agent) is not None:
            agent.port.knows_suspension = self.suspended_since is not None
            agent.post(SuspensionChanged(agent.port.knows_suspension, resumed_after))

    def lose_agent(self) -> None:
        """Drop the grace period, since no agent is left to resume the server after its deadline."""
        self.grace = 0.0
        self._check_at(self.node.clock())

    def _check_at(self, at: float) -> None:
        node = self.node
        node.world.call(max(0.0, at - node.clock()) / node.clock_rate, self.proc, self.check)

    def _is_due(self, at: float | None, later: float = 0.0) -> bool:
        return at is not None and self.node.clock() >= at + later - 1e-9

    def _resume(self, new_time: float | None) -> None:
        node, since = self.node, self.suspended_since
        if new_time is not None:
            self._check_at(new_time)
        due = self._is_due(self.suspend_at) or self._is_due(self.deadline)
        if since is None or node.server is None or due:
            return
        node.say("postgres is resumed")
        self.suspended_since = None
        node.world.thaw(node.server.proc)
        self.report(max(1e-6, node.clock() - since))

    def check(self) -> None:
        """Kill or suspend a server whose time has passed."""
        server = self.node.server
        if server is None:
            return
        if self._is_due(self.deadline, self.grace):
            self.deadline = None
            server.die("the lease has expired")
            return
        if self.deadline is not None and self._is_due(self.deadline):
            if self.kill_at != self.deadline + self.grace:
                self.kill_at = self.deadline + self.grace
                self._check_at(self.kill_at)
        elif not self._is_due(self.suspend_at):
            return
        if self.suspended_since is None:
            self.node.say("postgres is suspended")
            self.suspended_since = self.node.clock()
            server.proc.frozen += 1
            self.report()


class Node:
    """Simulates a machine, whose name and disks outlast the processes that run on it."""

    def __init__(self, cluster: Cluster, name: str, settings: Settings) -> None:
        self.cluster_, self.name, self.settings = cluster, name, settings
        self.world: World = cluster.world
        self.checker: Checker = cluster.checker
        self.disk = Disk()
        self.prepared: Disk | None = None
        self.set_aside: list[Disk] = []
        """Restores have replaced these data directories. `prepared` is the next one to install."""
        self.files = UpgradeFiles()
        self.failing_steps: tuple[type, ...] = ()
        """These steps of an upgrade always fail on this node."""
        self.pg_upgrade_takes = 0.0
        """pg_upgrade takes this many seconds, or a short random time if this is 0."""
        self.linking_takes = 0.0
        """A standby needs this many additional seconds to build its upgraded cluster."""
        self.version = self.installed_version = 0
        """These are the releases that the server last ran, and would run next; 0 is unknown."""
        self.strangers = 0
        self.store = self.stranger()
        self.guard: Guard | None = None
        self.server: Server | None = None
        self.agent: SimAgent | None = None
        self.starts = self.deadlines = self.suspends = 0
        self.paused = False
        self.frozen = False
        self.silent = False
        """If true, the power is off, so connections time out instead of being refused."""
        self.left = False
        self.expected = True
        """If true, the node belongs to the cluster, and has to be healthy after the faults end."""
        self.clock_rate = 1.0
        self.wall_offset = 0.0
        """The wall clock is wrong by this many seconds. Safety must not depend on that clock."""
        self.slow_disk = False
        self.hangs_since = float("inf")
        """The disk of the WAL has completed no writes since this time."""
        self.disk_is_full = False
        """If true, the disk has no room for a new WAL segment, which a promotion needs."""
        self.unmounted = ""
        """This names the part of the storage whose disk is not mounted, if any; see mounts.py."""
        self.out_of_processes = False
        """If true, the whole host cannot fork, so a restart of PostgreSQL does not help."""
        self.clones_fail = False
        self.throttled_since = self.lacks_locale_since = float("inf")
        self.tablespace_hangs_since = float("inf")
        self.next_agent_after = 0.0
        """In a requested restart, the next agent starts this many seconds after the old one
        ends."""
        self.may_outlast_its_term = 0.0
        """Until this time the server may run as a replaced primary, because its agent was
        restarting."""

    def clock(self) -> float:
        """Return the node's CLOCK_BOOTTIME, which drifts, and runs while the node is frozen."""
        return START + (self.world.now - START) * self.clock_rate

    def wall(self) -> float:
        """Return the node's wall clock time, in seconds since the epoch."""
        return EPOCH + self.clock() + self.wall_offset

    @property
    def cluster(self) -> Mapping[str, Node]:
        return self.cluster_.nodes

    def stranger(self) -> Durable:
        """Return the durable state of a member without a state file, which has a new identity."""
        self.strangers += 1
        return Durable(incarnation=Incarnation(name=self.name, id=f"{self.name}{self.strangers}"))

    @property
    def says_it_serves(self) -> bool:
        """Return whether the agent's last heartbeat says that this member accepts writes."""
        record = self.agent.state.heartbeats.published if self.agent is not None else None
        return record is not None and record.serving

    def say(self, what: str) -> None:
        self.world.say(self.name, what)

    # --- what runs here ------------------------------------------------------------------------

    def start_agent(self) -> None:
        """Start the agent, and the guard if none runs."""
        if self.agent is not None or not self.expected:
            return
        if self.guard is None:
            self.new_guard()
        self.silent = False
        self.left = False
        self.say("agent starts")
        self.agent = SimAgent(self)
        self.agent.proc.frozen += self.frozen
        if self.guard is not None and self.guard.suspended_since is not None:
            self.guard.report()

    def new_guard(self) -> None:
        """Kill all processes that use the data directory, and start a new guard."""
        if self.server is not None:
            self.server.die("its data directory is emptied of every process")
        self.disk.has_private_server = False
        self.guard = Guard(self)
        self.guard.proc.frozen = int(self.frozen)

    def kill_guard(self) -> bool:
        """Kill only the guard, and return whether there was one. The server keeps running, and
        nothing enforces its deadline."""
        if self.guard is None:
            return False
        self.say("guard dies")
        self.guard.proc.alive = False
        self.guard = None
        if self.agent is not None:
            self._tell(self.agent, "its guard is gone")
        return True

    def run_server(self, deadline: float | None) -> Server:
        """Start a server under the guard, with this deadline."""
        assert self.guard is not None
        self.checker.uses_data(self)
        self.checker.needs_storage(self, "starts PostgreSQL")
        self.starts += 1
        self.version = self.installed_version
        self.server = Server(self, self.starts)
        self.server.paused = self.paused
        self.server.proc.frozen = int(self.frozen)
        self.guard.set_deadline(deadline)
        return self.server

    def server_ended(self, server: Server, why: str) -> None:
        """Let the guard reap a server that has exited, and tell the agent if there is one."""
        self.server = None
        if self.guard is not None:
            self.guard.deadline = self.guard.suspend_at = self.guard.suspended_since = None
            if not server.told:
                self.world.call(
                    self.world.between(0.0005, REAPED), self.guard.proc, self._reaped, why
                )
            elif self.agent is not None and self.agent.port.knows_suspension:
                self.guard.report()  # The last session has ended, after its postmaster.

    def postmaster_ended(self, server: Server) -> None:
        """Let the guard report the postmaster's exit first, and then kill its remaining
        children."""
        if self.guard is None:
            return
        after = self.world.between(0.0005, REAPED)

        def tell() -> None:
            server.told = True
            self._reaped("killed")
            why = "killed by its guard"
            self.world.call(self.world.between(0.0, 0.1), guard.proc, server.die, why)

        guard = self.guard
        self.world.call(after, guard.proc, tell)

    def _reaped(self, why: str) -> None:
        if self.agent is not None:
            self.agent.server_exited(why)

    def _tell(self, agent: SimAgent, why: str) -> None:
        after = self.world.between(0.0005, REAPED)
        self.world.call(after, agent.proc, agent.server_exited, why)

    def kill_agent(self, *, silently: bool = False) -> None:
        """Kill the agent, and leave the guard and the server running."""
        if self.agent is not None:
            agent, self.agent = self.agent, None
            agent.proc.alive = False
            self.say("agent dies")
            if self.guard is not None:
                self.guard.lose_agent()
            self.cluster_.channel.closed(self.name, silently)

    def kill_server(self) -> bool:
        """Kill either the postmaster or all server processes. Return whether a server was
        running."""
        if self.server is None:
            return False
        if self.world.chance(0.5):
            self.server.lose_postmaster()
        else:
            self.server.die("killed")
        return True

    def kill(self, *, silently: bool = False) -> None:
        """Kill all processes on the node. With `silently`, no peer is notified, as in a power
        cut."""
        self.say("node dies" + (" silently" if silently else ""))
        if self.guard is not None:
            self.guard.proc.alive = False
            self.guard = None
        if self.server is not None:
            self.server.die("node dies", silently=silently)
        self.kill_agent(silently=silently)
        self.frozen, self.silent = False, silently

    def quit(self) -> None:
        """Complete the agent's clean shutdown, after which nothing runs on the node."""
        self.say("agent shuts down")
        self.left = True
        self.kill()

    def leave(self, whole_cluster: bool = False) -> bool:
        """Ask the agent to shut down; return whether there is one."""
        if self.agent is None:
            return False
        self.say("agent is asked to shut down")
        self.agent.post(Leave(whole_cluster))
        return True

    def restart_agent(self, after: float) -> bool:
        """Ask the agent to restart, with this many seconds until the next one starts; return
        whether there is an agent."""
        if self.agent is None:
            return False
        self.say("agent is asked to restart")
        self.next_agent_after = after
        self._outlasts(DCS_FRESH)
        self.agent.post(RestartAgent())
        return True

    def replace_agent(self) -> None:
        """End the agent for a requested restart, and schedule the start of the next one."""
        self._outlasts(0.0)
        self.kill_agent()
        self.world.call(self.next_agent_after, None, self.start_agent)

    def _outlasts(self, seconds: float) -> None:
        limit = (seconds + AGENT_RESTART_LIMIT) / self.clock_rate
        self.may_outlast_its_term = self.world.now + limit

    # --- faults --------------------------------------------------------------------------------

    def seem_dead(self) -> set[tuple[str, str, str]]:
        """Simulate a firewall that resets the channels to this agent and new connections to its
        server, while replication continues. Return the network paths that the caller has to block.
        """
        self.cluster_.channel.closed(self.name, silently=False)
        others = [name for name in self.cluster if name != self.name]
        probes = {("probes", other, self.name) for other in others}
        return probes | {("peers", self.name, other) for other in others}

    def _procs(self) -> list[Proc]:
        owners = (self.guard, self.server, self.agent)
        return [o.proc for o in owners if o is not None]

    def freeze(self) -> None:
        if not self.frozen:
            self.say("freezes")
            self.frozen = True
            for proc in self._procs():
                proc.frozen += 1

    def thaw(self) -> None:
        """Resume the node. The guard checks the clock at once, but other processes may run
        first."""
        if not self.frozen:
            return
        self.say("thaws")
        self.frozen = False
        self.checker.thawed(self)
        if self.guard is not None:
            self.world.call(self.world.between(0.0, 0.01), self.guard.proc, self.guard.check)
        for proc in self._procs():
            self.world.thaw(proc)
        if self.agent is not None:
            self.agent.thawed()

    @property
    def can_read_data(self) -> bool:
        """Return whether the agent's PostgreSQL programs can read the control file."""
        return not self.disk.disabled and self.disk.major == self.files.programs

    @property
    def disk_hangs(self) -> bool:
        return self.world.now >= self.hangs_since

    @property
    def tablespace_hangs(self) -> bool:
        return self.world.now >= self.tablespace_hangs_since

    def hang_disk(self, hangs: bool) -> None:
        self.say("its disk hangs" if hangs else "its disk recovers")
        self.hangs_since = min(self.hangs_since, self.world.now) if hangs else float("inf")

    def pause_replay(self, paused: bool) -> None:
        """Pause or resume replay. It pauses like this if the primary's max_connections is
        higher."""
        self.say("replay is paused" if paused else "replay resumes")
        self.paused = paused
        if self.server is not None:
            self.server.paused = paused
            if not paused and not self.server.blocked:
                self.server.replayed = self.disk.readable_end
                if self.disk.damaged >= 0:
                    self.server.replay(self.disk.end)

    def damage_wal(self, skip: int = 0) -> None:
        """Damage a record that this standby has flushed and not replayed, after `skip` others."""
        assert self.server is not None
        log, replayed = self.disk.log, self.server.replayed
        self.disk.damaged = [i for i, record in enumerate(log) if record.lsn > replayed][skip]
        self.say(f"the WAL record after {self.disk.readable_end} is damaged")

    def lose_data(self, state_too: bool) -> None:
        """Delete the data directory; with `state_too`, also the agent's saved state."""
        self.say("loses its data directory" + (" and its state" if state_too else ""))
        if self.server is not None:
            self.server.die("its data directory is gone")
        self.disk = Disk()
        self.files = replace(self.files, bundle=None, rows=(), has_old=False)
        if state_too:
            self.kill_agent()
            self.files = UpgradeFiles()
            self.store = self.stranger()
            # One that knows no cluster would take another's for its own.
            self.cluster_.dcs.misled.pop(self.name, None)

    def snapshot(self) -> Snapshot:
        """Return a copy of everything that is on the node's disks now."""
        disk = self.disk
        copy = replace(
            disk,
            log=list(disk.log),
            histories=dict(disk.histories),
            slots=set(disk.slots),
            conf=replace(disk.conf),
            beside=None,
        )
        return copy, self.store, self.files

    def restore(self, snapshot: Snapshot) -> None:
        """Kill the node, and reset its disks to the snapshot."""
        self.kill()
        self.say("is restored from a snapshot")
        self.disk, self.store, self.files = snapshot

    def remove_tags(self) -> None:
        """Clear the tags nofailover and nosync. This takes effect when the agent restarts."""
        self.settings = replace(self.settings, nofailover=False, nosync=False)


__all__ = ["Guard", "Node", "PostgresExited"]
