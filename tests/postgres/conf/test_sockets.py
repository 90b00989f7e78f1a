"""Tests which directories a server uses for its Unix sockets by default."""

import os
from pathlib import Path

import pytest

from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import socket_dirs
from tests.rigs.postgresql import pg


@pytest.fixture
def config(bin_dir: Path, tmp_path: Path) -> ServerConfig:
    return ServerConfig(
        name="n1",
        data_dir=tmp_path / "data",
        bin_dir=bin_dir,
        log_file=tmp_path / "log",
        listen_host="127.0.0.1",
        port=5432,
        superuser=pg.ADMIN,
        replication=pg.ADMIN,
        owner=None,
        user=None,
    )


def test_directory_locked_by_another_server_is_omitted(
    config: ServerConfig, tmp_path: Path
) -> None:
    """PostgreSQL would not start. A stale lock file of the same data directory is no obstacle."""
    taken, free, base = tmp_path / "taken", tmp_path / "free", tmp_path / "base.conf"
    base.write_text(f"unix_socket_directories = '{taken}, {free}, {tmp_path / 'absent'}'\n")
    config.data_dir.mkdir()
    for directory in (taken, free):
        directory.mkdir()
    lock = taken / ".s.PGSQL.5432.lock"
    lock.write_text(f"{os.getpid()}\n/another/data\n")
    assert socket_dirs.default_directories(config, base) == str(free)
    lock.write_text(f"{os.getpid()}\n{config.data_dir}\n")
    assert socket_dirs.default_directories(config, base) == f"{taken}, {free}"
    socket_dirs.prepare(config, f"{taken}, {tmp_path / 'new'}")
    assert not lock.exists()
    assert (tmp_path / "new").is_dir()
