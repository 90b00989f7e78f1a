"""Reads PostgreSQL's parameters from a configuration, and decides which value wins."""

import re
from collections.abc import Mapping
from typing import Annotated, Any, cast

from pydantic import BeforeValidator

from pgregent.common.utilities.commit_levels import is_weak
from pgregent.common.utilities.parameter_names import CLUSTER_WIDE, MANAGED, RECOVERY_CONF
from pgregent.member.config.sections.base import config_error
from pgregent.member.config.types import PARAMETER, parameter_text

_NAME = re.compile(r"[a-z_][a-z0-9_$]*(\.[a-z_][a-z0-9_$]*)?")
_WAL_SEGMENT_MB = 16
_WAL_SEGMENTS_MAX = 1 << 20
_UNSAFE_COPY = re.compile(r"(test|\[)\s+!\s+-[fe]\s+\S+\s*+(\])?\s*+&&\s*(/\S*/)?cp\s")

_MANAGED_VALUES = {"hot_standby": "on", "wal_log_hints": "on", "restart_after_crash": "off"}
_MANAGED_HINTS = {
    "config_file": "it is derived from postgresql.config_dir",
    "data_directory": "it is derived from postgresql.data_dir",
    "listen_addresses": "it is derived from postgresql.listen",
    "port": "it is derived from postgresql.listen",
    "restore_command": "it belongs in postgresql.recovery_conf",
    "synchronous_standby_names": "pgregent sets it according to synchronous_mode",
}
"""Specific explanations for some of the parameters in `MANAGED`."""


def normalise(given: Any) -> Any:
    """Return the parameters with lower-case names, without nulls, those in `MANAGED` and those
    that Patroni drops; wal_keep_segments is converted to wal_keep_size.

    A value that is not a mapping is returned unchanged, for pydantic to reject. Raises a
    `config_error` for an invalid key.
    """
    if not isinstance(given, Mapping):
        return given
    parameters: dict[Any, Any] = {}
    for key, value in cast(Mapping[Any, Any], given).items():
        name = key.lower() if isinstance(key, str) else key
        if value is None or _why_dropped(str(name), value):
            continue
        if name in MANAGED:
            _expect_plain(key, value)
            continue
        if isinstance(name, str) and not _NAME.fullmatch(name):
            raise config_error(
                str(key), "a parameter name: letters, digits, '_' and at most one '.'"
            )
        if name in parameters:
            raise config_error(str(key), "each parameter only once (names are case-insensitive)")
        parameters[name] = value
    segments = parameters.pop("wal_keep_segments", None)
    if segments is not None:
        size = _segments_as_size(segments)
        parameters.setdefault("wal_keep_size", size)
    return parameters


def _why_dropped(name: str, value: object) -> str | None:
    """Return the warning for a key that cannot be a parameter. Patroni drops it, too."""
    if isinstance(value, Mapping):
        return (
            "ignored: found a section, expected a value; write each parameter as `prefix.name: …`"
        )
    if "." not in name and not _NAME.fullmatch(name):
        return "ignored: not a parameter name; correct or remove it"
    return None


Parameters = Annotated[Mapping[str, Annotated[str, PARAMETER]], BeforeValidator(normalise)]


def _recovery(given: Any) -> Any:
    if not isinstance(given, Mapping):
        return given
    items = cast(Mapping[Any, Any], given).items()
    return {name: value for name, value in items if name in RECOVERY_CONF and value is not None}


RecoveryConf = Annotated[Mapping[str, Annotated[str, PARAMETER]], BeforeValidator(_recovery)]


def _expect_plain(key: str, value: object) -> None:
    try:
        parameter_text(value)
    except ValueError as error:
        raise config_error(key, str(error)) from None


def _segments_as_size(segments: object) -> str:
    text = str(segments)
    if isinstance(segments, bool) or not re.fullmatch(r"\d{1,9}", text):
        raise config_error("wal_keep_segments", "an integer number of segments")
    count = int(text)
    if count > _WAL_SEGMENTS_MAX:
        raise config_error("wal_keep_segments", f"at most {_WAL_SEGMENTS_MAX} segments")
    return f"{count * _WAL_SEGMENT_MB}MB"


def merge(dynamic: Mapping[str, str], local: Mapping[str, str]) -> dict[str, str]:
    """Return a member's parameters: `local` overrides `dynamic`, except for CLUSTER_WIDE."""
    return {**dynamic, **{n: v for n, v in local.items() if n not in CLUSTER_WIDE}}


def is_weak_commit(value: object) -> bool:
    """True if this value of synchronous_commit could lose an acknowledged commit."""
    return isinstance(value, str | int) and is_weak(parameter_text(value))


def parameter_warnings(given: Mapping[Any, Any], *, local: bool) -> list[tuple[str, str]]:
    """Return (name as given, warning) for each ignored, converted or discouraged parameter.

    `local` is True if `given` is from a member's own file. `normalise` has accepted `given`.
    """
    names = {str(name).lower() for name, value in given.items() if value is not None}
    found: list[tuple[str, str]] = []
    for key, value in given.items():
        name = str(key).lower()
        if value is None:
            continue
        text = _why_dropped(name, value) or _warning(name, parameter_text(value), names, local)
        if text is not None:
            found.append((str(key), text))
    return found


def _warning(name: str, value: str, names: set[str], local: bool) -> str | None:
    if name in MANAGED:
        wanted = _MANAGED_VALUES.get(name)
        why = _MANAGED_HINTS.get(
            name, "pgregent sets it itself" + (f" to {wanted}" if wanted else "")
        )
        return None if value.lower() == wanted else f"ignored: {why}; remove it"
    if local and name in CLUSTER_WIDE:
        return (
            "ignored: this parameter must be the same on all members; set it with `pgregent "
            "edit-config`, or in bootstrap.dcs for a new cluster"
        )
    match name:
        case "wal_keep_segments" if "wal_keep_size" in names:
            return "ignored: wal_keep_size is also set and takes precedence; remove it"
        case "wal_keep_segments":
            size = _segments_as_size(value)
            return f"removed in PostgreSQL 13: using wal_keep_size: {size}; write that instead"
        case "unix_socket_directories" if any(
            not d.strip().startswith(("/", "@", "..")) for d in value.split(",") if d.strip()
        ):
            return (
                "a socket in the data directory breaks pg_rewind: using <data_dir>.pgregent/socket "
                "instead"
            )
        case "password_encryption" if value.lower() == "md5":
            return "passwords are stored as md5 hashes, which are weak; write scram-sha-256"
        case "archive_command" if _UNSAFE_COPY.search(value):
            return (
                "`test ! -f … && cp` has two faults: after a failover, a history file that is "
                "already archived stops archiving permanently, and an interrupted cp leaves a "
                "truncated segment that blocks archiving and recovery; use `pgregent wal-archive "
                "push --archive DIR %p` instead"
            )
        case _:
            return None
