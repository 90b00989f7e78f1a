"""Writes the password files that PostgreSQL's programs use to connect to another member."""

from pathlib import Path

from pgregent.adapters.postgres import conf_format, sql
from pgregent.adapters.postgres.atomic_files import write_file
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.ports.postgres import Upstream


def prepare_tools_login(
    config: ServerConfig, upstream: Upstream, role: sql.Credentials, passfile: Path
) -> conf_format.Upstream:
    """Write `passfile`, and return the settings for connecting to `upstream` as `role`."""
    write_file(passfile, conf_format.pass_file(pass_entries(upstream, role)), config.owner)
    options = {**role.options, **sql.Server(upstream.host, upstream.port).options}
    return conf_format.Upstream(
        upstream.host, upstream.port, role.user, passfile, "pgregent_tools", options
    )


def pass_entries(upstream: Upstream, role: sql.Credentials) -> list[conf_format.PassEntry]:
    """Return the password file entries for `role`: one per host, as libpq requires."""
    ports = "*" if isinstance(upstream.port, str) else str(upstream.port)
    hosts = upstream.host.split(",")
    return [conf_format.PassEntry(host, ports, role.user, role.password) for host in hosts]
