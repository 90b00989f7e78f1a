"""Tests on a real server which wiped tablespaces get their directories again."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import make_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage.inspection import Inspection
from pgregent.postgres.system import mounts
from tests.member.server.storage import layout
from tests.rigs.postgresql import pg

pytestmark = pytest.mark.postgresql(15)


async def with_wiped_tablespace(servers: pg.Servers, setting: str) -> tuple[pg.Pg, ServerConfig]:
    server = await servers.primary("one")
    location = servers.root / "scratch"
    make_dir(location, servers.owner)
    await server.execute(f"""CREATE TABLESPACE "Scratch" LOCATION '{location}'""")  # pyright: ignore
    await server.execute(setting)  # pyright: ignore
    await server.execute("CHECKPOINT")
    server.stop()
    shutil.rmtree(location)
    config = layout.member(servers.root / "other")
    return server, replace(
        config, data_dir=server.data_dir, bin_dir=servers.bin_dir, owner=servers.owner
    )


async def takes_a_table(server: pg.Pg) -> None:
    await server.start()
    await server.execute('CREATE TABLE public.t () TABLESPACE "Scratch"')


@pytest.mark.parametrize("scope", ["SYSTEM", "ROLE ALL"])
async def test_a_tablespace_for_temporary_files_is_created_again(
    servers: pg.Servers, scope: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    setting = f'ALTER {scope} SET temp_tablespaces = pg_default, "Scratch"'
    server, config = await with_wiped_tablespace(servers, setting)
    location = servers.root / "scratch"
    monkeypatch.setattr(mounts, "FSTAB", layout.write(tmp_path / "fstab", f"tmpfs {location}\n"))
    assert Inspection().prepare_start(config) is None
    assert not location.exists(), "its disk may still be mounted"
    mounts.FSTAB.unlink()
    assert Inspection().prepare_start(config) is None
    await takes_a_table(server)


async def test_another_tablespace_is_created_again_only_if_its_loss_is_accepted(
    servers: pg.Servers,
) -> None:
    setting = "ALTER SYSTEM SET temp_tablespaces = pg_default, Scratch"
    server, config = await with_wiped_tablespace(servers, setting)
    # ALTER SYSTEM has written the name in lower case, but an operator need not.
    (server.data_dir / "postgresql.auto.conf").write_text("temp_tablespaces = 'Scratch'\n")
    fault = Inspection().prepare_start(config)
    assert fault and not fault.allows_start and not (servers.root / "scratch").exists()
    Inspection().accept_loss(config, is_primary=False)
    fault = Inspection().prepare_start(config)
    assert fault and fault.allows_start
    await takes_a_table(server)
