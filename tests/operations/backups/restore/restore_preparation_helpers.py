"""Helpers that test_restore_preparation.py shares with other tests."""

import pytest

from tests.operations.backups.restore.restores import Cluster, start_cluster
from tests.rigs.postgresql import pg


@pytest.fixture
async def cluster(servers: pg.Servers) -> Cluster:
    return await start_cluster(servers)
