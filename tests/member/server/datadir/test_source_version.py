"""Only a member without data changes to the programs of its source's major version."""

from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.member.server.datadir.source_version import other_bin_dir
from pgregent.postgres.programs import installation
from tests.member.server.storage import layout
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.postgresql import pg
from tests.rigs.refusals import refused


@pytest.mark.postgresql(15)
async def test_data_or_a_configured_directory_keeps_a_member_at_its_version(
    servers: pg.Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    primary = await servers.primary("n1", fsync="off")
    source = Upstream(name="n1", host="127.0.0.1", port=primary.port)
    config = replace(layout.member(servers.root), superuser=pg.ADMIN, bin_dir=servers.bin_dir)
    assert await other_bin_dir(config, source) is None
    config = replace(config, bin_dir=bin_dir_of(16))
    with refused("wrong_major_version", f"move {config.data_dir} away"):
        await other_bin_dir(config, source)
    (config.data_dir / "PG_VERSION").unlink()
    with refused("wrong_major_version", "correct postgresql.bin_dir"):
        await other_bin_dir(replace(config, configured_bin_dir=config.bin_dir), source)
    assert await other_bin_dir(config, source) == installation.find_major(15) is not None
    monkeypatch.setattr(installation, "_system_bin_dirs", list[Path])
    with refused("wrong_major_version", "install PostgreSQL 15"):
        await other_bin_dir(config, source)
