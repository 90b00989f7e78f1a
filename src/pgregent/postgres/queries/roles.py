"""Creates roles and databases, sets passwords, and grants what pg_rewind needs."""

import base64
import hashlib
import hmac
import re
import secrets
import unicodedata
from string.templatelib import Template
from typing import LiteralString

from psycopg.sql import SQL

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
    query = t"SELECT 1 FROM pg_roles WHERE rolname = {credentials.user}"
    found = await value(conn, query, timeout=_TIMEOUT)
    verb = t"ALTER" if found else t"CREATE"
    attribute = t"REPLICATION" if replication else t""
    password = t"PASSWORD {verifier:l}" if credentials.password else t""
    statement = t"{verb:q} ROLE {credentials.user:i} LOGIN {attribute:q} {password:q}"
    await _run_unlogged(conn, statement)


async def ensure_superuser(conn: Connection, credentials: Credentials) -> None:
    """Create the role as a superuser, or make it one with this password. Leave a role alone that
    is right already. The commit waits for no standby. Raises Refused, Unavailable."""
    user = credentials.user
    query = t"SELECT rolsuper AND rolcanlogin FROM pg_roles WHERE rolname = {user}"
    is_superuser = await value(conn, query, timeout=_TIMEOUT)
    password = credentials.password
    if is_superuser and (
        not password or is_stored_as(await stored_password(conn, user), user, password)
    ):
        return
    await fetch(conn, "SET synchronous_commit = local", timeout=_TIMEOUT)
    await ensure_role(conn, credentials)
    await fetch(conn, t"ALTER ROLE {user:i} SUPERUSER", timeout=_TIMEOUT)


async def create_missing_superuser(conn: Connection, user: str) -> None:
    """Create a superuser without a password, unless it exists. Raises Refused, Unavailable."""
    if not await value(conn, t"SELECT 1 FROM pg_roles WHERE rolname = {user}", timeout=_TIMEOUT):
        await fetch(conn, t"CREATE ROLE {user:i} LOGIN SUPERUSER", timeout=_TIMEOUT)


async def set_password(conn: Connection, user: str, password: str) -> None:
    """Like `ensure_role`, but change nothing else."""
    verifier = _new_verifier(conn, user, password)
    await _run_unlogged(conn, t"ALTER ROLE {user:i} PASSWORD {verifier:l}")


async def stored_password(conn: Connection, user: str) -> str:
    """Return the role's rolpassword; empty if it has none. Raises Refused, Unavailable."""
    query = t"SELECT rolpassword FROM pg_authid WHERE rolname = {user} AND rolpassword IS NOT NULL"
    return await value(conn, query, timeout=2.0) or ""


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


async def _run_unlogged(conn: Connection, statement: Template) -> None:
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
    for function in REWIND_FUNCTIONS:
        grant = t"GRANT EXECUTE ON FUNCTION pg_catalog.{SQL(function):q} TO {user:i}"
        await fetch(conn, grant, timeout=_TIMEOUT)
    for row in await fetch(conn, _REMOTE_ROLE_GROUPS, timeout=_TIMEOUT):
        await fetch(conn, t"GRANT {row['rolname']:i} TO {user:i}", timeout=_TIMEOUT)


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
    if not await value(conn, t"SELECT 1 FROM pg_database WHERE datname = {name}", timeout=60.0):
        await fetch(conn, t"CREATE DATABASE {name:i} OWNER {owner:i}", timeout=60.0)
