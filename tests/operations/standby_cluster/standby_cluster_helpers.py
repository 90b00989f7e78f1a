"""Helpers that test_standby_cluster.py shares with other tests."""

import subprocess
from pathlib import Path

from tests.rigs.cluster.configured import PASSWORD, ConfiguredCluster
from tests.rigs.cluster.plain import as_postgres
from tests.rigs.waiting import LIMIT_S


def _back_up(bin_dir: Path, site: ConfiguredCluster, backup: Path) -> None:
    identity = as_postgres()
    subprocess.run(
        [bin_dir / "pg_basebackup", "-D", backup, "-X", "none", "-d", site.superuser("a1")],
        env={"PGPASSWORD": PASSWORD},
        user=identity.user,
        group=identity.group,
        extra_groups=identity.extra_groups,
        timeout=LIMIT_S,
        check=True,
    )
