"""`pgregent config check --explain`: each effective setting and its source."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from pydantic import BaseModel, SecretStr

from pgregent.adapters.postgres.server_config import (
    CLUSTER_PARAMETERS,
    DEFAULT_PARAMETERS,
    FIXED_PARAMETERS,
)
from pgregent.agent.settings import dcs_of_new_cluster, server_of
from pgregent.config.load import Read
from pgregent.config.parameters import CLUSTER_WIDE
from pgregent.config.redact import HIDDEN, is_secret_name, masked
from pgregent.config.schema import ANY_OTHER, AgentConfig
from pgregent.config.sections.base import NO_EFFECT, spellings
from pgregent.config.yaml_document import Document, Keys, dotted
from pgregent.ports.postgres import ReplicaMethod, Restoration

_OURS = "pgregent's default"
_SHARED = "default of the dynamic configuration"
_ALWAYS = "fixed by pgregent"
_DCS: Keys = ("bootstrap", "dcs")
_LISTS = ("parameters", "pg_hba", "pg_ident")
"""Keys that occur in several sections, and are shown merged as the server gets them."""


def explain(found: Read, config: AgentConfig, unknown: Collection[str]) -> Iterator[str]:
    """Yield lines `key: value  # source`, without the parameters in `unknown`."""
    secrets = tuple(_secrets(config))
    settings = (
        *_settings(found, config, ()),
        *_parameters(found, config, unknown),
        *_records(found, config),
    )
    for keys, value, source in settings:
        shown = _shown(value)
        is_free = keys[0] in _FILES or keys[-1] in _FREE or keys[0] == "tags"
        if is_free and is_secret_name(str(keys[-1])):
            shown = HIDDEN
        shown = masked(shown, secrets if is_free else ())
        yield f"{dotted(keys)}: {shown}  # {source}"


_FILES = ("postgresql.conf", "pg_hba.conf", "pg_ident.conf")
_FREE = frozenset(
    {
        "create_replica_methods",
        "initdb",
        "method",
        "post_bootstrap",
        "post_init",
        "on_start",
        "on_stop",
        "on_role_change",
        "on_reload",
        "on_restart",
        "recovery_conf",
    }
    | {"static_fields", "http_extra_headers", "https_extra_headers"}
)
"""Keys that hold free text, which may contain a password."""

Setting = tuple[Keys, object, str]


def _secrets(section: BaseModel) -> Iterator[str]:
    for name in type(section).model_fields:
        match getattr(section, name):
            case SecretStr() as secret:
                yield secret.get_secret_value()
            case BaseModel() as inner:
                yield from _secrets(inner)
            case _:
                pass


def _settings(found: Read, section: BaseModel, around: Keys) -> Iterator[Setting]:
    for name, info in type(section).model_fields.items():
        value = cast(object, getattr(section, name))
        names = [(*around, spelling) for spelling in spellings(name, info)]
        keys = next((keys for keys in names if found.document.has(keys)), names[0])
        if isinstance(value, BaseModel):
            yield from _settings(found, value, keys)
        elif name in _LISTS or (info.description or "").startswith(NO_EFFECT):
            continue
        elif keys[-1] == ANY_OTHER:
            for key, text in cast(Mapping[str, object], value).items():
                yield (*around, key), text, _source(found, (*around, key), _OURS)
        elif value not in (None, (), {}):
            default = _SHARED if keys[:2] == _DCS else _OURS
            shown = HIDDEN if name == "set_acls" else value  # May hold password hashes.
            yield keys, shown, _source(found, keys, default)


def _source(found: Read, keys: Keys, default: str) -> str:
    """Return where the key's value comes from: a variable, FILE:LINE, or `default`."""
    if not found.document.has(keys):
        return default
    place = found.document.finding(keys, "")
    return place.variable or f"{Path(place.file or found.where).name}:{place.line}"


def _parameters(found: Read, config: AgentConfig, unknown: Collection[str]) -> Iterator[Setting]:
    """Yield the server's parameters. A later source overrides an earlier one."""
    shared, own = dcs_of_new_cluster(config).postgresql.parameters, config.postgresql.parameters
    every: dict[str, tuple[object, str]] = {}
    for parameters in (DEFAULT_PARAMETERS, CLUSTER_PARAMETERS):
        every |= {name: (value, _OURS) for name, value in parameters.items()}
    for section, given in (((*_DCS, "postgresql"), shared), (("postgresql",), own)):
        for name, value in given.items():
            if section[0] == "bootstrap" or name not in CLUSTER_WIDE:
                place = _place(found.document, (*section, "parameters"), name)
                every[name] = value, _source(found, place, _SHARED)
    every |= {name: (value, _ALWAYS) for name, value in FIXED_PARAMETERS.items() if value}
    for name in sorted(every.keys() - unknown):
        yield ("postgresql.conf", name), *every[name]


def _place(document: Document, section: Keys, name: str) -> Keys:
    """Return the key that sets the parameter, ignoring case and accepting wal_keep_segments."""
    given = cast(Mapping[Any, Any], document.at(section) or {})
    lower = {str(key).lower(): key for key in given}
    older = lower.get("wal_keep_segments", "") if name == "wal_keep_size" else ""
    return (*section, lower.get(name, older))


def _records(found: Read, config: AgentConfig) -> Iterator[Setting]:
    """Yield the lines of pg_hba.conf and pg_ident.conf of a new cluster."""
    server = server_of(config, dcs_of_new_cluster(config), Path("/"), None)
    yield from _numbered(found, "pg_hba", server.first_hba, len(server.initdb_hba))
    yield from _numbered(found, "pg_ident", server.pg_ident, 0)


def _numbered(found: Read, name: str, records: Sequence[str], of_initdb: int) -> Iterator[Setting]:
    """Number the records. The first `initdb_lines` come from initdb, the rest from the file."""
    sections: tuple[Keys, ...] = (("postgresql",), (*_DCS, "postgresql"), ("bootstrap",))
    lists = ((*section, name) for section in sections)
    given = next((keys for keys in lists if found.document.at(keys)), (name,))
    for n, record in enumerate(records):
        source = _source(found, given, _OURS)
        if n < of_initdb:
            source = "initdb, as in Patroni"
        elif found.document.has(given):
            place = found.document.finding((*given, n - of_initdb), "")
            source = place.variable or f"{source.rpartition(':')[0]}:{place.line}"
        yield (f"{name}.conf", n + 1), record, source


def _shown(value: object) -> str:
    match value:
        case SecretStr():
            return HIDDEN
        case bool():
            return "true" if value else "false"
        case float():
            return f"{value:g}"
        case Path() | str() | int():
            return str(value)
        case Mapping():
            pairs = cast(Mapping[Any, Any], value).items()
            return ", ".join(
                f"{key}: {HIDDEN if is_secret_name(str(key)) else _shown(one)}"
                for key, one in pairs
            )
        case ReplicaMethod(name, command):
            return f"{name}: {' '.join(command)}" if command else name
        case Restoration(method, recovery):
            return "; ".join(filter(None, (_shown(method), _shown(recovery))))
        case tuple():
            return ", ".join(map(_shown, cast(tuple[object, ...], value)))
        case _:
            return str(value)
