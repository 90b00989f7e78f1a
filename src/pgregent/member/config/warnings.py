"""Warnings about settings that are valid, but ignored, weak or without effect."""

from collections.abc import Iterator
from typing import Any, cast

from pydantic import BaseModel

from pgregent.common.utilities.parameter_names import RECOVERY_CONF
from pgregent.core.timing import RECONNECT_TIME, replaced_after
from pgregent.core.types.settings import site_key
from pgregent.member.config.default_mode import uses_default_mode, with_default_mode
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.hba_syntax import hba_errors
from pgregent.member.config.parameters import parameter_warnings
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.base import all_keys
from pgregent.member.config.timers import default_silence_timeout, member_timing
from pgregent.member.config.yaml_document import (
    HARMLESS,
    NO_EFFECT,
    Document,
    Finding,
    Keys,
    is_secret,
)
from pgregent.member.health.finding_kinds import why_not_ignored
from pgregent.postgres.conf import hba

_MD5_WARNINGS_MAX = 10
INVALID_HBA = "invalid_hba"
_LOCAL: Keys = ("postgresql",)
_BOOTSTRAP: Keys = ("bootstrap",)
_DYNAMIC: Keys = ("bootstrap", "dcs", "postgresql")


def file_warnings(document: Document, config: AgentConfig) -> tuple[Finding, ...]:
    """Return the warnings about an agent's valid file, parsed as `config`, in line order."""
    found = [
        *document.warnings,
        *_postgresql(document, _LOCAL, local=True),
        *_postgresql(document, _DYNAMIC, local=False),
        *_without_effect(document, AgentConfig),
        *_initdb_hba(document, config),
        *number_warnings(document),
        *_log(document),
        *_tags(document, config),
        *_site(document, config),
        *_drill(document, config),
        *_ignored_kinds(document, config),
        *_fast_timing(document, config),
        *_without_key(document, config),
    ]
    return tuple(sorted(found, key=lambda w: (w.file, w.line)))


def dynamic_warnings(document: Document) -> tuple[Finding, ...]:
    """Return the warnings about a valid dynamic configuration."""
    return (*_postgresql(document, _LOCAL, local=False), *_without_effect(document, Dcs))


def _without_effect(document: Document, model: type[BaseModel]) -> Iterator[Finding]:
    for keys, info in all_keys(model).items():
        if (info.description or "").startswith(NO_EFFECT) and document.at(keys) is not None:
            # Services may depend on the labels and Endpoints that Patroni writes in Kubernetes.
            code = "" if keys[0] == "kubernetes" else HARMLESS
            yield document.finding(keys, info.description or "", code)


def _initdb_hba(document: Document, config: AgentConfig) -> Iterator[Finding]:
    """Yield warnings about initdb's authentication options and `bootstrap.pg_hba`."""
    options = config.bootstrap.initdb
    methods = [n for n, option in enumerate(options) if option.startswith("--auth")]
    if config.postgresql.pg_hba or config.bootstrap.dcs.postgresql.pg_hba:
        if methods:
            text = f"{NO_EFFECT}: `pg_hba` is set and determines authentication"
            yield document.finding(("bootstrap", "initdb", methods[0]), text)
        if config.bootstrap.pg_hba:
            text = f"{NO_EFFECT}: `postgresql.pg_hba` replaces these lines, as in Patroni"
            yield document.finding(("bootstrap", "pg_hba"), text)
        return
    yield from hba_warnings(document, _BOOTSTRAP)
    has_password = config.postgresql.authentication.superuser.password is not None
    if config.bootstrap.pg_hba and not methods and not has_password:
        text = (
            "the superuser has no password, so a new cluster lets every user of this host connect "
            "without one, whatever these lines say; set its password under "
            "postgresql.authentication"
        )
        yield document.finding(("bootstrap", "pg_hba"), text)


def number_warnings(document: Document) -> Iterator[Finding]:
    """Warn about values such as 0123456 or 12:30. File modes are meant to be octal."""
    for keys in sorted(document.reinterpreted, key=str):
        kind = type(cast(object, document.at(keys)))
        is_mode = str(keys[-1]).endswith(("mode", "permissions", "umask"))
        if (kind is int and not is_mode) or (kind is float and is_secret(keys)):
            text = (
                "YAML reads this as a number with other digits, as it turns 010 into 8: if it is "
                "in use already, write that number; otherwise put it in quotes"
            )
            yield document.finding(keys, text)


def _log(document: Document) -> Iterator[Finding]:
    log: Keys = ("log",)
    fields: Keys = (*log, "static_fields")
    if document.at(fields) and document.at((*log, "type")) != "json":
        yield document.finding(fields, f"{NO_EFFECT}: static fields need `type: json`")
    for name in document.at((*log, "loggers")) or ():
        if str(name).startswith("patroni"):
            text = f"{NO_EFFECT}: there is no such logger; pgregent's logger is `pgregent`"
            yield document.finding((*log, "loggers", name), text, HARMLESS)


def _site(document: Document, config: AgentConfig) -> Iterator[Finding]:
    dcs = with_default_mode(config)
    mode = ("bootstrap", "dcs", "synchronous_cross_site")
    if dcs.synchronous_cross_site != "any" and dcs.synchronous_mode == "off":
        yield document.finding(mode, f"{NO_EFFECT}: it needs `synchronous_mode: on` or `quorum`")
    elif dcs.synchronous_cross_site != "any" and not config.site:
        yield document.finding(mode, "this member has no `site`, so it counts as in none: set one")
    if config.site and dcs.sites and site_key(config.site) not in map(site_key, dcs.sites):
        text = f"not in bootstrap.dcs.sites ({', '.join(dcs.sites)}): correct one of them"
        yield document.finding(("site",), text)


def _drill(document: Document, config: AgentConfig) -> Iterator[Finding]:
    if config.pgregent.drill:
        text = "`pgregent drill` may kill and freeze this member: use only on a staging cluster"
        yield document.finding(("pgregent", "drill"), text)


def _ignored_kinds(document: Document, config: AgentConfig) -> Iterator[Finding]:
    """Warn of each entry of `pgregent.doctor.ignore` that has no effect."""
    for kind in config.pgregent.doctor.ignore:
        if text := why_not_ignored(kind):
            yield document.finding(("pgregent", "doctor", "ignore"), text)


def _fast_timing(document: Document, config: AgentConfig) -> Iterator[Finding]:
    """Warn if a key that seems to make a cluster more patient does the opposite. A file without
    `synchronous_mode` has the timing of asynchronous mode."""
    dcs = config.bootstrap.dcs
    keys = [key for key in ("suspect_after", "lease") if key in config.pgregent.model_fields_set]
    is_chosen = dcs.failover_timeout or dcs.primary_silence_timeout
    if not keys or dcs.synchronous_mode != "off" or is_chosen:
        return
    default = default_silence_timeout(dcs)
    timeout = replaced_after(member_timing(config, dcs))
    if timeout < default:
        loss = "" if uses_default_mode(config) else " that loses commits"
        text = (
            "without `synchronous_mode: on`, this selects the fast timing: a network fault of more "
            f"than {timeout - RECONNECT_TIME:.1f} s can cause a failover{loss}, "
            f"instead of {default - RECONNECT_TIME:.1f} s; set `failover_timeout` in the "
            f"dynamic configuration and in bootstrap.dcs: {default:g} keeps the default; see "
            "docs/timeout.md#timers-for-experts"
        )
        yield document.finding(("pgregent", keys[0]), text)


def _without_key(document: Document, config: AgentConfig) -> Iterator[Finding]:
    if not (config.secret or config.postgresql.authentication.superuser.secret):
        text = (
            "no password, so the agents have no key: they trust every user of the members' hosts "
            "and of restapi.allowlist; set the same pgregent.key on all members"
        )
        yield document.finding(("postgresql", "authentication", "replication"), text)


def _tags(document: Document, config: AgentConfig) -> Iterator[Finding]:
    for flag, name in (("nofailover", "failover_priority"), ("nosync", "sync_priority")):
        key = ("tags", name)
        if str(document.at(key)) == "0" and document.at(("tags", flag)) in (False, "false"):
            yield document.finding(key, f"{NO_EFFECT}: `{flag}: false` takes precedence")
    priority = ("tags", "sync_priority")
    if config.tags.sync_priority > 1 and with_default_mode(config).synchronous_mode == "quorum":
        text = f"{NO_EFFECT}: with `synchronous_mode: quorum`, any standby may confirm a commit"
        yield document.finding(priority, text)
    if config.tags.nostream and not config.restore_command(config.bootstrap.dcs):
        text = "without a `restore_command` in recovery_conf, this standby gets no WAL"
        yield document.finding(("tags", "nostream"), text)


def _postgresql(document: Document, section: Keys, *, local: bool) -> Iterator[Finding]:
    key = (*section, "parameters")
    for name, text in parameter_warnings(document.at(key) or {}, local=local):
        yield document.finding((*key, name), text)
    yield from hba_warnings(document, section)
    key = (*section, "recovery_conf")
    for name, value in cast(dict[str, Any], document.at(key) or {}).items():
        if name not in RECOVERY_CONF and (name, value) != ("recovery_target_timeline", "latest"):
            text = (
                f"{NO_EFFECT}: the agent sets this parameter, so that standbys follow the primary"
            )
            yield document.finding((*key, name), text)


def hba_warnings(document: Document, section: Keys) -> Iterator[Finding]:
    lines = [*map(str, cast(list[object], document.at((*section, "pg_hba")) or []))]
    for i, text in hba_errors(lines):
        yield document.finding((*section, "pg_hba", i), text, INVALID_HBA)
    weak = [i for i, fields in hba.numbered_records(lines) if hba.method(fields) == "md5"]
    for i in weak[:_MD5_WARNINGS_MAX]:
        text = "md5 also accepts SCRAM passwords, but allows weak md5 hashes; write scram-sha-256"
        if len(weak) > _MD5_WARNINGS_MAX and i == weak[_MD5_WARNINGS_MAX - 1]:
            text += f", also in {len(weak) - _MD5_WARNINGS_MAX} later lines"
        yield document.finding((*section, "pg_hba", i), text)
