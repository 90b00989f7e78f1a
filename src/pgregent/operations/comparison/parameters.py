"""Reads the values that a server gives a session whose client, role and database set nothing.

ALTER ROLE and ALTER DATABASE are replicated, so they are the same on all members. But they hide the
server's value from the session that reads it, as the agent's own options do. The files then tell.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pgregent.common.utilities.parameter_names import ARCHIVER, belongs_to_host
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import ROLE_CONF
from pgregent.postgres.formats.parameter_values import canonical

_TIMEOUT_S = 2.0
_ROLE_FILE = f"%/{ROLE_CONF}"
_OF_TRANSACTION = ("transaction_isolation", "transaction_read_only", "transaction_deferrable")
# Unlike `setting`, reset_val does not depend on the session's socket. The default of
# client_encoding is the database's. pg_settings lacks the parameters that no library has defined.
_PARAMETERS = t"""
WITH files AS (
    SELECT DISTINCT ON (1) lower(name) AS name, setting, sourcefile FROM pg_file_settings
    WHERE name IS NOT NULL AND NOT sourcefile LIKE {_ROLE_FILE} ORDER BY 1, seqno DESC
), running AS (
    SELECT lower(name) AS name, vartype, unit, context, reset_val,
           CASE WHEN name = 'client_encoding' THEN '' ELSE boot_val END AS boot_val,
           source IN ('global', 'database', 'user', 'database user', 'client', 'session')
               OR sourcefile LIKE {_ROLE_FILE} AS is_hidden
    FROM pg_settings
)
SELECT json_agg(json_build_object(
    'name', name, 'kind', coalesce(vartype, 'string'), 'unit', coalesce(unit, ''),
    'value', coalesce(CASE WHEN is_hidden OR vartype IS NULL THEN coalesce(setting, boot_val)
                           ELSE reset_val END, ''),
    'in_file', setting, 'file', coalesce(sourcefile, ''))) AS parameters
FROM running FULL JOIN files USING (name)
WHERE context <> 'internal' OR (context IS NULL AND strpos(name, '.') > 0)
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Parameter:
    value: str
    """The one spelling that equal values share."""
    spelling: str
    """The value as the operator wrote it."""
    file: str
    """The file that sets the parameter; empty if none does."""


async def read_parameters(conn: sql.Connection) -> dict[str, Parameter]:
    """Return the parameters that are compared, by their lower-case names. `conn` is a superuser's
    session. Raises Refused, Unavailable."""
    (row,) = await sql.fetch(conn, _PARAMETERS, timeout=_TIMEOUT_S)
    return {one["name"]: _parameter(one) for one in row["parameters"] if _is_compared(one["name"])}


def _is_compared(name: str) -> bool:
    """`doctor` compares the archive's commands by itself, since they may name a member's paths."""
    return not belongs_to_host(name) and name not in (*_OF_TRANSACTION, *ARCHIVER)


def _parameter(row: Mapping[str, Any]) -> Parameter:
    def spelled_alike(text: str) -> str:
        return canonical(row["name"], text, kind=row["kind"], unit=row["unit"])

    value = spelled_alike(row["value"])
    is_loaded = row["file"] and spelled_alike(row["in_file"]) == value
    return Parameter(value=value, spelling=row["in_file"] if is_loaded else value, file=row["file"])
