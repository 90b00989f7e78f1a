"""Evaluates Patroni's health checks for this member."""

import re
from collections.abc import Mapping

from pgregent.core.errors import Refused
from pgregent.core.routing.readers import takes_reads
from pgregent.core.state import State
from pgregent.member.api.node import Node

PRIMARY = frozenset({"/", "/primary", "/master", "/read-write", "/leader"})
STANDBY_LEADER = frozenset({"/standby-leader", "/standby_leader"})
STANDBY = frozenset(
    {"/replica", "/sync", "/synchronous", "/quorum", "/async", "/asynchronous"}
    | {"/read-only", "/read-only-sync", "/read-only-synchronous", "/read-only-quorum"}
)
PATHS = PRIMARY | STANDBY_LEADER | STANDBY | {"/health"}

_SIZE = re.compile(r"(\d{1,15}(?:\.\d{1,6})?)\s*(B|kB|MB|GB|TB)?")
_UNITS = {"B": 1, "kB": 2**10, "MB": 2**20, "GB": 2**30, "TB": 2**40}


def passes_check(node: Node, path: str, parameters: Mapping[str, str]) -> bool:
    """True if the check `path` (one of PATHS) passes. Raises Refused for an invalid parameter."""
    if path in STANDBY_LEADER or (path == "/leader" and node.is_standby_leader):
        return node.is_standby_leader
    if path in PRIMARY:
        return node.serving
    lag = _parse_lag(parameters)
    if not _has_tags(node, parameters):
        return False
    if path == "/health":
        return node.pg_state == "running"
    if path.startswith("/read-only") and (node.serving or node.is_standby_leader):
        return True
    is_replica = _is_replica(node, lag, parameters.get("replication_state"))
    return is_replica and _matches_sync_state(node, path)


def is_ready(node: Node, parameters: Mapping[str, str]) -> bool:
    """True if this member accepts writes, or streams with acceptable lag from a primary that could
    switch over to it. Raises Refused."""
    limit = _parse_lag(parameters)
    mode = parameters.get("mode", "apply")
    if mode not in ("apply", "write"):
        raise Refused(f"mode: found {mode!r}, expected apply or write")
    if node.serving:
        return True
    lag = node.lag(received=mode == "write")
    limit = node.maximum_lag if limit is None else limit
    if node.is_standby_leader:
        return node.replication_state is not None
    streams = node.is_replica and node.replication_state == "streaming"
    return streams and lag is not None and lag <= limit and _is_heard_by_primary(node.state)


def _is_heard_by_primary(state: State) -> bool:
    """Whether the primary has confirmed one of this agent's recent heartbeats."""
    peer = state.peers.get(state.register.primary.name) if state.register is not None else None
    if peer is None or peer.record is None:
        return state.is_primary
    return peer.record.heard.get(state.me.name) in state.heartbeats.sent_at


def _parse_lag(parameters: Mapping[str, str]) -> int | None:
    text = parameters.get("lag")
    if text is None:
        return None
    found = _SIZE.fullmatch(text.strip())
    if found is None:
        raise Refused(
            f"lag: found {text[:40]!r}, expected bytes, or a number with kB, MB, GB or TB, "
            "as in lag=16kB"
        )
    return int(float(found[1]) * _UNITS[found[2] or "B"])


def _has_tags(node: Node, parameters: Mapping[str, str]) -> bool:
    own = {
        f"tag_{key}": value if isinstance(value, str) else str(value).lower()
        for key, value in node.set_tags.items()
        if value is not None
    }
    return all(own.get(key) == value for key, value in parameters.items() if key.startswith("tag_"))


def _is_replica(node: Node, max_lag: int | None, replication_state: str | None) -> bool:
    if not node.is_replica or not takes_reads(node.state):
        return False
    if replication_state not in (None, node.replication_state):
        return False
    lag = node.lag()
    return max_lag is None or (lag is not None and lag <= max_lag)


def _matches_sync_state(node: Node, path: str) -> bool:
    # Commits wait until a synchronous standby has flushed them, but queries there see them only
    # after replay. So a standby whose replay is paused is not up to date.
    current = node.is_synchronous and not node.state.postgres.replay_paused
    match path.rpartition("-")[2].removeprefix("/"):
        case "sync" | "synchronous":
            return current and node.synchronous_mode == "on"
        case "quorum":
            return current and node.synchronous_mode == "quorum"
        case "async" | "asynchronous":
            return not node.is_synchronous
        case _:
            return True
