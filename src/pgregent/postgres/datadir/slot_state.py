"""Reads and writes the files of replication slots (ReplicationSlotOnDisk in slot.c)."""

import os
import struct
from collections.abc import Set
from contextlib import suppress
from pathlib import Path
from typing import Any

from pgregent.common.utilities.atomic_files import file_errors, fsync_dir, set_owner, write_file
from pgregent.common.utilities.postgresql_versions import MAJORS, SUPPORTED, Since
from pgregent.common.utilities.small_files import read_small_file
from pgregent.core.errors import Refused
from pgregent.postgres.instance import Directories
from pgregent.postgres.wal.intact_records import crc32c

CONFLICT_SLOT = "pg_conflict_detection"
"""PostgreSQL keeps this slot for subscriptions with retain_dead_tuples. No session can drop it."""

_HEADER = struct.Struct("=I4xI")
_MAGIC = 0x1051CA1
_CHECKSUM = 4
_CHECKED_FROM = 8
_NAME = slice(16, 80)
_XMINS = slice(88, 96)
_TWO_PHASE = slice(128, 129)
_SYNCED = 193
_FAILOVER = 194
_FIELDS = struct.Struct("=80xII8xQ4s4xQ")
"""database (0: physical), persistency (0: permanent), restart_lsn, invalidated, confirmed_flush."""


def restart_lsn(state: bytes) -> int:
    """Return the oldest LSN that the slot needs."""
    return int(_fields(state)[2])


def _fields(state: bytes) -> tuple[Any, ...]:
    """Unpack a slot's file. Raises Refused for an intact one of an unknown layout; PostgreSQL
    reports a damaged one."""
    magic, version = _HEADER.unpack_from(state)
    is_known = magic == _MAGIC and any(version == major.slot for major in MAJORS.values())
    if not is_known and _with_checksum(state) == state:
        raise Refused(f"a replication slot's file has version {version}; expected {SUPPORTED}")
    return _FIELDS.unpack_from(state)


def remove_conflict_slot(dirs: Directories) -> None:
    """Remove the slot for conflict detection. On a former primary, nothing advances it, and the
    standby's feedback would hold back VACUUM in the whole cluster. A promotion creates it again.
    Raises Refused."""
    exists = (dirs.data_dir / "pg_replslot" / CONFLICT_SLOT).exists()
    if dirs.major >= Since.CONFLICT_SLOT and exists:
        remove(dirs, CONFLICT_SLOT)


def remove(dirs: Directories, name: str) -> None:
    """Drop a stopped server's slot. Raises Refused."""
    slot = dirs.data_dir / "pg_replslot" / name
    with file_errors(f"could not remove {slot}"):
        slot.rename(slot.with_suffix(".tmp"))  # PostgreSQL removes that at its start.


def slots_at_start(data_dir: Path) -> tuple[frozenset[str], dict[str, int]]:
    """Return the slots that a standby would have after a start: the names of the logical ones, and
    the physical ones with their restart_lsn."""
    logical: set[str] = set()
    physical: dict[str, int] = {}
    for name, state in _states(data_dir).items():
        database, persistency, restart, _, _ = _fields(state)
        if persistency or name == CONFLICT_SLOT:
            continue
        if database:
            logical.add(name)
        else:
            physical[name] = restart
    return frozenset(logical), physical


def logical_slot_names(data_dir: Path) -> frozenset[str]:
    """Return the names of the logical slots in `data_dir`."""
    return frozenset(_logical_states(data_dir))


def two_phase_flags(data_dir: Path) -> dict[str, bool]:
    """Return for each logical slot whether it sends transactions when they are prepared."""
    return {name: any(state[_TWO_PHASE]) for name, state in _logical_states(data_dir).items()}


def logical_slots_after(data_dir: Path, lsn: int) -> tuple[str, ...]:
    """Return the names of the logical slots that start after `lsn`."""
    return tuple(n for n, state in _logical_states(data_dir).items() if restart_lsn(state) > lsn)


def usable_logical_slots(data_dir: Path) -> dict[str, int]:
    """Return the permanent, valid logical slots, each with the confirmed_flush_lsn that PostgreSQL
    last saved."""
    found: dict[str, int] = {}
    for name, state in _logical_states(data_dir).items():
        _, persistency, restart, invalidated, confirmed = _fields(state)
        if not persistency and restart and not any(invalidated):
            found[name] = confirmed
    return found


def unsynced_logical_slots(dirs: Directories, names: Set[str]) -> frozenset[str]:
    """Return those of `names` that are logical slots, but not of PostgreSQL's synchronization."""
    here = _logical_states(dirs.data_dir)
    return frozenset(
        name
        for name in here.keys() & names
        if dirs.major < Since.FAILOVER_SLOTS or not here[name][_SYNCED]
    )


def _logical_states(data_dir: Path) -> dict[str, bytes]:
    return {name: state for name, state in _states(data_dir).items() if _fields(state)[0]}


def _states(data_dir: Path) -> dict[str, bytes]:
    found: dict[str, bytes] = {}
    with suppress(OSError):  # The data directory may be being replaced.
        for name in os.listdir(f"{data_dir}/pg_replslot"):
            # The slot is being dropped, or the entry is no slot.
            with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
                state = read_small_file(f"{data_dir}/pg_replslot/{name}/state")
                named = not name.endswith(".tmp")
                if named and len(state) >= _FIELDS.size:
                    found[name] = state
    return found


def set_failover_flags(dirs: Directories, names: Set[str]) -> None:
    """Clear `synced` and set `failover` in these logical slots of a stopped server. Raises
    Refused."""
    if not names or dirs.major < Since.FAILOVER_SLOTS:
        return
    for name, state in _logical_states(dirs.data_dir).items():
        if name in names and len(state) > _FAILOVER and _with_checksum(state) == state:
            changed = _with_checksum(state[:_SYNCED] + bytes((0, 1)) + state[_FAILOVER + 1 :])
            if changed != state:
                write_file(dirs.data_dir / "pg_replslot" / name / "state", changed, dirs.owner)


def clear_feedback(dirs: Directories) -> None:
    """Clear the xmin of the physical slots of a stopped primary that becomes a standby. Their
    standbys report to the next primary, to which this server would pass on the stale values. No
    query can clear them without releasing WAL. Raises Refused."""
    for name, state in _states(dirs.data_dir).items():
        is_physical = not _fields(state)[0] and name != CONFLICT_SLOT
        if is_physical and any(state[_XMINS]) and _with_checksum(state) == state:
            path = dirs.data_dir / "pg_replslot" / name / "state"
            write_file(path, _without_feedback(state, name), dirs.owner)


def install(dirs: Directories, name: str, state: bytes) -> None:
    """Give a stopped server a slot, or replace it. PostgreSQL removes a directory whose name ends
    in .tmp. Raises Refused."""
    slot = dirs.data_dir / "pg_replslot" / name
    unfinished = slot.with_name(f"{name}.tmp")
    with file_errors(f"could not create {slot}"):
        if slot.exists():
            write_file(slot / "state", state, dirs.owner)
            return
        unfinished.mkdir(mode=0o700, exist_ok=True)
        set_owner(unfinished, dirs.owner)
        write_file(unfinished / "state", state, dirs.owner)
        unfinished.rename(slot)
        fsync_dir(slot.parent)


def install_physical(dirs: Directories, name: str, state: bytes) -> None:
    """Give a stopped server the slot `name`, which retains the same WAL as the slot that `state` is
    from. Raises Refused."""
    if _with_checksum(state) != state:
        raise Refused(f"the file for replication slot {name} has a wrong checksum")
    install(dirs, name, _without_feedback(state, name))


def _without_feedback(state: bytes, name: str) -> bytes:
    changed = bytearray(state)
    changed[_NAME] = name.encode().ljust(_NAME.stop - _NAME.start, b"\0")
    changed[_XMINS] = bytes(_XMINS.stop - _XMINS.start)
    return _with_checksum(bytes(changed))


def _with_checksum(state: bytes) -> bytes:
    """Return `state` with the CRC-32C of its content."""
    checked = state[_CHECKED_FROM:]
    return state[:_CHECKSUM] + struct.pack("=I", crc32c(checked)) + checked
