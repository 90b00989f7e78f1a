"""Creates roles and databases, and grants what pg_rewind needs."""

from typing import LiteralString

from psycopg import sql

from pgregent.adapters.postgres.sql import Connection, Credentials, fetch


async def ensure_role(
    conn: Connection, credentials: Credentials, *, replication: bool = False, timeout: float = 5.0
) -> None:
    """Create the role, or update its password (if given) and add missing attributes.

    Other attributes stay: an adopted cluster may need them. The server sees only a SCRAM verifier.
    Waits for synchronous standbys like any commit. Raises Refused, Unavailable.
    """
    verifier = conn.pgconn.encrypt_password(
        credentials.password.encode(), credentials.user.encode(), b"scram-sha-256"
    ).decode()
    query = "SELECT 1 AS found FROM pg_roles WHERE rolname = %s"
    found = await fetch(conn, query, (credentials.user,), timeout=timeout)
    statement = sql.SQL("{verb} ROLE {name} LOGIN {repl} {password}").format(
        verb=sql.SQL("ALTER" if found else "CREATE"),
        name=sql.Identifier(credentials.user),
        repl=sql.SQL("REPLICATION" if replication else ""),
        password=sql.SQL("PASSWORD {}").format(verifier) if credentials.password else sql.SQL(""),
    )
    # Not even the verifier may get into the server's log.
    await fetch(conn, _DISABLE_LOGGING, timeout=timeout)
    try:
        await fetch(conn, statement, timeout=timeout)
    finally:
        if not conn.broken:
            await fetch(conn, _RESET_LOGGING, timeout=timeout)


_DISABLE_LOGGING: LiteralString = """
SELECT set_config('log_statement', 'none', false),
       set_config('log_min_duration_statement', '-1', false),
       set_config('log_min_error_statement', 'panic', false)
"""
_RESET_LOGGING: LiteralString = (
    "RESET log_statement; RESET log_min_duration_statement; RESET log_min_error_statement"
)


async def grant_rewind(conn: Connection, user: str, *, timeout: float = 5.0) -> None:
    """Allow the role to run pg_rewind through this database. If the superuser has no password,
    other agents connect as this role, so also allow checkpoints and WAL monitoring. Waits for
    synchronous standbys like any commit. Raises Refused, Unavailable."""
    grantee, grant = sql.Identifier(user), sql.SQL("GRANT EXECUTE ON FUNCTION pg_catalog.{} TO {}")
    for function in REWIND_FUNCTIONS:
        await fetch(conn, grant.format(sql.SQL(function), grantee), timeout=timeout)
    for row in await fetch(conn, _REMOTE_ROLE_GROUPS, timeout=timeout):
        statement = sql.SQL("GRANT {} TO {}").format(sql.Identifier(row["rolname"]), grantee)
        await fetch(conn, statement, timeout=timeout)


_REMOTE_ROLE_GROUPS: LiteralString = """
SELECT rolname::text FROM pg_roles WHERE rolname IN ('pg_monitor', 'pg_checkpoint')
AND (SELECT rolpassword IS NULL FROM pg_authid WHERE rolname = current_user)
"""
REWIND_FUNCTIONS: tuple[LiteralString, ...] = (
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
)


async def ensure_database(
    conn: Connection, name: str, owner: str, *, timeout: float = 60.0
) -> None:
    """Create the database, owned by `owner`, unless it exists. Raises Refused, Unavailable."""
    query = "SELECT 1 AS one FROM pg_database WHERE datname = %s"
    if not await fetch(conn, query, (name,), timeout=timeout):
        create = sql.SQL("CREATE DATABASE {} OWNER {}")
        await fetch(
            conn, create.format(sql.Identifier(name), sql.Identifier(owner)), timeout=timeout
        )
