"""Provides the fixtures that run real PostgreSQL servers.

`servers` runs plain servers, `trio` runs three through pgregent's PostgreSQL adapter, `members`
configures them from members' files, and `agents` runs them under real agents.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tests.rigs.postgresql import pg
    from tests.rigs.postgresql.agents import Agents
    from tests.rigs.postgresql.members import Members
    from tests.rigs.postgresql.trio import RealTrio


@pytest.fixture
def servers(bin_dir: Path) -> Iterator[pg.Servers]:
    from tests.rigs.postgresql import pg

    with pg.servers_of(bin_dir) as made:
        yield made


@pytest.fixture
async def trio(bin_dir: Path) -> AsyncGenerator[RealTrio]:
    from tests.rigs.postgresql.trio import real_trio

    async with real_trio(bin_dir) as made:
        yield made


@pytest.fixture
async def members(bin_dir: Path) -> AsyncIterator[Members]:
    from tests.rigs.postgresql import pg
    from tests.rigs.postgresql.members import Members
    from tests.rigs.postgresql.trio import end

    owner = (await asyncio.to_thread(pg.template_of, bin_dir))[2]
    with pg.folder(owner) as root:
        made = Members(root, bin_dir)
        try:
            yield made
        finally:
            await asyncio.gather(*(end(server) for server in made.made))


@pytest.fixture
async def agents(bin_dir: Path) -> AsyncIterator[Agents]:
    from pgregent.postgres.programs import installation
    from tests.rigs.postgresql import pg
    from tests.rigs.postgresql.agents import Agents

    with pg.folder(installation.service_owner()) as root:
        made = Agents(root, bin_dir)
        try:
            yield made
        finally:
            await asyncio.gather(*(agent.stop() for agent in made.made))
