"""Simulates streaming replication between two servers."""

from typing import TYPE_CHECKING

from tests.rigs.sim.fake_wal import extends

if TYPE_CHECKING:
    from tests.rigs.sim.fake_postgres import Server

RECEIVER_TIMEOUT = 10.0
RETRY = 0.1
FAST = 0.005
"""Without a fault, WAL or a standby's reply takes at most this many seconds to arrive."""


class Link:
    """Simulates one replication connection, with its walsender and its walreceiver."""

    def __init__(self, upstream: Server, standby: Server, label: str) -> None:
        self.upstream, self.standby, self.label = upstream, standby, label
        self.world = upstream.world
        upstream.walsenders_started += 1
        self.pid = upstream.walsenders_started
        self.names = upstream.names
        self.timeline = standby.disk.position.timeline
        """The walreceiver reports that it receives this timeline."""
        self.flush = 0
        self.sending = self.receiving = True
        self._turning = self._was_signalled = False
        self._sent = len(standby.disk.log)
        self._arrives = self._replies = 0.0
        lagging = self.world.chance(self.world.rates.lagging)
        self.slowest = self.world.random.choice((0.05, 0.3, 2.0)) if lagging else FAST
        if lagging:
            self.world.hit("replication lags")

    def begin(self) -> None:
        """Start streaming. If the standby's timeline has ended, first switch to the next one."""
        self._reply(self.standby.disk.end)
        following = self._following()
        if following > self.timeline or self.standby.disk.hole >= 0:
            self._turn_soon(following)
        self.pump()

    def _turn_soon(self, timeline: int) -> None:
        """Make the walreceiver ask for the next timeline after a short delay."""
        self._turning = True
        after = self.world.between(0.0005, 0.05)
        self.world.call(after, self.standby.proc, self._turn, timeline)

    def _following(self) -> int:
        mine, theirs = self.standby.disk.log, self.upstream.disk.log
        newest = self.upstream.disk.position.timeline
        return theirs[len(mine)].timeline if len(theirs) > len(mine) else newest

    def _turn(self, timeline: int) -> None:
        if self.receiving:
            disk = self.standby.disk
            self.timeline = timeline
            have = len(disk.log)
            disk.hole = self.world.random.randrange(max(0, have - 30), have) if have else -1
            self.world.call(self.world.between(0.0005, 0.2), self.standby.proc, self._whole)

    def _whole(self) -> None:
        """Resume streaming, now that the new timeline's first segment is filled up to the fork."""
        if self.receiving:
            self.standby.disk.hole, self._turning = -1, False
            self._sent = len(self.standby.disk.log)
            self.pump()

    def pump(self) -> None:
        """Send the WAL that the upstream server has flushed and not yet sent."""
        if self.sending and not self._turning and len(self.upstream.disk.log) > self._sent:
            self._sent = len(self.upstream.disk.log)
            at = max(self._arrives, self.world.now + self.world.between(0.0002, self.slowest))
            self._arrives = at
            self.world.call(at - self.world.now, self.standby.proc, self._arrive, self._sent)

    def _arrive(self, count: int, flushed: bool = False) -> None:
        if not self.receiving or self._turning:
            return
        hangs = self.standby.node.disk_hangs
        if hangs or not self.world.net.open("sql", self.upstream.node.name, self.standby.node.name):
            self.world.call(0.1, self.standby.proc, self._arrive, count, flushed)
            return
        if not flushed and self.standby.node.slow_disk:
            # Written, and lost if the power fails now: it is reported once it is flushed.
            after = self.world.between(0.01, 0.5)
            self.world.call(after, self.standby.proc, self._arrive, count, True)
            return
        log = self.standby.disk.log
        news = self.upstream.disk.log[len(log) : count]
        if not news:
            return
        if not extends(log, self.upstream.disk.log):
            self.close()
            return
        following = next((r.timeline for r in news if r.timeline > self.timeline), 0)
        if following:
            news = [r for r in news if r.timeline <= self.timeline]
            self._turn_soon(following)
        if not news:
            return
        if len(log) <= self.upstream.disk.damaged < len(log) + len(news):
            self.standby.disk.damaged = self.upstream.disk.damaged
        log.extend(news)
        self.standby.wal_received_at = self.standby.node.clock()
        self.standby.received()
        self._reply(log[-1].lsn)

    def _reply(self, lsn: int) -> None:
        at = max(self._replies, self.world.now + self.world.between(0.0002, self.slowest))
        self._replies = at
        self.world.call(at - self.world.now, self.upstream.proc, self._replied, lsn)

    def _replied(self, lsn: int) -> None:
        if not self.sending:
            return
        if not self.world.net.open("sql", self.standby.node.name, self.upstream.node.name):
            self.world.call(0.1, self.upstream.proc, self._replied, lsn)
            return
        self.flush = max(self.flush, lsn)
        self.upstream.flushed_by(self)

    def close(self, silently: bool = False) -> None:
        """End the connection. Both sides notice at once, or with `silently` after a timeout."""
        after = RECEIVER_TIMEOUT if silently else self.world.between(0.0005, 0.01)
        self.world.call(after, self.upstream.proc, self._sender_ends)
        self.world.call(after, self.standby.proc, self._receiver_ends)

    def end_receiver(self) -> None:
        """End the walreceiver at once. The walsender notices shortly afterwards."""
        self._receiver_ends()
        self.close()

    def terminate_sender(self) -> None:
        """Signal the walsender to exit. If it cannot send its last message, it may survive the
        first signal."""
        if self._was_signalled or self.world.random.random() < 0.5:
            self.close()
        self._was_signalled = True

    def _sender_ends(self) -> None:
        self.sending = False
        if self in self.upstream.senders:
            self.upstream.senders.remove(self)

    def _receiver_ends(self) -> None:
        self.receiving = False
        if self.standby.receiver is self:
            self.standby.receiver = None
            self.standby.retry_soon(self.world.between(0.005, RETRY))


class StrayLink(Link):
    """Connects a new primary to a standby whose WAL goes beyond the fork of the new timeline.

    The walsender has nothing to send, so it considers the standby caught up. It takes the standby's
    replay position as flushed, although that WAL is of the old timeline.
    """

    def begin(self) -> None:
        """Reply once, and end when the standby finds that it is past the fork."""
        self.world.hit("a standby past the fork is counted")
        self._reply(self.standby.replayed)
        self.world.call(self.world.between(0.02, 0.5), self.standby.proc, self.close)

    def pump(self) -> None:
        """Send nothing, because the primary's WAL does not continue the standby's."""
