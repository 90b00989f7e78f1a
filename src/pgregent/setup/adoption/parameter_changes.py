"""Finds the parameters whose values would change under an agent's configuration."""

import re
from collections.abc import Mapping

from pgregent.common.utilities.parameter_names import FILE_LOCATIONS, ROLE, SOCKETS
from pgregent.member.server.conf import dry_run, hosts_file
from pgregent.member.server.control import unmanaged
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.setup.adoption.inspection import read_parameter

_NEXT_UNIT = {"B": "kB", "kB": "MB", "MB": "GB", "GB": "TB"}
_BLOCKS = re.compile(r"(\d*)([kM]?B)")
_UNKNOWN = "unknown"
_PARAMETERS = """
SELECT name, setting, unit,
       source IN ('configuration file', 'command line') AS given,
       lower(name) IN (SELECT lower(f.name) FROM pg_file_settings f) AS in_file,
       source IN ('global', 'database', 'user', 'database user', 'client', 'session') AS of_session
FROM pg_settings
"""


async def find_changes(config: ServerConfig) -> Mapping[str, tuple[str, str]]:
    """Return (current, new value) for each changing parameter. Raises Refused, Unavailable."""
    async with unmanaged.session(config) as conn:
        rows = await sql.fetch(conn, _PARAMETERS, timeout=5.0)
    running = {str(row["name"]): str(row["setting"]) for row in rows}
    units = {str(row["name"]): str(row["unit"] or "") for row in rows}
    names = {str(row["name"]) for row in rows if row["given"]}
    names |= {str(row["name"]) for row in rows if row["in_file"] and row["of_session"]}
    names |= config.all_parameters(config.name).keys()
    # The trial has no upstream, and has files and a socket of its own.
    names -= ROLE | FILE_LOCATIONS | {hosts_file.PARAMETER, SOCKETS}
    new_values = await dry_run.effective_values(config, sorted(names & running.keys()))
    # This session's own settings, and those of its role and database, hide the server's values.
    for name in new_values.keys() & {str(row["name"]) for row in rows if row["of_session"]}:
        value = await read_parameter(config, name)
        running[name] = _UNKNOWN if value is None else value
    return {
        name: (_readable(running[name], units[name]), _readable(new, units[name]))
        for name, new in new_values.items()
        if running[name] != new
    }


def _readable(value: str, unit: str) -> str:
    """Format a value with its unit: 16384 blocks of 8kB are 128MB."""
    if value in ("0", "-1", _UNKNOWN) or not unit:
        return value
    blocks = _BLOCKS.fullmatch(unit)
    if blocks is None:
        return f"{value}{unit}"
    size = int(value) * int(blocks[1] or 1)
    rest = blocks[2]
    while rest in _NEXT_UNIT and size % 1024 == 0:
        size = size // 1024
        rest = _NEXT_UNIT[rest]
    return f"{size}{rest}"
