"""Swaps a new data directory in for the old one, and removes old ones that are no longer needed."""

from pathlib import Path

from pgregent.adapters.postgres import tablespaces
from pgregent.adapters.postgres.atomic_files import fsync_dir, write_file
from pgregent.adapters.postgres.conf import access_files, local_files
from pgregent.adapters.postgres.datadir import clone
from pgregent.adapters.postgres.datadir.clone import fresh_dir
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Refused

KEPT = "aside.kept"
"""The file in the state directory that names the newest old data directory at the last time that
the current one proved to work."""


def check_replaceable(config: ServerConfig) -> None:
    if found := tablespaces.irreplaceable(config.data_dir):
        raise Refused(found)


def swap(config: ServerConfig) -> Path | None:
    """Move the complete new data directory into place. Return where the old one was moved."""
    data = tablespaces.home(config)
    aside: Path | None = None
    local_files.save(config)
    access_files.join(config)
    if data.exists() and any(data.iterdir()):
        aside = _next_aside(data)
        data.rename(aside)
    elif data.exists():
        data.rmdir()
    fresh_dir(config).rename(data)
    fsync_dir(data.parent)
    clone.forget(config)
    tablespaces.keep(config)
    return aside


def measure_aside(config: ServerConfig, aside: Path) -> int:
    """Return the size in bytes of `aside`, the newest old data directory. Also remove clones that
    never worked: of those set aside since one last worked, all but the first and the last."""
    asides, first = _set_aside(tablespaces.home(config)), 1
    try:
        worked = (config.state_dir / KEPT).read_text()
        asides = [directory for directory in asides if directory.name > worked]
    except OSError:
        first = 2  # The first one may be from an earlier incident.
    for unproven in asides[first:-1]:
        tablespaces.remove_whole(config, unproven)
    return sum(f.lstat().st_size for f in aside.rglob("*") if f.is_file())


def keep_newest_aside(config: ServerConfig) -> None:
    """Remove all old data directories but the newest. Call this only once the current one has
    proved to work."""
    asides = _set_aside(tablespaces.home(config))
    write_file(config.state_dir / KEPT, asides[-1].name if asides else "")
    for old in asides[:-1]:
        tablespaces.remove_whole(config, old)


def _next_aside(data: Path) -> Path:
    """Return a name for the old data directory that sorts after all earlier ones, even if the clock
    has been set back."""
    newest = max((old.name for old in _set_aside(data)), default="")
    name = f"{data.name}.aside-{tablespaces.now_as_name()}"
    return data.with_name(name if name > newest else f"{newest}+")


def _set_aside(data: Path) -> list[Path]:
    return sorted(data.parent.glob(f"{data.name}.aside-*"))
