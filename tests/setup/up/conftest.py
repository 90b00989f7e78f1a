"""In this folder, the fixture `cluster` only describes a cluster, and starts nothing."""

from pathlib import Path

import pytest

from pgregent.operations.client.cluster_dir import ClusterDir, Node, Server
from pgregent.setup.up.free_ports import pick_free


@pytest.fixture
def cluster(place: Path) -> ClusterDir:
    """Three nodes on free ports; nothing is created on disk."""
    ports = pick_free(8, set())
    return ClusterDir(
        path=place / "cluster",
        scope="demo",
        nodes=tuple(
            Node(name=f"n{i + 1}", port=ports[i], rest_port=ports[3 + i]) for i in range(3)
        ),
        entry_port=ports[6],
        entry_ro_port=ports[7],
        server=Server(
            source="system", bin_dir="/opt/pg/bin", version="15.20", run_dir="/opt/pg/bin"
        ),
        hold_timeout=15.0,
        created=1700000000.0,
    )
