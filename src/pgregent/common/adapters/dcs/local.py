"""The DCS for a single machine: a SQLite file that all its agents share.

SQLite blocks, for a long time on a locked file or a hung disk, so it never runs on the event loop.
Reads and writes each have one thread with one connection, and a third thread polls for changes on
behalf of watchers. Every call has its own deadline.
"""

import asyncio
import os
import queue
import sqlite3
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Callable, Mapping
from concurrent.futures import Future
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from urllib.parse import quote

from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S, OutcomeUnknown, as_unavailable
from pgregent.common.adapters.dcs.versions import is_under
from pgregent.common.ports.dcs import CasConflict, CasDone, CasResult, CasUnknown, Versioned
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.atomic_files import fsync_dir
from pgregent.core.errors import Refused, Unavailable

FORMAT = 1
APPLICATION_ID = 0x70677267
# A call stops waiting for a lock this long before its deadline, so it is known to have no effect.
LOCK_MARGIN_S = 0.2
QUEUE_MAX = 32
POLL_S = 0.035
WAL_MAX_BYTES = 4 << 20
CHECKPOINT_LOCK_TIMEOUT_S = 0.1
CHECKPOINT_RETRY_S = 1.0

# AUTOINCREMENT never reuses a number, so versions do not go back when a row is deleted.
SCHEMA = f"""
    PRAGMA journal_mode = MEMORY;
    PRAGMA synchronous = FULL;
    BEGIN;
    CREATE TABLE entries (
        version INTEGER PRIMARY KEY AUTOINCREMENT,
        key TEXT NOT NULL UNIQUE,
        value BLOB NOT NULL
    );
    PRAGMA application_id = {APPLICATION_ID};
    PRAGMA user_version = {FORMAT};
    COMMIT;
    PRAGMA journal_mode = WAL;
"""
# "0" is the character after "/".
UNDER_PREFIX = "(key = ?1 OR (key >= ?2 || '/' AND key < ?2 || '0'))"


class LocalDcs:
    """A DCS in one SQLite file. Create with `open`; end with `close`.

    Every call ends within CALL_TIMEOUT_S, even if the file is locked or the disk is full or hung.
    With QUEUE_MAX reads or writes queued, further ones raise Unavailable at once. An acknowledged
    CAS survives a power cut; a put does once a later CAS is acknowledged.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._reader = _File(path)
        self._writer = _File(path)
        self._reads = _Worker("dcs-read", at_end=self._reader.close)
        self._writes = _Worker("dcs-write", at_end=self._writer.close)
        self._watchers: tuple[_Watcher, ...] = ()
        self._closed = False
        self._was_unavailable = False
        self._poller: Future[None] | None = None

    @classmethod
    async def open(cls, path: Path) -> LocalDcs:
        """Open the file, or create it with mode 0600 (as root: owned by the directory's owner).

        Raises Refused (no directory, no permission, not a DCS file, another format), and
        Unavailable for conditions that are worth retrying (locked, disk full).
        """
        # SQLite resolves links too, and keeps its WAL next to the target.
        path = Path(os.path.realpath(path))
        dcs = cls(path)
        try:
            with as_unavailable(OutcomeUnknown):
                await dcs._writes.call(lambda deadline: _create_if_absent(path))
                await dcs._reads.call(dcs._reader.connection)
        except BaseException:
            await dcs.close()
            raise
        return dcs

    async def read(self, prefix: str) -> Mapping[str, Versioned]:
        sql = f"SELECT key, value, version FROM entries WHERE {UNDER_PREFIX}"

        def job(connection: sqlite3.Connection, deadline: float) -> dict[str, Versioned]:
            rows = connection.execute(sql, _prefix_arguments(prefix)).fetchall()
            return {key: Versioned(value, version) for key, value, version in rows}

        try:
            with as_unavailable(OutcomeUnknown, Refused):
                return await self._reads.call(partial(self._reader.use, job))
        except Unavailable:
            # The poller notifies the watchers once reading works again.
            self._was_unavailable = True
            raise

    async def cas(self, key: str, expected_version: int, value: bytes) -> CasResult:
        try:
            return await self._write(key, expected_version, value)
        except OutcomeUnknown as error:
            return CasUnknown(str(error))

    async def put(self, key: str, value: bytes) -> None:
        with as_unavailable(OutcomeUnknown):
            await self._write(key, None, value)

    async def remove(self, key: str) -> None:
        def job(connection: sqlite3.Connection, deadline: float) -> None:
            connection.execute("DELETE FROM entries WHERE key = ?", (key,))

        with as_unavailable(OutcomeUnknown, Refused):
            await self._writes.call(partial(self._writer.use, job))

    async def watch(self, prefix: str) -> AsyncIterator[None]:
        watcher = _Watcher(prefix)
        with suppress(Unavailable):
            found = await self.read(prefix)
            newest = max((entry.version for entry in found.values()), default=0)
            watcher.seen = newest, len(found)
        self._watchers = (*self._watchers, watcher)
        self._start_poller()
        try:
            while not self._closed:
                watcher.changed.clear()
                yield None
                await watcher.changed.wait()
        finally:
            self._watchers = tuple(w for w in self._watchers if w is not watcher)

    async def close(self) -> None:
        self._closed = True
        for watcher in self._watchers:
            watcher.changed.set()
        ends = [self._reads.close(), self._writes.close()]
        if self._poller:
            ends.append(self._poller)
        await asyncio.wait([asyncio.wrap_future(end) for end in ends], timeout=CALL_TIMEOUT_S)

    async def _write(self, key: str, expected_version: int | None, value: bytes) -> CasResult:
        def use(deadline: float) -> CasResult:
            result = self._writer.use(partial(_transact, key, expected_version, value), deadline)
            self._writer.checkpoint_if_large()
            return result

        with as_unavailable(Refused):
            result = await self._writes.call(use)
        if isinstance(result, CasDone):
            for watcher in self._watchers:
                if is_under(key, watcher.prefix):
                    watcher.update((result.version, watcher.seen[1]))
        return result

    def _start_poller(self) -> None:
        if self._poller is None and not self._closed:
            loop = asyncio.get_running_loop()
            self._poller = _spawn("dcs-poll", lambda: self._poll(loop))

    def _poll(self, loop: asyncio.AbstractEventLoop) -> None:
        file = _File(self._path)
        known = None
        try:
            while not self._closed:
                # Not Event.wait: that costs more than all the rest of an iteration.
                time.sleep(POLL_S)
                was_unavailable = self._was_unavailable
                self._was_unavailable = False
                try:
                    job = partial(_poll_changes, self._watchers, None if was_unavailable else known)
                    changes = file.use(job, 0)
                except sqlite3.Error, OSError, Refused:
                    self._was_unavailable = True
                    continue
                if changes is not None:
                    reopened = known is not None and known.connection is not changes[0].connection
                    known, newest = changes
                    loop.call_soon_threadsafe(_notify, newest, was_unavailable or reopened)
        except RuntimeError:
            # The event loop was closed without a call of `close`.
            pass
        finally:
            file.close()


class _Watcher:
    """One `watch`; lives on the event loop, except that the poller reads `prefix`."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.seen = (0, 0)
        """The newest version below `prefix`, and the number of keys."""
        self.changed = asyncio.Event()

    def update(self, state: tuple[int, int]) -> None:
        if state != self.seen:
            self.seen = state
            self.changed.set()


@dataclass(frozen=True, slots=True)
class _PollState:
    """What the poller last reported; a data_version is comparable within one connection only."""

    watchers: tuple[_Watcher, ...]
    connection: sqlite3.Connection
    data_version: int


def _poll_changes(
    watchers: tuple[_Watcher, ...],
    known: _PollState | None,
    connection: sqlite3.Connection,
    deadline: float,
) -> tuple[_PollState, dict[_Watcher, tuple[int, int]]] | None:
    """Return each watcher's current state, or None if nothing has changed since `known`."""
    data_version = connection.execute("PRAGMA data_version").fetchone()[0]
    now_known = _PollState(watchers, connection, data_version)
    if now_known == known:
        return None
    sql = f"SELECT coalesce(max(version), 0), count(*) FROM entries WHERE {UNDER_PREFIX}"
    return now_known, {
        w: connection.execute(sql, _prefix_arguments(w.prefix)).fetchone() for w in watchers
    }


def _notify(newest: dict[_Watcher, tuple[int, int]], was_unavailable: bool) -> None:
    for watcher, state in newest.items():
        if was_unavailable:
            # The file may be a new one: its versions are not comparable with those seen before.
            watcher.seen = state
            watcher.changed.set()
        else:
            watcher.update(state)


def _prefix_arguments(prefix: str) -> tuple[str, str]:
    return prefix, prefix.rstrip("/")


def _transact(
    key: str,
    expected_version: int | None,
    value: bytes,
    connection: sqlite3.Connection,
    deadline: float,
) -> CasResult:
    """Store the value. Raises OutcomeUnknown if the commit fails; other errors mean no effect.

    A put is not flushed until the next CAS or checkpoint. That shortens the write lock, and nothing
    depends on a put that a power cut undoes.
    """
    connection.execute(f"PRAGMA synchronous = {'NORMAL' if expected_version is None else 'FULL'}")
    connection.execute("BEGIN IMMEDIATE")
    row = connection.execute("SELECT version FROM entries WHERE key = ?", (key,)).fetchone()
    if expected_version not in (None, row[0] if row else 0):
        connection.execute("ROLLBACK")
        return CasConflict()
    sql = "INSERT OR REPLACE INTO entries (key, value) VALUES (?, ?)"
    version = connection.execute(sql, (key, value)).lastrowid
    assert version is not None
    if time.monotonic() > deadline:
        connection.execute("ROLLBACK")
        raise Unavailable("dcs", "the write timed out before its commit")
    try:
        connection.execute("COMMIT")
    except sqlite3.Error as error:
        # SQLite's WAL may hold the complete transaction, which recovery would then apply.
        raise OutcomeUnknown(f"could not commit: {error}") from None
    return CasDone(version)


class _File:
    """One thread's connection; opened again after every error and when the file was replaced.

    Otherwise some agents would keep using the deleted file while others use the new one.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._connection: sqlite3.Connection | None = None
        self._identity: tuple[int, int] | None = None
        self._wait_s = 0.0
        self._checkpoint_not_before = 0.0

    def use[T](self, job: Callable[[sqlite3.Connection, float], T], deadline: float) -> T:
        """Run the job with a connection that waits for locks until shortly before the deadline."""
        try:
            return job(self.connection(deadline), deadline)
        except BaseException:
            self.close()
            raise

    def connection(self, deadline: float) -> sqlite3.Connection:
        """Return the connection; raises sqlite3.Error, OSError or Refused."""
        stat = os.stat(self._path)
        wait_s = max(0.0, deadline - time_limit(LOCK_MARGIN_S) - time.monotonic())
        if self._connection is None or self._identity != (stat.st_dev, stat.st_ino):
            self.close()
            self._connection = _connect(self._path, wait_s)
            self._identity = (stat.st_dev, stat.st_ino)
            self._wait_s = wait_s
        elif wait_s != self._wait_s:
            _set_lock_timeout(self._connection, wait_s)
            self._wait_s = wait_s
        return self._connection

    def checkpoint_if_large(self) -> None:
        """Checkpoint SQLite's WAL once it is large; after a failure, try again later.

        Automatic checkpoints are off: before SQLite 3.51.3, a checkpoint can race with a writer
        that restarts the WAL, and lose transactions. Here a transaction holds the write lock, which
        a passive checkpoint does not need, so nothing writes meanwhile. The next commit restarts
        and truncates the WAL.
        """
        now = time.monotonic()
        try:
            size = os.stat(f"{self._path}-wal").st_size
        except OSError:
            return
        if self._connection is None or size < WAL_MAX_BYTES or now < self._checkpoint_not_before:
            return
        self._checkpoint_not_before = now + CHECKPOINT_RETRY_S
        with suppress(sqlite3.Error, Refused):
            self._wait_s = CHECKPOINT_LOCK_TIMEOUT_S
            _set_lock_timeout(self._connection, self._wait_s)
            self._connection.execute("BEGIN IMMEDIATE")
            try:
                # SQLite cannot checkpoint within a transaction, so use another connection.
                with closing(_connect(self._path, 0)) as other:
                    other.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
            finally:
                self._connection.execute("ROLLBACK")

    def close(self) -> None:
        connection = self._connection
        self._connection = None
        if connection is not None:
            with suppress(sqlite3.Error):
                connection.close()


class _Worker:
    """A thread that runs jobs in order, with a bounded queue and a bounded wait for each result.

    Not an executor: the interpreter joins those threads at exit, so a hung disk would keep the
    process from ending.
    """

    def __init__(self, name: str, at_end: Callable[[], None]) -> None:
        self._queue: queue.Queue[Callable[[], None]] = queue.Queue(QUEUE_MAX)
        self._at_end = at_end
        self._closed = False
        self._ended = _spawn(name, self._main)

    async def call[T](self, job: Callable[[float], T]) -> T:
        """Run job(deadline in time.monotonic() seconds).

        Raises Unavailable if the job had no effect, OutcomeUnknown if it runs past the deadline,
        and what the job raises (sqlite3.Error and OSError as Unavailable).
        """
        limit = time_limit(CALL_TIMEOUT_S)
        deadline = time.monotonic() + limit
        future: Future[T] = Future()
        if self._closed:
            raise Unavailable("dcs", "the client is closed")
        try:
            self._queue.put_nowait(lambda: _run(partial(job, deadline), future))
        except queue.Full:
            raise Unavailable("dcs", f"{QUEUE_MAX} requests are already in progress") from None
        answer = asyncio.wrap_future(future)
        try:
            await asyncio.wait([answer], timeout=limit)
            if answer.done():
                return answer.result()
            if future.cancel():
                raise Unavailable("dcs", f"the request was still queued after {limit:g} s")
            raise OutcomeUnknown(f"no answer within {limit:g} s")
        except (sqlite3.Error, OSError) as error:
            raise Unavailable("dcs", str(error)) from None
        finally:
            answer.cancel()

    def close(self) -> Future[None]:
        """Accept no more jobs; the future is done when the thread has ended."""
        self._closed = True
        with suppress(queue.Full):
            self._queue.put_nowait(lambda: None)
        return self._ended

    def _main(self) -> None:
        while not (self._closed and self._queue.empty()):
            self._queue.get()()
        self._at_end()


def _run[T](job: Callable[[], T], future: Future[T]) -> None:
    if not future.set_running_or_notify_cancel():
        return
    try:
        future.set_result(job())
    except BaseException as error:
        future.set_exception(error)


def _spawn(name: str, main: Callable[[], None]) -> Future[None]:
    ended: Future[None] = Future()
    threading.Thread(target=_run, args=(main, ended), name=name, daemon=True).start()
    return ended


def _set_lock_timeout(connection: sqlite3.Connection, seconds: float) -> None:
    connection.execute(f"PRAGMA busy_timeout = {int(seconds * 1000)}")


def _connect(path: Path, wait_s: float) -> sqlite3.Connection:
    uri = f"file:{quote(str(path))}?mode=rw"
    connection = sqlite3.connect(uri, uri=True, isolation_level=None, timeout=wait_s)
    try:
        connection.execute("PRAGMA wal_autocheckpoint = 0")
        connection.execute("PRAGMA journal_size_limit = 0")
        application_id = connection.execute("PRAGMA application_id").fetchone()[0]
        user_version = connection.execute("PRAGMA user_version").fetchone()[0]
    except sqlite3.DatabaseError as error:
        connection.close()
        if isinstance(error, sqlite3.OperationalError):
            raise
        raise Refused(
            f"{path} is not pgregent's local DCS (local.path) ({error}): move it away or specify "
            "another file"
        ) from None
    if application_id == APPLICATION_ID and user_version == FORMAT:
        return connection
    connection.close()
    if application_id == APPLICATION_ID:
        raise Refused(
            f"{path} has format {user_version}, this pgregent uses format {FORMAT}: "
            "use the version that created the file, or specify another file"
        )
    raise Refused(
        f"{path} is not pgregent's local DCS (local.path) (a SQLite file of another application, "
        "or empty): move it away or specify another file"
    )


def _create_if_absent(path: Path) -> None:
    """Create the file atomically, with its schema, unless it exists."""
    directory = path.parent
    if not directory.is_dir():
        raise Refused(f"directory {directory} for the DCS file does not exist: create it")
    if not os.access(directory, os.W_OK | os.X_OK):
        raise Refused(f"no permission to write in {directory}, where SQLite keeps its WAL")
    wal_exists = os.path.exists(f"{path}-wal")
    if path.exists():
        if not path.is_file():
            raise Refused(f"{path} is not a file: specify another path for the DCS file")
        if not os.access(path, os.R_OK | os.W_OK):
            raise Refused(f"no permission to read and write {path}")
        return
    if wal_exists:
        raise Refused(
            f"{path}-wal exists without {path.name}: restore {path.name}, or move the -wal file "
            "away, because SQLite would apply it to a new file"
        )
    descriptor, name = tempfile.mkstemp(prefix=f".{path.name}.", dir=directory)
    try:
        os.close(descriptor)
        if os.geteuid() == 0:
            owner = directory.stat()
            os.chown(name, owner.st_uid, owner.st_gid)
        with closing(sqlite3.connect(name, isolation_level=None)) as connection:
            connection.executescript(SCHEMA)
        # link, not rename: another agent may have created it meanwhile, and it may be in use.
        with suppress(FileExistsError):
            os.link(name, path)
    finally:
        os.unlink(name)
    fsync_dir(directory)
