"""Keeps an agent's record of stalls up to date, and saves it in the state directory."""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.clock import Clock
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities import state_files
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.common.utilities.failure_log import warn_once
from pgregent.common.utilities.threads import start_thread
from pgregent.core.errors import Bug, Refused
from pgregent.core.state import State
from pgregent.core.types.record import Record
from pgregent.member.stalls.decisions import record as records
from pgregent.member.stalls.decisions.detector import Detector
from pgregent.member.stalls.decisions.record import Absence, Stall, StallRecord, Summary

FILE = "stalls.json"
SAVE_EVERY_S = 3600.0
"""Without a stall, only the time of watching changes, and a crash may lose this much of it."""
SAVE_PAUSE_S = 10.0
"""The least time before each save, so that neither a start nor a series of stalls loads the
disk."""
LAST_SAVE_S = 0.5
"""For how long an agent that exits waits for its disk."""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True)
class Totals:
    """A member's stalls since this agent started: their number in each bucket, and their sum."""

    counts: tuple[int, ...] = records.NO_COUNTS
    seconds: float = 0.0


class StallRecorder:
    """The agent's loop calls `note_sent` and `note_heard`. `epoch` is the wall clock. While
    `allows_drills` is true, stalls are no evidence, because a drill causes them on purpose."""

    def __init__(
        self,
        state: State,
        state_dir: Path,
        saved: StallRecord,
        *,
        epoch: Callable[[], float],
        allows_drills: Callable[[], bool] = bool,
    ) -> None:
        self._path = state_dir / FILE
        self._epoch = epoch
        self._allows_drills = allows_drills
        self._record = saved
        self._detector = Detector(state, self._add)
        self._has_news = asyncio.Event()
        self._saving: asyncio.Future[None] | None = None
        self._bug: Exception | None = None
        """An error in the detector must not end the agent. The next save reports it."""
        self.totals: dict[str, Totals] = {}

    def note_sent(self, record: Record) -> None:
        self._detect(self._detector.note_sent, record)

    def note_heard(self, record: Record) -> None:
        self._detect(self._detector.note_heard, record)

    def summary(self) -> Summary:
        return records.summarize(self._current(), self._epoch())

    def start(self, runner: Runner) -> None:
        plan = WorkPlan(name="recording stalls", delay=SAVE_PAUSE_S)
        runner.repeat(plan, self._save_and_report, self._wait_for_news)

    async def close(self) -> None:
        """Save the record once more, after the runner has ended."""
        try:
            async with asyncio.timeout(time_limit(LAST_SAVE_S)):
                await self._save()
        except (TimeoutError, Refused) as error:
            log.info("the latest stalls were not saved: %s", str(error) or "the disk is slow")

    def _detect(self, note: Callable[[Record], None], record: Record) -> None:
        try:
            note(record)
        except Exception as error:
            self._bug = error
            self._has_news.set()

    def _add(self, found: Stall | Absence) -> None:
        if isinstance(found, Absence):
            self._record = records.with_absence(self._record, found)
        elif not self._allows_drills():
            self._record = records.with_stall(self._record, found)
            before = self.totals.get(found.member, Totals())
            counts = records.counted(before.counts, found.seconds)
            self.totals[found.member] = Totals(counts, before.seconds + found.seconds)
        self._has_news.set()

    def _current(self) -> StallRecord:
        now = self._epoch()
        watched = self._detector.take_watched()
        if not self._allows_drills():
            self._record = records.with_watched(self._record, watched, now)
        self._record = records.aged(self._record, now)
        return self._record

    async def _wait_for_news(self) -> None:
        await asyncio.sleep(SAVE_PAUSE_S)
        await wait_at_most(self._has_news, SAVE_EVERY_S)

    async def _save_and_report(self) -> None:
        await self._save()
        if self._bug is not None:
            raise Bug("a heartbeat could not be examined") from self._bug

    async def _save(self) -> None:
        if self._saving is not None:
            # The thread of a cancelled turn goes on, and uses the same temporary file.
            await asyncio.wait([self._saving])
        self._has_news.clear()
        write = partial(state_files.save, self._path, self._current())
        self._saving = start_thread(write, "stalls")
        await asyncio.shield(self._saving)


async def open_recorder(
    state: State, state_dir: Path, clock: Clock, allows_drills: Callable[[], bool]
) -> StallRecorder:
    """Return a recorder that continues the saved record. The core's clock counts from the boot."""
    saved = await asyncio.to_thread(_load, state_dir)
    saved = records.with_boot(saved, clock.epoch() - clock.now())
    return StallRecorder(state, state_dir, saved, epoch=clock.epoch, allows_drills=allows_drills)


def _load(state_dir: Path) -> StallRecord:
    """Return the saved record, or an empty one if the file is missing or damaged. Blocks."""
    found = state_files.load(state_dir / FILE, StallRecord) or StallRecord()
    if records.is_plausible(found):
        return found
    warn_once(f"could not read {state_dir / FILE}, continuing without it: it is damaged")
    return StallRecord()
