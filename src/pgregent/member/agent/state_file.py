"""A member's durable state: two slot files next to the data directory, written alternately.

A save overwrites the older slot in place, so it costs one sync of a file that does not grow. If a
save is interrupted, the other slot still holds the previous state, and nothing has acted on the new
state yet.

The first save after a load is an exception. The newer slot may exist only in the page cache: the
kernel keeps pages that it failed to write, and the next sync reports no error. Then only the older
slot is on disk. So the first save writes and syncs a new file, which then replaces the older slot.
"""

import hashlib
import os
import secrets
from pathlib import Path

from pgregent.common.utilities.atomic_files import fsync_dir
from pgregent.core.codec import decode, encode
from pgregent.core.errors import Refused
from pgregent.core.types.durable import Durable
from pgregent.core.types.register import Incarnation

SLOTS = ("state.0.json", "state.1.json")
BLOCK_BYTES = 16384


class StateFile:
    """Stores this member's durable state. `save` blocks for milliseconds, until it is on disk."""

    def __init__(self, state_dir: Path) -> None:
        self._dir = state_dir
        self._number = 0
        self._has_synced = False
        """Whether this process has synced a slot, so that the other one may be overwritten."""
        self._dir_identity = _identity(state_dir)

    def load(self, name: str) -> Durable:
        """Return the saved state, or the empty state of a new member if there is no file."""
        found = {slot: self._read(self._dir / slot) for slot in SLOTS}
        valid = {slot: f for slot, f in found.items() if f is not None}
        if not valid:
            if self.exists():
                raise Refused(
                    f"state files {self._dir / SLOTS[0]} and {SLOTS[1]} are corrupt; restore one "
                    f"of them, or move the data directory and {self._dir.name} away to reclone the "
                    "member",
                    "corrupt_state",
                )
            return Durable(incarnation=Incarnation(name=name, id=secrets.token_hex(4)))
        slot, (self._number, data) = max(valid.items(), key=lambda item: item[1][0])
        durable = decode(Durable, data, str(self._dir / slot))
        if durable.incarnation.name != name:
            raise Refused(
                f"state file {self._dir / slot} belongs to member {durable.incarnation.name!r}, "
                f"but the configured name is {name!r}; correct `name` or postgresql.data_dir",
                "name_mismatch",
            )
        return durable

    def exists(self) -> bool:
        """True if any state has been saved."""
        return any((self._dir / slot).exists() for slot in SLOTS)

    @staticmethod
    def _read(path: Path) -> tuple[int, bytes] | None:
        """Return a slot's sequence number and content; None if it is missing or incomplete."""
        try:
            header, _, rest = path.read_bytes().partition(b"\n")
        except FileNotFoundError:
            return None
        except OSError as error:
            raise Refused(f"could not read file {path}: {error.strerror}") from error
        fields = header.split()
        if len(fields) != 3 or not (fields[0].isdigit() and fields[1].isdigit()):
            return None
        data = rest[: int(fields[1])]
        is_valid = _digest(fields[0], data) == fields[2]
        return (int(fields[0]), data) if is_valid else None

    def save(self, durable: Durable) -> None:
        """Write and sync. After an OSError, the state saved before is still on disk."""
        self._dir_identity = self._dir_identity or _identity(self._dir)
        if _identity(self._dir) != self._dir_identity:
            raise OSError(f"directory {self._dir} has been replaced; was a disk mounted over it?")
        data = encode(durable)
        number = b"%d" % (self._number + 1)
        content = b"%s %d %s\n%s" % (number, len(data), _digest(number, data), data)
        content += b"\n" * (-len(content) % BLOCK_BYTES)
        slot = self._dir / SLOTS[int(number) % 2]
        new = not self._has_synced or not slot.exists()
        path = slot.with_suffix(".new") if new else slot
        fresh = os.O_CREAT | os.O_TRUNC if new else 0
        fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC | fresh, 0o600)
        try:
            written = os.pwrite(fd, content, 0)
            if written != len(content):
                raise OSError(f"only {written} of {len(content)} bytes were written to {path}")
            os.fsync(fd) if new else os.fdatasync(fd)
        finally:
            os.close(fd)
        if new:
            path.replace(slot)
            fsync_dir(self._dir)
        self._number += 1
        self._has_synced = True


def _identity(directory: Path) -> tuple[int, int] | None:
    """Return the directory's device and inode, which change if a disk is mounted over it; None if
    it does not exist."""
    try:
        found = directory.stat()
    except FileNotFoundError:
        return None
    return found.st_dev, found.st_ino


def _digest(number: bytes, data: bytes) -> bytes:
    return hashlib.sha256(number + b" " + data).hexdigest().encode()
