"""Loads the libraries that a server needs later than at its start. A faulty one could crash the
server, so a trial postmaster loads them."""

import re

from pgregent.core.errors import Refused
from pgregent.member.server.conf import dry_run
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.probes.catalog import slot_plugins
from pgregent.operations.doctor.probes.databases import later_libraries
from pgregent.postgres.needs.lacks import LiveServer

_BUILT_IN = "pgoutput"
_NOT_LOADED = re.compile("could not load library|incompatible library")


async def find_load_error(config: ServerConfig) -> str:
    """Return why an installed library of a setting or a slot cannot be loaded; empty if all can.
    Raises OSError, Refused or Unavailable if that cannot be tested."""
    async with config.local_session() as conn:
        server = await LiveServer.of(conn)
        needed = {one.name for one in await later_libraries(conn)}
        needed.update((await slot_plugins(conn, config)).values())
        installed = [
            name for name in sorted(needed - {_BUILT_IN}) if await server.has_library(name)
        ]
    if not installed:
        return ""
    error = await dry_run.run_trial(config, also_preload=installed)
    if error and not _NOT_LOADED.search(error):
        raise Refused(error)
    return error
