"""Loads an agent's configuration: returns typed models and warnings, or reports all errors."""

import json
from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast

from pydantic import BaseModel, ValidationError

from pgregent.core.errors import Refused
from pgregent.member.config import role_keys
from pgregent.member.config.bounded_json import TooLarge, parse_json
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.environment import FULL_CONFIG, apply_environment, full_config_text
from pgregent.member.config.files import read_document
from pgregent.member.config.ignored_keys import remove_ignored_keys, tolerated_errors
from pgregent.member.config.legacy_keys import (
    normalise_parameters,
    rename_etcd,
    rewrite_legacy_keys,
)
from pgregent.member.config.misspelt_keys import suggest_key
from pgregent.member.config.patroni_keys import UNSUPPORTED_DCS, UNSUPPORTED_KEYS
from pgregent.member.config.schema import ANY_OTHER, DCS_SECTIONS, AgentConfig
from pgregent.member.config.sections.base import all_keys, unknown_keys
from pgregent.member.config.sections.replica_methods import remove_replica_methods
from pgregent.member.config.warnings import dynamic_warnings, file_warnings
from pgregent.member.config.yaml_document import (
    HARMLESS,
    NO_EFFECT,
    Document,
    Finding,
    Keys,
    display_value,
    dotted,
    parse_yaml,
)

_DYNAMIC = "bootstrap.dcs"
FINDINGS_MAX = 30
"""At most this many errors, and warnings, are reported for a dynamic configuration: searching for a
similar key is slow."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Loaded:
    """A valid configuration, its warnings (one line each), and the environment variables that were
    used. `harmless` are those of the warnings that need no action."""

    config: AgentConfig
    warnings: tuple[str, ...]
    variables: tuple[str, ...]
    harmless: frozenset[str] = frozenset()
    path: Path | None = None
    """The file or directory, if the configuration is not only in the environment."""


@dataclass(frozen=True, slots=True)
class LoadedDynamic:
    """A valid dynamic configuration and its warnings. `harmless` are those that need no action."""

    dcs: Dcs
    warnings: tuple[str, ...]
    harmless: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class ParsedConfig:
    """The result of reading a configuration. `config` is None if there are errors. `valid_part` is
    the configuration without the erroneous keys, or None if that is incomplete."""

    where: str
    document: Document
    config: AgentConfig | None
    valid_part: AgentConfig | None
    warnings: tuple[Finding, ...]


def read(path: Path | None, environ: Mapping[str, str]) -> ParsedConfig:
    """Read a file or a directory of files; the environment overrides it. If `path` is None, read
    the text in PGREGENT_CONFIGURATION or PATRONI_CONFIGURATION, and ignore other variables; without
    that text, read only the variables. Raises Refused if nothing can be read."""
    if path is not None:
        return _validate_document(str(path), read_document(path), environ)
    where, text = full_config_text(environ)
    if where:
        return _validate_document(where, parse_yaml(text), {})
    if not (environ.get("PGREGENT_SCOPE") or environ.get("PATRONI_SCOPE")):
        raise Refused(
            f"no configuration: name a file, or put its text into PGREGENT_{FULL_CONFIG}",
            "no_configuration",
        )
    return _validate_document("the environment", Document(value={}), environ)


def _validate_document(where: str, document: Document, environ: Mapping[str, str]) -> ParsedConfig:
    rename_etcd(document)
    warnings = apply_environment(document, environ)
    config = _check_document(document)
    rest = document if config is not None else _without_errors(document)
    valid_part = config if config is not None else _validate_schema(rest)
    file_findings = document.warnings if valid_part is None else file_warnings(rest, valid_part)
    return ParsedConfig(
        where=where,
        document=document,
        config=config,
        valid_part=valid_part,
        warnings=(*warnings, *file_findings),
    )


def _without_errors(document: Document) -> Document:
    """Return a copy of the document without the keys that have errors."""
    rest = replace(document, value=deepcopy(cast(object, document.value)), errors=[])
    places = {dotted(keys): keys for keys in (*document.lines, *document.variables)}
    for error in document.errors:
        rest.pop(places.get(error.key, (error.key,)))
    return rest


def load(path: Path | None, environ: Mapping[str, str]) -> Loaded:
    """Read a configuration like `read`. Raises Refused with one line per error. Call
    `environment.forget_secrets` afterwards."""
    found = read(path, environ)
    if found.config is None:
        raise refusal(found.where, found.document.errors)
    variables = tuple(sorted(set(found.document.variables.values())))
    return Loaded(
        config=found.config,
        warnings=tuple(w.format(found.where) for w in found.warnings),
        harmless=_harmless(found.warnings, found.where),
        variables=variables,
        path=path and path.absolute(),
    )


def _harmless(warnings: Sequence[Finding], where: str) -> frozenset[str]:
    return frozenset(w.format(where) for w in warnings if w.code == HARMLESS)


def load_config(path: Path) -> AgentConfig:
    """Read a file or directory, ignoring the environment. Raises Refused like `load`."""
    return load(path, {}).config


def check_config(
    text: str, environ: Mapping[str, str] | None = None
) -> tuple[AgentConfig | None, tuple[Finding, ...]]:
    """Return the configuration and its warnings, or None and its errors, in line order."""
    found = _validate_document("", parse_yaml(text), environ or {})
    return found.config, found.warnings if found.config else tuple(found.document.errors)


def parse_dynamic(text: str, where: str, stored: object = None) -> LoadedDynamic:
    """Parse a dynamic configuration. Raises Refused with a message that begins with `where`.

    `stored` is the configuration currently in the DCS. An unknown key with the same value in `text`
    and `stored` is ignored with a warning: members of a newer release may use it.
    """
    document = _parse_json(text, where)
    for_roles = role_keys.find_role_keys(document)
    ignored = _ignore_stored(document, Document(value=stored))
    return _validate_dynamic(document, where, ignored, for_roles)


def _validate_dynamic(
    document: Document, where: str, ignored: list[Finding], for_roles: tuple[Keys, ...]
) -> LoadedDynamic:
    try:
        dcs = Dcs.model_validate(document.value).with_role_keys(for_roles)
    except ValidationError as error:
        first = [_describe_error(document, e, Dcs, _DYNAMIC) for e in error.errors()[:FINDINGS_MAX]]
        raise refusal(where, first, error.error_count() - len(first)) from None
    found = (*ignored, *dynamic_warnings(document))
    warnings = [w.format(where) for w in found[:FINDINGS_MAX]]
    if more := len(found) - len(warnings):
        warnings.append(f"{where}: {more} more warnings")
    return LoadedDynamic(dcs, tuple(warnings), _harmless(found[:FINDINGS_MAX], where))


def parse_patroni_dynamic(text: str, where: str) -> LoadedDynamic:
    """Parse a dynamic configuration that Patroni wrote. Keys without effect are ignored with a
    warning. Raises Refused with a message that begins with `where`."""
    document = _parse_json(text, where)
    for_roles = role_keys.find_role_keys(document)
    if isinstance(document.value, dict):
        normalise_parameters(document)
        remove_replica_methods(document)
        remove_ignored_keys(document, Dcs, ("bootstrap", "dcs"))
    return _validate_dynamic(document, where, document.warnings, for_roles)


def parse_stored(text: str, where: str) -> LoadedDynamic:
    """Parse a configuration from the DCS or its local copy. Unknown keys are ignored with a
    warning. Raises Refused with a message that begins with `where`."""
    return parse_dynamic(text, where, _parse_json(text, where).value)


def _parse_json(text: str, where: str) -> Document:
    document = Document()
    try:
        document.value = parse_json(text)
    except TooLarge as error:
        raise Refused(f"{where}: {error}: make it smaller") from None
    except ValueError as error:
        raise Refused(f"{where}: not valid JSON: {error}") from None
    try:
        json.dumps(document.value, ensure_ascii=False).encode()
    except UnicodeEncodeError:
        raise Refused(f"{where}: found an unpaired Unicode surrogate, \\ud800 to \\udfff") from None
    return document


def _ignore_stored(document: Document, stored: Document) -> list[Finding]:
    """Remove the unknown keys and tolerated errors that `stored` also has, and return a warning
    for each."""
    found: list[Finding] = []
    for keys, why in list(tolerated_errors(document)):
        if stored.at(keys) == document.at(keys):
            found.append(document.finding(keys, f"{NO_EFFECT}: {why}"))
            document.pop(keys)
    for keys in list(unknown_keys(Dcs, document.value)):
        if stored.has(keys) and stored.at(keys) == document.at(keys):
            text = _why_ignored(keys) if len(found) < FINDINGS_MAX else ""
            found.append(document.finding(keys, text))
            document.pop(keys)
    return found


def _why_ignored(keys: Keys) -> str:
    if role_keys.is_role_key(keys):
        return f"{NO_EFFECT}: {role_keys.explain(keys)}"
    return f"{_describe_unknown_key(Dcs, _DYNAMIC, keys)[0]}; ignored, a newer pgregent may use it"


def refusal(where: str, errors: Sequence[Finding], more: int = 0) -> Refused:
    """Return `format_errors` as an exception, with the code of the first error."""
    return Refused(format_errors(where, errors, more), errors[0].code)


def format_errors(where: str, errors: Sequence[Finding], more: int = 0) -> str:
    """Format the errors one per line, with a count if there are several. `more` were omitted."""
    lines = [m.format(where) for m in errors]
    if len(lines) > 1:
        shown = f", showing the first {len(lines)}" if more else ""
        lines.insert(0, f"{len(lines) + more} errors in {where}{shown}")
    return "\n".join(lines)


def _check_document(document: Document) -> AgentConfig | None:
    """Return the configuration, or None if the document has errors, which are sorted by line."""
    config = None
    for_roles = role_keys.find_role_keys(document)
    _report_duplicates(document)
    if isinstance(document.value, dict):
        rewrite_legacy_keys(document)
        remove_ignored_keys(document)
        config = _validate_schema(document)
        _expect_one_dcs(document)
    document.errors.sort(key=lambda m: (m.file, m.line))
    return None if document.errors or config is None else config.with_role_keys(for_roles)


def _report_duplicates(document: Document) -> None:
    """Warn about duplicate keys (Patroni uses the last); under `pgregent` they are errors."""
    for duplicate in document.duplicates:
        if duplicate.key.startswith("pgregent."):
            document.errors.append(duplicate)
        else:
            text = f"{duplicate.text}: the last value is used, as in Patroni"
            document.warnings.append(replace(duplicate, text=text))


def _validate_schema(document: Document) -> AgentConfig | None:
    try:
        return AgentConfig.model_validate(document.value)
    except ValidationError as error:
        document.errors += [_describe_error(document, e, AgentConfig, "") for e in error.errors()]
        return None


def _expect_one_dcs(document: Document) -> None:
    # Not a validator of the model: pydantic skips validators as soon as a single key is wrong.
    ours = [name for name in DCS_SECTIONS if document.at((name,)) is not None]
    for name in ours[1:]:
        text = f"{ours[0]} is also configured, expected one DCS: remove one of the two"
        document.error((name,), text, "conflicting_keys")
    variables = (mistake.variable.lower().split("_") for mistake in document.errors)
    others = {*document.value, *(words[1] for words in variables if len(words) > 1)}
    if not ours and not others & UNSUPPORTED_DCS:
        text = (
            "missing, expected the DCS: `zookeeper: {hosts: [HOST:2181]}`, "
            "`etcd3: {hosts: [HOST:2379]}`, `consul: {host: HOST:8500}`, "
            "`kubernetes: {namespace: NAME}`, or `local: {path: /…/dcs.sqlite}` on one machine"
        )
        document.errors.append(Finding(line=0, key="zookeeper", text=text, code="missing_key"))


def _describe_error(
    document: Document, error: Any, model: type[BaseModel], section: str
) -> Finding:
    """Describe one of pydantic's errors about `model`, which is at `section` of the schema."""
    loc: Keys = tuple(part for part in error["loc"] if part not in ("[key]", ANY_OTHER))
    context: dict[str, Any] = error.get("ctx", {})
    code = "invalid_value"
    match error["type"]:
        case "across_keys":
            loc = (*loc, *context["keys"])
            found = document.at(loc)
            text = f"expected {context['expected']}"
            text = text if found is None else f"found {display_value(loc, found)}, {text}"
        case "missing":
            info = all_keys(model).get(loc)
            text = f"missing, expected {(info and info.description) or 'a value'}"
            code = "missing_key"
        case "extra_forbidden":
            text, code = _describe_unknown_key(model, section, loc)
        case "value_error":
            text = f"found {display_value(loc, error['input'])}, expected {context['error']}"
        case "model_type" | "dict_type" | "mapping_type":
            text = f"found {display_value(loc, error['input'])}, expected a mapping of keys"
        case kind if kind == "invalid_key" or (kind == "string_type" and "[key]" in error["loc"]):
            text = "this key is not a string: put it in quotes"
        case "string_type":
            text = f"found {display_value(loc, error['input'])}, expected a name (put it in quotes)"
        case _:
            text = f"found {display_value(loc, error['input'])}: {error['msg']}"
    return document.finding(loc, text, code)


def _describe_unknown_key(model: type[BaseModel], section: str, loc: Keys) -> tuple[str, str]:
    """Return message and code for the key at `loc`, which the schema `model` does not accept."""
    path: Keys = (*filter(None, section.split(".")), *loc)
    if instead := UNSUPPORTED_KEYS.get(path):
        return f"not supported yet (a key of Patroni's): {instead}", "unsupported_key"
    if role_keys.is_role_key(path):
        return f"would have {NO_EFFECT}: {role_keys.explain(path)}", "unsupported_key"
    if loc in all_keys(model):
        return "this key is also set under its current name: remove one of the two", "duplicate_key"
    known = suggest_key(path, guess=True)
    if known is None:
        return "unknown key", "unknown_key"
    name = dotted(known[-1:] if known[:-1] == path[:-1] else known)
    return f'unknown key; did you mean "{name}"?', "unknown_key"
