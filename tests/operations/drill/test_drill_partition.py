"""Tests `pgregent drill` on members that have separate hosts, where it can cut the primary off."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from tests.rigs.chaos.cluster import ChaosCluster
from tests.rigs.chaos.leftovers import NEEDS
from tests.rigs.chaos.settings import PASSWORD, Settings
from tests.rigs.cluster.command import COMMAND, clean_environment
from tests.rigs.timeouts import cluster_timing
from tests.rigs.waiting import LIMIT_S


@pytest.mark.needs(*NEEDS)
def test_the_primary_is_cut_off_from_the_others(bin_dir: Path, tmp_path: Path) -> None:
    cluster = ChaosCluster(bin_dir, Settings(**cluster_timing()))
    try:
        cluster.start()
        first = asyncio.run(cluster.wait_redundant(LIMIT_S))
        for name in cluster.names:
            file = cluster.base / f"{name}.yml"
            file.write_text(file.read_text().replace("pgregent:\n", "pgregent:\n  drill: true\n"))
        done = cluster.cli("reload", "--force")
        assert done.code == 0, done.message
        login = {"PGHOST": "127.0.0.1", "PGPORT": "6432", "PGUSER": "postgres"}
        drill = [*COMMAND, "drill", "-c", str(cluster.base / "n1.yml"), "--fault", "partition"]
        done = subprocess.run(
            drill,
            cwd=tmp_path,
            env=clean_environment(**login, PGPASSWORD=PASSWORD),
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr + cluster.tail()
        assert asyncio.run(cluster.wait_redundant(LIMIT_S)) != first, done.stdout + cluster.tail()
        assert len(list((tmp_path / "drills").glob("*.json"))) == 1
    finally:
        cluster.close()
