"""Creates an application's role and database once, and the Secret with which it logs in.

The Secret is written last. If it is missing, a role that the chart has created gets a new password:
the Job was interrupted, or the cluster was restored in a new namespace. Other roles never change.
"""

import base64
import hashlib
import hmac
import secrets
from dataclasses import dataclass
from urllib.parse import quote

lazy from psycopg.sql import as_string

from pgregent.common.utilities.superuser_sessions import SET_STATEMENTS
from pgregent.core.errors import Refused
from pgregent.member.config.connection_strings import DRIVERS, Destination, connection_string
from pgregent.setup.kubernetes.chart_values import ChartValues
from pgregent.setup.kubernetes.release import Members, Release
from pgregent.setup.kubernetes.secret_store import AGENTS_CA, SecretStore

_COMMENT = "Created by the Helm chart of pgregent"
_ITERATIONS = 4096
_FACTS = """
SELECT (SELECT shobj_description(oid, 'pg_authid') IS NOT DISTINCT FROM :'comment'
        FROM pg_roles WHERE rolname = :'name'),
       (SELECT pg_get_userbyid(datdba) = :'name' FROM pg_database WHERE datname = :'name');
"""
_CREATE_ROLE = """
BEGIN;
CREATE ROLE :"name" LOGIN PASSWORD :'verifier';
COMMENT ON ROLE :"name" IS :'comment';
COMMIT;
"""
_CHANGE_PASSWORD = """ALTER ROLE :"name" PASSWORD :'verifier';"""
_CREATE_DATABASE = """CREATE DATABASE :"name" OWNER :"name";"""
_DO_NOT_LOG = """
SET log_statement = none; SET log_min_duration_statement = -1; SET log_min_error_statement = panic;
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Existing:
    """Whether the role and the database are the chart's; None for one that does not exist."""

    is_own_role: bool | None
    is_own_database: bool | None


def statements(values: ChartValues, found: Existing, *, has_secret: bool) -> list[str]:
    """Return what must be run, with psql's variable `verifier`. Raises Refused."""
    if not has_secret and False in (found.is_own_role, found.is_own_database):
        raise Refused(
            f"application: the chart has not created the role or the database "
            f"{values.application}, and leaves it alone; choose another name, or remove this value"
        )
    needed = [_CREATE_ROLE] if found.is_own_role is None else []
    if found.is_own_role and not has_secret:
        needed.append(_CHANGE_PASSWORD)
    return needed if found.is_own_database is not None else [*needed, _CREATE_DATABASE]


def create(release: Release, store: SecretStore, values: ChartValues, members: Members) -> None:
    """Create the application's role, database and Secret. Raises Refused, Unavailable."""
    primary = members.leader_status().name
    name = values.application

    def run(script: str) -> str:
        variables = (f"--set=name={name}", f"--set=comment={_COMMENT}", "--set=ON_ERROR_STOP=1")
        argv = ("psql", "-XAtq", *variables, "postgres", "postgres")
        typed = f"{SET_STATEMENTS}\n{script}\n\\quit\n"
        return release.api.output(primary, argv, typed=typed).decode()

    answers = {"t": True, "f": False, "": None}
    role, database = run(_FACTS).splitlines()[-1].split("|")
    found = Existing(is_own_role=answers[role], is_own_database=answers[database])
    stored = release.api.secret(values.application_secret) or {}
    password = stored.get("password", b"").decode() or secrets.token_hex(16)
    if needed := statements(values, found, has_secret=bool(stored.get("password"))):
        verifier = as_string(t"\\set verifier {_verifier(password):l}")  # Not in psql's argv.
        run("\n".join([_DO_NOT_LOG, verifier, *needed]))
        release.steps.show(f"set up the role and the database {name}")
    data = {key: text.encode() for key, text in _login(values.host, name, password).items()}
    data[AGENTS_CA] = store.active["ca.crt"]
    # A copy of the user's own root would miss its renewal.
    roots = {} if values.ca or values.server_certificate else {"ca.crt": store.members_ca["ca.crt"]}
    store.write(values.application_secret, data | roots)


def _login(host: str, name: str, password: str) -> dict[str, str]:
    """Return the Secret's texts. Each driver's string has the timeouts that detect a gate on a lost
    node. `uri` has none, because it is for any driver, and some reject the options of others."""
    to = Destination(
        addresses=((host, 5432),), dbname=name, user=name, password=password, sslmode="verify-full"
    )
    uri = f"postgresql://{name}:{quote(password, safe='')}@{host}:5432/{name}"
    return {
        "host": host,
        "port": "5432",
        "dbname": name,
        "user": name,
        "password": password,
        "uri": f"{uri}?sslmode=verify-full",
        **{driver: connection_string(driver, to, timeouts=True) for driver in DRIVERS},
    }


def _verifier(password: str) -> str:
    """Return what PostgreSQL stores for SCRAM (RFC 5803), so that it never sees the password."""
    salt = secrets.token_bytes(16)
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, _ITERATIONS)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    server_key = hmac.digest(salted, b"Server Key", "sha256")
    parts = [base64.b64encode(part).decode() for part in (salt, stored_key, server_key)]
    return "SCRAM-SHA-256${}:{}${}:{}".format(_ITERATIONS, *parts)
