"""Checks before a clone that this member has the programs of its source's major version."""

import asyncio
from pathlib import Path

from pgregent.adapters.postgres.process import installation
from pgregent.adapters.postgres.queries import status as status_queries
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.standby import upstream_host
from pgregent.core.errors import Refused, Unavailable
from pgregent.ports.postgres import Upstream


async def other_bin_dir(config: ServerConfig, source: Upstream) -> Path | None:
    """Return the programs that this member has to change to; None if it has the right ones, or
    `source` does not answer: a replica method may work without it. Raises Refused."""
    if not source.host:
        return None
    try:
        async with upstream_host.session(config, source) as conn:
            major = (await status_queries.observe(conn)).version // 10000
    except (Refused, Unavailable):
        return None
    return await asyncio.to_thread(_choose, config, source.name, major)


def _choose(config: ServerConfig, source: str, major: int) -> Path | None:
    own = installation.postgres_version(config.bin_dir).major
    if own == major:
        return None
    differs = f"{source} runs PostgreSQL {major}, but {config.bin_dir} has version {own}"
    if config.configured_bin_dir is not None:
        raise Refused(
            f"{differs}: correct postgresql.bin_dir, and restart the agent", "wrong_major_version"
        )
    if (config.data_dir / "PG_VERSION").exists():
        raise Refused(
            f"{differs}, like this member's data: move {config.data_dir} away",
            "wrong_major_version",
        )
    if (found := installation.find_major(major)) is None:
        raise Refused(
            f"{differs}: install PostgreSQL {major} and run `pgregent reload`, or set "
            "postgresql.bin_dir and restart the agent",
            "wrong_major_version",
        )
    return found
