"""A WAL archive in a directory: what archive_command and restore_command do with one file.

Each file is stored as `ARCHIVE/<system identifier>/<file name>`. PostgreSQL starts a process with
this module for every segment, and many times a second while a standby waits for WAL, so its imports
must stay cheap.
"""

import errno
import os
import re
import struct
import time
from contextlib import suppress
from typing import BinaryIO, NamedTuple
lazy from pathlib import Path

from pgregent.common.utilities.wal_names import timeline_of
from pgregent.core.errors import Refused
from pgregent.postgres.wal.layout import CHUNK, check_segment, common_length, page_header
lazy from pgregent.common.utilities.atomic_files import file_error
lazy from pgregent.common.utilities.timeline_history import fork_point, is_stub
lazy from pgregent.common.utilities.wal_names import format_lsn

INCOMING = "incoming"
"""The directory for files that are still being written. Leftovers of killed runs can be found there
without listing the entire archive."""
LEFTOVER_AGE_S = 3600.0

_NAME = re.compile(
    r"[0-9A-F]{24}(?:\.partial|(?P<backup>\.[0-9A-F]{8}\.backup))?|[0-9A-F]{8}(?P<history>\.history)"
)
_TEMPORARY = re.compile(r"[0-9A-F]{8}.*\.[0-9a-f]{16}")
# The start of ControlFileData: system identifier, version of the file, version of the catalog.
_CONTROL = struct.Struct("=QII")
_LINK_TRIES = 5


class _Name(NamedTuple):  # dataclasses would cost milliseconds of each run
    text: str
    timeline: int
    segment: bool
    history: bool


def push(archive: str, path: str, system_id: int | None = None) -> str:
    """Archive `path`, a file in pg_wal, durably. Return a line for the server log, or "".

    Also succeeds if the archive already has an identical file, from another server or a killed run.
    `system_id` is needed for a history or backup file outside a data directory. Raises Refused, in
    which case no archived file has changed.
    """
    name = _parse_name(os.path.basename(path))
    try:
        expected = _system_id(path, system_id)
        with open(path, "rb", buffering=0) as source:
            if name.segment:
                system_id = check_segment(source, name.text, expected).system_id
            else:
                _check_not_truncated(source, path)
                system_id = _require_system_id(expected, path)
            folder = _make_folder(archive, system_id)
            return (_push_history if name.history else _store)(folder, path, name, source)
    except OSError as error:
        raise _refusal(error, f"could not archive {path} in {archive}") from error


def fetch(archive: str, name: str, path: str, system_id: int | None = None) -> bool:
    """Copy `name` from the archive to `path` atomically. Return False if the archive lacks it.

    Raises Refused if the file is unreadable, truncated, or from another cluster. The caller must
    not treat that as the end of the archive.
    """
    parsed = _parse_name(name)
    try:
        return _fetch(archive, parsed, path, system_id)
    except OSError as error:
        raise _refusal(error, f"could not fetch {name} from {archive} to {path}") from error


def is_standby(path: str) -> bool:
    """True if the server that requests `path` is a standby, which retries after a failure."""
    data_dir = _data_dir(path)
    return data_dir is not None and os.path.exists(os.path.join(data_dir, "standby.signal"))


def _push_history(folder: str, path: str, name: _Name, source: BinaryIO) -> str:
    if _is_stub(source):
        # A stub above the newest real history would keep standbys from starting. The push of a
        # later real history archives the stub, too.
        later = (n for n in _histories(folder) if n.timeline > name.timeline)
        if not any(_is_real_history(os.path.join(folder, n.text)) for n in later):
            return ""
        return _store(folder, path, name, source)
    notes = [_store(folder, path, name, source)]
    here = os.path.dirname(path)
    for earlier in _histories(here or "."):
        # Recovery searches for history files in order, and stops at the first gap.
        target = os.path.join(folder, earlier.text)
        if earlier.timeline < name.timeline and not os.path.exists(target):
            found = os.path.join(here, earlier.text)
            with open(found, "rb", buffering=0) as file:
                _check_not_truncated(file, found)
                notes.append(_store(folder, found, earlier, file))
    return "; ".join(filter(None, notes))


def _histories(directory: str) -> list[_Name]:
    found = (_NAME.fullmatch(text) for text in os.listdir(directory))
    return [_parse_name(match[0]) for match in found if match and match["history"]]


def _is_real_history(path: str) -> bool:
    with open(path, "rb", buffering=0) as file:
        return not _is_stub(file)


def _is_stub(file: BinaryIO) -> bool:
    file.seek(0)
    try:
        return is_stub(file.read())
    except Refused:
        return False  # A truncated entry: the history has ancestors, so it is not a stub.


def _store(folder: str, path: str, name: _Name, source: BinaryIO) -> str:
    """Copy `source` into `folder` unless the same file is there. Return a note for the log."""
    target = os.path.join(folder, name.text)
    note = ""
    for _ in range(_LINK_TRIES):
        action = _resolve_existing(target, path, name, source)
        note = note or action.note
        if action.done or _put(folder, name, source, replace=action.replace):
            break
    else:
        raise Refused(f"{target} keeps changing: find the other program that writes to it")
    # Also for an existing file: the process that created it may have been killed before its sync.
    _sync_dir(folder)
    return note


def _put(folder: str, name: _Name, source: BinaryIO, *, replace: bool) -> bool:
    """Copy `source` into `folder` atomically. Return False if another file has taken the name."""
    temporary = _write_temporary(folder, name, source)
    try:
        (os.replace if replace else _link)(temporary, os.path.join(folder, name.text))
    except FileExistsError:
        return False
    finally:
        with suppress(OSError):
            os.unlink(temporary)
    return True


def _link(temporary: str, target: str) -> None:
    """Hard-link `temporary` as `target`. Raises Refused, OSError."""
    try:
        os.link(temporary, target)
    except OSError as error:
        if error.errno not in (errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS):
            raise
        raise Refused(
            f"cannot create {target} safely: without hard links it could replace another server's "
            "file; move the archive to a file system that supports hard links"
        ) from error


class _Action(NamedTuple):
    """What to do with a name in the archive: nothing (`done`), `replace` its file, or take it."""

    done: bool = False
    replace: bool = False
    note: str = ""


def _resolve_existing(target: str, path: str, name: _Name, source: BinaryIO) -> _Action:
    """Compare `source` with the archive's `target`, if that exists. Raises Refused if they differ
    and neither may replace the other."""
    existing = _open_if_there(target)
    if existing is None:
        return _Action()
    with existing:
        ours = os.fstat(source.fileno()).st_size
        theirs = os.fstat(existing.fileno()).st_size
        common = common_length(source, existing)
        if common == ours == theirs:
            os.fsync(existing.fileno())
            return _Action(done=True)
        if name.history and _is_stub(source):
            return _Action(done=True)
        if name.history and _is_stub(existing):
            return _Action(replace=True)
        if common == theirs < ours and (name.segment or _is_truncated(existing)):
            return _set_aside(target, os.fstat(existing.fileno()), ours)
    if ours == theirs and name.segment and (lsn := _fork_within(path, name, source, common)):
        return _Action(
            done=True,
            note=f"{path} and {target} differ after {lsn} only, where timeline {name.timeline} "
            "ended: keeping the archived file",
        )
    raise Refused(
        f"{path} ({ours} bytes) differs from {target} ({theirs} bytes) at byte {common}: two "
        "servers wrote the same timeline, or the archived file is damaged; find out which file is "
        "correct, and if it is the server's, move the archived one away"
    )


def _is_truncated(file: BinaryIO) -> bool:
    file.seek(0)
    return not file.read().endswith(b"\n")


def _set_aside(target: str, short: os.stat_result, expected: int) -> _Action:
    """Rename `target`, an interrupted copy. A process that is still writing it is not disturbed."""
    when = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    aside = f"{target}.short-{when}-{os.urandom(4).hex()}"
    try:
        os.rename(target, aside)
    except FileNotFoundError:
        return _Action()
    moved = os.stat(aside)
    if (moved.st_dev, moved.st_ino) != (short.st_dev, short.st_ino):
        # Another server has replaced the interrupted copy meanwhile: put its file back.
        _rename_back(aside, target)
        return _Action()
    return _Action(
        note=f"{target} was an interrupted copy ({short.st_size} of {expected} bytes): archived "
        f"the file again; the interrupted copy is now {aside}"
    )


def _rename_back(aside: str, target: str) -> None:
    """Rename `aside` back to `target`, or remove it if `target` is now an identical file."""
    for _ in range(_LINK_TRIES):
        with suppress(FileExistsError):
            os.link(aside, target)
            break
        placed = _open_if_there(target)
        if placed is None:
            continue
        with placed, open(aside, "rb", buffering=0) as ours:
            common = common_length(ours, placed)
            if not common == os.fstat(ours.fileno()).st_size == os.fstat(placed.fileno()).st_size:
                return
        break
    else:
        return
    _sync_dir(os.path.dirname(target))
    os.unlink(aside)


def _fork_within(path: str, name: _Name, source: BinaryIO, common: int) -> str:
    """Return the LSN at which a later timeline forked from this segment's, if it is within the
    first `common` bytes; otherwise ""."""
    here = Path(os.path.dirname(path))
    contents = (here.joinpath(history.text).read_bytes() for history in _histories(str(here)))
    forks = (fork_point(content, name.timeline) for content in contents)
    last = max((lsn for lsn in forks if lsn is not None), default=0)
    start = page_header(source, 0).address
    return format_lsn(last) if start < last <= start + common else ""


def _open_if_there(path: str) -> BinaryIO | None:
    try:
        return open(path, "rb", buffering=0)
    except FileNotFoundError:
        return None


def _write_temporary(folder: str, name: _Name, source: BinaryIO) -> str:
    """Copy `source` durably to a unique temporary name, and return the path."""
    incoming = os.path.join(folder, INCOMING)
    with suppress(FileExistsError):
        os.mkdir(incoming, 0o750)
    _remove_leftovers(incoming)
    path = os.path.join(incoming, f"{name.text}.{os.urandom(8).hex()}")
    _copy(source, path, os.O_EXCL)
    return path


def _remove_leftovers(incoming: str) -> None:
    """Remove files left by killed runs, once they are too old to be still in use."""
    oldest = time.time() - LEFTOVER_AGE_S
    with suppress(OSError), os.scandir(incoming) as entries:
        for entry in entries:
            # Another server may be removing the same.
            with suppress(OSError):
                if _TEMPORARY.fullmatch(entry.name) and entry.stat().st_mtime < oldest:
                    os.unlink(entry.path)


def _copy(source: BinaryIO, path: str, flag: int) -> None:
    # PostgreSQL's umask decides whether the group may read, as it does for the data directory.
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW | flag, 0o640)
    try:
        with open(fd, "wb", buffering=0) as file:
            source.seek(0)
            while chunk := source.read(CHUNK):
                left = memoryview(chunk)
                while left:
                    left = left[file.write(left) :]
            os.fsync(fd)
            if file.tell() != os.fstat(source.fileno()).st_size:
                raise Refused(f"the source file changed while it was copied to {path}; try again")
    except BaseException:
        with suppress(OSError):
            os.unlink(path)
        raise


def _make_folder(archive: str, system_id: int) -> str:
    # Never create the archive itself: a missing mount must not fill the root disk.
    _check_archive(archive)
    folder = os.path.join(archive, str(system_id))
    try:
        os.mkdir(folder, 0o750)
    except FileExistsError:
        return folder
    _sync_dir(archive)
    return folder


def _check_archive(archive: str) -> None:
    if not os.path.isdir(archive):
        raise Refused(
            f"{archive} is not a directory: mount the archive, or create it for the user that "
            "PostgreSQL runs as"
        )


def _fetch(archive: str, name: _Name, path: str, system_id: int | None) -> bool:
    system_id = _require_system_id(_system_id(path, system_id), path)
    folder = os.path.join(archive, str(system_id))
    wanted = os.path.join(folder, name.text)
    source = _open_if_there(wanted)
    if source is None:
        if os.path.isdir(folder):
            return False
        _check_archive(archive)
        raise Refused(
            f"{folder} does not exist: nothing of this cluster (system identifier {system_id}) was "
            f"archived in {archive}; check the archive path"
        )
    with source:
        if name.segment:
            check_segment(source, name.text, system_id)
        else:
            _check_not_truncated(source, wanted)
        # The server asks for one file at a time, so no two processes use this name at once.
        temporary = f"{path}.pgregent"
        _copy(source, temporary, os.O_TRUNC)
    os.replace(temporary, path)
    _sync_dir(os.path.dirname(path) or ".")
    return True


def _parse_name(text: str) -> _Name:
    match = _NAME.fullmatch(text)
    if match is None:
        raise Refused(
            f"{text!r} is not a WAL file name; expected a segment, .partial, .history or .backup"
        )
    history = bool(match["history"])
    return _Name(
        text=text,
        timeline=timeline_of(text),
        segment=not history and not match["backup"],
        history=history,
    )


def _check_not_truncated(file: BinaryIO, path: str) -> None:
    if _is_truncated(file):
        raise Refused(
            f"{path} does not end with a full line: an interrupted copy; move it away, and archive "
            "it again from a server that has the complete file"
        )


def _data_dir(path: str) -> str | None:
    """Return the data directory whose pg_wal contains `path`. pg_rewind passes an absolute path; a
    server passes a relative one, and runs in its data directory."""
    for data_dir in (os.path.dirname(os.path.dirname(path)), "."):
        if os.path.exists(os.path.join(data_dir, "global", "pg_control")):
            return data_dir
    return None


def _system_id(path: str, given: int | None) -> int | None:
    """Return the system identifier from the control file, or else the `given` one."""
    data_dir = _data_dir(path)
    if data_dir is None:
        return given
    control = os.path.join(data_dir, "global", "pg_control")
    with open(control, "rb", buffering=0) as file:
        data = file.read(_CONTROL.size)
    system_id, version, catalog = _CONTROL.unpack(data) if len(data) == _CONTROL.size else (0, 0, 0)
    if not system_id or not 1000 <= version < 10000 or not 2 * 10**8 <= catalog < 3 * 10**8:
        raise Refused(
            f"{control} is not a control file written by PostgreSQL on this platform; check the "
            "data directory"
        )
    if given not in (None, system_id):
        raise Refused(f"{control} has system identifier {system_id}, but --system-id is {given}")
    return system_id


def _require_system_id(system_id: int | None, path: str) -> int:
    if system_id is None:
        raise Refused(
            f"{path} is not in a data directory, nor is the current directory one; specify the "
            "cluster with --system-id (pg_controldata shows the system identifier)"
        )
    return system_id


def _refusal(error: OSError, doing: str) -> Refused:
    # An error from link or rename names both source and target.
    names = (str(name) for name in (error.filename, error.filename2) if name is not None)
    return file_error(error, ": ".join((doing, *names)))


def _sync_dir(path: str) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)
