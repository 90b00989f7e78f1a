"""Keeps the markers and their list up to date with what an inspection has found.

All functions block.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import exists, file_errors, fsync_dir, make_dir
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.storage.parts import Content, Marker, Part, why_missing
from pgregent.member.server.storage import contents, markers, tablespaces
from pgregent.member.server.storage.markers import KnownPart
from pgregent.postgres.instance import Directories, Instance

_SAMPLE = 1000
"""How many of a part's files are looked at for its `written_at`."""


class Upkeep:
    """A new instance advances the markers at once."""

    def __init__(self) -> None:
        self._marked_control_file = 0
        """The modification time that pg_control had when the markers were last advanced."""

    def record(
        self,
        dirs: Directories,
        known: Mapping[str, KnownPart],
        parts: Mapping[str, Part],
        *,
        running: bool,
        marks: bool,
    ) -> None:
        """Save what was found. The markers advance whenever pg_control has changed, so a copy of a
        disk from before the last checkpoint is recognized. Recovery repairs a later copy of a
        tablespace, but not of pg_wal, whose second counter therefore advances every time. The
        observed end of WAL is no guide: a server can commit while its agent has no session."""
        changed_at = (dirs.data_dir / "global" / "pg_control").stat().st_mtime_ns
        advances = changed_at != self._marked_control_file
        existing = contents.locations(dirs.data_dir)
        new = {key: part for key, part in known.items() if existing.get(key) == part.location}
        for key, part in parts.items():
            doubt = part.doubt.value if part.doubt else ""
            if marks and not why_missing(part):
                marked = _marked(dirs, part, known.get(key), advances=advances)
                if marked.marker and (advances or part.marker is not Marker.CURRENT):
                    marked = _described(dirs, key, marked)
                if part.is_wal and marked.marker:
                    with suppress(OSError):
                        marked = replace(marked, wal_counter=markers.advance_wal(dirs, marked))
                new[key] = replace(marked, doubt=doubt)
            elif key in known or running:
                before = known.get(key, KnownPart(location=part.location, has_data=True))
                new[key] = replace(before, has_data=part.had_data, doubt=doubt)
        try:
            if new != known:
                markers.write_list(dirs, new)
        except OSError as error:
            warn_once(f"could not record the disks of {dirs.data_dir}: {error.strerror}")
            _remove_markers([*new.values()], kept=known)
            return
        _remove_markers([*known.values()], kept=new)
        if marks:
            self._marked_control_file = changed_at


def _marked(dirs: Directories, part: Part, known: KnownPart | None, *, advances: bool) -> KnownPart:
    """Mark a part that is in place, and return its record. A disk that takes no writes keeps its
    old marker, or stays without one."""
    has_data = part.content is Content.DATA
    unmarked = KnownPart(location=part.location, has_data=has_data)
    new = replace(known or unmarked, location=part.location, has_data=has_data)
    if part.marker is Marker.CURRENT:
        with suppress(OSError):
            return replace(new, counter=markers.advance(new)) if advances else new
        return new
    # The files of a part in doubt may be in a mount point, and the disk may still come.
    if part.doubt is None:
        with suppress(OSError):
            return markers.create(dirs, new)
    return unmarked


def _described(dirs: Directories, key: str, known: KnownPart) -> KnownPart:
    """Prepare for the loss of the marker: explain it, and note how recent the part's files are."""
    with suppress(OSError):
        directory = contents.directory_of(dirs, key, Path(known.location))
        known = replace(known, written_at=contents.last_write(directory, _SAMPLE))
        markers.explain(dirs, known)
    return known


def _remove_markers(parts: list[KnownPart], *, kept: Mapping[str, KnownPart]) -> None:
    names = {part.marker for part in kept.values()}
    for part in parts:
        if part.marker not in names:
            with suppress(OSError):
                markers.remove(part)


def create_directory(instance: Instance, part: Part) -> None:
    """Create a tablespace's empty directory, which PostgreSQL does only in CREATE TABLESPACE and
    during recovery. Raises Refused, Unavailable."""
    location = Path(part.location)
    directory = location / f"PG_{instance.major}_{instance.control_data().catalog_version}"
    with file_errors("could not create directory", name_file=True):
        for path in (tablespaces.without_marker(location), location, directory):
            if not exists(path):
                make_dir(path, instance.owner)
                fsync_dir(path.parent)
