"""Finds out which data directories link to a tablespace's location. All functions block."""

import os
from contextlib import suppress
from pathlib import Path

from pgregent.member.server.storage import tablespaces
from pgregent.postgres.instance import Directories


def own_data_dirs(dirs: Directories) -> list[Path]:
    """Return the data directory, and the old and unfinished ones next to it."""
    data = tablespaces.real_data_dir(dirs).absolute()
    return [data, *data.parent.glob(f"{data.name}.*")]


def links_of(data_dir: Path) -> list[Path]:
    return sorted(link for link in data_dir.glob("pg_tblspc/*") if link.is_symlink())


def may_use(data_dir: Path, directory: Path) -> bool:
    """True if `data_dir` links to the location of this `PG_…` directory, and has its version."""
    location = os.path.realpath(directory.parent)
    is_linked = any(os.path.realpath(link) == location for link in links_of(data_dir))
    return is_linked and _may_have_version(data_dir, directory)


def is_used_by_a_server(directory: Path) -> bool:
    """True if a server that runs on this machine has this `PG_…` directory. Only the processes of
    other users may be hidden, and a tablespace belongs to its server's user."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        data_dir = Path("/proc", pid, "cwd")
        with suppress(OSError):
            for link in links_of(data_dir):
                target = link.readlink()
                # The process may see other disks at the same paths.
                seen = Path(f"/proc/{pid}/root{target}") if target.is_absolute() else link
                with suppress(OSError):
                    if seen.samefile(directory.parent) and _may_have_version(data_dir, directory):
                        return True
    return False


def _may_have_version(data_dir: Path, directory: Path) -> bool:
    with suppress(OSError):
        return directory.name.startswith(f"PG_{(data_dir / 'PG_VERSION').read_text().strip()}_")
    return True
