"""Simulates PostgreSQL in virtual time, with the behaviours that make a failover dangerous.

For example, each server process applies a reloaded configuration after a delay of its own.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from pgregent.core.types.observation import PgState, Postgres, Walsender
from pgregent.core.types.register import Position
from tests.rigs.sim.fake_link import RETRY, Link, StrayLink
from tests.rigs.sim.fake_wal import (
    CATCH_UP,
    START_LSN,
    Disk,
    Wal,
    extends,
    has_timeline,
    parse_names,
)
from tests.rigs.sim.world import Proc, Signal

if TYPE_CHECKING:
    from tests.rigs.sim.node import Node

CUT_AT_DAMAGE = "a start ends the WAL at its damage"


class Server:
    """Simulates a PostgreSQL server from its start to its exit."""

    in_backup = False
    walsenders_started = 0
    has_unlogged: bool | None = False
    """This says whether there are unlogged tables. It is None if a database cannot be searched."""
    checkpoint_ends = 0.0
    """The checkpointer runs a CHECKPOINT until this time, even if its client has gone. It reloads
    no configuration meanwhile, and other checkpoints and a shutdown wait."""

    _waited: Wal | None = None
    """This is the oldest commit that waited for a standby at the previous look."""
    idle_readers: tuple[float, ...] = ()
    """These are the times at which the idle sessions began, by the wall clock."""

    def __init__(self, node: Node, number: int) -> None:
        self.node, self.world = node, node.world
        self.disk: Disk = node.disk
        self.number = number
        self.proc = Proc(f"{node.name} postgres")
        self.state = PgState.STARTING
        self.names = parse_names(self.disk.conf.names)
        self.names_text = self.disk.conf.names
        self.flag = bool(self.disk.conf.names)
        """Commits wait for standbys only if this is true. It is PostgreSQL's sync_standbys_defined,
        which only the checkpointer updates."""
        self.upstream: str | None = self.disk.conf.upstream
        self.label = self.disk.conf.label
        self.restore = self.disk.conf.restore
        self.senders: list[Link] = []
        self.receiver: Link | None = None
        self.waiting: list[tuple[Wal, Callable[[], None]]] = []
        self.released = self.reload_lsn = 0
        self.replayed = START_LSN
        self.paused = False
        self.outgrown = False
        """If true, replay has paused because a parameter such as max_connections is higher on the
        primary than it was here at the start."""
        self.settled = False
        self.hung = self.startup_is_stopped = False
        self.orphaned = False
        """If true, the postmaster is dead, but the existing sessions continue."""
        self.closed = not self.disk.standby
        """If true, the server does not accept connections from applications."""
        self.by_hand = False
        """If true, pg_promote was called manually, without an election."""
        self.told = False
        """If true, the guard has already reported the postmaster's exit to the agent."""
        self.seen: Wal | None = None
        """This is the newest WAL record whose changes are visible to sessions."""
        self.stopping = False
        self.ended = Signal()
        self.promoting, self.promotion_steps = False, 0
        self.promotion_takes = (0.001, 0.15)
        if node.cluster_.strikes("a promotion is slow"):
            self.promotion_takes = (1.0, 30.0)
        self.timeline = 0
        self.blocked = False
        """If true, replay waits for a query on this standby."""
        self.stuck_since = float("inf")
        """Recovery has been waiting at a damaged record since this time."""
        self.holds_lock = False
        """If true, a session of this primary has locked pg_authid."""
        self.out_of_processes = False
        """If true, the server cannot fork because its sessions use up a limit. A restart helps."""
        self.wal_received_at = 0.0
        """WAL last arrived at this time, by the node's clock."""
        self.world.call(self.world.between(0.02, 0.4), self.proc, self._booted)

    @property
    def alive(self) -> bool:
        return self.proc.alive

    @property
    def is_promoted(self) -> bool:
        return self.state is PgState.PRIMARY

    @property
    def answers(self) -> bool:
        """Return whether the server would respond to a new connection now."""
        running = self.state in (PgState.STANDBY, PgState.PRIMARY)
        cut_off = self.proc.frozen or self.hung or self.orphaned
        return self.alive and running and not cut_off

    @property
    def can_fork(self) -> bool:
        return not (self.out_of_processes or self.node.out_of_processes)

    @property
    def is_locked(self) -> bool:
        """Return whether logins wait for a lock on pg_authid. On a standby, only a promotion or
        further WAL releases that lock."""
        if self.state is PgState.STANDBY:
            return self.disk.is_locked_at(self.replayed if self.settled else self.disk.end)
        return self.holds_lock

    @property
    def accepts_logins(self) -> bool:
        """Return whether a new session or walsender could log in now."""
        return self.answers and self.can_fork and not self.is_locked

    # --- starting and stopping -----------------------------------------------------------------

    def _booted(self) -> None:
        if self.state is not PgState.STARTING:
            return
        if self.node.disk_hangs:
            self.world.call(0.1, self.proc, self._booted)
            return
        if not self.can_fork:
            self.die("could not fork startup process")
            return
        if not self.disk.usable and self.world.random.random() < 0.5:
            self.die("recovery cannot find a valid checkpoint")
            return
        if not self.disk.usable or (self.disk.standby and self.disk.has_late_stubs):
            # The control file stays as it was.
            self.node.say("postgres waits forever for the WAL that it needs to start")
            return
        self.disk.has_unlogged_rows &= self.disk.clean and not self.disk.standby
        self.disk.clean = False
        if self.disk.hole >= 0:
            self.world.hit("recovery finds a hole")
            del self.disk.log[self.disk.hole :]
            self.disk.hole = -1
        if self.disk.damaged >= 0:
            self.world.hit(CUT_AT_DAMAGE)
        self.disk.end_at_damage()
        if self.disk.standby and self.disk.needed_lsn > self.disk.end:
            self.settled = True
            self.node.say("postgres starts, not consistent yet")
            self.retry_soon(0.0)
            return
        if self.disk.standby:
            self.state = PgState.STANDBY
            self.world.call(self.world.between(0.001, 0.05), self.proc, self._settle)
        else:
            self.state = PgState.PRIMARY
            self.timeline = self.disk.log[-1].timeline if self.disk.log else 1
            self.seen = self.append()
        self.node.say(f"postgres runs as {self.state.value} at {self.disk.position}")

    def _settle(self) -> None:
        self.settled = True
        self.replayed = self.disk.end
        self.disk.control_timeline = self.disk.log[-1].timeline if self.disk.log else 1
        self.retry_soon(0.0)

    def die(self, why: str, *, silently: bool = False) -> None:
        """End all processes of the server. Waiting commits stay in the WAL, unacknowledged."""
        if not self.proc.alive:
            return
        self.proc.alive = False
        self.ended.fire()
        self.waiting.clear()
        for link in [*self.senders, *([self.receiver] if self.receiver else [])]:
            link.close(silently)
        self.node.say(f"postgres ends: {why}")
        if self.node.server is self:
            self.node.server_ended(self, why)

    def lose_postmaster(self) -> None:
        """Kill only the postmaster. Sessions and walsenders continue for a while, at most until the
        guard, or in its place the agent, has ended them."""
        if self.orphaned or not self.alive:
            return
        self.orphaned = True
        self.node.say("the postmaster dies, its sessions continue")
        for link in self.senders:
            self.world.call(self.world.between(0.0, 0.1), self.proc, link.close)
        self.node.postmaster_ended(self)

    def shut_down(self) -> Signal:
        """Begin a fast shutdown, and return the signal of the server's exit. Sessions end, and a
        primary writes a checkpoint and waits up to 30 s for its standbys to flush it."""
        if self.stopping:
            return self.ended
        if self.orphaned:
            self.die("killed, since its postmaster is dead")
            return self.ended
        self.stopping, self.holds_lock = True, False
        self.waiting.clear()
        primary = self.state is PgState.PRIMARY
        self.disk.checkpoint_lsn = self.disk.end if primary else 0
        if primary:
            self.append()
        self.disk.control_timeline = max(self.disk.control_timeline, self.disk.position.timeline)
        self._drain(primary, self.disk.end, self.world.now + 30.0)
        return self.ended

    def _drain(self, primary: bool, end: int, limit: float) -> None:
        behind = primary and any(link.flush < end for link in self.senders)
        is_busy = self.node.tablespace_hangs or self.world.now < self.checkpoint_ends
        if (behind and self.world.now < limit) or is_busy:
            self.world.call(0.01, self.proc, self._drain, primary, end, limit)
            return
        # Also where a standby was given up: what it has, this does not say.
        self.disk.clean = True
        self.die("shut down")

    # --- configuration -------------------------------------------------------------------------

    def reload(self) -> None:
        """Simulate SIGHUP. Each process applies the configuration after a delay of its own."""
        self.world.call(self.world.between(0.0005, 0.01), self.proc, self._reloaded)

    def _reloaded(self) -> None:
        conf = self.disk.conf
        self.names, self.names_text = parse_names(conf.names), conf.names
        self.reload_lsn = self.disk.end
        for link in self.senders:
            late = 50 if self.world.random.random() < 0.1 else 1
            self.world.call(self.world.between(0.0, 0.06) * late, self.proc, self._adopt, link)
        self.world.call(self.world.between(0.001, 0.4), self.proc, self.set_flag)
        self.world.call(self.world.between(0.001, 0.03), self.proc, self._redirect)

    def _adopt(self, link: Link) -> None:
        link.names = self.names
        self.flushed_by(link)

    def set_flag(self) -> None:
        """Let the checkpointer apply synchronous_standby_names as soon as it is idle. An empty
        value releases all waiting commits."""
        if self.world.now < self.checkpoint_ends:
            self.world.call(0.05, self.proc, self.set_flag)
            return
        self.flag = bool(parse_names(self.disk.conf.names)[0])
        if not self.flag:
            self._release(self.disk.end)

    def _redirect(self) -> None:
        if self.startup_is_stopped:
            return
        conf = self.disk.conf
        same = (conf.upstream, conf.label) == (self.upstream, self.label)
        self.upstream, self.label, self.restore = conf.upstream, conf.label, conf.restore
        if self.receiver is not None and not same:
            self.receiver.end_receiver()
        self.retry_soon(self.world.between(0.001, 0.04))

    # --- a standby -----------------------------------------------------------------------------

    def retry_soon(self, delay: float) -> None:
        self.world.call(delay, self.proc, self._connect)

    def _connect(self) -> None:
        if self.state is PgState.PRIMARY or self.receiver or self.startup_is_stopped:
            return
        if not self.settled or self.stopping or self.promoting or self.is_stuck:
            return
        if self.restore:
            self._from_archive()
        if not self.upstream:
            return
        up = self.node.cluster_.host(self.upstream).server
        kind = None if up is None else self._streams(up)
        if up is None or kind is None:
            self.retry_soon(RETRY * (0.5 + self.world.random.random()))
            return
        self.receiver = kind(up, self, self.label.lower())
        up.senders.append(self.receiver)
        for n, real in up.disk.histories.items():
            self.disk.histories[n] = self.disk.histories.get(n, False) or real
        self.receiver.begin()

    def _streams(self, up: Server) -> type[Link] | None:
        """Return the kind of link that connecting to `up` would give, or None if that fails."""
        world, names = self.world, (self.node.name, up.node.name)
        running = up.accepts_logins and not up.stopping and self.can_fork
        running = running and up.disk.system_id == self.disk.system_id
        if not running or not world.net.both("sql", *names):
            return None
        slot = self.node.name
        has_slot = self.label == CATCH_UP or slot in up.disk.slots
        if not has_slot or any(s.standby.node is self.node for s in up.senders):
            return None
        if self.disk.end < up.disk.oldest:
            return None
        if extends(self.disk.log, up.disk.log):
            return Link
        mine, log = self.disk.position.timeline, up.disk.log
        strays = mine < up.disk.position.timeline and has_timeline(log, len(log), mine)
        # Only where the fork lies in the segment that it is in.
        return StrayLink if strays and world.random.random() < 0.5 else None

    def _from_archive(self) -> None:
        """Fetch the archived WAL that continues this standby's WAL, as restore_command does."""
        newest = self.disk.newest_real_history
        for log, count in self.node.cluster_.archive:
            mine = self.disk.log
            if newest > 1 and not has_timeline(log, count, newest):
                continue  # It asks for no WAL of what it knows to have been left.
            if count > len(mine) and extends(mine, log):
                mine.extend(log[len(mine) : count])
                self.world.hit("WAL from the archive")
                self.received()
        if not self.upstream:
            self.retry_soon(self.world.between(0.05, 0.5))

    def received(self) -> None:
        """Schedule the replay of newly flushed WAL, and send that WAL to cascading standbys."""
        self.node.checker.received(self.node)
        delay = self.world.between(0.0, 0.02)
        if self.state is PgState.STARTING and self.disk.end >= self.disk.needed_lsn:
            self.world.call(delay, self.proc, self._booted)
        self.world.call(delay, self.proc, self.replay, self.disk.end)
        for link in self.senders:
            link.pump()

    def replay(self, lsn: int) -> None:
        """Replay up to `lsn`, unless something holds replay back. A damaged record ends the
        walreceiver, and every later one before it has received anything."""
        hangs = self.node.tablespace_hangs or self.startup_is_stopped
        if self.paused or self.outgrown or self.blocked or hangs:
            return
        self.replayed = max(self.replayed, min(lsn, self.disk.readable_end))
        if self.disk.damaged >= 0 and self.replayed == self.disk.readable_end:
            self.stuck_since = min(self.stuck_since, self.world.now)
            if self.receiver is not None:
                self.receiver.end_receiver()

    @property
    def is_stuck(self) -> bool:
        return self.stuck_since <= self.world.now

    def reread(self) -> None:
        """Resume replay after the damaged record was overwritten with an intact copy."""
        self.disk.damaged, self.stuck_since = -1, float("inf")
        self.world.call(0.02, self.proc, self.replay, self.disk.end)
        self.retry_soon(0.04)

    def end_readers(self) -> None:
        """End the sessions that block replay, which then catches up at once."""
        if self.blocked:
            self.blocked = False
            self.replay(self.disk.end)

    def request_promotion(self) -> None:
        """Request a promotion. It cannot be canceled, and completes after replay even if the caller
        no longer waits."""
        if not self.promoting:
            self.promoting = True
            if self.receiver is not None:
                self.receiver.end_receiver()
            takes = min(self.world.between(*self.promotion_takes), self.promotion_takes[1])
            self.world.call(takes, self.proc, self._promote)

    def _promote(self) -> None:
        if self.startup_is_stopped:
            return
        if self.paused or self.outgrown:
            self.world.hit("a promotion shuts the server down")
            self.die("recovery aborted because of insufficient parameter settings")
            return
        if self.node.disk_is_full:
            self.die("No space left on device")
            return
        if self.blocked or self.node.disk_hangs or self.node.tablespace_hangs:
            self.world.call(0.05, self.proc, self._promote)
            return
        disk = self.disk
        if disk.hole >= 0:
            self.die("PANIC: invalid magic number in log segment")
            return
        disk.end_at_damage()
        known = [n for n, real in disk.histories.items() if real]
        newest = max([disk.position.timeline, *known])
        self.timeline = newest + 1
        while self.timeline in disk.histories:
            self.timeline += 1
        self.parent, self.start = disk.position.timeline, disk.end
        disk.histories[self.timeline] = True
        self.world.call(self.world.between(0.0005, 0.005), self.proc, self._promoted)

    def _promoted(self) -> None:
        self.replayed = self.disk.end
        self.state = PgState.PRIMARY
        self.disk.standby = False
        self.seen = self.append()
        self.node.say(f"postgres is promoted to timeline {self.timeline}")
        after = self.world.random.choice((1.0, 10.0, 100.0))
        self.world.call(self.world.between(0.1, after), self.proc, self.checkpoint)

    # --- a primary -----------------------------------------------------------------------------

    def append(self, write: int | None = None) -> Wal:
        """Put one record into WAL and flush it."""
        end = self.disk.end + self.world.random.randrange(50, 150)
        record = Wal(self.timeline, end, write, self.holds_lock)
        self.disk.log.append(record)
        self.replayed = record.lsn
        self.node.checker.wrote(self.node, record)
        for link in self.senders:
            link.pump()
        if self.node.cluster_.archiving and len(self.disk.log) % 16 == 0:
            self.node.cluster_.archived(self.disk.log)
        return record

    def commit(self, write: int, acknowledged: Callable[[], None]) -> bool:
        """Begin a commit, and return whether the server has accepted it. `acknowledged` is called
        if and when the client is told that it has succeeded."""
        if self.state is not PgState.PRIMARY or self.stopping or not self.alive:
            return False
        if self.node.disk_hangs:
            self.world.call(0.2, self.proc, self.commit, write, acknowledged)
            return True
        record = self.append(write)

        def acknowledge() -> None:
            self.node.checker.acknowledged(self.node, record)
            acknowledged()

        if not self.flag or record.lsn <= self.released:
            self.seen = record
            acknowledge()
        else:
            self.waiting.append((record, acknowledge))
        return True

    def flushed_by(self, link: Link) -> None:
        """Release the commits that a standby's reply confirms. The walsender decides by its own
        value of synchronous_standby_names, which may be outdated."""
        if link.flush > self.reload_lsn:
            link.names = self.names
        k, labels = link.names
        if k == 0 or link.label not in labels or not link.sending:
            return
        # The k is this walsender's; who is a member, every walsender says of itself.
        members = (s for s in self.senders if s.label in s.names[1])
        counted = sorted((s.flush for s in members), reverse=True)
        if len(counted) >= k:
            self._release(counted[k - 1])

    def _release(self, lsn: int) -> None:
        self.released = max(self.released, lsn)
        if self.state is PgState.PRIMARY:
            through = [w for w in self.waiting if w[0].lsn <= self.released]
            self.waiting = [w for w in self.waiting if w[0].lsn > self.released]
            for record, acknowledge in through:
                self.seen = record
                acknowledge()

    def cancel_one(self) -> bool:
        """Cancel one client's wait for a standby, and return whether any client was waiting. Others
        can read its commit at once, but `seen` omits it, since the client has waived the guarantee.
        """
        if self.waiting and self.state is PgState.PRIMARY:
            self.waiting.pop(self.world.random.randrange(len(self.waiting)))
            return True
        return False

    def checkpoint(self) -> None:
        """Complete a checkpoint, which brings the control file and `flag` up to date."""
        self.disk.control_timeline = self.disk.position.timeline
        if bool(parse_names(self.disk.conf.names)[0]) != self.flag:
            self.set_flag()

    # --- looking -------------------------------------------------------------------------------

    def _has_waiting_commit(self) -> bool:
        """Return whether the oldest waiting commit already waited at the previous look, which is
        what the real agent reports."""
        before = self._waited
        self._waited = self.waiting[0][0] if self.waiting else None
        return self._waited is not None and self._waited == before

    def look(self, answered_at: float) -> Postgres:
        """Return what the agent's queries would show on a connection that is already open."""
        disk = self.disk
        if self.state is PgState.PRIMARY:
            return Postgres(
                PgState.PRIMARY,
                Position(self.timeline, disk.end),
                disk.end,
                standby_names=self.names_text,
                commit_waits=self._has_waiting_commit(),
                runs_subscriptions=self.node.cluster_.subscribes,
                walsenders=tuple(
                    Walsender(
                        application_name=s.label, streaming=True, flush_lsn=s.flush, pid=s.pid
                    )
                    for s in self.senders
                ),
                answered_at=answered_at,
                queried_at=answered_at,
                system_id=disk.system_id,
            )
        return Postgres(
            PgState.STANDBY,
            disk.position if self.settled else None,
            self.replayed,
            streaming=self.receiver is not None,
            upstream_timeline=self.receiver.timeline if self.receiver is not None else 0,
            replay_paused=self.paused or self.outgrown,
            needs_higher_parameters=self.outgrown,
            answered_at=answered_at,
            queried_at=answered_at,
            system_id=disk.system_id,
            newest_history=max(disk.histories, default=1),
            flushed_lsn=disk.end if self.receiver is not None and disk.end > self.replayed else 0,
            promotion_steps=self.promotion_steps,
        )
