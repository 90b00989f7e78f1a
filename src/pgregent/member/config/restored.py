"""The dynamic configuration of a new cluster whose data a restore replaces."""

from collections.abc import Mapping
from typing import Any, cast

from pgregent.common.utilities.booleans import is_off
from pgregent.common.utilities.parameter_names import is_address_or_tls
from pgregent.member.config import strict_mode
from pgregent.member.config.role_keys import ROLE_KEYS

CLUSTER_STATE = ("pause", "standby_cluster", "former_standby_cluster", "cluster_switch")
"""These keys describe one cluster's present state, so no copy of its configuration gets them."""
_OWN_POSTGRESQL = ("pg_hba", "pg_ident", "pg_hosts", *ROLE_KEYS)
"""What stays the new cluster's, besides its state and its hosts' parameters: its access rules."""
_ARCHIVING = ("archive_mode", "archive_command", "archive_library", "restore_command")
"""The parameters that stay the new cluster's if it has set them, as `recovery_conf` does. A
restore passes on the backup's only if its cluster is gone."""


def with_backup(present: Mapping[str, Any], backup: Mapping[str, Any]) -> dict[str, Any]:
    """Return the backup's configuration, completed by the present one."""
    ours = _section(present, "postgresql")
    theirs = _section(backup, "postgresql")
    parameters = _section(ours, "parameters")
    is_disabled = is_off(parameters.get("archive_mode"))
    own = _without(parameters, "archive_mode") if is_disabled else parameters
    taken = {
        name: value
        for name, value in _section(theirs, "parameters").items()
        if not is_address_or_tls(name) and not (name in _ARCHIVING and name in own)
    }
    if parameters.keys() & {"archive_command", "archive_library"}:
        taken = _without(taken, "archive_command", "archive_library")  # Only one may be set.
    postgresql = {**ours, **_without(theirs, *_OWN_POSTGRESQL), "parameters": parameters | taken}
    if recovery := _section(theirs, "recovery_conf") | _section(ours, "recovery_conf"):
        postgresql["recovery_conf"] = recovery
    copied = _without(backup, *CLUSTER_STATE, *strict_mode.NEW_CLUSTER)
    return {**present, **copied, **strict_mode.of_copy(backup, present), "postgresql": postgresql}


def only_archiving(backup: Mapping[str, Any]) -> dict[str, Any]:
    """Return the part of a configuration that WAL archiving needs."""
    parameters = _section(_section(backup, "postgresql"), "parameters")
    return {"postgresql": {"parameters": {n: v for n, v in parameters.items() if n in _ARCHIVING}}}


def _section(document: Mapping[str, Any], key: str) -> dict[str, Any]:
    found = document.get(key)
    return cast(dict[str, Any], found) if isinstance(found, dict) else {}


def _without(document: Mapping[str, Any], *keys: str) -> dict[str, Any]:
    return {key: value for key, value in document.items() if key not in keys}
