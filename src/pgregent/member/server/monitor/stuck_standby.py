"""Finds, without a session, a standby on which the agent cannot act and whose replay is idle.

Replay that runs, or waits for a CPU or a disk, is not idle however slow it is: a restart would only
repeat its work.
"""

import asyncio
import math
import re
from dataclasses import replace

from pgregent.common.utilities.asyncio_tasks import now
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused
from pgregent.core.types.observation import PgState, Postgres, Stuck
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.programs import liveness
from pgregent.postgres.programs.progress import STARTUP
from pgregent.postgres.system.postmaster import children_titled
from pgregent.postgres.wal.written_end import written_end

SAMPLE_EVERY = 1.0
IDLE_SAMPLES = 5
"""By how many the samples that find replay idle must outnumber the others, within one segment."""
_STOPPED = "the startup process is stopped"
_LOCKED = "a replayed lock on a system catalog keeps the agent out"
_STREAMS = re.compile(rb"postgres: (\S+: )?walreceiver\s+streaming")


class StuckStandbyMonitor:
    """Samples the startup process while the standby does not stream, or keeps its agent out."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._sampled_at = -math.inf
        self._postmaster: int | None = None
        self._progress: object = None
        self._idle_samples = 0
        self._found: Stuck | None = None

    async def with_finding(self, seen: Postgres) -> Postgres:
        """Return the observation with `stuck` set, if that applies."""
        observer = self._observer
        postmaster = self._observer.postmaster
        is_out = observer.is_locked_out and not observer.started_sealed
        works = seen.state is PgState.PRIMARY or (seen.streaming and not is_out)
        if postmaster is None or postmaster != self._postmaster or works:
            # The first sample is late, so that an ordinary failover does not wait for it.
            self._postmaster = postmaster
            self._sampled_at = now()
            self._idle_samples = 0
            self._found = None
            return seen
        if now() - self._sampled_at >= SAMPLE_EVERY:
            self._sampled_at = now()
            try:
                self._found = await asyncio.to_thread(self._sample, postmaster, is_out)
            except (Refused, OSError) as error:
                warn_once(f"could not check whether this standby is stuck: {error}")
                self._found = None
        return replace(seen, stuck=self._found)

    def _sample(self, postmaster: int, is_out: bool) -> Stuck | None:
        titles = children_titled(postmaster, b"postgres: ")
        startup = [(pid, found) for pid, title in titles.items() if (found := STARTUP.match(title))]
        if not startup or not self._observer.is_standby or liveness.is_stopped(postmaster):
            self._idle_samples = 0
            return None
        pid, title = startup[0]
        state, sleeps = liveness.scheduling(pid)
        is_stopped = state in ("T", "t")
        # A traced process stops at each system call. Recovery tries each timeline's name in turn.
        progress = sleeps if is_stopped else (title[1] or b"")[8:]
        if progress != self._progress or not (is_stopped or is_out):
            self._progress = progress
            self._idle_samples = 0
        elif is_stopped or state == "S":
            self._idle_samples += 1
        else:
            # It works, or has merely woken up to look for more WAL.
            self._idle_samples = max(0, min(self._idle_samples, IDLE_SAMPLES) - 1)
        if self._idle_samples < IDLE_SAMPLES:
            return None
        streams = any(map(_STREAMS.match, titles.values()))
        received = written_end(self._observer.config.data_dir)
        return Stuck(_STOPPED if is_stopped else _LOCKED, received, streams)
