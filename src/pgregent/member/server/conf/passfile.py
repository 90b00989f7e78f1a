"""Writes the password files that PostgreSQL's programs use to connect to another member."""

import contextlib
from dataclasses import replace
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Unavailable
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format


async def prepare_tools_login(
    config: ServerConfig, upstream: Upstream, role: sql.Credentials, passfile: Path
) -> conf_format.Upstream:
    """Write `passfile`, and return the settings for connecting to `upstream` as `role`."""
    if role.other_password and upstream.host:
        role = replace(role, password=await _accepted_password(config.replication, upstream, role))
    write_file(passfile, conf_format.pass_file(pass_entries(upstream, role)), config.owner)
    options = {**role.options, **sql.Server(upstream.host, upstream.port).options}
    return conf_format.Upstream(
        host=upstream.host,
        port=upstream.port,
        user=role.user,
        passfile=passfile,
        application_name="pgregent_tools",
        options=options,
    )


async def _accepted_password(
    replication: sql.Credentials, upstream: Upstream, role: sql.Credentials
) -> str:
    """Find out which of the role's two passwords is valid: a program can try only one."""
    server = sql.Server(upstream.host, upstream.port)
    database = ""
    if role is replication:
        role = role.for_replication()
        database = "replication"
    with contextlib.suppress(Unavailable):
        async with sql.session(server, role, timeout=5.0, dbname=database) as conn:
            return conn.info.password
    return role.password


def pass_entries(upstream: Upstream, role: sql.Credentials) -> list[conf_format.PassEntry]:
    """Return the password file entries for `role`: one per host, as libpq requires."""
    ports = "*" if isinstance(upstream.port, str) else str(upstream.port)
    hosts = upstream.host.split(",")
    return [
        conf_format.PassEntry(host=host, port=ports, user=role.user, password=role.password)
        for host in hosts
    ]
