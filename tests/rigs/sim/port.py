"""Simulates what an agent does to PostgreSQL, following the steps of postgres/actions.

Each operation is a generator. It can be abandoned or fail at every `yield`, and what it has done
until then stays done.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from pgregent.core.effects import FindLosses
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import LossesFound, Promoted, Sealed
from pgregent.core.fitness.responsiveness import is_state_unknown
from pgregent.core.reasons import CANNOT_REWIND, REWIND_NOT_BEGUN, UNCLEAN_SHUTDOWN
from pgregent.core.types.large_value import updated
from pgregent.core.types.observation import (
    NEEDS_CLONE,
    Divergence,
    Fault,
    PgState,
    Postgres,
    Problem,
)
from pgregent.core.types.problem_kinds import MEMBER_UNFIT
from pgregent.core.types.register import Position
from pgregent.core.wal.damaged_wal import damage_problem
from pgregent.core.wal.divergence import diverged_at
from tests.rigs.sim.fake_postgres import Server
from tests.rigs.sim.fake_wal import CATCH_UP, Conf, Disk, extends
from tests.rigs.sim.storage import TABLESPACE, require_storage, with_storage
from tests.rigs.sim.world import Signal, Work

if TYPE_CHECKING:
    from tests.rigs.sim.node import Node

POLL = 0.005
FRESH_EVERY = 1.0
UNOPENED_AFTER = 1.5
"""The agent needs this many seconds to find the end of WAL of a standby that accepts no
connections."""
COMPARE_EVERY = 1.0
"""A member of a standby cluster that cannot follow is compared with the upstream cluster at this
interval, in seconds."""
TRIED_AFTER = 0.9
"""The agent begins a trial write this many seconds after its disk has begun to hang."""
DAMAGED_AFTER = 1.0
"""The agent needs this many seconds to notice that recovery waits at a damaged record."""
REAPED = 0.01
"""The guard reports the server's exit within this many seconds."""


class Port:
    """Lets one agent observe and control the simulated server on its node."""

    def __init__(self, node: Node) -> None:
        self.node, self.world = node, node.world
        self.stopping = self.knows_suspension = False
        self._version = 0
        self._made_at = self._answered_at = 0.0
        self._closed_since = float("inf")
        """Since this time, the agent has seen its server reject connections after replaying its
        WAL."""
        self._found = (0, 0.0)
        """This is the result of the comparison with the upstream cluster, and when it appeared."""

    # --- looking -------------------------------------------------------------------------------

    def gone(self) -> None:
        self._made_at = self._answered_at = 0.0
        self._closed_since, self._found = float("inf"), (0, 0.0)

    def connect_guard(self) -> Work:
        """If no guard runs, kill every process of the data directory, and start a guard."""
        if self.node.guard is None:
            yield self.world.between(0.03, 0.3)
        if self.node.guard is None:
            self.world.hit("a data directory is emptied")
            self.node.new_guard()

    def look(self) -> Postgres:
        node = self.node
        seen = with_storage(node, self._look_at_server())
        if seen.state in (PgState.PRIMARY, PgState.STANDBY):
            self._version = node.version
        return updated(seen, version=self._version, installed_version=node.installed_version)

    def _look_at_server(self) -> Postgres:
        """Return the server's state as server/monitor/observer.py would see it."""
        node, server = self.node, self.node.server
        if server is None or server.told or node.guard is None:
            return self._from_disk()
        if server.state is PgState.STARTING:
            end = node.disk.position if self._stays_closed(server) else None
            seen = Postgres(PgState.STARTING, end, answered_at=self._answered_at)
            return self._compared(server, replace(seen, starts_as_standby=node.disk.standby))
        if node.clock() - self._made_at >= FRESH_EVERY:
            silent = is_state_unknown(self._answered_at, node.clock())
            if not server.answers and silent:
                return Postgres(PgState.UNKNOWN, answered_at=self._answered_at)
            if server.answers:
                self._made_at = self._answered_at = node.clock()
        return self._with_disk(self._compared(server, server.look(self._answered_at)))

    def _with_disk(self, seen: Postgres) -> Postgres:
        """Add a hanging or full disk, and damaged WAL, to an observation. The real checks of disks
        are in server/monitor/disks.py."""
        if (seconds := self.world.now - self.node.hangs_since - TRIED_AFTER) > 0:
            seen = replace(
                seen,
                fault=Fault(text="its disk completes no writes", seconds=seconds, of_disk=True),
            )
        if self.node.disk_is_full:
            seen = replace(seen, problems=(Problem(kind=MEMBER_UNFIT, text="its disk is full"),))
        if self._knows_damage():
            problems = (*seen.problems, damage_problem(seen.replay_lsn))
            seen = replace(seen, damaged_wal=True, problems=problems)
        return seen

    def _knows_damage(self) -> bool:
        """Return whether the agent has noticed that replay waits at a damaged record, as
        server/monitor/stalled_replay.py does."""
        server = self.node.server
        return server is not None and self.world.now - server.stuck_since >= DAMAGED_AFTER

    def _compared(self, server: Server, seen: Postgres) -> Postgres:
        """Add to an observation whether the member has diverged from the upstream cluster or needs
        removed WAL, as server/standby/divergence.py does."""
        node, remote = self.node, self.node.cluster_.remote
        if remote is None or not node.settings.is_standby_cluster or server.upstream is None:
            return seen
        log, theirs, found = node.disk.log, remote.disk.log, 0
        source = node.cluster_.host(server.upstream)
        if seen.state is PgState.STANDBY and not extends(log, theirs):
            common = [a.lsn for a, b in zip(log, theirs, strict=False) if a is b]
            found = max(common, default=1) * self._reaches(remote)
        elif node.disk.end < source.disk.oldest and self._reaches(source):
            found = NEEDS_CLONE
        if found != self._found[0]:
            self._found = found, self.world.now
        times = int((self.world.now - self._found[1]) / COMPARE_EVERY)
        return (
            replace(seen, divergence=Divergence(lsn=found, comparisons=times))
            if found and times
            else seen
        )

    def find_losses(self, effect: FindLosses) -> Work:
        """Find the running backup or unlogged tables that a switchover would destroy, as
        server/promotion/switchover_losses.py does."""
        found = self._losses(effect)
        if found.failure or found.has_unlogged is None:
            yield self.world.between(0.01, 5.0)
        else:
            # Without backups to look for and tables to read, it only lists directories.
            logs_in = effect.candidate or found.has_unlogged
            yield self.world.between(0.01, 0.5) if logs_in else self.world.between(0.001, 0.05)
        return found

    def _losses(self, effect: FindLosses) -> LossesFound:
        own = self.node.server
        backup = ""
        if effect.candidate:
            other = self.node.cluster[effect.candidate]
            if not (own and own.accepts_logins and other.server and self._reaches(other)):
                return LossesFound(effect=effect, failure="could not connect")
            backup = next((one.node.name for one in (own, other.server) if one.in_backup), "")
        has_rows = self.node.disk.has_unlogged_rows or (own is not None and own.has_unlogged)
        return LossesFound(effect=effect, backup=backup, has_unlogged=effect.unlogged and has_rows)

    def _reaches(self, other: Node) -> bool:
        answers = other.server is not None and other.server.accepts_logins
        return answers and self.world.net.both("sql", self.node.name, other.name)

    def _stays_closed(self, server: Server) -> bool:
        """Return whether a starting standby without an upstream has replayed all its WAL and still
        accepts no connections. See server/monitor/end_of_wal.py."""
        now = self.node.clock()
        waits = server.settled and server.upstream is None
        self._closed_since = min(self._closed_since, now) if waits else float("inf")
        return now - self._closed_since >= UNOPENED_AFTER

    def _from_disk(self) -> Postgres:
        disk = self.node.disk
        if not disk.exists:
            return Postgres(PgState.ABSENT)
        if not self.node.can_read_data:
            return Postgres(PgState.STOPPED)
        return Postgres(
            PgState.STOPPED,
            disk_timeline=disk.control_timeline if disk.standby else disk.position.timeline,
            clean=disk.clean,
            was_primary=not disk.standby,
            checkpoint_lsn=disk.checkpoint_lsn,
            system_id=disk.system_id,
            newest_history=max(disk.histories, default=1),
        )

    def _running(self) -> Server:
        server = self.node.server
        if server is None or not server.answers:
            raise Unavailable("postgres", "the server does not reply")
        return server

    # --- starting and stopping -----------------------------------------------------------------

    def start(
        self, label: str, names: str, upstream: str | None, standby: bool, deadline: float | None
    ) -> Work:
        yield from self.connect_guard()
        yield self.world.between(0.001, 0.01)
        node, disk = self.node, self.node.disk
        if node.guard is None:
            raise Unavailable("guard", "the guard died")
        if not disk.exists:
            raise Refused("there is no data directory")
        if node.server is not None:
            raise Unavailable("guard", "a server still runs")
        restore = upstream is not None and node.cluster_.archiving
        disk.conf = Conf(label if upstream else "", names, upstream, restore)
        disk.remove_late_stubs()
        if standby:
            disk.hole = -1
        disk.standby = standby
        server = node.run_server(deadline)
        until = self.world.now + node.settings.primary_start_timeout
        while not server.answers:
            if not server.alive:
                yield 5.0
                raise Unavailable("postgres", "the server exited during startup")
            if self.world.now > until:
                raise Unavailable("postgres", "not started in time")
            if server.state is PgState.STARTING and self._stays_closed(server):
                return
            if diverged_at(self._compared(server, Postgres(PgState.STARTING))):
                return
            yield 0.02
        self._made_at = self._answered_at = node.clock()

    def stop(self, immediate: bool) -> Work:
        yield from self.connect_guard()
        self.stopping = True
        try:
            yield self.world.between(0.0005, 0.005)
            server = self.node.server
            if server is not None and not immediate and server.state is not PgState.STARTING:
                while server.alive and server.proc.frozen:
                    yield POLL
                if server.alive:
                    yield server.shut_down()
            elif server is not None:
                server.die("killed by its guard")
            # The guard tells of the exit before it answers.
            yield self.world.between(REAPED, 2 * REAPED)
        finally:
            self.stopping = False
        self.gone()

    def set_deadline(self, number: int, at: float | None, grace: float) -> Work:
        self.node.deadlines += 1
        order = self.node.deadlines
        yield self.world.between(0.0002, 0.002)
        server = self.node.server
        if server is None or server.number != number or self.node.guard is None:
            raise Unavailable("guard", "another server runs")
        if order < self.node.guard.heard:  # What is sent through a socket keeps its order.
            return
        self.node.guard.heard = order
        self.node.guard.set_deadline(at, grace)

    def suspend_at(self, start: int, at: float | None) -> Work:
        self.node.suspends += 1
        number = self.node.suspends
        yield self.world.between(0.0002, 0.002)
        server, guard = self.node.server, self.node.guard
        if server is None and at is None:
            return
        if server is None or server.number != start or guard is None:
            raise Unavailable("guard", "another server runs")
        if number < guard.suspend_number:  # What is sent through a socket keeps its order.
            return
        guard.suspend_number = number
        guard.set_suspend_at(at)

    # --- a running standby ---------------------------------------------------------------------

    def _reconfigure(self, label: str, names: str, upstream: str | None) -> Work:
        yield self.world.between(0.0005, 0.005)
        restore = upstream is not None and self.node.cluster_.archiving
        self.node.disk.conf = Conf(label, names, upstream, restore)
        yield from self.connect_guard()
        yield self.world.between(0.0002, 0.002)
        server = self.node.server
        if server is None or server.orphaned:
            raise Unavailable("guard", "no server runs")
        server.reload()

    def follow(self, label: str, names: str, upstream: str) -> Work:
        yield from self._reconfigure(label, names, upstream)

    def seal(self, round_: int, names: str) -> Work:
        yield from self._reconfigure("", names, None)
        until = self.world.now + 10.0
        while self.world.now < until:
            server = self._running()
            if server.state is not PgState.STANDBY:
                raise Unavailable("postgres", "the server is not a standby")
            # Recovery has the new configuration once it has redirected itself.
            gone = server.receiver is None and server.upstream is None and not server.restore
            if gone and server.settled:
                disk = self.node.disk
                disk.hole = -1
                require_storage(self.node)
                return Sealed(
                    round=round_,
                    position=disk.position,
                    newest_history=max(disk.histories, default=1),
                    is_record_end=True,
                )
            yield POLL
        raise Unavailable("postgres", "the walreceiver did not stop")

    def catch_up(self, round_: int, names: str, source: str, until: int) -> Work:
        yield from self._reconfigure(CATCH_UP, names, source)
        limit = self.world.now + 10.0
        while self.world.now < limit and self.node.disk.end < until:
            self._running()
            yield POLL
        return (yield from self.seal(round_, names))

    def read_wal_end(self, round_: int) -> Work:
        yield self.world.between(0.01, 0.1)
        disk = self.node.disk
        if self.node.server is not None or not disk.usable or not disk.exists:
            raise Unavailable("postgres", "the server is running, or has no data")
        self.node.checker.uses_data(self.node)
        if self.node.unmounted != TABLESPACE:
            self.node.checker.needs_storage(self.node, "reads its WAL")
        return Sealed(
            round=round_, position=disk.position, newest_history=max(disk.histories, default=1)
        )

    def complete_wal(self, round_: int, names: str, source: str, until: int) -> Work:
        """Fetch the missing WAL from the agent of `source`, replay it, and seal the standby."""
        node, other = self.node, self.node.cluster[source]
        yield self.world.between(0.005, 0.2)
        reachable = self.world.net.both("peers", node.name, source) and other.agent is not None
        log = other.disk.log
        theirs = other.server
        is_sealed = theirs is not None and theirs.state is PgState.STANDBY and not theirs.upstream
        sends = theirs is None or (is_sealed and other.disk.damaged < 0)
        if not reachable or not sends or not extends(node.disk.log, log):
            raise Unavailable("peer", "its agent has no WAL for this member")
        server = self._running()
        node.disk.log.extend(log[len(node.disk.log) :])
        while server.replayed < until:
            yield self.world.between(0.001, 0.05)
            if self._running() is not server or server.paused or server.outgrown:
                raise Unavailable("postgres", "the server does not replay")
            if not server.blocked:
                server.replayed = node.disk.readable_end
            if server.is_stuck:
                break
        return (yield from self.seal(round_, names))

    def repair_wal(self, source: str, start: int, until: Position) -> Work:
        yield self.world.between(0.005, 0.2)
        node, other = self.node, self.node.cluster[source]
        if not self._reaches(other):
            raise Unavailable("postgres", "the other member does not reply")
        at, theirs = node.disk.damaged, other.disk
        if at < 0 or not start < node.disk.log[at].lsn <= until.lsn or start < theirs.oldest:
            raise Refused("the other member has no other WAL there")
        if at >= len(theirs.log) or theirs.log[at] is not node.disk.log[at]:
            node.checker.broken(f"S5: {node.name} repairs its WAL with that of another timeline")
        if theirs.damaged != at:
            self._running().reread()

    def promote(self, term: int, names: str, standbys: tuple[str, ...] = ()) -> Work:
        disk = self.node.disk
        require_storage(self.node)
        if any(n >= term for n in disk.histories):
            raise Refused(f"term {term} is taken: {disk.histories}")
        yield self.world.between(0.0005, 0.005)
        for n in range(2, term):
            disk.histories.setdefault(n, False)
        yield from self._reconfigure("", names, None)
        self._running().end_readers()
        yield self.world.between(0.0, 0.02)
        yield from self._wait_for_hanging_replay()
        server = self._running()
        while server.is_stuck:
            if self._knows_damage():
                raise Refused(damage_problem(server.replayed).text)
            yield POLL
            server = self._running()
        if server.state is not PgState.STANDBY:
            raise Refused("the server is already a primary")
        server.request_promotion()
        until = self.world.now + 15.0
        while self.world.now < until:
            yield POLL
            if not server.alive:
                raise Unavailable("postgres", "connection lost")
            if server.is_promoted:
                self.node.disk.slots |= set(standbys)
                disks = (node.disk for node in self.node.cluster.values())
                return Promoted(
                    timeline=server.timeline,
                    parent=server.parent,
                    start=server.start,
                    has_unlogged_tables=any(disk.has_unlogged_rows for disk in disks),
                )
        raise Unavailable("postgres", "promotion has not completed")

    def _wait_for_hanging_replay(self) -> Work:
        """Wait as `finish_replay` in server/promotion/promotion.py does, while a tablespace keeps
        replay from reaching the end of WAL."""
        until = self.world.now + 15.0
        while self.node.tablespace_hangs and self._running().replayed < self.node.disk.end:
            if self.world.now > until:
                raise Unavailable("postgres", "cannot promote: WAL replay is stuck")
            yield 10 * POLL

    # --- a running primary ---------------------------------------------------------------------

    def apply_names(self, names: str, checkpoint: bool, all_walsenders: bool = False) -> Work:
        yield from self._reconfigure("", names, None)
        until = self.world.now + 5.0
        while True:
            server = self._running()
            if server.names_text == names:
                if checkpoint:
                    yield self.world.between(0.005, 0.5)
                    yield from self._await_checkpoint(server)
                if all_walsenders:
                    yield from self._walsenders_have_reloaded()
                return
            if self.world.now > until:
                raise Refused(f"synchronous_standby_names is {server.names_text!r}")
            yield POLL

    def _walsenders_have_reloaded(self) -> Work:
        patient = self.world.now + 0.5
        while True:
            server = self._running()
            stale = [link for link in server.senders if link.names != server.names]
            if not stale:
                return
            if self.world.now > patient + 5.0:
                raise Unavailable("postgres", "walsenders have not seen the reload")
            for link in stale if self.world.now > patient else ():
                link.close()
            yield POLL

    def barrier(self, names: str) -> Work:
        yield self.world.between(0.001, 0.01)
        server = self._running()
        if server.names_text != names:
            raise Unavailable("postgres", f"a new session works under {server.names_text!r}")
        yield self.world.between(0.0, 0.005)
        done = Signal()
        runs = server.alive and not server.proc.frozen
        if not runs or not server.commit(self.node.checker.new_write(), done.fire):
            raise Unavailable("postgres", "not a primary")
        until = self.world.now + 10.0
        while not done.fired:
            yield 0.01
            if not server.alive or server.stopping:
                raise Unavailable("postgres", "connection lost")
            if self.world.now > until:
                raise Unavailable("postgres", "no standby has acknowledged the barrier")

    def admit(self) -> Work:
        """Make the server accept connections from applications."""
        yield self.world.between(0.001, 0.02)
        self._running().closed = False

    def checkpoint(self) -> Work:
        yield self.world.between(0.001, 0.01)
        server = self._running()
        shortest, longest = self.node.cluster_.checkpoint_seconds
        # Commits may wait for the checkpoint, so a slow step must not make it outlast L11.
        seconds = min(self.world.between(shortest, longest), longest)
        server.checkpoint_ends = max(server.checkpoint_ends, self.world.now) + seconds
        yield from self._await_checkpoint(server)

    def _await_checkpoint(self, server: Server) -> Work:
        while server.alive and self.world.now < server.checkpoint_ends:
            yield min(0.1, server.checkpoint_ends - self.world.now + POLL)
        if self._running() is not server:
            raise Unavailable("postgres", "connection lost")
        server.checkpoint()

    def keep_slots(self, members: tuple[str, ...], fed: tuple[str, ...] = ()) -> Work:
        yield self.world.between(0.001, 0.02)
        primary, disk = self._running().state is PgState.PRIMARY, self.node.disk
        disk.slots = set(members) if primary else disk.slots - set(members) | set(fed)

    def end_walsender(self, member: str, pid: int, flush_lsn: int) -> Work:
        yield self.world.between(0.001, 0.02)
        for link in self._running().senders:
            if (link.standby.node.name, link.pid, link.flush) == (member, pid, flush_lsn):
                self.node.say(f"terminates the walsender of {member}")
                self.node.checker.ends_walsender(link)
                link.terminate_sender()

    def end_idle_readers(self, begun_before: float) -> Work:
        yield self.world.between(0.001, 0.02)
        server = self._running()
        if server.state is PgState.STANDBY:
            server.idle_readers = tuple(at for at in server.idle_readers if at >= begun_before)

    # --- data directories ----------------------------------------------------------------------

    def initdb(self) -> Work:
        yield self.world.between(0.2, 1.0)
        system_id = str(self.world.random.randrange(10**9))
        self.node.disk = Disk(exists=True, system_id=system_id, standby=False, clean=True)
        yield 0.001
        return system_id

    def set_aside(self, installs: int) -> Work:
        """Move the data directory aside for a restore, and then move the prepared one into its
        place. `installs` is the prepared directory's timeline, or 0 to install none."""
        node = self.node
        yield from self.connect_guard()
        yield self.world.between(0.001, 0.05)
        if node.server is not None and node.server.told:
            # The real guard sends SIGKILL to all sessions before it reports the postmaster's exit.
            node.server.die("killed by its guard")
        if node.server is not None:
            node.checker.broken(f"S8: {node.name} sets the data of a running server aside")
        if node.disk.exists:
            node.set_aside.append(node.disk)
            node.disk = Disk()
        yield self.world.between(0.001, 0.05)
        if node.prepared is not None and node.prepared.control_timeline == installs:
            node.disk, node.prepared = node.prepared, None
        yield self.world.between(0.001, 0.05)

    def _source(self, name: str, before: Server | None, *, standby: bool = False) -> Server:
        server = self.node.cluster_.host(name).server
        if server is None or (before is not None and server is not before):
            raise Refused("the upstream stopped")
        reachable = self.world.net.both("sql", self.node.name, name)
        is_primary = server.state is PgState.PRIMARY
        register = self.node.store.register
        fits = is_primary is not standby or (register is not None and register.is_standby_cluster)
        answers = server.answers if before else server.accepts_logins
        if not answers or not reachable or not fits:
            raise Refused("the upstream does not reply")
        return server

    def prepare_rewind(self, source: str) -> Work:
        """Run the checkpoint on the source and pg_rewind's dry run, and return the source."""
        node, disk = self.node, self.node.disk
        yield self.world.between(0.01, 0.1)
        server = self._source(source, None)
        if server.disk.system_id != disk.system_id:
            raise Refused("pg_rewind refuses", CANNOT_REWIND)
        if node.server is not None or node.cluster_.strikes("a rewind cannot log in"):
            raise Refused("pg_rewind refuses")
        node.checker.uses_data(node)
        node.checker.needs_storage(node, "runs pg_rewind")
        self.checkpoint_at(server)
        yield self.world.between(0.01, 0.5)
        self._source(source, server)
        if disk.standby and not disk.clean:
            raise Refused(
                "cannot rewind a standby that was not shut down cleanly", UNCLEAN_SHUTDOWN
            )
        return server

    def rewind(self, source: str) -> Work:
        node, disk = self.node, self.node.disk
        try:
            server = yield from self.prepare_rewind(source)
        except Refused as error:
            raise Refused(str(error), REWIND_NOT_BEGUN) from error
        if server.disk.control_timeline == disk.control_timeline:
            node.say("pg_rewind says: no rewind required")
            if not extends(disk.log, server.disk.log):
                node.checker.broken(f"S5: {node.name} goes on with a log that has diverged")
            return server.disk.end
        node.checker.destroyed(node, "rewind")
        # pg_rewind ends recovery first where that is needed; the control file is changed last.
        disk.usable, disk.clean = False, True
        for _ in range(3):
            yield self.world.between(0.02, 0.3)
            self._source(source, server)
            if node.cluster_.strikes("a rewind fails in the middle"):
                raise Refused("pg_rewind: could not find previous WAL record")
        copied = self.world.random.choice((0, 0, 1, 5, 100))
        # The agent keeps its own WAL from before the fork where the source has removed it.
        common = (
            a is b and a.lsn <= server.disk.oldest
            for a, b in zip(disk.log, server.disk.log, strict=False)
        )
        disk.log = server.disk.log[: max(sum(common), len(server.disk.log) - copied)]
        disk.needed_lsn, disk.oldest = server.disk.end, min(disk.oldest, disk.end)
        disk.histories = dict(server.disk.histories)
        disk.control_timeline = server.timeline
        disk.usable, disk.clean, disk.foreign, disk.damaged = True, False, False, -1
        yield 0.001
        return disk.needed_lsn

    def checkpoint_at(self, source: Server) -> None:
        """Run a checkpoint on the source of a rewind. Until then, a new primary's control file
        shows the previous timeline."""
        source.checkpoint()

    def prepare_clone(self, source: str, of: str = "", term: int = 0) -> Work:
        """Make a clone next to the data directory, whose server may keep running. Both are on one
        disk, so they are lost together."""
        yield self.world.between(0.01, 0.1)
        server = self._source(source, None)
        there, disk = self.node.disk.beside, server.disk
        follows = there and there.end >= disk.oldest and extends(there.log, disk.log)
        if there and there.system_id == disk.system_id and follows:
            return
        self.node.disk.beside = None
        of = of or source
        relays = of != source
        server = self._source(of, None, standby=relays)
        if server.disk.major > self.node.files.programs:
            raise Refused("pg_basebackup: incompatible server version")
        for _ in range(4):
            yield self.world.between(0.05, 0.6)
            self._source(of, server, standby=relays)
        newest = server.disk.newest_real_history
        if relays and not self._can_follow(server.disk, source, term):
            raise Refused("the clone cannot follow the primary")
        self.node.disk.beside = Disk(
            exists=True,
            major=server.disk.major,
            system_id=server.disk.system_id,
            log=list(server.disk.log),
            histories={newest: True} if newest > 1 else {},
            control_timeline=server.disk.position.timeline,
            oldest=server.disk.end if self.node.cluster_.remote else 0,
        )

    def _can_follow(self, copied: Disk, source: str, term: int) -> bool:
        """Return whether a clone of a standby can follow the primary `source`, as
        server/datadir/clone.py checks."""
        newest = max(copied.position.timeline, copied.newest_real_history)
        return newest <= term and extends(copied.log, self._source(source, None).disk.log)

    def clone(self, source: str, of: str = "", term: int = 0) -> Work:
        node = self.node
        yield from self.prepare_clone(source, of, term)
        copied = node.disk.beside
        if copied is None:
            raise Refused("the disk was lost meanwhile")
        if node.disk.exists:
            node.checker.destroyed(node, "clone")
        node.disk, node.unmounted = copied, ""
        yield 0.001

    def begin_repair(self, source: str, *, may_be_only_copy: bool) -> Work:
        """Give up the data, as postgres/datadir/repair does."""
        node = self.node
        yield self.world.between(0.01, 0.1)
        theirs = self._source(source, None).disk
        is_foreign = node.disk.system_id != theirs.system_id
        if is_foreign or (may_be_only_copy and not extends(node.disk.log, theirs.log)):
            raise Refused("the data may be the only copy of commits")
        yield self.world.between(0.001, 0.1)
        node.checker.destroyed(node, "repair")
        node.disk, node.unmounted = Disk(), ""
        yield 0.001
