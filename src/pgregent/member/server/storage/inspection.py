"""Inspects a member's disks. All methods block."""

import math
import os
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities import state_files
from pgregent.common.utilities.atomic_files import exists, file_errors
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.storage.parts import (
    Content,
    Marker,
    Part,
    judge_parts,
    may_have_written_elsewhere,
    missing_data_disk,
    why_missing,
)
from pgregent.core.types.observation import Storage, StorageCondition
from pgregent.member.server.storage import (
    contents,
    first_sight,
    markers,
    suspects,
    tablespaces,
    trust,
)
from pgregent.member.server.storage.contents import WAL
from pgregent.member.server.storage.markers import KnownPart
from pgregent.member.server.storage.open_directory import OpenDirectory
from pgregent.member.server.storage.stale_copies import StaleCopies
from pgregent.member.server.storage.upkeep import Upkeep, create_directory
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.system import mounts

STATE_FILE = "storage.json"
START_WITHIN = 10.0
"""Seconds for which the directories stay open for a server that is about to start."""
_WITHOUT_DIRECTORY = (Content.NO_LOCATION, Content.NO_DIRECTORY)
_DOUBTS = {c.value: c for c in (StorageCondition.INCOMPLETE, StorageCondition.DOUBTFUL)}


@dataclass(frozen=True, slots=True)
class DataDisk:
    """Where the data directory's disk was last mounted. This is saved in the state directory once
    the agent has seen all parts, so without it the member may have run under an earlier release."""

    mount_point: str


class Inspection:
    """Remembers what is costly to find out about one data directory."""

    def __init__(self) -> None:
        self.has_other_disks = True
        """False only once an inspection has shown that there are none."""
        self.read_error = ""
        """Why the last inspection had to skip a part of the running server, if it had to."""
        self.read_only: tuple[str, ...] = ()
        """The locations of the tablespaces whose file systems are read-only."""
        self.suspect: tuple[str, ...] = ()
        """The locations of the tablespaces that were missing at a start, to judge by the log."""
        self._seen_away: set[str] = set()
        """The parts that vanished under the running server, in case the list cannot be saved."""
        self._open: dict[str, OpenDirectory] = {}
        self._start_at = -math.inf
        self._missed_earlier: frozenset[str] | None = None
        self._is_temporary: dict[str, bool] = {}
        self._data_disk: DataDisk | None = None
        self._upkeep = Upkeep()
        self.stale_copies = StaleCopies()

    def run(self, instance: Instance, *, running: bool, marks: bool) -> Storage | None:
        """Return the storage's fault, if any. With `marks`, also record the parts that are in
        place. Raises OSError if the data directory cannot be read."""
        self.read_error = ""
        if running:
            self._start_at = -math.inf
        elif time.monotonic() - self._start_at > START_WITHIN:
            # The disks can then be unmounted.
            self._open = {}
            self._start_at = -math.inf
        if not exists(instance.data_dir / "PG_VERSION"):
            return self._check_data_disk(instance)
        known = markers.read_list(instance)
        parts = self._find_parts(instance, known, running=running)
        fault = judge_parts([*parts.values()])
        self.read_only = tuple(p.location for p in parts.values() if _is_read_only(p))
        self.suspect = self._suspect_locations(instance, parts)
        if running and marks and fault is None:
            self.stale_copies.search_if_due(instance, [p for p in parts.values() if not p.is_wal])
        if running or self._start_at > -math.inf:
            self._keep_open(instance, parts)
        if marks or self._seen_away:
            self._upkeep.record(instance, known, parts, running=running, marks=marks)
        if marks and (fault is None or fault.allows_start):
            self._record_data_disk(instance)
        return fault

    def prepare_start(self, instance: Instance) -> Storage | None:
        """Inspect the disks, and give each wiped tablespace for temporary files its directory."""
        if (fault := self.run(instance, running=False, marks=False)) and not fault.allows_start:
            return fault
        parts = self._find_parts(instance, markers.read_list(instance), running=False)
        for part in parts.values():
            if part.had_data or part.content not in _WITHOUT_DIRECTORY:
                continue
            try:
                if mounts.unmounted_above(Path(part.location)) is None:
                    create_directory(instance, part)
            except (Refused, Unavailable) as error:
                warn_once(f"starting without {part.name}, which had only temporary files: {error}")
        self._upkeep = Upkeep()
        self._data_disk = None
        self._start_at = time.monotonic()
        return self.run(instance, running=False, marks=True)

    def accept_loss(self, instance: Instance, *, is_primary: bool) -> None:
        """Take the storage as it is. Unless the server runs as the primary, its data stays in
        doubt, because other members may have lost something else. Raises Refused, Unavailable."""
        known = markers.read_list(instance)
        parts = self._find_parts(instance, known, running=is_primary)
        lost = {k: p for k, p in parts.items() if p.doubt or why_missing(p)}
        if WAL in lost and lost[WAL].content is not Content.DATA:
            raise Refused(
                f"PostgreSQL cannot start without {lost[WAL].name}: mount its disk, or run "
                "`pgregent restore`",
                "no_data",
            )
        doubt = "" if is_primary else StorageCondition.DOUBTFUL.value
        for key, part in lost.items():
            if part.content in _WITHOUT_DIRECTORY:
                create_directory(instance, part)
            with file_errors(f"could not write to {part.location}"):
                has_data = part.content is Content.DATA
                new = KnownPart(location=part.location, has_data=has_data, doubt=doubt)
                known[key] = markers.create(instance, new)
            self._open.pop(key, None)
        with file_errors("could not write", name_file=True):
            markers.write_list(instance, known)
        self._seen_away.clear()

    def trust(self, instance: Instance, *, running: bool) -> None:
        """Take the operator's word that the disks in place are the right ones. Raises Refused,
        OSError."""
        known = markers.read_list(instance)
        trust.mark_again(instance, known, self._find_parts(instance, known, running=running))
        suspects.clear(instance)
        self._missed_earlier = frozenset()

    def _keep_open(self, dirs: Directories, parts: Mapping[str, Part]) -> None:
        self._open = {key: opened for key, opened in self._open.items() if key in parts}
        for key, part in parts.items():
            with suppress(OSError):
                if why_missing(part) or (key in self._open and self._open[key].is_in_place()):
                    continue
                self._open.pop(key, None)
                # The path leads through the link, which may be changed under the running server.
                if directory := contents.directory_of(dirs, key, dirs.data_dir / key):
                    self._open[key] = OpenDirectory(directory)

    def _check_data_disk(self, dirs: Directories) -> Storage | None:
        """Return a fault if the disk of an empty data directory is away; else the member is new."""
        self.has_other_disks = False
        saved = state_files.load(dirs.state_dir / STATE_FILE, DataDisk)
        expected = [Path(saved.mount_point)] if saved else []
        place = mounts.unmounted_above(dirs.data_dir, *expected)
        return missing_data_disk(str(dirs.data_dir), str(place)) if place else None

    def _record_data_disk(self, dirs: Directories) -> None:
        if self._data_disk is None:
            self._data_disk = DataDisk(str(mounts.mount_point_of(dirs.data_dir)))
            path = dirs.state_dir / STATE_FILE
            with suppress(Refused):  # The next start tries again.
                if state_files.load(path, DataDisk) != self._data_disk:
                    state_files.save(path, self._data_disk)

    def _find_parts(
        self, instance: Instance, known: Mapping[str, KnownPart], *, running: bool
    ) -> dict[str, Part]:
        locations = contents.locations(instance.data_dir)
        if not _is_wal_apart(instance, locations[WAL], known.get(WAL)):
            del locations[WAL]
        self.has_other_disks = bool(locations)
        parts: dict[str, Part] = {}
        for key, location in locations.items():
            part = self._find_part(instance, key, location, known.get(key), running=running)
            if part is None:
                continue
            is_primary = not exists(instance.data_dir / "standby.signal")
            if running and may_have_written_elsewhere(part, as_primary=is_primary):
                self._seen_away.add(key)
            if key in self._seen_away:
                part = replace(part, doubt=StorageCondition.INCOMPLETE)
            if (
                key == WAL or (instance.data_dir / key).is_symlink()
            ):  # It may just have been dropped.
                parts[key] = part
        return parts

    def _find_part(
        self,
        instance: Instance,
        key: str,
        location: str,
        known: KnownPart | None,
        *,
        running: bool,
    ) -> Part | None:
        opened = self._open.get(key) if running else None
        error = lost_marker = marked_below = ""
        had_data = known is not None and known.has_data
        try:
            # In this order, an unmount in between cannot make the right disk look empty.
            content = contents.content_of(instance, key, Path(location))
            marker = _check_marker(instance, known, location)
            if opened is not None and marker is Marker.ABSENT and opened.is_in_place():
                marker = Marker.NOT_EXPECTED  # Somebody has taken it for a temporary file.
            elif opened is not None and marker is Marker.CURRENT and opened.is_displaced():
                # This is a copy, and the server still writes to its open files on the original.
                marker = Marker.OUTDATED
            elif opened is not None and marker is not Marker.CURRENT:
                # Its first table may have been created since the last inspection.
                had_data = had_data or opened.has_tables()
            if known is not None and marker is Marker.ABSENT:
                lost_marker = markers.lost_file(known, location)
                marked_below = markers.marked_below(known, location) if had_data else ""
        except OSError as failure:
            if running:
                self.read_error = f"could not read {location}: {failure.strerror}"
                return None  # An error does not prove that the disk is missing.
            content = Content.NO_LOCATION
            marker = Marker.NOT_EXPECTED
            error = f"it cannot be read ({failure.strerror})"
        if known is None:
            had_data = had_data or self._may_have_data(instance, key, location, content)
        doubt = _DOUBTS.get(known.doubt) if known else None
        # Neither a clone nor a tablespace's first table should be written to a mount point.
        needs_mount = doubt is StorageCondition.INCOMPLETE or (
            not running
            and content in _WITHOUT_DIRECTORY
            and (had_data or not self._is_for_temporary_files(instance, key))
        )
        if needs_mount and (place := mounts.unmounted_above(Path(location))):
            had_data = True
            error = f"no disk is mounted at {place}"
        return Part(
            location=location,
            is_wal=key == WAL,
            content=content,
            marker=marker,
            had_data=had_data,
            doubt=doubt,
            error=error if had_data else "",
            lost_marker=lost_marker,
            marked_below=marked_below,
        )

    def _may_have_data(self, instance: Instance, key: str, location: str, content: Content) -> bool:
        """Whether a part that the agent sees for the first time has, or should have, data."""
        if key == WAL or content not in _WITHOUT_DIRECTORY:
            return key == WAL or content is Content.DATA
        if content is Content.NO_DIRECTORY and tablespaces.CLONE_MARKER in Path(location).name:
            return False  # The clone's own directory shows that the disk is there.
        return not self._is_for_temporary_files(instance, key)

    def _is_for_temporary_files(self, instance: Instance, key: str) -> bool:
        if key not in self._is_temporary:
            oid = int(Path(key).name)
            self._is_temporary[key] = first_sight.is_for_temporary_files(instance, oid)
        return self._is_temporary[key]

    def _suspect_locations(self, instance: Instance, parts: Mapping[str, Part]) -> tuple[str, ...]:
        """Return the tablespaces' locations that the server may have run without. It cannot have
        written through a link to a clone's directory, which dangles without the disk."""
        possible = {
            key: part.location
            for key, part in parts.items()
            if key != WAL and tablespaces.CLONE_MARKER not in Path(part.location).name
        }
        if possible and self._missed_earlier is None:
            is_first_sight = not exists(instance.state_dir / STATE_FILE)
            self._missed_earlier = suspects.find(instance, is_first_sight=is_first_sight)
        missed = possible.keys() & (self._missed_earlier or ())
        return tuple(possible[key] for key in sorted(missed) if parts[key].content is Content.DATA)


def _is_wal_apart(dirs: Directories, location: str, known: KnownPart | None) -> bool:
    """True if pg_wal is or was a link or a mount point, or may be an empty mount point."""
    own = dirs.data_dir / WAL
    if location != str(own) or known is not None:
        return True
    return own.is_mount() or not exists(own / "archive_status")


def _check_marker(dirs: Directories, known: KnownPart | None, location: str) -> Marker:
    # An operator's own base backup may include another member's list.
    if known is None or exists(dirs.data_dir / "backup_label"):
        return Marker.NOT_EXPECTED
    return markers.check(known, location)


def _is_read_only(part: Part) -> bool:
    with suppress(OSError):
        return not part.is_wal and bool(os.statvfs(part.location).f_flag & os.ST_RDONLY)
    return False
