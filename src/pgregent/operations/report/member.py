"""Reads one member's part of a report from its host. All functions block, and change nothing."""

import json
import os
import platform
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from pgregent import __version__
from pgregent.common.messages.report import Entry, MemberPart, ReadMember
from pgregent.common.utilities.json_objects import parse_object
from pgregent.core.codec import plain
from pgregent.core.errors import Refused
from pgregent.member.agent.dynamic_config import COPY_FILE
from pgregent.member.agent.state_file import StateFile
from pgregent.member.config.files import read_document
from pgregent.member.config.load import Loaded, read
from pgregent.member.config.masking import KnownSecrets, map_texts
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.base import all_keys
from pgregent.member.config.shown_values import (
    as_given,
    redact_dynamic,
    redact_member,
    secrets_in_variables,
)
from pgregent.member.config.yaml_document import Finding
from pgregent.member.server.saved import incidents
from pgregent.member.stalls import recorder
from pgregent.operations.report import logs
from pgregent.operations.report.runtime import runtime_versions

STATE = "state.json"
_DOCUMENTS = (recorder.FILE, incidents.FILE)
"""The files of the state directory that a report has if they exist."""
_DOCUMENT_BYTES = 100_000
_PASSWORDS_FILE = "passwords.json"


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """A member as its configuration describes it. `name` is empty and `data_dir` is None if the
    configuration is too broken to tell them."""

    name: str
    data_dir: Path | None
    config: AgentConfig | None
    """None if it is invalid."""
    secrets: frozenset[str]
    missing: tuple[str, ...] = ()

    @property
    def state_dir(self) -> Path:
        assert self.data_dir is not None
        return self.data_dir.with_name(f"{self.data_dir.name}.pgregent")


def secrets_in_memory(running: AgentConfig) -> frozenset[str]:
    """Return the secrets that an agent with this configuration knows without reading a file."""
    return redact_member(as_given(running)).secrets | secrets_in_variables(os.environ)


def running_member(running: AgentConfig, load_config: Callable[[], Loaded]) -> Member:
    """Return the member of an agent that runs with this configuration."""
    secrets = secrets_in_memory(running)
    why = ""
    try:
        in_file = load_config().config
    except Refused as error:
        why = f"it is invalid ({error.code or 'unreadable_file'})"
    else:
        secrets |= redact_member(as_given(in_file)).secrets
        if in_file != running:
            why = "it has changed since the agent read it"
    note = f"the configuration file: {why}; the report has what the agent uses"
    return Member(
        name=running.name,
        data_dir=running.postgresql.data_dir,
        config=running,
        secrets=secrets,
        missing=(note,) if why else (),
    )


def configured_member(path: Path, environ: Mapping[str, str]) -> Member:
    """Return the member that a file describes, even an invalid one. Raises Refused if the file
    cannot be read."""
    parsed = read(path, environ)
    # Reading drops the keys that have no effect, and some of those have passwords.
    given = (read_document(path).value, parsed.document.value, as_given(parsed.config))
    found = (redact_member(cast(Any, one)).secrets for one in given if isinstance(one, dict))
    name = parsed.document.at(("name",))
    data_dir = parsed.document.at(("postgresql", "data_dir"))
    errors = "; ".join(map(_locate, parsed.document.errors))
    has_data_dir = isinstance(data_dir, str) and Path(data_dir).name
    return Member(
        name=name if isinstance(name, str) else "",
        data_dir=Path(data_dir) if has_data_dir else None,
        config=parsed.config,
        secrets=secrets_in_variables(environ).union(*found),
        missing=(f"the configuration in {path}: it is invalid: {errors}",) if errors else (),
    )


def _locate(error: Finding) -> str:
    """Say where an error is. Its text, and an unknown key, could be a password."""
    key = error.key if tuple(error.key.split(".")) in all_keys(AgentConfig) else ""
    place = error.variable or (f"line {error.line}" if error.line else "")
    return " ".join(filter(None, (Path(error.file).name, place, key, f"[{error.code}]")))


def all_secrets(member: Member) -> frozenset[str]:
    """Return the secrets in the member's configuration and in its state directory. During a change
    of passwords, the directory has the previous ones."""
    saved = _read_object(member.state_dir / _PASSWORDS_FILE) or {}
    dynamic = _read_object(member.state_dir / COPY_FILE) or {}
    return member.secrets | {*map(str, saved.values())} | redact_dynamic(dynamic).secrets


def read_member(member: Member, request: ReadMember) -> MemberPart:
    """Return the member's part, with whatever could be read."""
    assert member.data_dir is not None
    known = KnownSecrets(all_secrets(member))
    documents, missing = _read_documents(member.name, member.state_dir)
    entries: list[Entry] = []
    for log in (logs.AGENT_LOG, logs.EVENT_LOG, logs.GUARD_LOG):
        found, gaps = logs.read_log(log, member.state_dir, request.since, known)
        entries += found
        missing += gaps
    server_logs: dict[str, str] = {}
    if request.postgresql_log:
        server_logs, gaps = logs.read_server_logs(
            data_dir=member.data_dir,
            log_file=member.data_dir.parent / "log" / "postgresql.log",
            since=request.since,
            known=known,
        )
        missing += gaps
    config = member.config
    if config and config.log.level not in ("debug", "info"):
        missing.append(f"the agent's log below the level {config.log.level}: see log.level")
    dynamic = _read_object(member.state_dir / COPY_FILE)
    return MemberPart(
        name=member.name,
        host=socket.gethostname(),
        versions=host_versions() | _data_version(member.data_dir),
        configuration=config and map_texts(known.remove, redact_member(as_given(config)).shown),
        dynamic_configuration=dynamic and map_texts(known.remove, redact_dynamic(dynamic).shown),
        documents=map_texts(known.remove, documents),
        entries=entries,
        server_logs=server_logs,
        missing=[known.remove(text) for text in (*member.missing, *missing)],
    )


def host_versions() -> dict[str, str]:
    """Return the versions of this process's pgregent, Python, OpenSSL and operating system."""
    system = f"{platform.system()} {platform.release()} {platform.machine()}"
    with suppress(OSError):
        system = f"{platform.freedesktop_os_release()['PRETTY_NAME']}, {system}"
    return {"pgregent": __version__, **runtime_versions(), "OS": system}


def _data_version(data_dir: Path) -> dict[str, str]:
    with suppress(OSError, ValueError):
        return {"PostgreSQL": str(int(logs.read_end(data_dir / "PG_VERSION", 10)[0]))}
    return {}


def _read_documents(name: str, state_dir: Path) -> tuple[dict[str, Any], list[str]]:
    documents: dict[str, Any] = {}
    missing: list[str] = []
    try:
        if (store := StateFile(state_dir)).exists():
            documents[STATE] = plain(store.load(name))
    except (Refused, OSError) as error:
        missing.append(f"the saved state: {error}")
    for file in _DOCUMENTS:
        try:
            documents[file] = json.loads(logs.read_end(state_dir / file, _DOCUMENT_BYTES)[0])
        except FileNotFoundError:
            continue
        except OSError as error:
            missing.append(f"{file}: could not read it: {error.strerror}")
        except ValueError:
            missing.append(f"{file}: it is damaged or too large")
    return documents, missing


def _read_object(path: Path) -> dict[str, Any] | None:
    try:
        return parse_object(logs.read_end(path, 1 << 20)[0])
    except OSError:
        return None
