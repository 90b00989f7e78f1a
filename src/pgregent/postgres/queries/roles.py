"""Creates roles and databases, sets passwords, and grants what pg_rewind needs."""

import base64
import hashlib
import hmac
import re
import secrets
import unicodedata
from typing import LiteralString

from psycopg import sql

from pgregent.postgres.connections.sql import Connection, Credentials, fetch, value

_TIMEOUT = 5.0
_ITERATIONS = 4096


async def ensure_role(
    conn: Connection, credentials: Credentials, *, replication: bool = False
) -> None:
    """Create the role, or update its password (if given) and add missing attributes.

    Other attributes stay: an adopted cluster may need them. The server sees only a SCRAM verifier.
    Waits for synchronous standbys like any commit. Raises Refused, Unavailable.
    """
    verifier = _new_verifier(conn, credentials.user, credentials.password)
    query = "SELECT 1 FROM pg_roles WHERE rolname = %s"
    found = await value(conn, query, credentials.user, timeout=_TIMEOUT)
    statement = sql.SQL("{verb} ROLE {name} LOGIN {repl} {password}").format(
        verb=sql.SQL("ALTER" if found else "CREATE"),
        name=sql.Identifier(credentials.user),
        repl=sql.SQL("REPLICATION" if replication else ""),
        password=sql.SQL("PASSWORD {}").format(verifier) if credentials.password else sql.SQL(""),
    )
    await _run_unlogged(conn, statement)


async def ensure_superuser(conn: Connection, credentials: Credentials) -> None:
    """Create the role as a superuser, or make it one with this password. Leave a role alone that
    is right already. The commit waits for no standby. Raises Refused, Unavailable."""
    user = credentials.user
    query = "SELECT rolsuper AND rolcanlogin FROM pg_roles WHERE rolname = %s"
    is_superuser = await value(conn, query, user, timeout=_TIMEOUT)
    password = credentials.password
    if is_superuser and (
        not password or is_stored_as(await stored_password(conn, user), user, password)
    ):
        return
    await fetch(conn, "SET synchronous_commit = local", timeout=_TIMEOUT)
    await ensure_role(conn, credentials)
    await fetch(
        conn, sql.SQL("ALTER ROLE {} SUPERUSER").format(sql.Identifier(user)), timeout=_TIMEOUT
    )


async def create_missing_superuser(conn: Connection, user: str) -> None:
    """Create a superuser without a password, unless it exists. Raises Refused, Unavailable."""
    if not await value(conn, "SELECT 1 FROM pg_roles WHERE rolname = %s", user, timeout=_TIMEOUT):
        create = sql.SQL("CREATE ROLE {} LOGIN SUPERUSER").format(sql.Identifier(user))
        await fetch(conn, create, timeout=_TIMEOUT)


async def set_password(conn: Connection, user: str, password: str) -> None:
    """Like `ensure_role`, but change nothing else."""
    statement = sql.SQL("ALTER ROLE {} PASSWORD {}")
    verifier = _new_verifier(conn, user, password)
    await _run_unlogged(conn, statement.format(sql.Identifier(user), verifier))


async def stored_password(conn: Connection, user: str) -> str:
    """Return the role's rolpassword; empty if it has none. Raises Refused, Unavailable."""
    query = "SELECT rolpassword FROM pg_authid WHERE rolname = %s AND rolpassword IS NOT NULL"
    return await value(conn, query, user, timeout=2.0) or ""


def is_stored_as(stored: str, user: str, password: str) -> bool:
    """True if `stored` is a SCRAM verifier (RFC 5803) or an MD5 hash of the password."""
    if not (scram := re.fullmatch(r"SCRAM-SHA-256\$(\d+):(.+)\$.+:(.+)", stored)):
        hashed = hashlib.md5((password + user).encode(), usedforsecurity=False)
        return stored == f"md5{hashed.hexdigest()}"
    salt = base64.b64decode(scram[2])
    server_key = base64.b64decode(scram[3])
    # PostgreSQL normalizes a password, unless SASLprep prohibits one of its characters.
    for text in {password, unicodedata.normalize("NFKC", password)}:
        salted = hashlib.pbkdf2_hmac("sha256", text.encode(), salt, int(scram[1]))
        if hmac.digest(salted, b"Server Key", "sha256") == server_key:
            return True
    return False


def offline_verifier(password: str) -> str:
    """Return a SCRAM verifier without asking a server, for a statement that somebody else runs."""
    salt = secrets.token_bytes(16)
    text = unicodedata.normalize("NFKC", password).encode()
    salted = hashlib.pbkdf2_hmac("sha256", text, salt, _ITERATIONS)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = (salt, stored_key, hmac.digest(salted, b"Server Key", "sha256"))
    encoded = (base64.b64encode(part).decode() for part in parts)
    return "SCRAM-SHA-256${}:{}${}:{}".format(_ITERATIONS, *encoded)


def _new_verifier(conn: Connection, user: str, password: str) -> str:
    return conn.pgconn.encrypt_password(password.encode(), user.encode(), b"scram-sha-256").decode()


async def _run_unlogged(conn: Connection, statement: sql.Composed) -> None:
    """Run a statement without logging it, since not even a verifier may get into the log."""
    await fetch(conn, _DISABLE_LOGGING, timeout=_TIMEOUT)
    try:
        await fetch(conn, statement, timeout=_TIMEOUT)
    finally:
        if not conn.broken:
            await fetch(conn, _RESET_LOGGING, timeout=_TIMEOUT)


_DISABLE_LOGGING: LiteralString = """
SELECT set_config('log_statement', 'none', false),
       set_config('log_min_duration_statement', '-1', false),
       set_config('log_min_error_statement', 'panic', false)
"""
_RESET_LOGGING: LiteralString = (
    "RESET log_statement; RESET log_min_duration_statement; RESET log_min_error_statement"
)


async def grant_rewind(conn: Connection, user: str) -> None:
    """Allow the role to run pg_rewind through this database. If the superuser has no password,
    other agents connect as this role, so also allow checkpoints and WAL monitoring. Waits for
    synchronous standbys like any commit. Raises Refused, Unavailable."""
    grantee = sql.Identifier(user)
    grant = sql.SQL("GRANT EXECUTE ON FUNCTION pg_catalog.{} TO {}")
    for function in REWIND_FUNCTIONS:
        await fetch(conn, grant.format(sql.SQL(function), grantee), timeout=_TIMEOUT)
    for row in await fetch(conn, _REMOTE_ROLE_GROUPS, timeout=_TIMEOUT):
        statement = sql.SQL("GRANT {} TO {}").format(sql.Identifier(row["rolname"]), grantee)
        await fetch(conn, statement, timeout=_TIMEOUT)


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


async def ensure_database(conn: Connection, name: str, owner: str) -> None:
    """Create the database, owned by `owner`, unless it exists. Raises Refused, Unavailable."""
    if not await value(conn, "SELECT 1 FROM pg_database WHERE datname = %s", name, timeout=60.0):
        create = sql.SQL("CREATE DATABASE {} OWNER {}")
        await fetch(conn, create.format(sql.Identifier(name), sql.Identifier(owner)), timeout=60.0)
