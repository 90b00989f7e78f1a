"""`pgregent config check --explain`: each effective setting and its source."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from pydantic import BaseModel, SecretStr

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.parameter_names import CLUSTER_WIDE
from pgregent.member.agent.settings import build_server_config, initial_dynamic_config
from pgregent.member.config.default_mode import with_default_mode
from pgregent.member.config.load import ParsedConfig
from pgregent.member.config.redact import HIDDEN, is_secret_name, mask_secrets
from pgregent.member.config.schema import ANY_OTHER, AgentConfig
from pgregent.member.config.sections.base import spellings
from pgregent.member.config.shown_values import passwords_in
from pgregent.member.config.yaml_document import NO_EFFECT, Document, Keys, dotted
from pgregent.member.server.conf import first_hba, hosts_file
from pgregent.member.server.server_config import (
    DEFAULT_PARAMETERS,
    FIXED_PARAMETERS,
    cluster_defaults,
)

_PGREGENT_DEFAULT = "pgregent's default"
_DYNAMIC_DEFAULT = "default of the dynamic configuration"
_FIXED = "fixed by pgregent"
_DCS: Keys = ("bootstrap", "dcs")
_MERGED_KEYS = ("parameters", "pg_hba", "pg_ident", "pg_hosts")
"""Keys that occur in several sections, and are shown merged as the server gets them."""


def explain(
    parsed: ParsedConfig, config: AgentConfig, unknown: Collection[str], major: int
) -> Iterator[str]:
    """Yield lines `key: value  # source`, without the parameters in `unknown`."""
    secrets = tuple(passwords_in(config))
    bootstrap = config.bootstrap.model_copy(update={"dcs": with_default_mode(config)})
    settings = (
        *_settings(parsed, config.model_copy(update={"bootstrap": bootstrap}), ()),
        *_parameters(parsed, config, unknown, major),
        *_auth_records(parsed, config, major),
    )
    for keys, value, source in settings:
        shown = _format_value(value)
        is_free = keys[0] in _FILES or keys[-1] in _FREE_TEXT_KEYS or keys[0] == "tags"
        if is_free and is_secret_name(str(keys[-1])):
            shown = HIDDEN
        shown = mask_secrets(shown, secrets if is_free else ())
        yield f"{dotted(keys)}: {shown}  # {source}"


_FILES = ("postgresql.conf", "pg_hba.conf", "pg_ident.conf", "pg_hosts.conf")
_FREE_TEXT_KEYS = frozenset(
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


def _settings(parsed: ParsedConfig, section: BaseModel, parent: Keys) -> Iterator[Setting]:
    for name, info in type(section).model_fields.items():
        value = cast(object, getattr(section, name))
        names = [(*parent, spelling) for spelling in spellings(name, info)]
        keys = next((keys for keys in names if parsed.document.has(keys)), names[0])
        if isinstance(value, BaseModel):
            yield from _settings(parsed, value, keys)
        elif name in _MERGED_KEYS or (info.description or "").startswith(NO_EFFECT):
            continue
        elif keys[-1] == ANY_OTHER:
            for key, text in cast(Mapping[str, object], value).items():
                yield (*parent, key), text, _source(parsed, (*parent, key), _PGREGENT_DEFAULT)
        elif value not in (None, (), {}):
            default = _DYNAMIC_DEFAULT if keys[:2] == _DCS else _PGREGENT_DEFAULT
            shown = HIDDEN if name == "set_acls" else value  # May hold password hashes.
            yield keys, shown, _source(parsed, keys, default)


def _source(parsed: ParsedConfig, keys: Keys, default: str) -> str:
    """Return where the key's value comes from: a variable, FILE:LINE, or `default`."""
    if not parsed.document.has(keys):
        return default
    place = parsed.document.finding(keys, "")
    return place.variable or f"{Path(place.file or parsed.where).name}:{place.line}"


def _parameters(
    parsed: ParsedConfig, config: AgentConfig, unknown: Collection[str], major: int
) -> Iterator[Setting]:
    """Yield the server's parameters. A later source overrides an earlier one."""
    shared = initial_dynamic_config(config).postgresql.parameters
    own = config.postgresql.parameters
    effective: dict[str, tuple[object, str]] = {}
    for parameters in (DEFAULT_PARAMETERS, cluster_defaults(major)):
        effective |= {name: (value, _PGREGENT_DEFAULT) for name, value in parameters.items()}
    for section, given in (((*_DCS, "postgresql"), shared), (("postgresql",), own)):
        for name, value in given.items():
            if section[0] == "bootstrap" or name not in CLUSTER_WIDE:
                place = _parameter_key(parsed.document, (*section, "parameters"), name)
                effective[name] = value, _source(parsed, place, _DYNAMIC_DEFAULT)
    effective |= {name: (value, _FIXED) for name, value in FIXED_PARAMETERS.items() if value}
    for name in sorted(effective.keys() - unknown):
        yield ("postgresql.conf", name), *effective[name]


def _parameter_key(document: Document, section: Keys, name: str) -> Keys:
    """Return the key that sets the parameter, ignoring case and accepting wal_keep_segments."""
    given = cast(Mapping[Any, Any], document.at(section) or {})
    lower = {str(key).lower(): key for key in given}
    older = lower.get("wal_keep_segments", "") if name == "wal_keep_size" else ""
    return (*section, lower.get(name, older))


def _auth_records(parsed: ParsedConfig, config: AgentConfig, major: int) -> Iterator[Setting]:
    """Yield the lines of pg_hba.conf, pg_ident.conf and pg_hosts.conf of a new cluster."""
    server = build_server_config(config, initial_dynamic_config(config), Path("/"), None)
    leading = len(first_hba.leading(server))
    own = range(leading, leading + len(server.access.pg_hba or server.bootstrap.added_hba))
    yield from _numbered(parsed, "pg_hba", first_hba.lines(server), own)
    yield from _numbered(
        parsed, "pg_ident", server.access.pg_ident, range(len(server.access.pg_ident))
    )
    hosts = hosts_file.lines(server, major) if major else server.access.pg_hosts
    yield from _numbered(parsed, "pg_hosts", hosts, range(len(hosts)))


def _numbered(
    parsed: ParsedConfig, name: str, records: Sequence[str], own: range
) -> Iterator[Setting]:
    """Number the records. `own` has the positions of those that the file lists."""
    sections: tuple[Keys, ...] = (("postgresql",), (*_DCS, "postgresql"), ("bootstrap",))
    lists = ((*section, name) for section in sections)
    given = next((keys for keys in lists if parsed.document.at(keys)), (name,))
    for n, record in enumerate(records):
        source = _source(parsed, given, _PGREGENT_DEFAULT)
        if n not in own:
            source = "for a new cluster"
        elif parsed.document.has(given):
            place = parsed.document.finding((*given, n - own.start), "")
            source = place.variable or f"{source.rpartition(':')[0]}:{place.line}"
        yield (f"{name}.conf", n + 1), record, source


def _format_value(value: object) -> str:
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
                f"{key}: {HIDDEN if is_secret_name(str(key)) else _format_value(one)}"
                for key, one in pairs
            )
        case ReplicaMethod(name=name, command=command):
            return f"{name}: {' '.join(command)}" if command else name
        case BackupBootstrap(method, recovery):
            return "; ".join(filter(None, (_format_value(method), _format_value(recovery))))
        case tuple():
            return ", ".join(map(_format_value, cast(tuple[object, ...], value)))
        case _:
            return str(value)
