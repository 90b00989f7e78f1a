"""Renders the configuration files that an agent writes.

pgregent writes `postgresql.conf`. In order, it holds pgregent's defaults, an include of
`postgresql.base.conf` (the original, renamed once) or of a checked copy of `custom_conf`, the
static parameters, and an include of `pgregent.role.conf`, which holds everything that changes while
the server runs.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.utilities import parameter_names
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Bug, Refused
from pgregent.postgres.conf.setting_lines import (
    INCLUDES,
    Line,
    Value,
    format_include,
    format_setting,
    format_settings,
    parse_lines,
)
from pgregent.postgres.formats.conf_format import (
    BASE_CONF,
    HEADER,
    ROLE_CONF,
    Upstream,
    upstream_conninfo,
)

SLOW_RETRY_INTERVAL = "1s"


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
        + format_settings(defaults or {})
        + format_include(include)
        + format_settings(parameters)
        + format_include(ROLE_CONF)
    )


def read_custom_conf(path: Path) -> bytes:
    """Read the operator's file, and make its include paths absolute so that a copy works elsewhere.
    Raises Refused if it cannot be read."""
    with file_errors(f"postgresql.custom_conf: could not read {path}"):
        text = path.read_text(encoding="utf-8", errors="surrogateescape", newline="")

    def absolute(line: Line) -> str:
        if line.name in INCLUDES and line.value:
            return format_include(str(path.parent / line.value), line.name)
        return line.text

    return "".join(map(absolute, parse_lines(text))).encode("utf-8", "surrogateescape")


def role_conf(role: Role) -> str:
    """Render pgregent.role.conf. It sets every role parameter, to override all other files."""
    upstream = "" if role.upstream is None else upstream_conninfo(role.upstream)
    awaited = ",".join(role.synchronized_slots)
    return HEADER + "".join(
        (
            format_setting("primary_conninfo", upstream),
            format_setting("primary_slot_name", role.slot),
            format_setting("restore_command", role.restore_command),
            format_setting("recovery_target_timeline", "latest"),
            format_setting("synchronous_standby_names", role.synchronous_standby_names),
            format_setting("recovery_min_apply_delay", 0) if role.no_apply_delay else "",
            format_setting("wal_retrieve_retry_interval", "5s") if role.from_archive else "",
            format_setting("wal_retrieve_retry_interval", SLOW_RETRY_INTERVAL)
            if role.retries_slowly
            else "",
            format_setting("wal_init_zero", False) if role.sparse_segments else "",
            format_setting("default_transaction_read_only", True) if role.read_only else "",
            format_setting("synchronized_standby_slots", awaited) if awaited else "",
        )
    )


def records_conf(lines: Iterable[str]) -> str:
    """Render pg_hba.conf, pg_ident.conf or pg_hosts.conf with the given records."""
    records = tuple(lines)
    for record in records:
        if "\n" in record or "\r" in record or "\0" in record:
            raise Refused(
                f"pg_hba, pg_ident or pg_hosts entry {record!r} contains a line break or NUL byte"
            )
    return HEADER + "".join(f"{record}\n" for record in records)
