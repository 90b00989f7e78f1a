"""Finds every error that would keep an agent from starting, with its line in the file."""

import asyncio
import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast

from pgregent.core.errors import Refused
from pgregent.member.agent.settings import (
    build_server_config,
    initial_dynamic_config,
    load_custom_conf,
    watchdog_error,
)
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.load import ParsedConfig, read
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.warnings import INVALID_HBA
from pgregent.member.config.yaml_document import NO_EFFECT, Document, Finding, Keys
from pgregent.member.health.outdated_state import how_to_start_anew
from pgregent.member.server.conf import first_hba, hosts_file, logging_collector
from pgregent.member.server.datadir import preflight
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import validation
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs.installation import postgres_version

WOULD_START = "would start with these settings"
_SECTIONS: tuple[Keys, ...] = (("postgresql",), ("bootstrap", "dcs", "postgresql"), ("bootstrap",))
_PARAMETER = re.compile(r'^postgresql\.parameters\.([\w.]+)|parameter "([\w.]+)"')
_ENTRY = re.compile(r"entry (\d+) of (pg_hba|pg_ident|pg_hosts)")
_KEY = re.compile(r"^postgresql\.\w+")


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckResult:
    """The result of checking one member's configuration file."""

    parsed: ParsedConfig
    errors: tuple[Finding, ...]
    warnings: tuple[Finding, ...]
    unknown_parameters: Collection[str]
    """The parameters whose name or value the installed PostgreSQL does not recognize."""
    major: int
    """The version of that PostgreSQL; 0 if there is none."""
    test_start: str  # Whether PostgreSQL was test-started with the settings, or why not.


def check_file(
    file: str | None, environ: Mapping[str, str], *, is_being_deployed: bool = False
) -> CheckResult:
    """Check the file as an agent does at startup, and continue after errors. None stands for the
    environment. While a member without data `is_being_deployed`, its config_dir may still be
    missing. Raises Refused if the file cannot be read."""
    parsed = read(None if file is None else Path(file), environ)
    errors = list(parsed.document.errors)
    warnings = list(parsed.warnings)
    config = parsed.valid_part
    test_start = ""
    unknown = dict[str, str]()
    major = 0
    if config is not None:
        leading = 0
        try:
            server, on_its_host, test_start = _server_to_test(config)
            leading = len(first_hba.leading(server))
            if on_its_host and not os.path.exists(server.data_dir / "PG_VERSION"):
                warnings += _state_warnings(parsed.document, server)
                if is_being_deployed and not os.path.exists(server.config_dir or "/"):
                    why = "no such directory; create it before the agent starts"
                    warnings.append(parsed.document.finding(("postgresql", "config_dir"), why))
                    server = replace(server, config_dir=None)
            is_new = config.bootstrap.existing_server is None and not _has_cluster(server)
            messages = asyncio.run(
                preflight.collect_errors(server, on_member_host=on_its_host, is_new=is_new)
            )
            unknown = asyncio.run(validation.unknown_parameters(server))
            with suppress(Refused):  # The file may be for another host.
                major = postgres_version(server.bin_dir).major
            warnings += (
                _unknown_parameter_warning(parsed.document, *one) for one in sorted(unknown.items())
            )
            warnings += _hosts_warnings(parsed.document, server, major)
            warnings[:0] = _hba_warnings(parsed.document, server)
            if on_its_host and (lacking := watchdog_error(config)):
                warnings.append(parsed.document.finding(("watchdog", "device"), lacking))
            if on_its_host and (why := logging_collector.collector_problem(server)):
                warnings.append(_locate(parsed.document, why, 0))
        except Refused as refused:
            messages = str(refused).splitlines()
        errors += (_locate(parsed.document, text, leading) for text in messages)
    if errors or test_start != WOULD_START:
        # PostgreSQL has not accepted these lines, and may have reported them itself.
        reported = {(error.file, error.line) for error in errors}
        errors += [
            w for w in warnings if w.code == INVALID_HBA and (w.file, w.line) not in reported
        ]
        warnings = [w for w in warnings if w.code != INVALID_HBA]
    return CheckResult(
        parsed=parsed,
        errors=tuple(errors),
        warnings=tuple(warnings),
        unknown_parameters=unknown,
        major=major,
        test_start=test_start,
    )


def _server_to_test(config: AgentConfig) -> tuple[ServerConfig, bool, str]:
    """Return the server settings for a new cluster, whether this is the member's own host, and a
    note on the test start. Raises Refused if custom_conf cannot be read."""
    dcs = initial_dynamic_config(config)
    data_dir = config.postgresql.data_dir
    try:
        bin_dir = upgraded_bin_dir.find(config.postgresql.bin_dir, data_dir)
    except Refused as refused:
        skipped = f"test start skipped: {refused}"
        return build_server_config(config, dcs, Path("/"), None), False, skipped
    if not os.access(data_dir.parent, os.W_OK | os.X_OK):
        test_start = f"test start skipped: this user cannot write to {data_dir.parent}"
        return build_server_config(config, dcs, bin_dir, None), False, test_start
    server = build_server_config(config, dcs, bin_dir, load_custom_conf(config))
    return server, True, WOULD_START


def _has_cluster(server: Instance) -> bool:
    """Whether the member's saved state belongs to a cluster."""
    with suppress(Refused, OSError):  # The agent reports a state that it cannot read.
        register = StateFile(server.state_dir).load(server.name).register
        return register is not None and register.term > 0
    return False


def _state_warnings(document: Document, server: Instance) -> Iterator[Finding]:
    """Warn if a member without data still belongs to a cluster, and so will not create one."""
    if _has_cluster(server):
        text = (
            f"it is empty, but {server.state_dir} belongs to a cluster, so the agent will wait "
            f"for that cluster's data; {how_to_start_anew(str(server.state_dir))}"
        )
        yield document.finding(("postgresql", "data_dir"), text)


def _hba_warnings(document: Document, server: ServerConfig) -> Iterator[Finding]:
    """Warn if pg_hba rejects other members. As in Patroni, this is no error: one member works."""
    try:
        preflight.check_members_login(server)
    except Refused as refused:
        yield _locate(document, str(refused), 0)


def _hosts_warnings(document: Document, server: Instance, major: int) -> Iterator[Finding]:
    if major and (why := hosts_file.why_not_written(server, major)):
        places = ((*section, "pg_hosts") for section in _SECTIONS)
        yield from (document.finding(k, f"{NO_EFFECT}: {why}") for k in places if document.at(k))


def _unknown_parameter_warning(document: Document, name: str, why: str) -> Finding:
    keys = next(_parameter_keys(document, name), ("postgresql", "parameters"))
    return document.finding(keys, f"{NO_EFFECT}: {why}")


def _locate(document: Document, text: str, leading: int) -> Finding:
    """Attach to an error message the line of the key that it names. `leading` is the number of
    pg_hba.conf lines that precede those from the file."""
    if named := _PARAMETER.search(text):
        places = _parameter_keys(document, named[1] or named[2])
    elif entry := _ENTRY.search(text):
        n = int(entry[1]) - 1 - (leading if entry[2] == "pg_hba" else 0)
        places = ((*section, entry[2], n) for section in _SECTIONS)
        places = (keys for keys in places if keys in document.lines)
    elif text.startswith("pg_hba"):
        places = ((*section, "pg_hba") for section in _SECTIONS)
    else:
        named = _KEY.match(text)
        places = iter([tuple(named[0].split("."))] if named else [])
    keys = next((keys for keys in places if document.has(keys) or keys in document.lines), ())
    return replace(document.finding(keys, text), key="")


def _parameter_keys(document: Document, name: str) -> Iterator[Keys]:
    """Yield the keys at which the file sets the parameter."""
    for section in _SECTIONS:
        given = document.at((*section, "parameters"))
        for key in cast(dict[Any, Any], given) if isinstance(given, dict) else ():
            if str(key).lower() == name.lower():
                yield (*section, "parameters", key)
