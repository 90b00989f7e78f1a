"""Provides a member without a server, and WAL that a test writes by hand."""

from pathlib import Path

import pytest

from pgregent.member.server.server_config import ServerConfig
from tests.operations.backups.restore.files import member_in
from tests.operations.backups.restore.written_wal import Wal


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    return member_in(tmp_path)


@pytest.fixture
def installed(place: Path, bin_dir: Path) -> ServerConfig:
    """A member that has PostgreSQL's programs."""
    return member_in(place, bin_dir=bin_dir)


@pytest.fixture
def wal(place: Path) -> Wal:
    return Wal(place)
