"""Chooses the member's files that go into the data that a restore has prepared."""

import asyncio
from pathlib import Path

from pgregent.member.server.conf import access_files
from pgregent.member.server.datadir import own_files
from pgregent.member.server.datadir.repair import directory as repaired
from pgregent.member.server.server_config import ServerConfig


async def carry_over(config: ServerConfig, place: Path) -> None:
    """Copy the member's files into `place`. If that has another cluster's data, copy only the TLS
    files and those that the backup lacks. Raises Refused, Unavailable."""
    if repaired.is_unfinished(config):
        origin = await asyncio.to_thread(repaired.own_files_place, config)
        await own_files.copy(config, origin, place)
    elif own_files.has_same_cluster(config, place):
        await own_files.copy(config, config.data_dir, place)
    else:
        await own_files.copy(config, config.data_dir, place, is_same_cluster=False)
        await asyncio.to_thread(access_files.write_first_hba, config, place, restored=True)
