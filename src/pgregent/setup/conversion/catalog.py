"""Asks a running plain server what its files do not say."""

import os
import pwd
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import LiteralString

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.control import unmanaged
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.needs.model import Needs
from pgregent.postgres.needs.read import read_needs, read_spaces
from pgregent.postgres.queries.databases import OpenSession
from pgregent.postgres.system.plain_server import RunningServer
from pgregent.setup.conversion.access import Role
from pgregent.setup.conversion.settings import Usage

_TIMEOUT_S = 10.0
_SERVER: LiteralString = """
SELECT extract(epoch FROM pg_conf_load_time())::float8 AS loaded_at,
       ARRAY(SELECT lower(name) FROM pg_settings WHERE pending_restart) AS pending,
       ARRAY(SELECT DISTINCT host(client_addr) FROM pg_stat_activity
             WHERE client_addr IS NOT NULL AND pid <> pg_backend_pid()) AS clients,
       ARRAY(SELECT slot_name::text FROM pg_replication_slots
             WHERE slot_type = 'physical' AND NOT temporary) AS physical_slots,
       greatest((SELECT count(*) FROM pg_replication_slots),
                (SELECT count(*) FROM pg_stat_replication)) AS consumers,
       EXISTS (SELECT FROM pg_subscription) AS has_subscriptions
"""
_ENVIRONMENT: LiteralString = """
SELECT lower(name) AS name, current_setting(name) AS value FROM pg_settings
WHERE source = 'environment variable' AND name <> 'max_stack_depth'
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Catalog:
    """The defaults stand for a server that is stopped."""

    needs: Needs
    loaded_at: float = float("inf")
    """When the server last read its files, in epoch seconds."""
    pending_restart: tuple[str, ...] = ()
    from_environment: Mapping[str, str] = frozendict()
    clients: tuple[str, ...] = ()
    physical_slots: tuple[str, ...] = ()
    usage: Usage = field(default_factory=Usage)
    roles: Mapping[str, Role] | None = None

    def warnings(self) -> Iterator[str]:
        """Name the databases whose needs are unknown, with the first one's error."""
        if skipped := self.needs.skipped:
            why = sql.server_message(next(iter(skipped.values())))
            yield (
                f"could not read the databases {', '.join(skipped)} ({why}): check that the "
                "members' hosts have their libraries and locales"
            )


async def find_login[T: Instance](server: T, running: RunningServer) -> T:
    """Return `server` with a superuser's login that the plain server accepts: that of its system
    user through the Unix socket, or else the agent's. Call this as that user. Raises Refused."""
    user = pwd.getpwuid(os.geteuid())
    passfile = {"passfile": os.path.join(user.pw_dir, ".pgpass")}
    own = sql.Credentials(user=user.pw_name, password="", options=passfile)
    as_agent = replace(server, port=running.port)
    errors: list[str] = []
    for login in (replace(as_agent, superuser=own, use_unix_socket=True), as_agent):
        try:
            async with unmanaged.session(login) as conn:
                if await sql.value(conn, "SHOW is_superuser", timeout=_TIMEOUT_S) == "on":
                    return login
            errors.append(f"{login.superuser.user} is no superuser")
        except Unavailable as error:
            errors.append(sql.server_message(error.reason))
    raise Refused(
        f"could not log in to the server through its socket as {own.user} ({errors[0]}), nor as "
        f"postgresql.authentication.superuser ({errors[1]}): put the line `local all {own.user} "
        f"peer` first in its pg_hba.conf and reload it, or the password into {passfile['passfile']}"
    )


async def read_catalog(connect: OpenSession, role_names: list[str]) -> Catalog:
    """Read the server and each of its databases. Raises Refused, Unavailable."""
    async with connect("") as conn:
        (row,) = await sql.fetch(conn, _SERVER, timeout=_TIMEOUT_S)
        environment = await sql.fetch(conn, _ENVIRONMENT, timeout=_TIMEOUT_S)
        query = t"""
            SELECT rolname::text AS name, rolcanlogin AS can_log_in, rolsuper AS is_superuser,
                   rolreplication AS can_replicate, coalesce(rolpassword, '') AS stored
            FROM pg_authid WHERE rolname = ANY({role_names})
        """
        roles = await sql.fetch(conn, query, timeout=_TIMEOUT_S)
        spaces = await read_spaces(conn)
    needs = await read_needs(connect, is_for_copy=True)
    # `warnings` names a database that refuses the login. One that rejects a query is an error.
    for name, error in needs.skipped.items():
        if isinstance(error, Refused):
            raise Refused(f'could not read database "{name}": {error}')
    return Catalog(
        needs=replace(needs, spaces=spaces),
        loaded_at=row["loaded_at"],
        pending_restart=tuple(row["pending"]),
        from_environment={one["name"]: one["value"] for one in environment},
        clients=tuple(row["clients"]),
        physical_slots=tuple(row["physical_slots"]),
        usage=Usage(consumers=row["consumers"], has_subscriptions=row["has_subscriptions"]),
        roles={one.pop("name"): Role(**one) for one in roles},
    )
