"""Warnings about settings that are valid, but ignored, weak or without effect."""

from collections.abc import Iterator
from typing import Any, cast

from pydantic import BaseModel

from pgregent.config.dynamic import Dcs
from pgregent.config.parameters import RECOVERY, parameter_warnings
from pgregent.config.schema import AgentConfig
from pgregent.config.sections.base import NO_EFFECT, all_keys
from pgregent.config.yaml_document import Document, Finding, Keys

_LOCAL: Keys = ("postgresql",)
_BOOTSTRAP: Keys = ("bootstrap",)
_DYNAMIC: Keys = ("bootstrap", "dcs", "postgresql")


def file_warnings(document: Document, config: AgentConfig) -> tuple[Finding, ...]:
    """The warnings about an agent's file without mistakes, which says `config`, in order of their
    lines."""
    found = [
        *document.remarks,
        *_postgresql(document, _LOCAL, local=True),
        *_postgresql(document, _DYNAMIC, local=False),
        *_without_effect(document, AgentConfig),
        *_initdb_hba(document, config),
        *_log(document),
        *_tags(document, config),
        *_drill(document, config),
        *_without_key(document, config),
    ]
    return tuple(sorted(found, key=lambda w: (w.file, w.line)))


def dynamic_warnings(document: Document) -> tuple[Finding, ...]:
    """The warnings about a dynamic configuration that has no mistakes."""
    return (*_postgresql(document, _LOCAL, local=False), *_without_effect(document, Dcs))


def _without_effect(document: Document, model: type[BaseModel]) -> Iterator[Finding]:
    for keys, info in all_keys(model).items():
        if (info.description or "").startswith(NO_EFFECT) and document.at(keys) is not None:
            yield document.finding(keys, info.description or "")


def _initdb_hba(document: Document, config: AgentConfig) -> Iterator[Finding]:
    """What initdb has to say about who may log in."""
    options = config.bootstrap.initdb
    methods = [n for n, option in enumerate(options) if option.startswith("--auth")]
    if not config.uses_initdb_hba:
        if methods:
            text = f"{NO_EFFECT}: `pg_hba` says who may log in"
            yield document.finding(("bootstrap", "initdb", methods[0]), text)
        if config.bootstrap.pg_hba:
            text = f"{NO_EFFECT}: the other `pg_hba` takes its place, as in Patroni"
            yield document.finding(("bootstrap", "pg_hba"), text)
        return
    yield from _hba(document, _BOOTSTRAP)
    if config.bootstrap.pg_hba and not methods:
        text = (
            "a new cluster gets initdb's own lines first, as with Patroni: they let every user of "
            "this host in without a password; `- auth: scram-sha-256` in bootstrap.initdb asks for "
            "one"
        )
        yield document.finding(("bootstrap", "pg_hba"), text)


def _log(document: Document) -> Iterator[Finding]:
    log: Keys = ("log",)
    fields: Keys = (*log, "static_fields")
    if document.at(fields) and document.at((*log, "type")) != "json":
        yield document.finding(fields, f"{NO_EFFECT}: they need `type: json`")
    for name in document.at((*log, "loggers")) or ():
        if str(name).startswith("patroni"):
            text = f"{NO_EFFECT}: no logger has this name here; pgregent's own is `pgregent`"
            yield document.finding((*log, "loggers", name), text)


def _drill(document: Document, config: AgentConfig) -> Iterator[Finding]:
    if config.pgregent.drill:
        text = "`pgregent drill` may kill and freeze this member: only for a staging cluster"
        yield document.finding(("pgregent", "drill"), text)


def _without_key(document: Document, config: AgentConfig) -> Iterator[Finding]:
    if not config.secret:
        text = (
            "no password, so the agents have no key: they trust everybody on the members' hosts "
            "and in restapi.allowlist; give all members the same pgregent.key"
        )
        yield document.finding(("postgresql", "authentication", "replication"), text)


def _tags(document: Document, config: AgentConfig) -> Iterator[Finding]:
    for flag, name in (("nofailover", "failover_priority"), ("nosync", "sync_priority")):
        key = ("tags", name)
        if str(document.at(key)) == "0" and document.at(("tags", flag)) in (False, "false"):
            yield document.finding(key, f"{NO_EFFECT}: `{flag}: false` wins over it")
    priority = ("tags", "sync_priority")
    if config.tags.sync_priority > 1 and config.bootstrap.dcs.synchronous_mode == "quorum":
        text = f"{NO_EFFECT}: with `synchronous_mode: quorum`, any standby may confirm a commit"
        yield document.finding(priority, text)
    if config.tags.nostream and not config.restore_command(config.bootstrap.dcs):
        text = "without a `restore_command` in recovery_conf, this standby gets no WAL"
        yield document.finding(("tags", "nostream"), text)


def _postgresql(document: Document, section: Keys, *, local: bool) -> Iterator[Finding]:
    key = (*section, "parameters")
    for name, text in parameter_warnings(document.at(key) or {}, local=local):
        yield document.finding((*key, name), text)
    yield from _hba(document, section)
    key = (*section, "recovery_conf")
    for name, value in cast(dict[str, Any], document.at(key) or {}).items():
        if name not in RECOVERY and (name, value) != ("recovery_target_timeline", "latest"):
            text = f"{NO_EFFECT}: the agent sets it itself, so that standbys follow the primary"
            yield document.finding((*key, name), text)


def _hba(document: Document, section: Keys) -> Iterator[Finding]:
    for i, line in enumerate(cast(list[str], document.at((*section, "pg_hba")) or [])):
        if "md5" in line.split("#")[0].split()[3:]:
            text = (
                "md5 works (SCRAM passwords log in through it too), and lets md5 hashes log in, "
                "which are weak; write scram-sha-256"
            )
            yield document.finding((*section, "pg_hba", i), text)
