"""The WAL rate and each standby's replay lag over the last hour."""

from collections import deque
from typing import NamedTuple

from pgregent.member.api.node import Node, is_silent

INTERVAL_S = 5
"""Seconds between two stored readings."""
MAX_READINGS = 3600 // INTERVAL_S


class Reading(NamedTuple):
    """`at`: seconds since the epoch. `written`: bytes of WAL per second. `lag`: each standby's
    replay lag in bytes."""

    at: int
    written: int | None
    lag: dict[str, int]


class _Sample(NamedTuple):
    now: float
    end: int | None
    lag: dict[str, int]


class LastHour:
    """The last hour's readings. Call `sample` once a second, even if no page is open."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._samples = deque[_Sample](maxlen=INTERVAL_S + 1)
        self._since_kept = 0
        self.readings = deque[Reading](maxlen=MAX_READINGS)

    def sample(self) -> Reading:
        """Take a reading, and store every fifth one. Members report their positions at different
        times, so each reading covers the last five seconds."""
        node = self._node
        self._samples.append(_Sample(node.clock(), node.primary_lsn, _lags(node)))
        first = self._samples[0]
        last = self._samples[-1]
        written = None
        if first.end is not None and last.end is not None and last.now > first.now:
            written = max(0, round((last.end - first.end) / (last.now - first.now)))
        lag = {
            name: min(earlier.lag.get(name, behind) for earlier in self._samples)
            for name, behind in last.lag.items()
        }
        reading = Reading(at=round(node.state.epoch), written=written, lag=lag)
        self._since_kept += 1
        if self._since_kept == INTERVAL_S:
            self._since_kept = 0
            self.readings.append(reading)
        return reading


def _lags(node: Node) -> dict[str, int]:
    """Return each standby's replay lag in bytes, where it is known."""
    state = node.state
    end = node.primary_lsn
    if end is None or state.register is None:
        return {}
    heard = (record for record in node.peer_records if not is_silent(state, record))
    replayed = {
        record.incarnation.name: (record.incarnation, record.replay_lsn) for record in heard
    }
    replayed[state.me.name] = state.me, state.postgres.replay_lsn
    return {
        name: max(0, end - lsn)
        for name, (member, lsn) in sorted(replayed.items())
        if member != state.register.primary and lsn
    }
