"""Settings from the environment: PATRONI_<SECTION>_<KEY>, and the same with PGREGENT_.

The environment overrides the file, and PGREGENT_ overrides PATRONI_. A secret can also be read from
a file: PGREGENT_SUPERUSER_PASSWORD_FILE. Empty variables count as unset.
"""

from collections.abc import Mapping, MutableMapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, cast, get_args, get_origin

import yaml
from pydantic import SecretStr

from pgregent.common.ports.time_limits import FACTOR_VARIABLE
from pgregent.member.config.closest_name import nearest
from pgregent.member.config.patroni_keys import IGNORED_KEYS, UNSUPPORTED_DCS, UNSUPPORTED_KEYS
from pgregent.member.config.schema import ANY_OTHER, AgentConfig
from pgregent.member.config.sections.base import all_keys, plain_type, section_in, spellings
from pgregent.member.config.yaml_document import NO_EFFECT, Document, Finding, Keys, parse_value

PREFIXES = ("PGREGENT_", "PATRONI_")
ETCD = "PATRONI_ETCD_"
"""Prefix of the variables of Patroni's `etcd` section, which set the keys of `etcd3`."""
FULL_CONFIG = "CONFIGURATION"
NOT_SETTINGS = frozenset({"PGREGENT_DIR", "PGREGENT_CONFIG_FILE", FACTOR_VARIABLE})
"""Variables that set no key of the configuration."""

_FULL_CONFIG_NAMES = tuple(prefix + FULL_CONFIG for prefix in PREFIXES)
_LOG_NAMES = {"LOGLEVEL": "level", "LOGFORMAT": "format", "LOG_DATEFMT": "dateformat"}
"""Patroni's older variables for the section `log`, without their prefix, and the keys they set."""
_OWN_SECTION = "pgregent"
_FILE = "_FILE"
_SECRET_FILE_BYTES_MAX = 1 << 16
_SIMILARITY = 0.8


@dataclass(frozen=True, slots=True, kw_only=True)
class _Setting:
    """The key that a variable sets: `keys` is its path, `older_names` its older spellings."""

    keys: Keys
    older_names: tuple[str, ...] = ()
    is_collection: bool = False
    is_mapping: bool = False
    is_secret: bool = False
    merges: bool = False
    """Whether the variable's mapping is merged into the file's mapping instead of replacing it."""


@cache
def _settings() -> Mapping[str, _Setting]:
    """Map each variable name, without _FILE, to its setting. For one key, the later entry wins."""
    found: dict[str, _Setting] = {}
    for prefix in PREFIXES:
        found[f"{prefix}TAGS"] = _Setting(
            keys=("tags",), is_collection=True, is_mapping=True, merges=True
        )
        for name, key in _LOG_NAMES.items():
            found[prefix + name] = _Setting(keys=("log", key))
    for keys, info in all_keys(AgentConfig).items():
        current, *older = spellings(str(keys[-1]), info)
        if section_in(info) is not None or keys[-1] != current or current == ANY_OTHER:
            continue
        kind = plain_type(info)
        setting = _Setting(
            keys=keys,
            older_names=tuple(older),
            is_collection=get_origin(kind) in (tuple, Mapping),
            is_mapping=get_origin(kind) is Mapping,
            is_secret=_holds_secret(kind),
        )
        for spelling in (*older, current):
            found |= dict.fromkeys(_names((*keys[:-1], spelling)), setting)
    return found


def _names(keys: Keys) -> tuple[str, ...]:
    words = [str(key) for key in keys]
    if words[0] == _OWN_SECTION:
        return (f"{PREFIXES[0]}{'_'.join(words[1:])}".upper(),)
    if words[:2] == ["postgresql", "authentication"]:
        words = words[2:]
    elif words[1:2] == ["authentication"]:
        words = [words[0], *words[2:]]
    older = (f"{ETCD}{words[1]}".upper(),) if words[0] == "etcd3" else ()
    return (*older, *(prefix + "_".join(words).upper() for prefix in PREFIXES))


def _holds_secret(kind: Any) -> bool:
    return kind is SecretStr or any(_holds_secret(part) for part in get_args(kind))


def full_config_text(environ: Mapping[str, str]) -> tuple[str, str]:
    """Return name and value of the variable with a complete configuration, or ("", "")."""
    for name in _FULL_CONFIG_NAMES:
        if text := environ.get(name):
            return name, text
    return "", ""


def forget_secrets(environ: MutableMapping[str, str]) -> tuple[str, ...]:
    """Remove the variables that hold secrets, so that children do not inherit them.

    Returns their names. /proc still shows the values that this process was started with, to its
    user and to root; a …_FILE variable keeps the secret out of /proc, too.
    """
    settings = _settings()
    secret_names = {name for name, setting in settings.items() if setting.is_secret}
    secret = [name for name in environ if name in secret_names or name in _FULL_CONFIG_NAMES]
    for name in secret:
        del environ[name]
    return tuple(sorted(secret))


def apply_environment(document: Document, environ: Mapping[str, str]) -> tuple[Finding, ...]:
    """Override the document's values with those of the environment, and return warnings.

    Variables that cannot be used are added to the document's errors.
    """
    if not isinstance(document.value, dict):
        return ()
    given = {n: v for n, v in environ.items() if n.startswith(PREFIXES) and v}
    _reject_unsupported(document, given)
    # PATRONI_ first, so that PGREGENT_ overrides it.
    for prefix in reversed(PREFIXES):
        for name, setting in _settings().items():
            if name.startswith(prefix):
                _apply_variable(document, given, name, setting)
    return tuple(w for name in sorted(given) if (w := _warning_for(name, given)) is not None)


def _reject_unsupported(document: Document, given: Mapping[str, str]) -> None:
    """Add an error for each variable of an unsupported Patroni feature: only one per DCS, and none
    if the file has that DCS's section."""
    reported = set(cast(dict[str, Any], document.value))
    for name in filter(_is_unsupported, sorted(given)):
        dcs = name.split("_")[1].lower()
        text = "not supported yet (a variable of Patroni's): remove it"
        if dcs in UNSUPPORTED_DCS:
            if dcs in reported:
                continue
            reported.add(dcs)
            text = f"not supported yet: {UNSUPPORTED_KEYS[(dcs,)]}"
        document.errors.append(
            Finding(line=0, key="", text=text, variable=name, code="unsupported_key")
        )


def _apply_variable(
    document: Document, given: Mapping[str, str], name: str, setting: _Setting
) -> None:
    file = name + _FILE if setting.is_secret else ""
    if file in given and name in given:
        text = f"{file} is also set: unset one of the two"
        document.errors.append(
            Finding(line=0, key="", text=text, variable=name, code="conflicting_keys")
        )
    elif file in given:
        content = _read_secret_file(document, file, given[file])
        if content is not None:
            _set(document, file, setting, content)
    elif name in given:
        _set(document, name, setting, given[name])


def _read_secret_file(document: Document, variable: str, path: str) -> str | None:
    try:
        with Path(path).open("rb") as file:
            data = file.read(_SECRET_FILE_BYTES_MAX + 1)
        if len(data) <= _SECRET_FILE_BYTES_MAX:
            return data.decode().removesuffix("\n").removesuffix("\r")
        reason = "larger than 64 kB"
    except OSError as error:
        reason = error.strerror or "unreadable"
    except UnicodeDecodeError:
        reason = "not UTF-8 text"
    text = f"could not read the secret from file {path}: {reason}"
    document.errors.append(
        Finding(line=0, key="", text=text, variable=variable, code="unreadable_file")
    )
    return None


def _set(document: Document, variable: str, setting: _Setting, text: str) -> None:
    value: Any = text
    if setting.is_mapping and ":" in text and not text.lstrip().startswith("{"):
        value = _parsed(f"{{{text}}}")  # Patroni's mappings may lack their braces.
    if setting.is_collection and not isinstance(value, dict):
        value = _parsed(text)
    if (section := document.ensure_section(setting.keys[:-1])) is None:
        return
    for other in setting.older_names:
        section.pop(other, None)
    key = setting.keys[-1]
    before = section.get(key)
    if setting.merges and isinstance(value, dict) and isinstance(before, dict):
        added = cast(dict[Any, Any], value)
        document.variables |= {(*setting.keys, name): variable for name in added}
        section[key] = {**cast(dict[Any, Any], before), **added}
    else:
        document.variables[setting.keys] = variable
        section[key] = value


def _parsed(text: str) -> Any:
    """Parse the text as YAML. Other text (Patroni's `'a:1','b:2'`) is left to the validator."""
    try:
        return parse_value(text)
    except yaml.YAMLError, ValueError, RecursionError:
        return text


@cache
def _unsupported_variables() -> tuple[str, ...]:
    return tuple(name for keys in UNSUPPORTED_KEYS for name in _names(keys))


def _is_unsupported(name: str) -> bool:
    """True if the variable sets one of Patroni's keys in `UNSUPPORTED_KEYS`."""
    return not _is_known(name) and any(
        name == prefix or name.startswith(prefix + "_") for prefix in _unsupported_variables()
    )


def _is_known(name: str) -> bool:
    settings = _settings()
    if name in settings or name in NOT_SETTINGS or name in _FULL_CONFIG_NAMES:
        return True
    secret = settings.get(name.removesuffix(_FILE))
    return name.endswith(_FILE) and secret is not None and secret.is_secret


def _warning_for(name: str, given: Mapping[str, str]) -> Finding | None:
    if name in _FULL_CONFIG_NAMES:
        return Finding(
            line=0, key="", text="ignored, because a configuration file is given", variable=name
        )
    if _is_known(name) or _is_unsupported(name):
        return None
    role = name.removesuffix("_PASSWORD")
    if f"{role}_OPTIONS" in given:
        return Finding(
            line=0, key="", text=f"{NO_EFFECT}: {IGNORED_KEYS['bootstrap.users']}", variable=name
        )
    suggestion = nearest(name, _settings(), cutoff=_SIMILARITY)
    if suggestion is None:
        return None
    return Finding(
        line=0, key="", text=f"unknown variable; did you mean {suggestion}?", variable=name
    )
