"""Writes connection strings in the form that each driver reads."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv6Address
from typing import Literal
from urllib.parse import quote, urlencode

from pgregent.core.errors import Refused

Options = Mapping[str, str | int]
TIMEOUTS: Mapping[str, Options] = {
    "libpq": {
        "connect_timeout": 2,
        "tcp_user_timeout": 3000,
        "keepalives_idle": 2,
        "keepalives_interval": 1,
    },
    # Java waits for socketTimeout a second time when it closes a TLS connection.
    "jdbc": {"connectTimeout": 2, "socketTimeout": 4},
    "asyncpg": {},  # It would send them to the server as settings.
    "node-postgres": {"query_timeout": 10000},
}
"""The options with which each driver gives up a host that has lost power. docs/applications.md
has the settings that a string cannot hold."""
DRIVERS = tuple(TIMEOUTS)
TAKE_PASSFILE = ("libpq", "asyncpg")
"""The other drivers take the path of a password file only from $PGPASSFILE."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Destination:
    """Where and how to connect, in libpq's terms. Empty values are left to the driver."""

    addresses: tuple[tuple[str, int], ...]
    dbname: str = ""
    user: str = ""
    password: str = field(default="", repr=False)
    passfile: str = ""
    sslmode: str = ""
    sslrootcert: str = ""
    target_session_attrs: Literal["", "read-write", "prefer-standby"] = ""


def connection_string(driver: str, to: Destination, *, timeouts: bool = False) -> str:
    """Return the driver's string. asyncpg and node-postgres cannot skip a silent host, so they get
    one URL on each line, which the application tries in turn. Raises Refused."""
    options: Options = {
        "user": to.user,
        "password": to.password,
        "passfile": to.passfile if driver in TAKE_PASSFILE else "",
        "sslmode": to.sslmode,
        "sslrootcert": to.sslrootcert,
        **(TIMEOUTS[driver] if timeouts else {}),
    }
    wanted = to.target_session_attrs
    if driver == "libpq":
        options = {
            "host": ",".join(host for host, _ in to.addresses),
            "port": ",".join(str(port) for _, port in to.addresses),
            "dbname": to.dbname,
            **options,
            "target_session_attrs": wanted,
        }
        return " ".join(f"{key}={_quoted(str(value))}" for key, value in options.items() if value)
    hosts = [f"{_url_host(driver, host)}:{port}" for host, port in to.addresses]
    if driver == "jdbc":
        kind = {"": "", "read-write": "primary", "prefer-standby": "preferSecondary"}[wanted]
        return "jdbc:" + _url(",".join(hosts), to.dbname, {**options, "targetServerType": kind})
    if driver == "node-postgres" and wanted:
        raise Refused(
            "--format node-postgres: this driver cannot tell the primary from a standby; connect "
            "it to `pgregent gate` or to HAProxy, or choose one member with --member"
        )
    return "\n".join(
        _url(host, to.dbname, {**options, "target_session_attrs": kind})
        for kind in (("standby", "primary") if wanted == "prefer-standby" else (wanted,))
        for host in hosts
    )


def _url_host(driver: str, host: str) -> str:
    if driver == "jdbc":
        # For verify-full, an IPv6 address must be spelled as Java spells the certificate's.
        with suppress(ValueError):
            host = ":".join(f"{int(part, 16):x}" for part in IPv6Address(host).exploded.split(":"))
    return f"[{host}]" if ":" in host else host


def _url(hosts: str, dbname: str, options: Options) -> str:
    query = urlencode({k: v for k, v in options.items() if v}, safe="/", quote_via=quote)
    return f"postgresql://{hosts}/{quote(dbname, safe='')}?{query}".removesuffix("?")


def _quoted(value: str) -> str:
    if not any(c.isspace() or c in "'\\" for c in value):
        return value
    return "'" + value.replace("\\", "\\\\").replace("'", "\\'") + "'"
