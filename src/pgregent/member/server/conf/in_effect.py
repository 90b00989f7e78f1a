"""Compares a running server's parameters, pg_hba.conf and passwords with its configuration."""

import asyncio
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, LiteralString

from pgregent.common.utilities.booleans import as_shown
from pgregent.core.types.unapplied import LOCAL, NOT_APPLIED, OVERRIDDEN, Unapplied
from pgregent.member.server.conf import hosts_file, manual_edits
from pgregent.member.server.server_config import HOLD_COMMAND, LOGICAL_PARAMETERS, ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import (
    AUTO_CONF,
    HBA_CONF,
    HOSTS_CONF,
    IDENT_CONF,
    ROLE_CONF,
)
from pgregent.postgres.queries import roles

_TIMEOUT_S = 2.0
_RELOAD = "run `pgregent reload`"

# The agent's sessions set some parameters themselves, so pg_settings alone does not tell. For a
# parameter of the postmaster, an error in the file only means that a restart is pending.
_PARAMETERS: LiteralString = """
SELECT DISTINCT ON (1) lower(f.name) AS name, f.setting, f.sourcefile,
       s.source = 'command line' AND f.setting NOT IN (s.setting, current_setting(s.name))
           AS from_command_line,
       NOT f.applied AND s.context <> 'postmaster' AS rejected
FROM pg_file_settings f LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name)
ORDER BY 1, f.seqno DESC
"""
_OF_ROLES: LiteralString = """
SELECT lower(split_part(entry, '=', 1)) AS name
FROM pg_db_role_setting, unnest(setconfig) entry WHERE NOT pg_is_in_recovery() GROUP BY 1
"""
_HBA_ERRORS: LiteralString = """
SELECT line_number, type, error FROM pg_hba_file_rules WHERE error IS NOT NULL OR type IS NULL
"""
_UNLOADED: LiteralString = """
SELECT FROM pg_stat_file(current_setting('config_file')) WHERE modification > pg_conf_load_time()
"""


async def compare(config: ServerConfig) -> list[Unapplied]:
    """Return what is not in effect, except for pending restarts. Raises OSError, Refused,
    Unavailable."""
    async with config.local_session() as conn:
        parameters, of_roles, hba_errors, unloaded = [
            await sql.fetch(conn, query, timeout=_TIMEOUT_S)
            for query in (_PARAMETERS, _OF_ROLES, _HBA_ERRORS, _UNLOADED)
        ]
        found = await _compare_passwords(conn, config)
    rows = {row["name"]: row for row in parameters}
    found += await asyncio.to_thread(
        lambda: [*_compare_parameters(config, rows), *_compare_files(config)]
    )
    for name in sorted(config.parameters.keys() & {row["name"] for row in of_roles}):
        text = f"ALTER ROLE or ALTER DATABASE overrides {name} for some sessions"
        found.append(
            Unapplied(
                kind=LOCAL, setting=name, text=text, remedy="psql's \\drds shows where to RESET it"
            )
        )
    for row in hba_errors:
        invalid = "hba_invalid", "it is invalid, so PostgreSQL keeps all its previous rules"
        kind, why = (LOCAL, row["error"]) if row["type"] else invalid
        text = f"line {row['line_number']} of pg_hba.conf has no effect: {why}"
        found.append(
            Unapplied(kind=kind, setting="pg_hba", text=text, remedy="correct or remove the line")
        )
    if unloaded:
        text = "PostgreSQL has not read its changed postgresql.conf"
        found.append(Unapplied(kind=NOT_APPLIED, setting="", text=text, remedy=_RELOAD))
    return found


def _compare_parameters(config: ServerConfig, rows: Mapping[str, Any]) -> Iterator[Unapplied]:
    for name in sorted(config.unknown_parameters):
        text = f"this version of PostgreSQL does not know {name}, or rejects its value"
        yield Unapplied(
            kind=LOCAL, setting=name, text=text, remedy="correct or remove the parameter"
        )
    if rejected := [n for n in config.parameters if n not in rows or rows[n]["rejected"]]:
        text = f"PostgreSQL has not applied {', '.join(rejected)}"
        remedy = f"correct any errors that pg_file_settings shows, then {_RELOAD}"
        yield Unapplied(kind=NOT_APPLIED, setting="", text=text, remedy=remedy)
    # The agent adds its own directory to unix_socket_directories.
    wanted = {**config.parameters, **hosts_file.parameters(config)}
    for name in sorted(wanted.keys() & rows.keys() - {"unix_socket_directories"}):
        row = rows[name]
        kind = OVERRIDDEN
        file = Path(row["sourcefile"])
        if row["from_command_line"]:
            source = "PostgreSQL's command line"
            remedy = "run `pgregent restart`"
        elif is_same(row["setting"], wanted[name]) or file.name == ROLE_CONF:
            continue
        elif row["setting"] == HOLD_COMMAND:
            continue  # Another finding says why the agent holds the WAL.
        elif file.name == AUTO_CONF:
            source = "ALTER SYSTEM"
            remedy = (
                f"run `ALTER SYSTEM RESET {name}` on this member, then {_RELOAD}; if the primary "
                f"has this value and is to keep it, first run `pgregent equalize {name}`"
            )
        elif row["setting"] == LOGICAL_PARAMETERS.get(name):
            kind = LOCAL
            source = "the agent"
            remedy = f"set it to {row['setting']}, which logical slots need"
        else:
            source = str(file)
            remedy = f"{_RELOAD}; if that does not help, see the agent's log"
        yield Unapplied(
            kind=kind, setting=name, text=f"{source} overrides the configured {name}", remedy=remedy
        )


def is_same(one: str, other: str) -> bool:
    """Whether two values of a parameter are equal, apart from the spelling of a Boolean."""
    return as_shown(one) == as_shown(other)


def _compare_files(config: ServerConfig) -> Iterator[Unapplied]:
    hosts = hosts_file.lines(config, config.major)
    if config.access.pg_hosts and not hosts:
        text = f"pg_hosts has no effect: {hosts_file.why_not_written(config, config.major)}"
        remedy = "unless that is intended, remove pg_hosts"
        yield Unapplied(kind=LOCAL, setting="pg_hosts", text=text, remedy=remedy)
    written = {
        HBA_CONF: config.access.pg_hba,
        IDENT_CONF: config.access.pg_ident,
        HOSTS_CONF: hosts,
    }
    for file in (config.conf_file, *(config.conf_dir / n for n in written if written[n])):
        lines = "".join(f"\n{line}" for line in written.get(file.name, ()))
        if manual_edits.is_edited(file):
            text = f"{file} has manual changes, which the agent will overwrite"
            yield Unapplied(
                kind=NOT_APPLIED, setting="", text=text, remedy=manual_edits.how_to_keep(file)
            )
        elif lines not in file.read_text("utf-8", "surrogateescape"):
            yield Unapplied(
                kind=NOT_APPLIED, setting="", text=f"{file} lacks configured lines", remedy=_RELOAD
            )


async def _compare_passwords(conn: sql.Connection, config: ServerConfig) -> list[Unapplied]:
    """Report the roles whose stored password is not the configured one. Only changed passwords
    count: with LDAP, for example, pg_authid's may be out of use."""
    found: list[Unapplied] = []
    for user, role in {role.user: role for role in config.roles if role.other_password}.items():
        stored = await roles.stored_password(conn, user)
        if stored and not roles.is_stored_as(stored, user, role.new_password or role.password):
            remedy = "set it with psql's \\password on the primary"
            if role.new_password:
                remedy = "reload all members with it; the primary's agent logs whom it waits for"
            text = f"role {user} does not have the configured password yet"
            found.append(
                Unapplied(kind="password_pending", setting="password", text=text, remedy=remedy)
            )
    return found
