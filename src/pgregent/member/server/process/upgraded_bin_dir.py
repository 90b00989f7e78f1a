"""Remembers the programs that an upgrade, a clone or a restore chose, until the agent's file names
them."""

import contextlib
import json
import logging
from dataclasses import asdict, dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import remove_file, write_file
from pgregent.core.errors import Refused
from pgregent.postgres.programs import installation

FILE = "bin_dir.json"
"""In the state directory."""

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Saved:
    """`bin_dir` has version `major`, and was chosen while the agent's file had `configured`."""

    bin_dir: str
    major: int
    configured: str
    earlier: tuple[str, ...] = ()
    """The choices before this one, the latest first. A restore or its undo may need them."""


def _path(data_dir: Path) -> Path:
    return data_dir.with_name(f"{data_dir.name}.pgregent") / FILE


def save(configured: Path | None, data_dir: Path, bin_dir: Path) -> None:
    """Record the programs that an upgrade has given the data directory. Blocks. Raises Refused."""
    last = read(data_dir)
    earlier = (last.bin_dir, *last.earlier) if last else ()
    saved = Saved(
        bin_dir=str(bin_dir),
        major=installation.postgres_version(bin_dir).major,
        configured=str(configured or ""),
        earlier=tuple(path for path in earlier if path != str(bin_dir)),
    )
    write_file(_path(data_dir), json.dumps(asdict(saved)) + "\n")


def read(data_dir: Path) -> Saved | None:
    """Return what `save` has recorded, if anything. Raises Refused if the file is damaged."""
    try:
        found = json.loads(_path(data_dir).read_bytes())
        return Saved(
            bin_dir=str(found["bin_dir"]),
            major=int(found["major"]),
            configured=str(found["configured"]),
            earlier=tuple(map(str, found.get("earlier", ()))),
        )
    except OSError:
        return None  # `config check` may run as another user.
    except (ValueError, KeyError, TypeError) as error:
        raise Refused(
            f"{_path(data_dir)} is damaged: move it away, and set postgresql.bin_dir"
        ) from error


def find(configured: Path | None, data_dir: Path) -> Path:
    """Return the member's bin directory. Blocks. Raises Refused."""
    saved = read(data_dir)
    if saved is None or _is_superseded(saved, configured):
        return installation.find_bin_dir(configured, data_dir=data_dir)
    try:
        return installation.find_bin_dir(Path(saved.bin_dir))
    except Refused as refused:
        raise Refused(
            f"{refused} An upgrade, a clone or a restore has chosen it; set postgresql.bin_dir to "
            f"another PostgreSQL {saved.major}, or remove {_path(data_dir)}"
        ) from None


def forget_if_superseded(configured: Path | None, data_dir: Path) -> None:
    """Remove the choice if the operator has made a later one, and else log it."""
    if (saved := read(data_dir)) is None:
        return
    if _is_superseded(saved, configured):
        remove_file(_path(data_dir))
    elif saved.bin_dir != str(configured):
        log.info(
            "using %s, which an upgrade, a clone or a restore noted in %s",
            saved.bin_dir,
            _path(data_dir),
        )


def _is_superseded(saved: Saved, configured: Path | None) -> bool:
    """True if the agent's file has changed since, and now names the same major version."""
    if configured is not None and str(configured) != saved.configured:
        with contextlib.suppress(Refused):
            return installation.postgres_version(configured).major == saved.major
    return False
