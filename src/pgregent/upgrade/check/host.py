"""Checks whether this host's programs, disks and packages suit a major upgrade. All functions
block."""

import contextlib
import os
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from pgregent.postgres.server_config import ServerConfig
from pgregent.postgres.storage import tablespaces
from pgregent.upgrade.check.report import Blocker, Note, Remark
from pgregent.upgrade.steps import directories, facts

DEBIAN_CLUSTERS = Path("/etc/postgresql")
SPARE_BYTES = 100 << 20
_COPIES = 3
"""How many copies of the catalogs a member holds at most: two clusters and a dump or bundle."""
_NEW_PROGRAMS = (
    "pg_upgrade",
    "pg_ctl",
    "pg_resetwal",
    "pg_dump",
    "pg_dumpall",
    "pg_restore",
    "psql",
)


def remarks(
    config: ServerConfig,
    bin_dir: Path,
    major: int,
    cluster: facts.Cluster,
    databases: Sequence[facts.Database],
) -> list[Remark]:
    return [
        *map(Blocker, directories.obstacles(config, major)),
        *_of_programs(bin_dir),
        *_of_space(config, cluster, databases),
        *_of_debian_clusters(config),
    ]


def _of_programs(bin_dir: Path) -> Iterator[Remark]:
    if missing := [name for name in _NEW_PROGRAMS if not os.access(bin_dir / name, os.X_OK)]:
        yield Blocker(f"{bin_dir} lacks {', '.join(missing)}: install the client, too")


def _of_space(
    config: ServerConfig, cluster: facts.Cluster, databases: Sequence[facts.Database]
) -> Iterator[Remark]:
    data = tablespaces.real_data_dir(config)
    logs = (f for name in ("pg_xact", "pg_multixact") for f in (data / name).rglob("*"))
    size = sum(d.catalog_size for d in databases) + sum(f.stat().st_size for f in logs)
    wal = 2 * cluster.segment_size
    places = {data / "pg_wal": wal, data.parent: _COPIES * (size + wal) + SPARE_BYTES}
    for place, needed in places.items():
        if (free := shutil.disk_usage(place).free) < needed:
            yield Blocker(
                f"{place} has {free >> 20} MB free, and the upgrade needs {needed >> 20} MB: "
                "free some space"
            )


def _of_debian_clusters(config: ServerConfig) -> Iterator[Remark]:
    """Warn if purging a Debian package would run pg_dropcluster on this member's data."""
    names = {str(config.data_dir.absolute()), str(config.data_dir.resolve())}
    for file in sorted(DEBIAN_CLUSTERS.glob(f"{config.major}/*/postgresql.conf")):
        with contextlib.suppress(OSError):
            is_ours = file.resolve() == config.conf_file.resolve()
            if is_ours or any(name in file.read_text(errors="replace") for name in names):
                yield Note(
                    f"`apt purge postgresql-{config.major}` WOULD DELETE the upgraded data, "
                    f"because {file} names it: before you do that, {_remedy(config, file)}"
                )


def _remedy(config: ServerConfig, file: Path) -> str:
    """Say how to hide a Debian cluster from its package, without harm to a member that uses it."""
    folder = file.parent.resolve()
    used = {"config_dir": config.config_dir, "custom_conf": config.custom_conf_path}
    keys = [key for key, path in used.items() if path and path.resolve().is_relative_to(folder)]
    if not keys:
        return f"rename that file to {file.name}.unused"
    return (
        f"copy {file.parent} to a place outside {DEBIAN_CLUSTERS}, change {' and '.join(keys)} to "
        "the copy, restart the service pgregent, and only then remove the original"
    )
