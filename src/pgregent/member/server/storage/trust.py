"""Marks disks again that the operator declares to be the right ones. All functions block."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Refused
from pgregent.core.storage.parts import Content, Part, why_missing
from pgregent.core.storage.trust import Evidence, disk_refusal
from pgregent.member.server.storage import contents, markers
from pgregent.member.server.storage.markers import KnownPart
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.system import mounts


def mark_again(
    instance: Instance, known: Mapping[str, KnownPart], parts: Mapping[str, Part]
) -> None:
    """Replace the lost markers. Raises Refused, and changes nothing, if a part has another fault.
    Raises OSError."""
    faulty = {key: part for key, part in parts.items() if part.doubt or why_missing(part)}
    for key, part in faulty.items():
        evidence = _gather_evidence(instance, key, part, known.get(key))
        if refusal := disk_refusal(instance.name, part, evidence):
            raise Refused(refusal)
    marked = dict(known)
    with file_errors("could not write", name_file=True):
        for key, part in faulty.items():
            marked[key] = markers.create(instance, replace(known[key], location=part.location))
        markers.write_list(instance, marked)


def _gather_evidence(dirs: Directories, key: str, part: Part, known: KnownPart | None) -> Evidence:
    if known is None or part.content is not Content.DATA:
        return Evidence()
    location = Path(part.location)
    written_at = contents.last_write(contents.directory_of(dirs, key, location))
    return Evidence(
        unmounted=str(mounts.unmounted_above(location) or ""),
        other_marker=markers.other_marker(known, part.location),
        is_older=written_at < known.written_at,
    )
