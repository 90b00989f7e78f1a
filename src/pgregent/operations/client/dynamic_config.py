"""Reads and replaces the dynamic configuration through an agent, and checks a change's effect."""

import difflib
import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from pgregent.common.client.client import ANSWER_S
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.configuration import EditConfig, FindUnapplied, ShowConfig
from pgregent.common.messages.status import release_of
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.unapplied import LOCAL, OVERRIDDEN, Unapplied
from pgregent.operations.client.output import as_yaml
from pgregent.operations.client.target import Target, poll_agents_or_fail
lazy from pgregent.member.config.downtime import timing_warnings
lazy from pgregent.member.config.load import parse_stored

STORE_S = 30.0
"""Seconds to wait for the agent, which validates the parameters with PostgreSQL."""
_CHECK_S = 40.0
"""Seconds to wait for an agent to apply a change, and to compare the result."""


@dataclass(frozen=True, slots=True)
class StoredConfig:
    """The dynamic configuration, its version in the DCS, and the member that returned both."""

    config: dict[str, Any]
    version: int
    agent: str
    answering: Mapping[str, bool]
    """Whether each member's agent has answered."""


def read_stored(target: Target, statuses: Statuses | None = None) -> StoredConfig:
    """Read the configuration via the newest agent that reaches the DCS. That agent will also check
    a change, and older ones refuse newer keys. Raises Refused, Unavailable."""
    statuses = statuses or poll_agents_or_fail(target)
    releases = {n: release_of(s.version) for n, s in statuses.by_node.items() if s and s.dcs.ok}
    agent = max(releases, key=lambda name: releases[name], default=str(statuses.best_name))
    answer = target.ask(agent, ShowConfig())
    answering = {name: status is not None for name, status in statuses.by_node.items()}
    return StoredConfig(answer.config, answer.version, agent, answering)


def store_config(
    target: Target, stored: StoredConfig, config: Mapping[str, Any], limit: float = ANSWER_S
) -> None:
    """Replace the configuration, unless it has changed since `stored` was read. Patroni's route has
    no such condition, so it gets only the keys that differ."""
    if not target.has_secret:
        target.call(stored.agent, "PATCH", "/config", as_patch(stored.config, config))
        return
    request = EditConfig(config=dict(config), version=stored.version)
    target.ask(stored.agent, request, limit)


def find_unapplied(
    target: Target, answering: Mapping[str, bool], *, dynamic: bool
) -> dict[Unapplied, list[str]]:
    """Wait until these members have applied a change of the dynamic configuration or of their
    files. Return what is not in effect, or could not be checked, and on which members."""
    asked = (name for name, answers in answering.items() if answers)
    results = target.ask_all(asked, FindUnapplied(dynamic=dynamic), _CHECK_S)
    members: dict[Unapplied, list[str]] = {}
    for name in sorted(answering):
        answer = results.answers.get(name)
        for one in answer.unapplied if answer else [_not_checked(results.failures.get(name))]:
            members.setdefault(one, []).append(name)
    return members


def _not_checked(error: Refused | Unavailable | None) -> Unapplied:
    remedy = "run `pgregent doctor` later"
    if isinstance(error, Refused):
        why = str(error)
        remedy = "look at pg_settings and pg_hba_file_rules there"
    else:
        why = error.reason if error else "the agent does not answer"
    text = f"could not check the result: {why}"
    return Unapplied(kind="not_checked", setting="", text=text, remedy=remedy)


def stored_warnings(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[str]:
    """Return the warnings that a change of the configuration has added."""
    with suppress(Refused):  # The agent has accepted it, and may be of a newer release.
        old, new = (
            parse_stored(json.dumps(one), "the dynamic configuration") for one in (before, after)
        )
        added = [one for one in new.warnings if one not in old.warnings]
        return [str(warning) for warning in (*added, *timing_warnings(old.dcs, new.dcs))]
    return []


def unapplied_warnings(found: Mapping[Unapplied, list[str]], patch: Mapping[str, Any]) -> list[str]:
    """Say what is not in effect, except for overrides that the change does not concern."""
    section: dict[str, Any] = patch.get("postgresql") or {}
    parameters: dict[str, Any] = section.get("parameters") or {}
    changed = {name.lower() for name in (*patch, *section, *parameters)}
    return [
        format_unapplied(one, members)
        for one, members in found.items()
        if one.kind not in (LOCAL, OVERRIDDEN) or one.setting in changed or not patch
    ]


def format_unapplied(one: Unapplied, members: Collection[str]) -> str:
    return f"warning: {', '.join(members)}: {one.text}; {one.remedy}"


def as_patch(before: Mapping[str, Any], after: Mapping[str, Any]) -> dict[str, Any]:
    """Return the JSON Merge Patch that turns `before` into `after`."""
    patch: dict[str, Any] = dict.fromkeys(before.keys() - after.keys())
    for key, new in after.items():
        old = before.get(key)
        if new != old:
            sections: tuple[Any, Any] = old, new
            patch[key] = as_patch(*sections) if all(isinstance(s, dict) for s in sections) else new
    return patch


def difference(before: Mapping[str, Any], after: Mapping[str, Any]) -> str:
    """Return the changes in the format of `diff -u`."""
    lines = (as_yaml(config).splitlines(keepends=True) for config in (before, after))
    return "".join(difflib.unified_diff(*lines, fromfile="stored", tofile="changed"))
