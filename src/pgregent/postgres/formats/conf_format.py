"""Renders PostgreSQL's configuration files.

pgregent writes `postgresql.conf`. In order, it holds pgregent's defaults, an include of
`postgresql.base.conf` (the original, renamed once) or of a checked copy of `custom_conf`, the
static parameters, and an include of `pgregent.role.conf`, which holds everything that changes while
the server runs.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities import parameter_names
from pgregent.common.utilities.atomic_files import (
    Owner,
    file_errors,
    file_mode,
    fsync_dir,
    remove_file,
    write_file,
)
from pgregent.core.errors import Bug, Refused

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
SLOW_RETRY_INTERVAL = "1s"

_PARAMETER = re.compile(r"[A-Za-z_][A-Za-z0-9_$]*(\.[A-Za-z_][A-Za-z0-9_$]*)?")
_INCLUDE = re.compile(
    r"(\s*include(?:_if_exists|_dir)?(?:\s*=\s*|\s+))('(?:[^']|'')*'|[^\s'#]+)", re.IGNORECASE
)

Value = str | int | float | bool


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


@dataclass(frozen=True, slots=True, kw_only=True)
class Role:
    """The contents of pgregent.role.conf. A primary or a sealed standby has no `upstream`."""

    upstream: Upstream | None = None
    slot: str = ""
    restore_command: str = ""
    synchronous_standby_names: str = ""
    from_archive: bool = False
    """The standby waits for complete WAL files; PostgreSQL logs every attempt to fetch one."""
    no_apply_delay: bool = False
    """Replay without `recovery_min_apply_delay`, because the server is about to be promoted."""
    read_only: bool = False
    """Keep clients from writing while logical slots are not ready for that."""
    synchronized_slots: tuple[str, ...] = ()
    """The standbys' slots for which logical consumers wait."""
    retries_slowly: bool = False
    """Start a walreceiver only every SLOW_RETRY_INTERVAL."""
    sparse_segments: bool = False
    """Do not fill new WAL segments with zeros."""


def conf_value(value: Value) -> str:
    """Render a parameter's value for postgresql.conf; strings are quoted and escaped."""
    match value:
        case bool():
            return "on" if value else "off"
        case int() | float():
            return repr(value)
        case str():
            if "\0" in value:
                raise Refused(f"a parameter's value contains a NUL byte: {value!r}; remove it")
            escaped = value.replace("\\", "\\\\").replace("'", "''")
            return "'" + escaped.replace("\n", "\\n").replace("\r", "\\r") + "'"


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


def postgresql_conf(
    parameters: Mapping[str, Value],
    *,
    defaults: Mapping[str, Value] | None = None,
    include: str = BASE_CONF,
) -> str:
    """Render postgresql.conf: `defaults`, the file `include`, then the static `parameters`."""
    changing = parameter_names.ROLE & {name.lower() for name in parameters}
    if changing:
        raise Bug(f"{sorted(changing)} belong to {ROLE_CONF}")
    return (
        HEADER
        + settings(defaults or {})
        + f"include {conf_value(include)}\n"
        + settings(parameters)
        + f"include {conf_value(ROLE_CONF)}\n"
    )


def settings(parameters: Mapping[str, Value]) -> str:
    """Render parameters as lines of a configuration file."""
    return "".join(_setting(name, parameters[name]) for name in sorted(parameters))


def read_custom_conf(path: Path) -> bytes:
    """Read the operator's file, and make its include paths absolute so that a copy works elsewhere.
    Raises Refused if it cannot be read."""
    with file_errors(f"postgresql.custom_conf: could not read {path}"):
        text = path.read_text(encoding="utf-8", errors="surrogateescape")

    def absolute(line: re.Match[str]) -> str:
        named = line[2].removeprefix("'").removesuffix("'").replace("''", "'")
        return line[1] + conf_value(str(path.parent / named))

    lines = [
        _INCLUDE.sub(absolute, line, count=1) if _INCLUDE.match(line) else line
        for line in text.splitlines(keepends=True)
    ]
    return "".join(lines).encode("utf-8", "surrogateescape")


def role_conf(role: Role) -> str:
    """Render pgregent.role.conf. It sets every role parameter, to override all other files."""
    upstream = "" if role.upstream is None else upstream_conninfo(role.upstream)
    awaited = ",".join(role.synchronized_slots)
    return HEADER + "".join(
        (
            _setting("primary_conninfo", upstream),
            _setting("primary_slot_name", role.slot),
            _setting("restore_command", role.restore_command),
            _setting("recovery_target_timeline", "latest"),
            _setting("synchronous_standby_names", role.synchronous_standby_names),
            _setting("recovery_min_apply_delay", 0) if role.no_apply_delay else "",
            _setting("wal_retrieve_retry_interval", "5s") if role.from_archive else "",
            _setting("wal_retrieve_retry_interval", SLOW_RETRY_INTERVAL)
            if role.retries_slowly
            else "",
            _setting("wal_init_zero", False) if role.sparse_segments else "",
            _setting("default_transaction_read_only", True) if role.read_only else "",
            _setting("synchronized_standby_slots", awaited) if awaited else "",
        )
    )


def _setting(name: str, value: Value) -> str:
    if not _PARAMETER.fullmatch(name):
        raise Refused(f"{name!r} is not a parameter name; expected letters, digits and '_'")
    return f"{name} = {conf_value(value)}\n"


def records_conf(lines: Iterable[str]) -> str:
    """Render pg_hba.conf, pg_ident.conf or pg_hosts.conf with the given records."""
    records = tuple(lines)
    for record in records:
        if "\n" in record or "\r" in record or "\0" in record:
            raise Refused(
                f"pg_hba, pg_ident or pg_hosts entry {record!r} contains a line break or NUL byte"
            )
    return HEADER + "".join(f"{record}\n" for record in records)


def has_records(text: str) -> bool:
    """Whether such a file has more than comments."""
    return any(line.partition("#")[0].strip() for line in text.splitlines())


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
