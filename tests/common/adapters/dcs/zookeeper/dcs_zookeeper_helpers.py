"""Helpers that test_dcs_zookeeper.py shares with other tests."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

from pgregent.common.adapters.dcs.zookeeper.store import ZookeeperDcs, ZookeeperOptions
from pgregent.member.agent.open_dcs import zookeeper_options
from pgregent.member.config.sections.zookeeper import Zookeeper


def configured(**section: object) -> ZookeeperOptions:
    """Return the options for this section `zookeeper`."""
    given = {k: str(v) if isinstance(v, Path) else v for k, v in section.items()}
    return zookeeper_options(Zookeeper.model_validate(given))


@asynccontextmanager
async def client(
    *hosts: str, name: str = "node1", **options: object
) -> AsyncGenerator[ZookeeperDcs]:
    dcs = await ZookeeperDcs(configured(hosts=hosts, **options), name).open()
    try:
        yield dcs
    finally:
        await dcs.close()
