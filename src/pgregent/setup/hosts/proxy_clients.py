"""Finds out who uses the proxies now, and how far the other members have closed theirs."""

import subprocess
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.member.config.schema import AgentConfig
from pgregent.postgres.conf import hba
from pgregent.setup.hosts import other_hosts
from pgregent.setup.hosts.services import HOST_PEM, POSTGRESQL_PORT

_SESSIONS = """
SELECT DISTINCT usename::text, datname::text, host(client_addr) FROM pg_stat_activity
WHERE backend_type IN ('client backend', 'walsender') AND client_addr IS NOT NULL
AND NOT starts_with(application_name, 'pgregent')
AND NOT (datname IS NULL AND split_part(application_name, '@', 1) = ANY(%s)) ORDER BY 1, 2, 3
"""
"""The parameter has the members' names, with which their standbys' application_name begins."""
_RULES = """
SELECT address, database, user_name, coalesce(options, '{}') FROM pg_hba_file_rules
WHERE address IS NOT NULL AND auth_method <> 'reject'
"""
_OPTIONS = "-c search_path=pg_catalog -c role=none -c statement_timeout=5s"


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """`database` is None for physical replication."""

    role: str
    database: str | None
    address: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    """What a member's PostgreSQL has answered. `certified` has the addresses from which it demands
    a certificate with the agents' roles. `has_unexpanded_rule` means that its pg_hba.conf has
    `samecluster` as a host name, as an agent of release 0.7 writes it."""

    sessions: tuple[Session, ...] = ()
    certified: frozenset[str] = frozenset()
    ca_file: str = ""
    has_unexpanded_rule: bool = False


def ask_members(config: AgentConfig, folder: Path) -> dict[str, Server]:
    """Return the answers of the members that admit this host."""
    addresses = {name: at.host for name, at in config.pgregent.peers.items()}
    answers = other_hosts.ask([*addresses], lambda name: _ask(config, addresses[name], folder))
    return {name: answer for name, answer in answers.items() if answer is not None}


def _ask(config: AgentConfig, address: str, folder: Path) -> Server | None:
    roles = config.postgresql.authentication
    password = roles.superuser.password
    login: dict[str, Any] = {
        "host": address,
        "port": POSTGRESQL_PORT,
        "dbname": "postgres",
        "user": roles.superuser.username,
        "password": password and password.get_secret_value(),
        "sslmode": roles.superuser.sslmode,
        "sslrootcert": roles.superuser.sslrootcert,
        "application_name": "pgregent install",
        "connect_timeout": 5,
        "options": _OPTIONS,
    }
    # A member may demand the certificate, or else reject it because it trusts another CA.
    pem = str(folder / HOST_PEM)
    with_certificate: dict[str, Any] = {**login, "sslcert": pem, "sslkey": pem}
    for options in (login, with_certificate):
        with suppress(psycopg.Error), psycopg.connect(**options, autocommit=True) as conn:
            return _read(conn, roles.replication.username, [*config.pgregent.peers])
    return None


def _read(conn: psycopg.Connection, replicator: str, members: list[str]) -> Server:
    rows = conn.execute(_SESSIONS, [members])
    sessions = (Session(role=r, database=d, address=a) for r, d, a in rows)
    rules = conn.execute(_RULES).fetchall()
    certified = (
        address
        for address, databases, roles, options in rules
        if (databases, roles) == (["replication"], [replicator])
        and any(option.startswith("clientcert") for option in options)
    )
    ((ca_file,),) = conn.execute("SHOW ssl_ca_file")
    return Server(
        sessions=tuple(sessions),
        certified=frozenset(certified),
        ca_file=ca_file,
        has_unexpanded_rule=any(address == hba.SAME_CLUSTER for address, *_ in rules),
    )


def at_other_addresses(staying: Mapping[int, Collection[str]]) -> Iterator[str]:
    """Name this host's clients that use one of these ports at an address that does not stay."""
    found: set[tuple[str, str, int]] = set()
    for line in _connections().splitlines():
        (own, port), (client, _) = map(_address, line.split()[2:4])
        if port in staying and own not in staying[port]:
            found.add((client, own, port))
    for client, own, port in sorted(found):
        yield f"{client}, which connects to port {port} at {own}"


def _connections() -> str:
    command = ("ss", "--no-header", "--numeric", "--tcp", "state", "established")
    with file_errors("could not run ss, of the package iproute2"):
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    return host.strip("[]").removeprefix("::ffff:"), int(port)
