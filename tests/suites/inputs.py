"""A hash of the files on which the tests of one file depend.

A model depends only on what it imports. Any other test also depends on the product and on all
helpers of tests; on the manual, or on other files of tests, if it or a helper names one.
"""

import hashlib
import os
import re
from collections.abc import Iterable
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
_FOLDERS = ("bench", "deploy", "docs", "src", "tests")
_FILES = ("Makefile", "README.md", "pyproject.toml", "requirements.lock")
_IMPORT = re.compile(r"^ *(?:from ([\w.]+) )?import (\([^)]*\)|.*)", re.MULTILINE)
_NAMES_A_PAGE = re.compile(r'\.md"|"docs["/]')
_NAMES_A_TEST = re.compile(r'test_[\w*]+\.py[":]')


def hash_of(file: Path, root: Path = ROOT) -> str:
    """Each file is read once, so a change during a run does not show."""
    own = _with_imports(file, root)
    kinds: list[str] = []
    if not file.is_relative_to(root / "tests" / "model"):
        text = b"".join(map(_read, own)).decode()
        kinds = ["shared"]
        kinds += ["page"] if _NAMES_A_PAGE.search(text) else []
        kinds += ["test"] if _NAMES_A_TEST.search(text) else []
    parts = [_hash(own, root), *(_hash_of_kind(kind, root) for kind in kinds)]
    return hashlib.sha256(" ".join(parts).encode()).hexdigest()[:16]


@cache
def _read(file: Path) -> bytes:
    return file.read_bytes()


@cache
def _imports(file: Path, root: Path) -> set[Path]:
    """Return the files in the checkout, apart from the product's, that this one imports."""
    found: set[Path] = set()
    for package, names in _IMPORT.findall(_read(file).decode()):
        for name in ("", *re.findall(r"[\w.]+", names)):
            path = f"{package}.{name}".strip(".").replace(".", "/")
            found |= {root / f"{path}.py", root / path / "__init__.py", file.parent / f"{path}.py"}
    return set(filter(Path.is_file, found))


def _with_imports(file: Path, root: Path) -> set[Path]:
    found, todo = set[Path](), {file}
    while todo:
        found |= todo
        todo = {other for one in todo for other in _imports(one, root)} - found
    return found


def _hash(files: Iterable[Path], root: Path) -> str:
    digest = hashlib.sha256()
    for file in sorted(files):
        digest.update(os.fsencode(f"{os.path.relpath(file, root)} {len(_read(file))}\n"))
        digest.update(_read(file))
    return digest.hexdigest()


def _kind(file: Path) -> str:
    if file.suffix == ".md" or file.parts[0] == "docs":
        return "page"
    if file.name == "durations.txt":
        return "order"
    return "test" if file.match("test_*.py") else "shared"


@cache
def _hash_of_kind(kind: str, root: Path) -> str:
    files = [root / name for name in _FILES]
    for top in _FOLDERS:
        for parent, folders, names in os.walk(root / top):
            folders[:] = [n for n in folders if not n.endswith(("__pycache__", ".egg-info"))]
            files += [Path(parent, name) for name in names]
    return _hash((f for f in files if f.is_file() and _kind(f.relative_to(root)) == kind), root)
