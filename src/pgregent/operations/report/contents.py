"""Turns what was collected into the files of a report. Every text passes the masking here."""

import json
import re
from collections.abc import Iterator
from typing import Any

from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.report import Entry, MemberPart
from pgregent.common.messages.status import Status
from pgregent.core.codec import plain
from pgregent.member.config.masking import KnownSecrets, map_texts
from pgregent.member.config.redact import HIDDEN
from pgregent.member.config.shown_values import is_harmless_parameter, redact_dynamic, redact_member
from pgregent.operations.client.output import as_yaml
from pgregent.operations.report.collect import Collected
from pgregent.operations.report.logs import EVENT, format_time
from pgregent.operations.report.member import STATE
from pgregent.operations.report.summary import summary

SUMMARY = "README.txt"
_SAME_MOMENT_S = 1.0


class Contents:
    """The files of a report by their names, with the summary first, and what the report lacks."""

    def __init__(self, found: Collected) -> None:
        self._found = found
        stored = found.dynamic_configuration
        dynamic = None if stored is None else redact_dynamic(stored)
        self._mask = KnownSecrets(
            {*found.secrets, *(dynamic.secrets if dynamic else ())}
        ).remove_all
        self._missing = list(found.missing)
        self._files = {name: self._mask(text) for name, text in found.outputs.items()}
        self._files["timeline.log"] = "".join(self._timeline())
        self._add_register()
        shared = self._add_dynamic_configuration(dynamic.shown if dynamic else None)
        for name in found.names:
            self._add_member(name, shared)
        self.missing = [self._mask(text) for text in sorted(set(self._missing))]
        first = summary(found, list(self._files), self.missing, self._mask)
        self.files = {SUMMARY: first, **self._files}

    def _timeline(self) -> Iterator[str]:
        parts = self._found.parts
        width = max(map(len, parts), default=0)
        merged = [(name, one) for name in sorted(parts) for one in _without_repeats(parts[name])]
        for name, entry in sorted(merged, key=lambda pair: pair[1].at):
            text = "\n    ".join(self._mask(entry.text).splitlines())
            yield f"{format_time(entry.at)} {name:{width}} {entry.kind:7} {text}\n"

    def _add_register(self) -> None:
        """Add the DCS's register, or else the newest copy that a member has."""
        found = self._found
        copies: dict[str, Any] = {
            name: part.documents.get(STATE, {}).get("register")
            for name, part in found.parts.items()
        }
        copies |= {name: plain(one.register) for name, one in found.statuses.by_node.items() if one}
        versions = {name: register.get("seq", 0) for name, register in copies.items() if register}
        register = found.register
        if register is None and versions:
            name = max(sorted(versions), key=lambda name: versions[name])
            register = copies[name]
            self._missing.append(f"the DCS's register: register.json is the copy of {name}")
        if register is None:
            self._missing.append("the register: neither the DCS nor a member has given one")
        else:
            self._add_json("register.json", register)

    def _add_dynamic_configuration(self, shown: dict[str, Any] | None) -> dict[str, Any] | None:
        """Add the DCS's dynamic configuration, or else a member's copy, and return it masked."""
        for name, part in sorted(self._found.parts.items()):
            if shown is None and part.dynamic_configuration is not None:
                shown = part.dynamic_configuration
                self._missing.append(
                    f"the DCS's dynamic configuration: dynamic.yml is the copy of {name}"
                )
        if shown is None:
            self._missing.append("the dynamic configuration: neither the DCS nor a member gave it")
            return None
        masked = map_texts(self._mask, shown)
        self._files["dynamic.yml"] = as_yaml(masked)
        return masked

    def _add_member(self, name: str, shared: dict[str, Any] | None) -> None:
        folder = f"members/{file_name(name)}"
        if status := self._found.statuses.by_node.get(name):
            self._add_json(f"{folder}/status.json", _without_settings(status))
        if (part := self._found.parts.get(name)) is None:
            return
        if part.configuration is not None:
            self._files[f"{folder}/agent.yml"] = as_yaml(map_texts(self._mask, part.configuration))
        own = map_texts(self._mask, part.dynamic_configuration)
        if own not in (None, shared):
            self._files[f"{folder}/dynamic.yml"] = as_yaml(own)
        for file, document in part.documents.items():
            self._add_json(f"{folder}/{file_name(file)}", document)
        for file, text in part.server_logs.items():
            self._files[f"{folder}/{file_name(file)}"] = self._mask(text)

    def _add_json(self, file: str, document: object) -> None:
        masked = map_texts(self._mask, document)
        self._files[file] = json.dumps(masked, indent=2, ensure_ascii=False) + "\n"


def file_name(name: str) -> str:
    """Return a name that is safe as a part of a path."""
    return re.sub(r"^\.|[^\w.-]", "_", name)


def _without_repeats(part: MemberPart) -> list[Entry]:
    """Return a member's entries without the log's lines that repeat its events."""
    events: dict[str, list[float]] = {}
    for entry in part.entries:
        if entry.kind == EVENT:
            events.setdefault(f"{part.name}: {entry.text.splitlines()[0]}", []).append(entry.at)
    return [
        entry
        for entry in part.entries
        if not any(abs(at - entry.at) < _SAME_MOMENT_S for at in events.get(entry.text, ()))
    ]


def _without_settings(status: Status) -> dict[str, Any]:
    """Hide secrets in a status's tags, and in the parameters that await a restart."""
    return {
        **write_answer(status),
        "tags": redact_member({"tags": dict(status.tags)}).shown["tags"],
        "pending_restart": {
            name: [value if is_harmless_parameter(name, value) else HIDDEN for value in values]
            for name, values in status.pending_restart.items()
        },
    }
