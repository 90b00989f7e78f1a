"""Removes the keys that pgregent does not know or does not apply, and adds a warning for each that
says what applies instead."""

from collections.abc import Callable, Iterator
from typing import Any, cast

from pydantic import BaseModel

from pgregent.member.config import role_keys
from pgregent.member.config.misspelt_keys import suggest_key
from pgregent.member.config.patroni_keys import HARMLESS_KEYS, IGNORED_KEYS, UNSUPPORTED_KEYS
from pgregent.member.config.schema import DCS_SECTIONS, AgentConfig
from pgregent.member.config.sections.base import all_keys, unknown_keys
from pgregent.member.config.sections.rest import TIMEOUT
from pgregent.member.config.types import LINES
from pgregent.member.config.yaml_document import HARMLESS, Document, Keys, dotted

_MISPLACED_MODE = (
    'move this key to "bootstrap.dcs.synchronous_mode"; an existing cluster may replicate '
    "asynchronously and lose commits in a failover, which `pgregent doctor` shows"
)


_STRICT_SECTIONS = ("pgregent", "local", "tags")
"""Sections in which an unknown key is never ignored: it is an error, or a custom tag."""
_DANGEROUS = frozenset(
    f"{section}.{key}"
    for section, keys in {
        "bootstrap.dcs": "synchronous_mode synchronous_mode_strict synchronous_node_count slots "
        "ignore_slots standby_cluster",
        "restapi": "authentication allowlist verify_client certfile",
        "restapi.authentication": "username password",
        "postgresql": "callbacks",
        "postgresql.callbacks": "on_role_change",
        "etcd3": "protocol cacert",
        "consul": "host url scheme token cacert dc register_service",
        "kubernetes": "namespace",
        "zookeeper": "use_ssl cacert set_acls auth_data",
    }.items()
    for key in keys.split()
)
"""Without these keys, commits could be lost, unauthorized clients could connect, or clients could
miss the primary. So a misspelt or misplaced one is an error. A misplaced `synchronous_mode` only
gets a warning: existing clusters run with such files, asynchronously."""

_FORMERLY_UNKNOWN = {
    ("restapi", "handshake_timeout"): TIMEOUT,
    ("restapi", "request_timeout"): TIMEOUT,
    ("postgresql", "pg_hosts"): LINES,
    ("bootstrap", "dcs", "postgresql", "pg_hosts"): LINES,
}
"""Earlier releases ran with any value of these keys, so a wrong one only gets a warning."""


def remove_ignored_keys(
    document: Document, model: type[BaseModel] = AgentConfig, section: Keys = ()
) -> None:
    """Remove the ignored keys. `model` is the schema of the document, which is at `section` of an
    agent's file. Keys that must be rejected stay, so that the schema reports them."""
    for keys, why in list(tolerated_errors(document)):
        document.ignore(keys, why)
    for keys in list(unknown_keys(model, document.value)):
        path = (*section, *keys)
        if path[0] in _STRICT_SECTIONS:
            continue
        if path in UNSUPPORTED_KEYS or role_keys.is_role_key(path):
            if not document.at(keys):
                document.pop(keys)  # Switched off, or empty.
            elif path not in UNSUPPORTED_KEYS:
                document.ignore(keys, role_keys.explain(path))
            continue
        known = suggest_key(path)
        if dotted(path) in IGNORED_KEYS:
            code = HARMLESS if dotted(path) in HARMLESS_KEYS else ""
            document.ignore(keys, IGNORED_KEYS[dotted(path)], code)
        elif known is None or not _is_missing(document, known, section):
            hint = _hint(path, known, document.at(keys))
            document.ignore(keys, f"unknown key{hint}")
        elif path[-1] == "synchronous_mode":
            document.ignore(keys, _MISPLACED_MODE)


def tolerated_errors(document: Document) -> Iterator[tuple[Keys, str]]:
    """Yield each key whose value is wrong but no error, and what is expected. The document may also
    be a dynamic configuration."""
    for keys, validator in _FORMERLY_UNKNOWN.items():
        try:
            if (value := document.at(keys)) is not None:
                cast(Callable[[Any], object], validator.func)(value)
        except ValueError as error:
            yield keys, f"expected {error}"


def _is_missing(document: Document, known: Keys, section: Keys) -> bool:
    """True if `known` is a key that the configuration needs but does not have."""
    if known[0] in DCS_SECTIONS and not document.has(known[:1]):
        return False
    is_here = known[: len(section)] == section
    if is_here and document.has(known[len(section) :]):
        return False
    return dotted(known) in _DANGEROUS or (is_here and _is_required(known))


def _is_required(keys: Keys) -> bool:
    """True if the key has no default, and none of the sections around it is optional."""
    fields = all_keys(AgentConfig)
    if keys not in fields or not fields[keys].is_required():
        return False
    return all(fields[keys[:depth]].default is not None for depth in range(1, len(keys)))


def _hint(keys: Keys, known: Keys | None, value: object) -> str:
    if known is not None and known[-1] == "pg_hba":
        return f'; did you mean "{dotted(known)}"? Without any, all roles may log in by password'
    if known is not None:
        return f'; did you mean "{dotted(known)}"?'
    if keys[-2:-1] == ("postgresql",) and not isinstance(value, dict | list):
        return "; PostgreSQL parameters belong under `parameters`"
    return ""
