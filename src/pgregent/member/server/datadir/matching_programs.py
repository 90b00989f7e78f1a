"""Finds the programs for data of any major version: a data directory runs with those of its own.

`postgresql.bin_dir` limits the choice to itself and to what an upgrade has put in its place. `what`
names the data in messages. The functions change nothing, and raise Refused.
"""

import asyncio
import contextlib
from pathlib import Path

from pgregent.common.utilities.postgresql_versions import MAJORS, SUPPORTED
from pgregent.core.errors import Refused
from pgregent.member.server.datadir.preflight import without_parameters
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf.validation import unknown_parameters
from pgregent.postgres.instance import Directories
from pgregent.postgres.programs import installation

WRONG_VERSION = "wrong_major_version"


def major_of(data_dir: Path) -> int | None:
    """Return the version of a data directory; None if it does not tell."""
    with contextlib.suppress(OSError, ValueError):
        return int((data_dir / "PG_VERSION").read_text())
    return None


def bin_dir_for(config: ServerConfig, major: int | None, what: str) -> Path:
    """Return the member's own programs if they have this version or it is unknown. Blocks."""
    if major is None:
        return config.bin_dir
    if (own := installation.installed_major(config.bin_dir, config.owner)) == major:
        return config.bin_dir
    differs = f"{what} is of PostgreSQL {major}, but {config.name} has {own} in {config.bin_dir}"
    if major not in MAJORS:
        raise Refused(f"{differs}, and pgregent runs only {SUPPORTED}", WRONG_VERSION)
    configured = config.configured_bin_dir
    saved = upgraded_bin_dir.read(config.data_dir)
    known = [Path(path) for path in (saved.bin_dir, *saved.earlier)] if saved else []
    for path in filter(None, (*known, configured)):
        if _installed_major(config, path) == major:
            return installation.find_bin_dir(path)
    if configured is not None and (saved is None or _installed_major(config, configured) == own):
        change = "remove" if major_of(config.data_dir) == own else "correct"
        raise Refused(
            f"{differs}, and its configuration allows no other version: install PostgreSQL "
            f"{major}, {change} postgresql.bin_dir, and restart the agent",
            WRONG_VERSION,
        )
    if (found := installation.find_major(major)) is None:
        raise Refused(
            f"{differs}: install PostgreSQL {major} beside it (the package postgresql-{major} or "
            f'postgresql{major}-server, or an image built with VERSIONS="{major} {own}")',
            WRONG_VERSION,
        )
    if _installed_major(config, found) is None:
        raise Refused(f"{differs}, and PostgreSQL's user cannot run {found}", WRONG_VERSION)
    return found


def _installed_major(dirs: Directories, bin_dir: Path) -> int | None:
    with contextlib.suppress(Refused):
        return installation.postgres_version(bin_dir, dirs.owner).major
    return None


async def with_programs(config: ServerConfig, bin_dir: Path) -> ServerConfig:
    """Return the settings for these programs, without the parameters that they do not know."""
    other = config.with_bin_dir(bin_dir)
    return without_parameters(other, await unknown_parameters(other))


async def config_for(config: ServerConfig, major: int | None, what: str) -> ServerConfig:
    """Return the member's settings for data of this version; `config` itself if they fit."""
    bin_dir = await asyncio.to_thread(bin_dir_for, config, major, what)
    return config if bin_dir == config.bin_dir else await with_programs(config, bin_dir)


async def config_for_data(config: ServerConfig, place: Path) -> ServerConfig:
    """Like `config_for`, for the data directory `place`."""
    return await config_for(config, major_of(place), str(place))
