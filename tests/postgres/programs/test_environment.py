"""Tests that PostgreSQL and the operator's commands inherit the agent's environment, except for the
agent's own variables."""

from collections.abc import AsyncGenerator
from pathlib import Path

import pytest

from pgregent.postgres.connections import sql
from pgregent.postgres.programs import tools
from tests.member.server.storage.clone_helpers import follow, member, session
from tests.rigs.postgresql.trio import RealTrio, real_trio

GIVEN = {
    "WALG_FILE_PREFIX": "/backup",
    "PGPASSWORD": "of a shell",
    "PGTARGETSESSIONATTRS": "any",
    "PGREGENT_CONFIG_FILE": "agent.yml",
    "PATRONI_SUPERUSER_PASSWORD": "secret",
    "NOTIFY_SOCKET": "/run/systemd/notify",
}
INHERITED = {"WALG_FILE_PREFIX", "PGPASSWORD", "PGTARGETSESSIONATTRS"}

pytestmark = pytest.mark.postgresql(18)


@pytest.fixture
async def trio(bin_dir: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncGenerator[RealTrio]:
    async with real_trio(bin_dir) as made:
        for name, value in GIVEN.items():
            monkeypatch.setenv(name, value)
        yield made


def names_in(file: Path) -> set[str]:
    return {line.partition("=")[0] for line in file.read_text().splitlines()}


async def test_commands_inherit_filtered_environment(trio: RealTrio) -> None:
    await trio.make_primary("n1")
    config = member(trio, "n1").config
    of_server, of_agent = config.data_dir / "server.env", config.data_dir / "agent.env"
    conn = await session(trio, "n1")
    await conn.execute(f"COPY (SELECT) TO PROGRAM 'cat; env > {of_server}'".encode())
    await sql.close(conn)
    words = ["/bin/sh", "-c", f"env > {of_agent}"]
    await tools.run_command(words, {}, config.owner, output_file=config.state_dir / "out")
    for file in (of_server, of_agent):
        assert names_in(file) & {*GIVEN, "HOME"} == {*INHERITED, "HOME"}


async def test_a_shells_password_does_not_reach_the_walreceiver(trio: RealTrio) -> None:
    await trio.make_primary("n1")
    await member(trio, "n1").keep_slots(("n2",))
    n2 = member(trio, "n2")
    await n2.clone(trio.upstream("n1"))
    await follow(trio, "n2", "n1")
