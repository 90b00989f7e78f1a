"""Checks that a method has restored every tablespace, and finds out where.

PostgreSQL would start without one, and replay would create its files with only the later changes.
All functions block, and raise Refused.
"""

import os
import re
from collections.abc import Sequence
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, fsync_dir, list_dir
from pgregent.core.errors import Refused
from pgregent.postgres.queries.status import Tablespace


def link_all(data_dir: Path, expected: Sequence[Tablespace]) -> None:
    """Give each tablespace of the backup its link, and require those that the source has now."""
    with file_errors("could not link the restored tablespaces", name_file=True):
        major = (data_dir / "PG_VERSION").read_text().strip()
        links = data_dir / "pg_tblspc"
        for oid, mapped in _read_map(data_dir).items():
            # The command may have written through the member's link, or where the map says.
            places = {os.path.realpath(p) for p in (links / oid, mapped) if _has_files(p, major)}
            if len(places) != 1:
                found = " and in ".join(sorted(places)) or "no place"
                raise Refused(f"the tablespace {oid} of the restored backup is in {found}")
            if os.path.realpath(links / oid) not in places:
                (links / oid).unlink(missing_ok=True)
                (links / oid).symlink_to(mapped)
        fsync_dir(links)
        # At its start, PostgreSQL would replace the links by those of the map.
        (data_dir / "tablespace_map").unlink(missing_ok=True)
        for space in expected:
            if not _has_files(links / str(space.oid), major):
                raise Refused(f"the restored backup lacks the tablespace {space.name}")


def _read_map(data_dir: Path) -> dict[str, Path]:
    try:
        content = os.fsdecode((data_dir / "tablespace_map").read_bytes())
    except FileNotFoundError:
        return {}
    lines = re.findall(r"(\d+) ((?:\\.|[^\\\r\n])+)", content, re.DOTALL)
    return {oid: Path(re.sub(r"\\(.)", r"\1", place, flags=re.DOTALL)) for oid, place in lines}


def _has_files(location: Path, major: str) -> bool:
    return bool(list_dir(location, f"PG_{major}_*"))
