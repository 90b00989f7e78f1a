"""Tells which files a test depends on, and condenses their contents into fingerprints."""

import hashlib
import os
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path, PurePosixPath

from tests.rigs.suites import times
from tests.rigs.suites.areas import area_of, folder_of

SOURCE = "src/pgregent/"
_FOLDERS = ("src/pgregent", "tests", "deploy", "bench", "docs")
_FILES = ("pyproject.toml", "requirements.lock", "Makefile", "README.md")


def is_test_file(path: str) -> bool:
    return path.startswith("tests/") and PurePosixPath(path).match("test_*.py")


def belongs_to(area: str, path: str) -> bool:
    """Return whether a file is in the area's package, or is a helper in the area's folder. The
    files directly in a folder belong to each area in it, and all of `core` to each of its areas."""
    folder = folder_of(area)
    if path.startswith(SOURCE):
        if folder.startswith("core/"):
            return path.startswith(f"{SOURCE}core/")
        is_in_parent = "/" in folder and PurePosixPath(path).parent == Path(SOURCE, folder).parent
        return is_in_parent or path.startswith(f"{SOURCE}{folder}/")
    return path.startswith(f"tests/{folder}/") and not is_test_file(path)


class Fingerprints:
    """The state of a checkout at one moment."""

    def __init__(self, root: Path) -> None:
        self._contents = {
            path.relative_to(root).as_posix(): hashlib.sha256(path.read_bytes()).digest()
            for path in sorted(_files(root))
            if path != root / times.FILE
        }
        self._shared = self._digest(lambda path: not is_test_file(path))
        self._of_area = cache(lambda area: self._digest(lambda path: belongs_to(area, path)))

    def of_checkout(self, file: str) -> str:
        """Return a fingerprint of a file of tests, and of everything except other such files."""
        return self._with_tests(self._shared, file)

    def of_package(self, file: str) -> str:
        """Return a fingerprint of a file of tests, and of what belongs to its area."""
        area = area_of(file.removeprefix("tests/"))
        return self._with_tests(self._of_area(area) if area else b"", file)

    def _with_tests(self, digest: bytes, file: str) -> str:
        return hashlib.sha256(digest + self._contents.get(file, b"")).hexdigest()[:16]

    def _digest(self, counts: Callable[[str], bool]) -> bytes:
        chosen = [entry for entry in self._contents.items() if counts(entry[0])]
        return hashlib.sha256(repr(chosen).encode()).digest()


def _files(root: Path) -> Iterator[Path]:
    yield from (root / name for name in _FILES if (root / name).exists())
    for top in _FOLDERS:
        for parent, folders, names in os.walk(root / top):
            folders[:] = [name for name in folders if name != "__pycache__"]
            paths = (Path(parent, name) for name in names if not name.startswith("."))
            yield from (path for path in paths if path.is_file())
