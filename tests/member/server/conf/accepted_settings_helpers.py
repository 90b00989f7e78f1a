"""Helpers that test_accepted_settings.py shares with other tests."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pgregent.member.server.server_config import ServerConfig
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg


@pytest.fixture
def config(bin_dir: Path) -> Iterator[ServerConfig]:
    bin_dir, template, owner = pg.template_of(bin_dir)
    with pg.folder(owner) as root:
        data = root / "data"
        pg.copy_tree(template, data)
        yield ServerConfig(
            name="n1",
            data_dir=data,
            bin_dir=bin_dir,
            log_file=root / "log",
            listen_host="127.0.0.1",
            port=free_port(),
            superuser=pg.ADMIN,
            replication=pg.ADMIN,
            owner=owner,
            user=None,
        )
