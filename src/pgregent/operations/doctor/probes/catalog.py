"""Reads what the shared catalogs, the statistics and the configuration files hold in store."""

from string.templatelib import Template
from typing import Any, LiteralString

from pgregent.common.utilities.booleans import is_on
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.doctor.probe_results import IN_CATALOG, Catalog, ReadOnly
from pgregent.operations.doctor.probes import TIMEOUT_S
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.parameter_values import split_list
from pgregent.postgres.needs import read
from pgregent.postgres.needs.lacks import LiveServer
from pgregent.postgres.queries.defaults import read_defaults
from pgregent.postgres.queries.read_only import read_only_files

_READ_ONLY = "default_transaction_read_only"
_PLUGINS = "output_plugin_libraries"
READ_ONLY_MAX = 1000
"""How many read-only defaults are reported. Each agent fetches them at every regular check."""
_CHECKSUMS: LiteralString = """
SELECT coalesce('database "' || datname || '"', 'shared catalogs') AS name, checksum_failures AS n
FROM pg_stat_database WHERE checksum_failures > 0 ORDER BY 2 DESC LIMIT 100
"""
# The other errors only mean that a change needs a restart. A trial start tests those values.
_SETTING_ERRORS: LiteralString = """
SELECT format('line %s of %s: %s', f.sourceline, f.sourcefile, f.error) AS error
FROM pg_file_settings f LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name)
WHERE f.error IS NOT NULL AND f.sourcefile IS NOT NULL AND s.context IS DISTINCT FROM 'postmaster'
ORDER BY f.seqno LIMIT 100
"""
_IDENT_ERRORS: LiteralString = """
SELECT format('line %s of pg_ident.conf: %s', line_number, error) AS error
FROM pg_ident_file_mappings WHERE error IS NOT NULL LIMIT 100
"""
_UNLOADED: LiteralString = """
SELECT file FROM unnest(ARRAY[current_setting('hba_file'), current_setting('ident_file'),
                              current_setting('data_directory') || '/postgresql.auto.conf']) file
WHERE (pg_stat_file(file, true)).modification > pg_conf_load_time()
"""
_SETTINGS: LiteralString = """
SELECT current_setting('archive_mode') <> 'off' AS archives,
       current_setting('archive_command') AS command,
       coalesce(current_setting('archive_library', true), '') AS library,
       current_setting('output_plugin_libraries', true) AS plugins
"""


def _expiry_of(roles: list[str]) -> Template:
    return t"""
        SELECT rolname AS name, extract(epoch FROM rolvaliduntil)::float8
                                - extract(epoch FROM now())::float8 AS left
        FROM pg_authid WHERE rolname = ANY({roles}) AND rolvaliduntil < 'infinity'
          AND rolpassword IS NOT NULL
    """


async def read_catalog(config: ServerConfig) -> tuple[Catalog, str]:
    """Return the facts, and the archive_command in use, which must not leave the agent. Raises
    Refused, Unavailable."""
    roles = (config.superuser, config.replication, config.rewind_role)
    async with config.local_session() as conn:

        async def rows(query: sql.Query) -> list[dict[str, Any]]:
            return await sql.fetch(conn, query, timeout=TIMEOUT_S)

        (settings,) = await rows(_SETTINGS)
        errors = await rows(_SETTING_ERRORS)
        if sql.major_of(conn) >= Since.IDENT_VIEW:
            errors += await rows(_IDENT_ERRORS)
        defaults = await read_defaults(conn, TIMEOUT_S, (_READ_ONLY, _PLUGINS))
        read_only = [
            ReadOnly(database="", role="", source=row["sourcefile"])
            for row in await read_only_files(conn, TIMEOUT_S)
            if is_on(row["value"])
        ]
        read_only += (
            ReadOnly(database=one.database, role=one.role, source=IN_CATALOG)
            # Roles come last, so that the limit hides no read-only database, which is a warning.
            for one in sorted(defaults, key=lambda one: one.role != "")
            if one.name == _READ_ONLY and is_on(one.value)
        )
        allowed = None
        if settings["plugins"] is not None:
            # A consumer's role or database may have its own list.
            own = [one.value for one in defaults if one.name == _PLUGINS]
            allowed = tuple(sorted(set(split_list(",".join([settings["plugins"], *own])))))
        expiry = await rows(_expiry_of([role.user for role in roles if role.password]))
        catalog = Catalog(
            role_expires_in={row["name"]: max(row["left"], -1e10) for row in expiry},
            checksum_failures={row["name"]: row["n"] for row in await rows(_CHECKSUMS)},
            read_only=tuple(read_only[:READ_ONLY_MAX]),
            file_errors=tuple(row["error"] for row in errors),
            unloaded_files=tuple(row["file"] for row in await rows(_UNLOADED)),
            slot_plugins=await slot_plugins(conn, config),
            installed_libraries=tuple(sorted(await (await LiveServer.of(conn)).libraries())),
            allowed_plugins=allowed,
            has_archiver=settings["archives"] and bool(settings["command"] or settings["library"]),
        )
    return catalog, settings["command"] if settings["archives"] else ""


async def slot_plugins(conn: sql.Connection, config: ServerConfig) -> dict[str, str]:
    """Return the output plugin of each logical slot that exists or is configured."""
    configured = {name: slot.plugin for name, slot in config.slots.logical_slots.items()}
    return configured | await read.slot_plugins(conn, TIMEOUT_S)
