"""Checks before a clone that this member has the programs of its source's major version."""

import asyncio
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.datadir import matching_programs
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.standby import upstream_host
from pgregent.postgres.queries import status as status_queries


async def other_bin_dir(config: ServerConfig, source: Upstream) -> Path | None:
    """Return the programs that this member has to change to; None if it has the right ones, or
    `source` does not answer: a replica method may work without it. Raises Refused."""
    if not source.host:
        return None
    try:
        async with upstream_host.session(config, source) as conn:
            major = (await status_queries.observe(conn)).version // 10000
    except Refused, Unavailable:
        return None
    return await asyncio.to_thread(_choose, config, source.name, major)


def _choose(config: ServerConfig, source: str, major: int) -> Path | None:
    found = matching_programs.bin_dir_for(config, major, f"the data of {source}")
    if found == config.bin_dir:
        return None
    if (own := matching_programs.major_of(config.data_dir)) not in (None, major):
        raise Refused(
            f"{source} runs PostgreSQL {major}, but this member's data has version {own}: move "
            f"{config.data_dir} away",
            matching_programs.WRONG_VERSION,
        )
    return found
