"""Watches a member's disks, and checks them before each action that relies on them."""

import asyncio
import contextlib
import math
import os
import queue
import select
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from dataclasses import replace

from pgregent.common.periodic.work import NO_PAUSES
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.common.utilities.failure_log import warn_once
from pgregent.common.utilities.repeated_work import Attempts
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.storage.parts import storage_problem
from pgregent.core.types.observation import (
    Fault,
    PgState,
    Postgres,
    Problem,
    Storage,
    StorageCondition,
)
from pgregent.core.types.problem_kinds import (
    STALE_TABLESPACE,
    STORAGE_SUSPECT,
    TABLESPACE_STALLED,
    WORK_FAILING,
)
from pgregent.member.server.monitor.observer import Observer
from pgregent.member.server.storage.inspection import Inspection
from pgregent.postgres.system import mounts

CHECK_EVERY = 1.0
"""Seconds between inspections. A change of the mounts causes one at once."""
BRIEFLY = 0.1
"""Seconds for which a failover waits for an inspection. A disk that hangs must not block it."""
HANGS_AFTER = 5.0
"""Seconds after which an inspection that hangs or keeps failing is reported."""
_WORK = "checking the disks"
_END = 1 << 32
"""The value that ends the thread, where a request adds 1."""
_HANGS = Storage(
    StorageCondition.MISSING,
    "the disk of pg_wal or of a tablespace does not respond; check the mounts and `dmesg`",
    has_wal=True,
)
_COVERED = Storage(
    StorageCondition.MISSING,
    "a disk was mounted over the data directory, so the agent restarts with that disk's state",
    has_wal=False,
)

Work = Callable[[], Storage | None]


class StorageMonitor:
    """Only one thread touches the disks, since even stat can hang. `restart_agent` is called if
    `is_covered`: the next agent has to use the state on the mounted disk."""

    def __init__(self, observer: Observer, restart_agent: Callable[[], None]) -> None:
        self._restart_agent = restart_agent
        self._observer = observer
        self._inspection = Inspection()
        self._requests: queue.SimpleQueue[tuple[Work, Future[None]]] = queue.SimpleQueue()
        self._wake_up: int | None = None
        """An eventfd, while the thread runs."""
        self._fault: Storage | None = None
        self._fault_since = self._busy_since = math.inf
        self._is_inspected = False
        # A failed inspection does not delay the next, because a disk could vanish unnoticed
        # meanwhile.
        self._attempts = Attempts(NO_PAUSES)
        self._state_dir: os.stat_result | None = None

    @property
    def is_covered(self) -> bool:
        """True if a disk was mounted over the data directory and the state directory."""
        return self._fault is _COVERED

    async def with_finding(self, seen: Postgres) -> Postgres:
        """Return `seen` with the fault that the last inspection has found."""
        is_stopped = seen.state in (PgState.STOPPED, PgState.ABSENT)
        if not self._is_inspected:
            self._is_inspected = True
            await self._try(self._inspect, HANGS_AFTER if is_stopped else 0.0)
        if self.is_covered:
            self._restart_agent()
        if not any(problem.kind == TABLESPACE_STALLED for problem in seen.problems):
            for location in self._inspection.read_only[:1]:
                text = f"the disk of the tablespace in {location} is read-only"
                seen = replace(
                    seen, problems=(*seen.problems, Problem(kind=TABLESPACE_STALLED, text=text))
                )
        if warnings := (*self._failing_work(is_stopped=is_stopped), *self._warnings()):
            seen = replace(seen, problems=(*seen.problems, *warnings))
        hangs = is_stopped and self._hangs()
        if (storage := self._fault or (_HANGS if hangs else None)) is None:
            return seen
        seen = replace(seen, storage=storage, problems=(*seen.problems, storage_problem(storage)))
        if seen.state is PgState.PRIMARY and not storage.allows_start and seen.fault is None:
            seconds = max(0.0, now() - self._fault_since)
            return replace(seen, fault=Fault(text=storage.text, seconds=seconds, of_disk=True))
        return seen

    async def require_for_start(self) -> None:
        """Raise Refused or Unavailable unless a server or pg_rewind may run on this storage."""
        await self._run(lambda: self._inspection.prepare_start(self._observer.config))
        self._refuse_fault()

    async def require_for_vote(self, *, only_wal: bool = False) -> None:
        """Raise Refused if the storage has been incomplete, so that the server must neither vote
        nor be promoted. With `only_wal`, tablespaces do not matter."""
        if self._inspection.has_other_disks:
            await self._try(lambda: self._inspect(marks=False), BRIEFLY)
        if not (only_wal and self._fault is not None and self._fault.has_wal):
            self._refuse_fault()

    async def record_shutdown(self) -> None:
        """Advance the markers after the shutdown checkpoint."""
        if self._inspection.has_other_disks:
            await self._try(lambda: self._inspect(marks=True), BRIEFLY)

    async def accept_loss(self, *, is_primary: bool) -> None:
        """Let the server run on the storage that it has. Raises Refused, Unavailable."""

        def accept() -> Storage | None:
            self._inspection.accept_loss(self._observer.config, is_primary=is_primary)
            return self._inspect()

        await self._run(accept)

    async def trust(self) -> None:
        """Replace lost markers, and end the suspicion from the log. Raises Refused, Unavailable."""

        def trust() -> Storage | None:
            running = self._observer.postmaster is not None
            self._inspection.trust(self._observer.config, running=running)
            return self._inspect()

        await self._run(trust)

    def forget(self) -> None:
        """Forget all findings, because another data directory has taken the old one's place."""
        self._inspection = Inspection()
        self._fault = None
        self._is_inspected = False

    def close(self) -> None:
        """End the thread once the disks have answered."""
        wake_up = self._wake_up
        self._wake_up = None
        if wake_up is not None:
            os.eventfd_write(wake_up, _END)

    def _hangs(self) -> bool:
        return now() - self._busy_since >= time_limit(HANGS_AFTER)

    def _warnings(self) -> Iterator[Problem]:
        if suspect := self._inspection.suspect:
            text = (
                "the log suggests that PostgreSQL has run without the tablespace in "
                f"{', '.join(suspect[:3])}, so that may lack changes; `pgregent reinit` repairs it"
            )
            yield Problem(kind=STORAGE_SUSPECT, text=text)
        if stale := self._inspection.stale_copies.found:
            names = ", ".join(map(str, stale[:3]))
            text = f"none of this member's data directories uses the old tablespace in {names}"
            yield Problem(kind=STALE_TABLESPACE, text=text)

    def _failing_work(self, *, is_stopped: bool) -> tuple[Problem, ...]:
        """The warning that the disks are not watched. For a stopped server, a disk that hangs is
        reported as missing instead."""
        if self._hangs() and not is_stopped:
            text = f"{_WORK} keeps failing: a disk does not respond; check the mounts and `dmesg`"
            return (Problem(kind=WORK_FAILING, text=text),)
        return self._attempts.problems(_WORK, after=time_limit(HANGS_AFTER))

    def _refuse_fault(self) -> None:
        if (fault := self._fault) is not None and not fault.allows_start:
            raise Refused(fault.text, "storage_missing")

    def _inspect(self, *, marks: bool | None = None) -> Storage | None:
        """Inspect the disks. By default, this writes markers only while the server runs: other
        programs may be changing the files of a stopped server."""
        running = self._observer.postmaster is not None
        marks = running if marks is None else marks
        return self._inspection.run(self._observer.config, running=running, marks=marks)

    async def _try(self, work: Work, seconds: float) -> None:
        with contextlib.suppress(Refused, Unavailable):
            await self._run(work, time_limit(seconds))

    async def _run(self, work: Work, timeout: float | None = None) -> None:
        """Let the thread do `work` after what it is doing now. Raises Refused, Unavailable."""
        done: Future[None] = Future()
        timeout = self._observer.config.limits.start_timeout if timeout is None else timeout
        wake_up = self._start_thread()
        self._requests.put((work, done))
        os.eventfd_write(wake_up, 1)
        try:
            async with asyncio.timeout(timeout):
                await asyncio.wrap_future(done)
        except TimeoutError:
            raise Unavailable("disk", _HANGS.text) from None
        except OSError as error:
            raise Refused(f"could not read {error.filename}: {error.strerror}") from error

    def _start_thread(self) -> int:
        if self._wake_up is None:
            wake_up = os.eventfd(0, os.EFD_CLOEXEC)
            thread = threading.Thread(target=self._watch, args=(wake_up,), name="storage")
            thread.daemon = True
            try:
                thread.start()
            except RuntimeError as error:  # The process limit is reached.
                os.close(wake_up)
                self._is_inspected = False
                self._attempts.note_failure(error)
                raise Unavailable("disk", f"could not check the disks: {error}") from error
            self._wake_up = wake_up
        return self._wake_up

    def _watch(self, wake_up: int) -> None:
        with mounts.MOUNTINFO.open("rb") as mount_table, open(wake_up, "rb", 0):
            events = select.poll()
            events.register(mount_table, select.POLLPRI)
            events.register(wake_up, select.POLLIN)
            while True:
                ready = dict(events.poll(CHECK_EVERY * 1000))
                if wake_up in ready and os.eventfd_read(wake_up) >= _END:
                    return
                if ready.keys() != {wake_up}:
                    self._inspect_regularly()
                while not self._requests.empty():
                    self._serve(*self._requests.get())

    def _inspect_regularly(self) -> None:
        try:
            self._do(self._inspect)
        except OSError as error:  # This also happens briefly while the data directory is replaced.
            self._attempts.note_failure(error)
        except Exception as error:
            warn_once(f"could not check the disks of the data directory: {error!r}")
            self._attempts.note_failure(repr(error))
        else:
            if read_error := self._inspection.read_error:
                self._attempts.note_failure(read_error)
            else:
                self._attempts.reset()

    def _serve(self, work: Work, done: Future[None]) -> None:
        if done.set_running_or_notify_cancel():
            try:
                self._do(work)
            except Exception as error:
                done.set_exception(error)
            else:
                done.set_result(None)

    def _do(self, work: Work) -> None:
        inspection = self._inspection
        self._busy_since = now()
        try:
            fault = _COVERED if self._is_state_dir_covered() else work()
        finally:
            self._busy_since = math.inf
        if inspection is self._inspection:
            is_bad = fault is not None and not fault.allows_start
            self._fault_since = min(self._fault_since, now()) if is_bad else math.inf
            self._fault = fault

    def _is_state_dir_covered(self) -> bool:
        try:
            found = self._observer.config.state_dir.stat()
        except FileNotFoundError:
            return False
        self._state_dir = self._state_dir or found
        return not os.path.samestat(found, self._state_dir)
