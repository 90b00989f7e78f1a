"""Asks the primary and its candidate what a switchover would destroy."""

import asyncio
import logging
from contextlib import AbstractAsyncContextManager

from pgregent.common.ports.postgres import Upstream
from pgregent.core.effects import FindLosses
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.events import LossesFound
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections.sql import Connection
from pgregent.postgres.queries.backups import find_backup
from pgregent.postgres.queries.unlogged import find_unlogged_tables

log = logging.getLogger("pgregent")


async def find_losses(
    config: ServerConfig, effect: FindLosses, candidate: Upstream | None
) -> LossesFound:
    """Find a running backup or unlogged tables, which a switchover would lose. The search for
    tables may open every database, so it is left out while a backup runs."""
    if candidate is not None:
        for found in await asyncio.gather(
            _find_backup(effect, config.name, config.local_session()),
            _find_backup(effect, candidate.name, config.remote_session(candidate)),
        ):
            if found.backup or found.failure:
                return found
    if not effect.unlogged:
        return LossesFound(effect=effect)
    tables = await find_unlogged_tables(config)
    if tables.failure and not tables.names:
        log.warning("could not check for unlogged tables before a switchover: %r", tables.failure)
        return LossesFound(effect=effect, has_unlogged=None)
    return LossesFound(effect=effect, has_unlogged=bool(tables.names))


async def _find_backup(
    effect: FindLosses, name: str, session: AbstractAsyncContextManager[Connection]
) -> LossesFound:
    try:
        async with session as conn:
            backup = await find_backup(conn)
    except (Refused, Unavailable) as error:
        return LossesFound(effect=effect, failure=f"{name}: {error}")
    return LossesFound(effect=effect, backup=backup and f"{name} ({backup})")
