"""Reads and replaces the dynamic configuration through an agent."""

import difflib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pgregent.api.signing import EDIT_CONFIG, SHOW_CONFIG
from pgregent.client.agent_requests import TIMEOUT_S, call_agent
from pgregent.client.output import as_yaml
from pgregent.client.rest import call_rest
from pgregent.client.target import Target, poll_agents_or_fail


@dataclass(frozen=True, slots=True)
class StoredConfig:
    """The dynamic configuration, its version in the DCS, and the member that returned both."""

    config: dict[str, Any]
    version: int
    agent: str


def read_stored(target: Target) -> StoredConfig:
    """Read the configuration via an agent that reaches the DCS. Raises Refused, Unavailable."""
    statuses = poll_agents_or_fail(target)
    reaching = (n for n, s in statuses.by_node.items() if s is not None and s["dcs"]["ok"])
    agent = next(reaching, None) or str(statuses.best_name)
    answer = call_agent(target, agent, SHOW_CONFIG, {})
    return StoredConfig(answer["config"], answer["version"], agent)


def store_config(
    target: Target, stored: StoredConfig, config: Mapping[str, Any], limit: float = TIMEOUT_S
) -> None:
    """Replace the configuration, unless it has changed since `stored` was read. Patroni's route has
    no such condition, so it gets only the keys that differ."""
    if not target.has_secret:
        call_rest(target, stored.agent, "PATCH", "/config", _patch(stored.config, config))
        return
    request = {"config": config, "version": stored.version}
    call_agent(target, stored.agent, EDIT_CONFIG, request, limit)


def _patch(before: Mapping[str, Any], after: Mapping[str, Any]) -> dict[str, Any]:
    """Return the JSON Merge Patch that turns `before` into `after`."""
    patch: dict[str, Any] = dict.fromkeys(before.keys() - after.keys())
    for key, new in after.items():
        old = before.get(key)
        if new != old:
            sections: tuple[Any, Any] = old, new
            patch[key] = _patch(*sections) if all(isinstance(s, dict) for s in sections) else new
    return patch


def difference(before: Mapping[str, Any], after: Mapping[str, Any]) -> str:
    """Return the changes in the format of `diff -u`."""
    lines = (as_yaml(config).splitlines(keepends=True) for config in (before, after))
    return "".join(difflib.unified_diff(*lines, fromfile="stored", tofile="changed"))
