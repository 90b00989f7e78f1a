"""Finds the clusters of Debian's packages that have a given data directory.

Debian knows a cluster by its postgresql.conf in /etc/postgresql/VERSION/NAME. Purging the package
of that version deletes the cluster's data directory, even if the data has another version by then.
All functions block.
"""

import contextlib
from pathlib import Path

from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.formats.conf_format import POSTGRESQL_CONF
from pgregent.postgres.instance import Directories

ROOT = Path("/etc/postgresql")


def config_files(data_dir: Path) -> list[Path]:
    """Return the postgresql.conf of each Debian cluster with this data directory."""
    found: list[Path] = []
    for file in sorted(ROOT.glob(f"*/*/{POSTGRESQL_CONF}")):
        with contextlib.suppress(OSError):  # Another user's cluster may be unreadable.
            named = parse_settings(file.read_text(errors="replace")).get("data_directory")
            if (Path(named).resolve() if named else file.resolve().parent) == data_dir.resolve():
                found.append(file)
    return found


def purge_risks(dirs: Directories, major: int, *, custom_conf: Path | None) -> list[str]:
    """Describe, with a remedy, each way in which purging the package of another version than
    `major` would delete the data."""
    return [
        f"`apt purge postgresql-{version}` would delete the data of PostgreSQL {major}, because "
        f"{file} names its directory: {_remedy(dirs, custom_conf, file)}"
        for file in config_files(dirs.data_dir)
        if (version := file.parent.parent.name) != str(major)
    ]


def _remedy(dirs: Directories, custom_conf: Path | None, file: Path) -> str:
    """Say how to hide a Debian cluster from its package, without harm to a member that uses it."""
    folder = file.parent
    used = {"config_dir": dirs.config_dir, "custom_conf": custom_conf}
    keys = [
        key
        for key, path in used.items()
        if path and path.resolve().is_relative_to(folder.resolve())
    ]
    if folder.is_symlink():
        return f"remove the link {folder}, once the member's configuration no longer names it"
    if not keys:
        return f"rename that file to {file.name}.unused"
    return (
        f"copy {folder} with `cp -a` to a place outside {ROOT}, change {' and '.join(keys)} to "
        "the copy, restart the service pgregent, and only then remove the original"
    )
