"""Tries on a temporary server of the new version what clients and logical consumers do first."""

from collections.abc import Mapping

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.upgrade import facts
from pgregent.adapters.postgres.upgrade.programs import PORT, Programs
from pgregent.core.errors import Refused, Unavailable

_LOGINS = (
    "SELECT DISTINCT ON (s.setrole, d.datname) r.rolname, d.datname"
    " FROM pg_db_role_setting s JOIN pg_roles r ON r.oid = s.setrole AND rolcanlogin"
    " JOIN pg_database d ON d.oid = s.setdatabase"
    "  OR s.setdatabase = 0 AND d.datallowconn AND d.datname <> 'template1'"
    " WHERE has_database_privilege(r.oid, d.oid, 'CONNECT') AND rolconnlimit <> 0"
    " AND (d.datconnlimit <> 0 OR rolsuper)"
)
"""Each role that has settings of its own, with the databases in which they apply."""


async def failed_logins(programs: Programs) -> list[str]:
    """Log in to each database of the running temporary server, also as each role with settings."""
    async with programs.session() as conn:
        owner = programs.cluster.install_user
        logins = [(owner, name) for name in await facts.database_names(conn)]
        rows = await sql.fetch(conn, _LOGINS, timeout=facts.TIMEOUT_S)
    server, found = sql.Server(str(programs.sockets), PORT), dict[str, str]()
    for role, database in (*logins, *((row["rolname"], row["datname"]) for row in rows)):
        try:
            login = sql.Credentials(role, "")
            async with sql.session(server, login, timeout=30.0, dbname=database):
                pass
        except (Refused, Unavailable) as error:
            cause = str(error).rpartition("FATAL:")[2].strip()
            found.setdefault(cause, f"role {role} could not log in to database {database}: {cause}")
    return list(found.values())


async def refused_slots(conn: sql.Connection, plugins: Mapping[str, str]) -> list[str]:
    """Create a slot with the plugin of each of these slots, and return why some fail."""
    found = list[str]()
    for plugin in sorted(set(plugins.values())):
        try:
            query = "SELECT pg_create_logical_replication_slot('trial', %s::name, true)"
            await facts.rows(conn, query, plugin)
            await facts.rows(conn, "SELECT pg_drop_replication_slot('trial')")
        except (Refused, Unavailable) as error:
            names = ", ".join(sorted(name for name in plugins if plugins[name] == plugin))
            found.append(
                f"logical slots {names} could not use the plugin {plugin} ({error}): install it, "
                "and list it in output_plugin_libraries if the new version has that parameter"
            )
    return found
