"""Tries on a temporary server of the new version what clients and logical consumers do first."""

from collections.abc import Mapping

from pgregent.core.errors import Refused, Unavailable
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.settings import LogicalSlotConfig
from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Programs
from pgregent.postgres.connections import sql
from pgregent.postgres.needs.settings import SESSION_LIBRARIES
from pgregent.postgres.queries.databases import IS_OPEN
from pgregent.postgres.queries.defaults import Default

# The copy's catalogs have no statistics, so a join with pg_db_role_setting takes minutes for 10,000
# roles. PostgreSQL hashes these subqueries instead.
_LOGINS = t"""
SELECT rolname, datname FROM pg_roles r, pg_database d
WHERE ((r.oid, d.oid) IN (SELECT setrole, setdatabase FROM pg_db_role_setting)
       OR r.oid IN (SELECT setrole FROM pg_db_role_setting WHERE setdatabase = 0)
          AND {IS_OPEN:q} AND datname <> 'template1')
  AND rolcanlogin AND has_database_privilege(r.oid, d.oid, 'CONNECT') AND rolconnlimit <> 0
  AND (datconnlimit <> 0 OR rolsuper)
ORDER BY r.oid, datname
"""


async def role_logins(conn: sql.Connection) -> list[tuple[str, str]]:
    """Return each role that has settings of its own, with each database in which they apply."""
    rows = await sql.fetch(conn, _LOGINS, timeout=facts.TIMEOUT_S)
    return [(row["rolname"], row["datname"]) for row in rows]


async def failed_logins(programs: Programs) -> list[str]:
    """Log in to each database of the running temporary server, also as each role with settings."""
    async with programs.session() as conn:
        owner = programs.cluster.install_user
        logins = [(owner, name) for name in await facts.database_names(conn)]
        logins += await role_logins(conn)
    found = dict[str, str]()
    for role, database in logins:
        try:
            async with programs.session(database, role=role):
                pass
        except (Refused, Unavailable) as error:
            cause = sql.server_message(error)
            found.setdefault(cause, f"role {role} could not log in to database {database}: {cause}")
    return list(found.values())


async def refused_libraries(programs: Programs) -> list[str]:
    """Log in with each list of libraries that the server, a role or a database has sessions load,
    and return why some fail."""
    cluster = programs.cluster
    found = list[str]()
    own = [
        Default(role="", database="", name=name, value=cluster.settings[name])
        for name in SESSION_LIBRARIES
    ]
    users: dict[tuple[str, str], list[str]] = {}
    for one in (*own, *cluster.defaults):
        if one.name in SESSION_LIBRARIES and one.value.strip('"'):
            who = f"role {one.role}" if one.role else "any role"
            where = f" in database {one.database}" if one.database else ""
            users.setdefault((one.name, one.value), []).append(who + where)
    for (name, value), who in users.items():
        try:
            async with programs.session(settings={name: value}):
                pass
        except Unavailable as error:
            found.append(
                f"no login of {', '.join(who[:5])} would succeed: {sql.server_message(error)}; "
                f"install that library for the new version, or remove it from {name}"
            )
    return found


async def refused_slots(
    conn: sql.Connection,
    cluster: facts.Cluster,
    config: ServerConfig | None,
    slots: Mapping[str, LogicalSlotConfig],
) -> list[str]:
    """Create a slot like each of these, and return why some fail."""
    alike: dict[tuple[str, str | None], list[str]] = {}
    for name, slot in sorted(slots.items()):
        allowed = cluster.allowed_plugins(config, slot.database)
        alike.setdefault((slot.plugin, allowed), []).append(name)
    found = list[str]()
    for (plugin, allowed), names in alike.items():
        try:
            query = (
                t"SELECT set_config(name, {allowed}, false) FROM pg_settings"
                t" WHERE name = {facts.PLUGINS}"
            )
            if allowed is not None:
                await facts.rows(conn, query)
            query = t"SELECT pg_create_logical_replication_slot('trial', {plugin}::name, true)"
            await facts.rows(conn, query)
            await facts.rows(conn, "SELECT pg_drop_replication_slot('trial')")
        except (Refused, Unavailable) as error:
            found.append(
                f"logical slots {', '.join(names)} could not use the plugin {plugin} ({error}): "
                f"install it, and list it in {facts.PLUGINS} if the new version has that parameter"
            )
    return found
