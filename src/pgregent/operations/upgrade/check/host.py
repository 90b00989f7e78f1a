"""Checks whether this host's programs, disks and packages suit a major upgrade. All functions
block."""

import os
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from pgregent.member.health.findings import Finding
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.operations.upgrade.policy import blocker
from pgregent.operations.upgrade.steps import directories, facts
from pgregent.postgres.datadir import debian_clusters
from pgregent.postgres.instance import Directories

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
) -> list[Finding]:
    return [
        *map(blocker, directories.obstacles(config, major)),
        *_of_programs(bin_dir),
        *_of_space(config, cluster, databases),
        *map(
            blocker, debian_clusters.purge_risks(config, major, custom_conf=config.custom_conf_path)
        ),
    ]


def _of_programs(bin_dir: Path) -> Iterator[Finding]:
    if missing := [name for name in _NEW_PROGRAMS if not os.access(bin_dir / name, os.X_OK)]:
        yield blocker(f"{bin_dir} lacks {', '.join(missing)}: install the client, too")


def _of_space(
    dirs: Directories, cluster: facts.Cluster, databases: Sequence[facts.Database]
) -> Iterator[Finding]:
    data = tablespaces.real_data_dir(dirs)
    logs = (f for name in ("pg_xact", "pg_multixact") for f in (data / name).rglob("*"))
    size = sum(d.catalog_size for d in databases) + sum(f.stat().st_size for f in logs)
    wal = 2 * cluster.segment_size
    places = {data / "pg_wal": wal, data.parent: _COPIES * (size + wal) + SPARE_BYTES}
    for place, needed in places.items():
        if (free := shutil.disk_usage(place).free) < needed:
            yield blocker(
                f"{place} has {free >> 20} MB free, and the upgrade needs {needed >> 20} MB: "
                "free some space"
            )
