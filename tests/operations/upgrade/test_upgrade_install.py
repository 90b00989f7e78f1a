"""Tests the step of a major upgrade that replaces one member's data directory."""

from pathlib import Path

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.types.register import ANALYZING, Upgrade
from pgregent.operations.upgrade.steps import directories
from pgregent.operations.upgrade.steps.upgrader import Upgrader
from tests.rigs.postgresql.trio import real_trio


@pytest.mark.postgresql(18)
async def test_the_data_directory_of_a_running_server_is_not_replaced(bin_dir: Path) -> None:
    """The core asks for that if it has mistaken a lost connection to the guard for an exit."""
    async with real_trio(bin_dir) as trio:
        await trio.make_primary("n1")
        server = trio.servers["n1"]
        config = server.config
        upgrade = Upgrade(
            id=1,
            phase=ANALYZING,
            bin_dir=str(bin_dir),
            major=18,
            term=2,
            from_term=1,
            round=0,
            old_system_id="1",
        )
        directories.begin(config, upgrade.id, upgrade.major)
        directories.complete(config)

        with pytest.raises(Unavailable):
            await Upgrader(server, fetch=None).install(upgrade, keep=True, is_optional=False)

        assert (config.data_dir / "global/pg_control").exists()
        assert not directories.old_dir(config).exists()
