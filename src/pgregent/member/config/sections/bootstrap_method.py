"""Patroni's `bootstrap.method`: a custom command that creates the cluster from a backup."""

from collections.abc import Mapping
from datetime import date, datetime
from typing import Any, cast

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.parameter_names import RECOVERY_TARGETS
from pgregent.member.config.sections.replica_methods import command_arguments
from pgregent.member.config.types import parameter_text
from pgregent.member.config.yaml_document import HARMLESS, NO_EFFECT, Document, Keys, display_value

_KEY: Keys = ("bootstrap", "method")
_OWN = ("no_params", "keep_existing_recovery_conf", "recovery_conf", "scope", "datadir")
"""Keys of the method's section that are not passed to its command."""
_SUPPORTED = RECOVERY_TARGETS | {
    "restore_command",
    "recovery_end_command",
    "recovery_target_timeline",
}
_IGNORED = frozenset(
    {"archive_cleanup_command", "pause_at_recovery_target", "primary_conninfo", "primary_slot_name"}
    | {"promote_trigger_file", "recovery_min_apply_delay", "recovery_target_action"}
    | {"standby_mode", "trigger_file"}
)
"""Recovery parameters that are ignored: the server is always promoted when recovery ends."""


def inline_section(document: Document) -> None:
    """Replace the method's name with the content of its section, such as `bootstrap.pgbackrest`. If
    the section has no command, initdb creates the cluster, as in Patroni."""
    if (name := document.at(_KEY)) is None:
        return
    section: Keys = ("bootstrap", str(name))
    if name == "initdb" or document.at((*section, "command")) is None:
        code = HARMLESS if name == "initdb" else ""
        document.ignore(_KEY, "without a `command`, initdb creates the cluster", code)
    else:
        document.put(_KEY, _restoration(document, section), like=_KEY)
        document.pop(section)


def _restoration(document: Document, section: Keys) -> BackupBootstrap:
    options: dict[object, object] = {**document.at(section)}
    with_params = not options.get("no_params")
    try:
        words = command_arguments(options.pop("command"), options, left_out=_OWN)
    except ValueError as error:
        words = ()
        _add_error(document, (*section, "command"), f"a command, as in `/a/script` ({error})")
    method = ReplicaMethod(name=str(section[-1]), command=words, gets_parameters=with_params)
    recovery = _recovery(document, (*section, "recovery_conf"))
    return BackupBootstrap(method, recovery, bool(options.get("keep_existing_recovery_conf")))


def _recovery(document: Document, section: Keys) -> Mapping[str, str]:
    given = document.at(section)
    if not isinstance(given, dict | None):
        _add_error(document, section, "a mapping, as in `{restore_command: …}`")
        return {}
    found: dict[str, str] = {}
    for name, value in cast(dict[Any, Any], given or {}).items():
        key = (*section, name)
        if name in _IGNORED:
            if (name, value) != ("recovery_target_action", "promote"):
                document.warn(key, f"{NO_EFFECT}: recovery always ends with a promotion")
        elif name not in _SUPPORTED:
            # A misspelt target would recover the backup to its end.
            _add_error(document, key, f"one of the keys {', '.join(sorted(_SUPPORTED))}")
        elif value is not None:
            try:
                found[name] = _text(value)
            except ValueError as error:
                _add_error(document, key, str(error))
    return found


def _text(value: object) -> str:
    """Return the value as text for PostgreSQL. YAML parses an unquoted timestamp itself."""
    if isinstance(value, datetime):
        return value.isoformat(" ")
    return value.isoformat() if isinstance(value, date) else parameter_text(value)


def _add_error(document: Document, key: Keys, expected: str) -> None:
    text = f"found {display_value(key, document.at(key))}, expected {expected}"
    document.error(key, text, "invalid_value")
