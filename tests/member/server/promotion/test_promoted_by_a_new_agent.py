"""Tests that an agent can promote a real standby which an earlier agent started, and then update
its pg_hba.conf."""

from pathlib import Path

from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.postgres.formats import conf_format
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.trio import real_standbys, real_trio


async def test_a_reload_writes_its_pg_hba(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, _ = await real_standbys(trio)
        await n1.stop(False)
        await n2.close()
        agent = server_alone(n2.config)
        try:
            await agent.observe()
            await agent.promote(2, placeholder_names())
            line = "host all intruder 127.0.0.1/32 reject"
            await agent.reconfigure(
                config_with(agent.config, pg_hba=(line, *n2.config.access.pg_hba))
            )
            assert line in (n2.config.conf_dir / conf_format.HBA_CONF).read_text()
        finally:
            await agent.close()
