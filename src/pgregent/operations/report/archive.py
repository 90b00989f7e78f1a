"""Packs a report's files, and saves the archive."""

import io
import os
import tarfile
from collections.abc import Mapping
from pathlib import Path

from pgregent.common.utilities.atomic_files import create_file, file_errors
from pgregent.core.errors import Refused


def pack(folder: str, files: Mapping[str, str], at: float) -> bytes:
    """Return a compressed tar archive with the files in this folder, in their order."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        for name, text in files.items():
            content = text.encode(errors="backslashreplace")
            member = tarfile.TarInfo(f"{folder}/{name}")
            member.size = len(content)
            member.mode = 0o600
            member.mtime = int(at)
            archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def check_destination(path: Path) -> None:
    """Raise Refused if `save` would fail, so that nobody waits for that."""
    if os.path.lexists(path):
        raise Refused(f"{path} exists already; name a new file with -o", "file_exists")
    if not path.parent.is_dir() or not os.access(path.parent, os.W_OK | os.X_OK):
        raise Refused(
            f"cannot create a file in {path.parent.absolute()}; name another place with -o",
            "unwritable_file",
        )


def save(path: Path, content: bytes) -> None:
    """Write a new file that only its owner can read. Raises Refused, and leaves no part of it."""
    with file_errors(f"could not write {path}"):
        file = create_file(path, None)
        try:
            with file:
                file.write(content)
        except OSError:
            path.unlink()
            raise
