"""Asks a subscription's publisher for its WAL positions.

psql does that, as PostgreSQL's user and with the server's environment. So it finds the password
file and the certificates that the worker uses, and an agent that runs as root never acts on a
user's connection string. psql reads that string from the catalog, so the agent never has its
password.
"""

from dataclasses import dataclass

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.superuser_sessions import SET_STATEMENTS
from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Refused
from pgregent.member.server.conf.passfile import prepare_tools_login
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.environment import server_environment

TIMEOUT = 15.0
CONNECT_TIMEOUT = 3.0
"""Seconds for each host, unless the connection string has its own limit."""

_MARK = "positions"
_SCRIPT = rf"""
{SET_STATEMENTS}
SELECT subconninfo AS publisher, subslotname AS slot FROM pg_subscription WHERE oid = :oid \gset
\connect -reuse-previous=off :publisher
{SET_STATEMENTS}
SELECT '{_MARK}',
       CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END,
       coalesce(confirmed_flush_lsn, '0/0')
FROM pg_replication_slots WHERE slot_name = :'slot';
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Positions:
    wal_end: int
    confirmed_lsn: int
    """That of the subscription's slot."""


async def ask_publisher(config: ServerConfig, oid: int, database: str) -> Positions:
    """Return the positions for the subscription with this OID. `database` is any local one that
    accepts connections. Raises Refused, Unavailable, OSError."""
    local = Upstream(name=config.name, host=config.local.host, port=config.local.port)
    passfile = config.state_dir / "subscriptions.pgpass"
    try:
        login = await prepare_tools_login(config, local, config.superuser, passfile)
        conninfo = f"{tools.tool_conninfo(login, 'pgregent')} dbname={database}"
        ended = await _run_psql(config, conninfo, oid)
    finally:
        passfile.unlink(missing_ok=True)
    if ended.code != 0:
        raise Refused(ended.output_tail)
    for line in ended.lines:
        if line.startswith(f"{_MARK}|"):
            _, wal_end, confirmed = line.split("|")
            return Positions(wal_end=parse_lsn(wal_end), confirmed_lsn=parse_lsn(confirmed))
    raise Refused("the publisher does not have the subscription's replication slot")


async def _run_psql(instance: Instance, conninfo: str, oid: int) -> tools.Result:
    argv = [
        str(instance.bin_dir / "psql"),
        *("--no-psqlrc", "--no-password", "--quiet", "--no-align", "--tuples-only"),
        *("--set=ON_ERROR_STOP=1", f"--set=oid={oid}", f"--dbname={conninfo}"),
    ]
    env = {
        **server_environment(instance.owner),
        "PGAPPNAME": "pgregent",
        "PGCONNECT_TIMEOUT": str(round(time_limit(CONNECT_TIMEOUT))),
    }
    return await tools.run(
        argv, owner=instance.owner, timeout=time_limit(TIMEOUT), env=env, stdin=_SCRIPT.encode()
    )
