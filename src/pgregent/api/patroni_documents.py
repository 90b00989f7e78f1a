"""The JSON documents of Patroni's API: one member, the cluster, its history."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from pgregent import __version__
from pgregent.api.node import Node, is_silent, lsn_text, state_word
from pgregent.core import explain
from pgregent.core.publish import record_of
from pgregent.core.types import PgState, Record

COMPATIBLE_VERSION = "4.1.4"
"""The Patroni version that this API emulates. Tools read it to know what to expect."""


def told_to(client: str, node: Node) -> dict[str, Any]:
    """Return the body of GET /patroni for this User-Agent.

    A Patroni that was left running in this cluster polls the members before it promotes its server.
    It is always shown a primary, so that it does not promote.
    """
    return member(node) | ({"role": "primary"} if client.startswith("Patroni/") else {})


def member(node: Node) -> dict[str, Any]:
    """Return the body of a health check. Unknown fields are omitted."""
    state = node.state
    document: dict[str, Any] = {"state": node.pg_state, "role": node.role}
    if node.pg_state == "running":
        document |= _running(node)
    if node.synchronous:
        document[f"{_kind(node)}_standby"] = True
    if node.unlocked:
        document["cluster_unlocked"] = True
    if node.without_dcs:
        document["failsafe_mode_is_active"] = True
    if node.state.settings.paused:
        document["pause"] = True
    document["dcs_last_seen"] = node.dcs_last_seen
    if node.tags_set:
        document["tags"] = node.tags_set
    document |= _restart(node)
    system_id = state.postgres.system_id or (state.register.system_id if state.register else "")
    if system_id:
        document["database_system_identifier"] = system_id
    document["patroni"] = {
        "version": COMPATIBLE_VERSION,
        "scope": node.scope,
        "name": state.me.name,
    }
    document["pgregent"] = _own(node)
    return document


def version_of(document: Mapping[str, Any]) -> str | None:
    """Return the pgregent version in another agent's GET /patroni, or None if it has none."""
    match document:
        case {"pgregent": {"version": str(version)}}:
            return version
        case _:
            return None


def _running(node: Node) -> dict[str, Any]:
    postgres = node.state.postgres
    position = postgres.position
    found: dict[str, Any] = {}
    if postgres.started_at:
        found["postmaster_start_time"] = _time(postgres.started_at)
    if (version := node.server_version()) is not None:
        found["server_version"] = version
    if postgres.state is PgState.PRIMARY:
        found["xlog"] = {"location": position.lsn if position else 0}
    else:
        xlog: dict[str, Any] = {
            "received_location": position.lsn if position else 0,
            "replayed_location": postgres.replay_lsn,
            "paused": postgres.replay_paused,
        }
        if postgres.replayed_at:
            xlog["replayed_timestamp"] = _time(postgres.replayed_at)
        found["xlog"] = xlog
        if node.replication_state is not None:
            found["replication_state"] = node.replication_state
    if postgres.walsenders:
        found["replication"] = _replication(node)
    if position is not None:
        found["timeline"] = position.timeline
    return found


def _time(seconds: float) -> str:
    """Format seconds since the epoch as Patroni does."""
    return str(datetime.fromtimestamp(seconds, UTC))


def _replication(node: Node) -> list[dict[str, Any]]:
    rule = node.sync_set
    labels = {m.label.lower() for m in rule.members} if rule is not None and rule.k else set[str]()
    members = (p.record.incarnation for p in node.state.peers.values() if p.record is not None)
    names = {member.label.lower(): member.name for member in members}
    rows: list[dict[str, Any]] = []
    for walsender in node.state.postgres.walsenders:
        waits = node.state.is_primary and walsender.application_name.lower() in labels
        own = walsender.application_name
        row: dict[str, Any] = {"application_name": names.get(own.lower(), own)}
        if walsender.user:
            # A client without an address is connected through a Unix socket.
            row |= {"usename": walsender.user, "client_addr": walsender.client_addr or None}
        if walsender.streaming:
            row["state"] = "streaming"
        row |= {"sync_state": _kind(node) if waits else "async", "sync_priority": int(waits)}
        rows.append(row)
    return rows


def _restart(node: Node) -> dict[str, Any]:
    """Return the fields about a pending and a scheduled restart."""
    found: dict[str, Any] = {}
    if node.waits_for_restart:
        found["pending_restart"] = True
        found["pending_restart_reason"] = {
            name: {"old_value": old, "new_value": new}
            for name, (old, new) in node.waits_for_restart.items()
        }
    if node.scheduled_restart is not None:
        found["scheduled_restart"] = node.scheduled_restart.document
    return found


def _own(node: Node) -> dict[str, Any]:
    register = node.state.register
    return {
        "version": __version__,
        "serving": node.serving,
        "why": node.state.why,
        "term": register.term if register else 0,
        "round": register.round if register else 0,
        "electing": register.electing if register else False,
        "rules": [str(rule) for rule in register.rules] if register else [],
    }


def _kind(node: Node) -> str:
    return "sync" if node.synchronous_mode == "on" else "quorum"


def cluster(node: Node, told: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    """Return the body of GET /cluster: all members by name, except those expired after `ttl`.
    `reported` has the fields that only each member's own agent knows, by member name."""
    records = explain.all_records(node.state, record_of(node.state))
    found: dict[str, Any] = {}
    if node.state.settings.paused:
        found["pause"] = True
    if node.scheduled_switchover is not None:
        found["scheduled_switchover"] = node.scheduled_switchover.document
    return {
        "members": [
            _member(node, record, told.get(name, {}))
            for name, record in sorted(records.items())
            if not node.forgets(name)
        ],
        "scope": node.scope,
        **found,
    }


def _member(node: Node, record: Record, told: Mapping[str, Any]) -> dict[str, Any]:
    leader, register = _leads(node, record), node.state.register
    title = "standby_leader" if register is not None and register.follows else "leader"
    found: dict[str, Any] = {
        "name": record.incarnation.name,
        "role": title if leader else _standby_role(node, record),
        "state": _state(node, record),
        "api_url": record.api_url,
        "host": record.host,
        "port": record.port,
    }
    if record.position is not None:
        found["timeline"] = record.position.timeline
    if record.incarnation == node.state.me:
        told = {**_restart(node), "pgregent_version": __version__}
    found |= {"tags": _tags(node, record), **told}
    if not found["tags"]:
        del found["tags"]
    return found if leader else found | _lags(node, record)


def _leads(node: Node, record: Record) -> bool:
    register = node.state.register
    return register is not None and not node.unlocked and register.primary == record.incarnation


def _standby_role(node: Node, record: Record) -> str:
    rule = node.sync_set
    waits = rule is not None and rule.waits_for(record.incarnation)
    return f"{_kind(node)}_standby" if waits else "replica"


def _state(node: Node, record: Record) -> str:
    if record.incarnation == node.state.me:
        return "streaming" if node.replication_state == "streaming" else node.pg_state
    if is_silent(node.state, record):
        return "unknown"
    streams = record.state is PgState.STANDBY and record.streaming
    return "streaming" if streams else state_word(record.state)


def _tags(node: Node, record: Record) -> dict[str, object]:
    if record.incarnation == node.state.me:
        return node.tags_set
    # Fallback for an agent that does not respond: its record shows the effects of these tags.
    flags = {
        "nofailover": not record.eligible,
        "noloadbalance": not record.balanced,
        "nosync": not record.sync,
    }
    return {tag: True for tag, on in flags.items() if on}


def _lags(node: Node, record: Record) -> dict[str, Any]:
    end = node.primary_lsn
    received = record.position.lsn if record.position is not None else None
    replayed = record.replay_lsn if received is not None else None
    found: dict[str, Any] = {}
    for lsn_key, lag_key, lsn in (
        ("receive_lsn", "receive_lag", received),
        ("replay_lsn", "replay_lag", replayed),
        ("lsn", "lag", received),
    ):
        found[lsn_key] = lsn_text(lsn) or "unknown"
        found[lag_key] = "unknown" if lsn is None or end is None else max(0, end - lsn)
    return found


def failsafe(node: Node) -> dict[str, str]:
    """Return the body of GET /failsafe: the members' API URLs, by name."""
    records = explain.all_records(node.state, record_of(node.state))
    return {
        name: record.api_url
        for name, record in sorted(records.items())
        if record.api_url and not node.forgets(name)
    }


def history(node: Node) -> list[list[Any]]:
    """Return the body of GET /history: each ended timeline, its LSN, reason, time and next
    primary."""
    register = node.state.register
    return [
        [t.parent, t.start, t.why, datetime.fromtimestamp(t.at, UTC).isoformat(), t.writer.name]
        for t in (register.terms if register is not None else ())
        if t.parent
    ]
