"""Decides which values of a configuration may be shown to anyone, and which ones are secrets.

A text is shown only if its key is known to be harmless, so a new or an unknown key is hidden.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast, get_args

from pydantic import BaseModel, SecretStr

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.key_names import is_plain_key
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.redact import HIDDEN, apparent_secrets, is_secret_name
from pgregent.member.config.schema import ANY_OTHER, AgentConfig
from pgregent.member.config.sections.base import all_keys, plain_type, section_in, spellings
from pgregent.member.config.types import HostPort
from pgregent.member.config.yaml_document import Keys

_HARMLESS_KEYS = frozenset(
    """
    scope name site sites namespace member username replicatefrom peers hosts host port protocol
    scheme dc consistency scope_label sslmode gssencmode channel_binding ciphers verify_client
    allowlist server_tokens mode type level traceback_level loggers synchronous_mode
    synchronous_cross_site slots permanent_slots permanent_replication_slots ignore_slots
    primary_slot_name recovery_min_apply_delay basebackup ignore full diff incr test
    asynchronous_subscriptions
    """.split()  # noqa: SIM905
)
"""The keys of the schema whose texts are shown, besides those with a path or an address."""
_HARMLESS_PARAMETER = re.compile(
    r"wal_(level|compression|sync_method)|synchronous_(commit|standby_names)|archive_(mode|library)"
    r"|(shared|session|local)_preload_libraries|unix_socket_directories|listen_addresses|huge_pages"
    r"|ssl_(cert|key|ca|crl)_file|ssl_m(in|ax)_protocol_version|(hba|ident)_file|cluster_name"
    r"|log_(destination|directory|filename|line_prefix|statement|timezone|min_messages)|timezone"
    r"|lc_[a-z]+|password_encryption|default_transaction_isolation|recovery_target_timeline"
    r"|(date|interval)style|search_path|client_(encoding|min_messages)|timezone_abbreviations"
    r"|default_(text_search_config|table_access_method|tablespace|toast_compression)|bytea_output"
    r"|temp_tablespaces|xml(binary|option)|backslash_quote|session_replication_role|io_method"
    r"|constraint_exclusion|plan_cache_mode|compute_query_id|track_functions|ssl_ciphers"
    r"|log_(error_verbosity|min_error_statement)|cron\.(database_name|timezone)"
    r"|pg_stat_statements\.track|pgaudit\.log"
)
_EXTENSIONS = ("pg_stat_statements", "auto_explain", "pg_prewarm", "timescaledb", "pgaudit", "cron")
"""Any other parameter with a dot may be an application's, whose numbers could be secret too."""
_QUANTITY = re.compile(
    r"-?\d{1,19}(\.\d+)? ?([kMGT]?B|us|ms|s|min|h|d)?|on|off|true|false|yes|no", re.IGNORECASE
)
_METHODS = "create_replica_methods"
"""This is a list of commands. Any other list has the words of one command."""
_COMMAND_KEY = re.compile(
    rf"(\w+_)?command|on_\w+|pre_promote|before_stop|post_bootstrap|post_init|method|{_METHODS}"
)
_PROGRAM = re.compile(r"[\w./-]+")
_HBA_RECORD = re.compile(r"\s*(local|host(no)?(ssl|gssenc)?|include\w*)\s")
_HBA_OPTIONS = re.compile(r"#|(?<![^\s,])((?!map=|clientcert=)[^\s,=]*=|ldapbind|radiussecret)")
_SECRET_VARIABLE = re.compile(r".*(PASS(WORD|PHRASE)?|_PWD|SECRET|TOKEN|_KEY(_ID)?)")
_VARIABLE_LENGTH_MIN = 6
"""A shorter value, such as `false`, is more likely an option than a secret."""
_OLDER_LOGINS = ("auth", "auth_data", "set_acls")
"""These keys have texts of the form `user:password`."""
_WORD_SEPARATOR = re.compile(r"""[\s'";&|=]+""")
_RANDOM_WORD = re.compile(r"(?![-/.$])(?=.*[A-Za-z])(?=.{20}|.*\d|.*[a-z].*[A-Z])[^%]{8,}")
"""A word in free text that is no option, path or ordinary word, and so may be a password."""


@dataclass(frozen=True, slots=True)
class Redacted:
    """The keys of a configuration with the values that may be shown, and the secrets in it."""

    shown: dict[str, Any]
    secrets: frozenset[str]


def redact_member(given: Mapping[Any, Any]) -> Redacted:
    """Redact a member's configuration, which may be invalid."""
    return _Redaction(schema=AgentConfig).run(given)


def redact_dynamic(given: Mapping[Any, Any]) -> Redacted:
    """Redact a dynamic configuration, which may be invalid."""
    return _Redaction(schema=Dcs).run(given)


def secrets_in_variables(environ: Mapping[str, str]) -> frozenset[str]:
    """Return the secrets of other programs, such as backup tools, which may print them."""
    values = (value for name, value in environ.items() if _SECRET_VARIABLE.fullmatch(name))
    return frozenset(value for value in values if len(value) >= _VARIABLE_LENGTH_MIN)


def is_harmless_parameter(name: str, value: object) -> bool:
    """True if this value of a PostgreSQL parameter cannot be a secret."""
    name = name.lower()
    if _HARMLESS_PARAMETER.fullmatch(name):
        return True
    prefix, dot, _ = name.partition(".")
    is_known = not dot or prefix in _EXTENSIONS
    return is_known and not is_secret_name(name) and bool(_QUANTITY.fullmatch(str(value)))


def as_given(value: object) -> Any:
    """Return a valid configuration as plain values: the keys that were set, with their secrets."""
    match value:
        case BaseModel():
            fields = type(value).model_fields.items()
            given = {
                spellings(name, info)[0]: as_given(getattr(value, name))
                for name, info in fields
                if name in value.model_fields_set
            }
            custom_tags = given.pop(ANY_OTHER, {})
            return given | custom_tags
        case SecretStr():
            return value.get_secret_value()
        case ReplicaMethod(name=name, command=command):
            return " ".join(command) or name
        case BackupBootstrap(method, recovery):
            return [as_given(method), dict(recovery)]
        case HostPort() | Path():
            return str(value)
        case Mapping():
            return {key: as_given(one) for key, one in cast(Mapping[Any, object], value).items()}
        case tuple():
            return [as_given(one) for one in cast(tuple[object, ...], value)]
        case _:
            return value


@dataclass(slots=True, kw_only=True)
class _Redaction:
    schema: type[BaseModel]
    _secrets: set[str] = field(default_factory=set[str])
    _suspects: set[str] = field(default_factory=set[str])
    """The words in hidden texts that may be secrets."""
    _harmless: set[str] = field(default_factory=set[str])

    def run(self, given: Mapping[Any, Any]) -> Redacted:
        shown = self._redact((), given)
        return Redacted(shown, frozenset(self._secrets | (self._suspects - self._harmless)))

    def _redact(self, keys: Keys, value: object) -> Any:
        if isinstance(value, Mapping):
            items = cast(Mapping[Any, object], value).items()
            shown = {str(key): self._redact((*keys, str(key)), one) for key, one in items}
            if keys[-1:] == ("set_acls",):  # Its keys may have hashes of passwords.
                self._secrets.update(key.rpartition(":")[2] for key in shown if key.count(":") > 1)
                return HIDDEN
            return {key if is_plain_key(key) else HIDDEN: one for key, one in shown.items()}
        if isinstance(value, list):
            listed = cast(list[object], value)
            is_command = keys[-1] != _METHODS and _COMMAND_KEY.fullmatch(str(keys[-1]))
            if is_command and all(isinstance(one, str | int) for one in listed):
                return self._redact_scalar(keys, " ".join(map(str, listed)))
            return [self._redact(keys, one) for one in listed]
        if value is None or isinstance(value, bool):
            return value
        return self._redact_scalar(keys, value)

    def _redact_scalar(self, keys: Keys, value: object) -> object:
        text = str(value)
        name = str(keys[-1])
        key, kind = self._schema_key(keys)
        if _includes(kind, SecretStr):
            self._add_secret(keys, text)
            return HIDDEN
        if _is_harmless(key, kind, name, text):
            self._harmless.add(text)
            return value if isinstance(value, int | float) else text
        self._secrets.update(apparent_secrets(text))
        if key in ("pg_hba", "pg_ident"):
            return without_options(text, is_hba=key == "pg_hba")
        self._suspects.update(filter(_RANDOM_WORD.fullmatch, _words(text)))
        if _COMMAND_KEY.fullmatch(name):
            program, _, arguments = text.strip().partition(" ")
            if is_secret_name(name):
                self._secrets.add(arguments.strip("'\" "))
            if _PROGRAM.fullmatch(program):
                self._harmless.add(program)
                return f"{program} {HIDDEN}" if arguments else program
        elif is_secret_name(name) or name in _OLDER_LOGINS:
            self._add_secret(keys, text)
        return HIDDEN

    def _add_secret(self, keys: Keys, text: str) -> None:
        if keys[-1] == "url":
            self._secrets.update(apparent_secrets(text))
            return
        self._secrets.add(text)
        if any(key in _OLDER_LOGINS for key in keys):
            self._secrets.add(text.partition(":")[2])

    def _schema_key(self, keys: Keys) -> tuple[str, Any]:
        """Return the name and the type of the schema's key that has this value, or contains it.
        The name is empty for an unknown key."""
        for around in _prefixes(keys):
            info = all_keys(self.schema).get(around)
            if info is not None and section_in(info) is None:
                return str(around[-1]), plain_type(info)
        return "", None


def _prefixes(keys: Keys) -> Iterator[Keys]:
    return (keys[:length] for length in range(1, len(keys) + 1))


def _words(text: str) -> Iterator[str]:
    """Yield the words of a text, and the parts of its URLs' paths, as a webhook has its token."""
    for word in _WORD_SEPARATOR.split(text):
        yield word
        yield from re.split("[/?]", word.partition("://")[2])[1:]


def _includes(kind: Any, wanted: type) -> bool:
    return kind is wanted or any(_includes(part, wanted) for part in get_args(kind))


def _is_harmless(key: str, kind: Any, name: str, text: str) -> bool:
    """Whether a value may be shown. `name` is the schema's `key`, or a key in its mapping."""
    if key in ("parameters", "recovery_conf"):
        return is_harmless_parameter(name, text)
    if kind in (int, float, bool):
        return bool(_QUANTITY.fullmatch(text))
    has_login = "@" in text or ("=" in text and is_secret_name(text))
    is_plain = not has_login and (name == key or not is_secret_name(name))
    return is_plain and (key in _HARMLESS_KEYS or kind in (Path, HostPort))


def without_options(line: str, *, is_hba: bool) -> str:
    """Return a line of pg_hba.conf or pg_ident.conf up to its options or its comment."""
    if is_hba and not _HBA_RECORD.match(line):
        return HIDDEN
    found = _HBA_OPTIONS.search(line)
    return line[: found.start()] + HIDDEN if found else line


def passwords_in(section: BaseModel) -> Iterator[str]:
    """Yield the values of the keys that hold nothing but a secret."""
    for name in type(section).model_fields:
        match getattr(section, name):
            case SecretStr() as secret:
                yield secret.get_secret_value()
            case BaseModel() as inner:
                yield from passwords_in(inner)
            case _:
                pass
