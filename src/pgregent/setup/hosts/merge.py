"""Updates a generated file without losing what the operator has changed in it.

A copy of each file as it was last generated is kept. It is the base of a three-way merge.
"""

import subprocess
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import Owner, file_errors, write_file
from pgregent.core.errors import Refused

BASES = ".generated"
"""Where the directory of `init` keeps those copies."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Update:
    """`text` is what the file will contain: `generated`, with the operator's changes."""

    path: Path
    base: Path
    generated: str
    text: str
    verb: str
    """What happens, for the operator; "" if nothing does."""

    def write(self, owner: Owner | None = None, mode: int = 0o600) -> None:
        """Write the file. One that exists keeps its owner and mode. Raises Refused."""
        if read_text(self.path) == self.text:
            return
        with file_errors(f"could not write {self.path}"):
            if self.path.exists():
                found = self.path.stat()
                owner = Owner(uid=found.st_uid, gid=found.st_gid)
                mode = found.st_mode & 0o777
            write_file(self.path.resolve(), self.text, owner)
            self.path.chmod(mode)

    def record(self) -> None:
        """Mark the update as complete. Until then, the next run repeats it. Raises Refused."""
        if self.verb:
            with file_errors(f"could not create {self.base.parent}"):
                self.base.parent.mkdir(parents=True, exist_ok=True)
            write_file(self.base, self.generated)


def read_text(path: Path) -> str | None:
    """Return a file's text, or None if it does not exist. Raises Refused."""
    with file_errors(f"could not read {path}"):
        try:
            return path.read_text(encoding="utf-8")
        except FileNotFoundError:
            return None
        except UnicodeDecodeError:
            raise Refused(f"{path} is not UTF-8 text: save the file as UTF-8") from None


def plan_update(path: Path, base: Path, generated: str, keep: Collection[Path]) -> Update:
    """Return what becomes of a file. Raises Refused for a conflict, unless it is in `keep`."""
    current = read_text(path)
    previous = read_text(base)
    if current is None:
        return Update(path=path, base=base, generated=generated, text=generated, verb="create")
    if generated == previous:
        return Update(path=path, base=base, generated=generated, text=current, verb="")
    if current in (generated, previous):
        return Update(path=path, base=base, generated=generated, text=generated, verb="update")
    if path.resolve() in {file.resolve() for file in keep}:
        return Update(
            path=path, base=base, generated=generated, text=current, verb="keep your version of"
        )
    if previous is None:
        raise Refused(
            f"{path} exists, and pgregent did not write it: move it away, or leave it as it is "
            f"with --keep {path}",
            "foreign_file",
        )
    return Update(
        path=path,
        base=base,
        generated=generated,
        text=_merge(path, base, generated),
        verb="merge your changes in",
    )


def _merge(path: Path, base: Path, generated: str) -> str:
    command = ["diff3", "--merge", "--show-overlap", "--", path, base, "-"]
    try:
        done = subprocess.run(
            command, input=generated, capture_output=True, encoding="utf-8", check=False
        )
    except FileNotFoundError:
        raise Refused("the program diff3 is not installed: install diffutils") from None
    if done.returncode:
        raise Refused(
            f"{path}: your changes conflict with the new ones; `diff {base} {path}` shows yours. "
            "Move the file away, repeat the command, and make your changes again; or leave it as "
            f"it is with --keep {path}",
            "merge_conflict",
        )
    return done.stdout
