"""Names PostgreSQL's configuration files, and renders connection strings and password files."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities.atomic_files import (
    Owner,
    file_errors,
    file_mode,
    fsync_dir,
    remove_file,
    write_file,
)
from pgregent.core.errors import Refused

POSTGRESQL_CONF = "postgresql.conf"
BASE_CONF = "postgresql.base.conf"
CUSTOM_CONF = "postgresql.custom.conf"
ROLE_CONF = "pgregent.role.conf"
AUTO_CONF = "postgresql.auto.conf"
HBA_CONF = "pg_hba.conf"
IDENT_CONF = "pg_ident.conf"
HOSTS_CONF = "pg_hosts.conf"
# Identifies the files that an agent wrote, also in 0.1.0: do not reword it.
HEADER = "# Written by pgregent; edits are overwritten.\n"
REMOVED_HEADER = (
    "# Taken out of postgresql.auto.conf (ALTER SYSTEM) by pgregent, the newest last.\n"
)
NAME_BYTES_MAX = 63


@dataclass(frozen=True, slots=True, kw_only=True)
class Upstream:
    """A server to stream, clone or rewind from. `passfile` is an absolute path, mode 0600;
    `options` are further options of libpq (no secrets)."""

    host: str
    port: int | str
    user: str
    passfile: Path
    application_name: str
    options: Mapping[str, str] = frozendict()


@dataclass(frozen=True, slots=True, kw_only=True)
class PassEntry:
    """One line of a password file; "*" matches anything."""

    host: str
    port: str
    user: str
    password: str


def conninfo(options: Mapping[str, str | int]) -> str:
    """Render a libpq connection string; every value is quoted."""
    return " ".join(f"{key}={_conninfo_value(str(value))}" for key, value in options.items())


def _conninfo_value(value: str) -> str:
    if "\0" in value:
        raise Refused(f"a connection option contains a NUL byte: {value!r}; remove it")
    return "'" + value.replace("\\", "\\\\").replace("'", "\\'") + "'"


def script_conninfo(options: Mapping[str, str | int]) -> str:
    """Render a connection string as Patroni does for scripts, which may take it apart: no quotes,
    and database, user, host and port first."""
    first = {name: options[name] for name in ("dbname", "user", "host", "port")}
    escaped = {k: re.sub(r"(['\\\s])", r"\\\1", str(v)) for k, v in {**first, **options}.items()}
    return " ".join(f"{key}={value}" for key, value in escaped.items() if value)


def upstream_conninfo(upstream: Upstream) -> str:
    """Render primary_conninfo."""
    return conninfo(upstream_options(upstream))


def upstream_options(upstream: Upstream) -> Mapping[str, str | int]:
    """Return libpq's options: no password, and timeouts that detect a dead peer within seconds."""
    return {
        "host": upstream.host,
        "port": upstream.port,
        "user": upstream.user,
        "passfile": str(upstream.passfile),
        "dbname": "postgres",
        "application_name": _check_member_name(upstream.application_name),
        "connect_timeout": 3,
        "keepalives": 1,
        "keepalives_idle": 2,
        "keepalives_interval": 1,
        "keepalives_count": 3,
        "tcp_user_timeout": 5000,
        "sslmode": "prefer",
        **upstream.options,
    }


def _check_member_name(name: str) -> str:
    # PostgreSQL would truncate or mangle the name silently, and it would then match nothing.
    if not name or len(name.encode()) > NAME_BYTES_MAX or not name.isascii() or name == "*":
        raise Refused(
            f"member name {name!r}: expected 1 to {NAME_BYTES_MAX} ASCII characters and not '*', "
            "because it becomes an application_name; rename the member"
        )
    return name


def pass_file(entries: Iterable[PassEntry]) -> str:
    """Render a password file; its entries match any database."""
    fields = ((e.host, e.port, "*", e.user, e.password) for e in entries)
    return "".join(":".join(map(_pass_field, line)) + "\n" for line in fields)


def _pass_field(value: str) -> str:
    if "\n" in value or "\r" in value or "\0" in value:
        raise Refused("a password, user or host contains a line break; choose another one")
    return value.replace("\\", "\\\\").replace(":", "\\:")


def is_written_by_agent(file: Path) -> bool:
    """True if an agent wrote this file. Used as the base file, it would include itself."""
    with file.open("rb") as opened:
        return opened.readline() == HEADER.encode()


def ensure_base_conf(conf_dir: Path, data_dir: Path, owner: Owner | None = None) -> None:
    """Rename the original postgresql.conf to postgresql.base.conf, once. If `conf_dir` has no such
    file, copy the postgresql.base.conf of `data_dir`. Raises Refused."""
    base = conf_dir / BASE_CONF
    original = conf_dir / POSTGRESQL_CONF
    if base.exists():
        return
    if not original.exists() or is_written_by_agent(original):
        before = data_dir / BASE_CONF
        none = b"# There was no postgresql.conf when pgregent took over.\n"
        write_file(base, before.read_bytes() if before.exists() else none, owner)
        return
    with file_errors(f"could not rename {original} to {base.name}"):
        original.rename(base)
        fsync_dir(conf_dir)


def set_standby_signal(data_dir: Path, present: bool, owner: Owner | None = None) -> None:
    """Make the server start as a standby (`present`) or as a primary. Raises Refused."""
    # A recovery.signal left in place would promote the server to a timeline of its own choice.
    remove_file(data_dir / "recovery.signal")
    if present:
        write_file(data_dir / "standby.signal", b"", owner, mode=file_mode(data_dir))
    else:
        remove_file(data_dir / "standby.signal")
