"""Patroni's `bootstrap.method`: a command of the operator's own that restores a backup, from which
the new cluster is created."""

from collections.abc import Mapping
from datetime import date, datetime
from typing import Any, cast

from pgregent.config.sections.base import NO_EFFECT
from pgregent.config.sections.replica_methods import command_words
from pgregent.config.types import parameter_text
from pgregent.config.yaml_document import Document, Keys, shown
from pgregent.ports.postgres import ReplicaMethod, Restoration

_KEY: Keys = ("bootstrap", "method")
_OWN = ("no_params", "keep_existing_recovery_conf", "recovery_conf", "scope", "datadir")
"""The keys of the method's section that are no parameters of its command."""
_COUNTS = frozenset(
    {"restore_command", "recovery_end_command", "recovery_target", "recovery_target_inclusive"}
    | {"recovery_target_lsn", "recovery_target_name", "recovery_target_time"}
    | {"recovery_target_timeline", "recovery_target_xid"}
)
_IN_VAIN = frozenset(
    {"archive_cleanup_command", "pause_at_recovery_target", "primary_conninfo", "primary_slot_name"}
    | {"promote_trigger_file", "recovery_min_apply_delay", "recovery_target_action"}
    | {"standby_mode", "trigger_file"}
)
"""Parameters of a recovery that change nothing here: at its end, the server is promoted."""


def gather(document: Document) -> None:
    """Put what the section of the method says, such as `bootstrap.pgbackrest`, in place of the
    method's name. Without a command there, initdb makes the cluster, as under Patroni."""
    if (name := document.at(_KEY)) is None:
        return
    section: Keys = ("bootstrap", str(name))
    if name == "initdb" or document.at((*section, "command")) is None:
        document.remark(_KEY, f"{NO_EFFECT}: initdb makes a new cluster in any case")
        document.take(_KEY)
    else:
        document.put(_KEY, _restoration(document, section), of=_KEY)
        document.take(section)


def _restoration(document: Document, section: Keys) -> Restoration:
    options: dict[object, object] = {**document.at(section)}
    told = not options.get("no_params")
    try:
        words = command_words(options.pop("command"), options, left_out=_OWN)
    except ValueError as error:
        words = ()
        _refuse(document, (*section, "command"), f"a command, as in `/a/script` ({error})")
    method = ReplicaMethod(str(section[-1]), words, told)
    recovery = _recovery(document, (*section, "recovery_conf"))
    return Restoration(method, recovery, bool(options.get("keep_existing_recovery_conf")))


def _recovery(document: Document, section: Keys) -> Mapping[str, str]:
    given = document.at(section)
    if not isinstance(given, dict | None):
        _refuse(document, section, "a mapping, as in `{restore_command: …}`")
        return {}
    found: dict[str, str] = {}
    for name, value in cast(dict[Any, Any], given or {}).items():
        key = (*section, name)
        if name in _IN_VAIN:
            if (name, value) != ("recovery_target_action", "promote"):
                document.remark(key, f"{NO_EFFECT}: the recovery ends with a promotion")
        elif name not in _COUNTS:
            # A misspelt target would recover the backup to its end.
            _refuse(document, key, f"one of the keys {', '.join(sorted(_COUNTS))}")
        elif value is not None:
            try:
                found[name] = _text(value)
            except ValueError as error:
                _refuse(document, key, str(error))
    return found


def _text(value: object) -> str:
    """The value as text for PostgreSQL. YAML reads a time without quotes as a time."""
    if isinstance(value, datetime):
        return value.isoformat(" ")
    return value.isoformat() if isinstance(value, date) else parameter_text(value)


def _refuse(document: Document, key: Keys, expected: str) -> None:
    text = f"found {shown(key, document.at(key))}, expected {expected}"
    document.mistakes.append(document.finding(key, text))
