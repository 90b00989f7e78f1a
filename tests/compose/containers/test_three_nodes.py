"""Tests deploy/compose in containers, with its third node and pgregent's own configuration
files."""

import pytest

from tests.compose.containers.engine import CREATION_S, DEPLOY, NODES, Project, healthy, run
from tests.compose.containers.faults import fail_over, kill
from tests.compose.containers.load import query
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("containers", "curl"), pytest.mark.timeout(1200)]

THREE = (*NODES, "pg-third")
FILES = (
    DEPLOY / "docker-compose.yml",
    DEPLOY / "docker-compose.three.yml",
    DEPLOY / "docker-compose.debian.yml",
)


def test_three_nodes() -> None:
    with Project("pgregentthree", DEPLOY, *FILES) as project:
        project.up()
        until("the cluster is healthy", lambda: healthy(THREE), timeout=CREATION_S)
        fail_over(THREE, 1000, kill)
        until("the archive has a segment", _archived)


def _archived() -> bool:
    query(5435, "SELECT pg_switch_wal()")
    found = run("docker", "exec", "pg-master", "sh", "-c", "ls /var/lib/postgresql/archive/*/")
    return "00000001" in found
