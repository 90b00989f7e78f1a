"""The JSON documents of Patroni's API: one member, the cluster, its history."""

from collections.abc import Mapping
from datetime import UTC, datetime

from pgregent import __version__
from pgregent.common.messages.patroni import (
    ClusterDocument,
    ClusterMember,
    Lag,
    LagFields,
    MemberDocument,
    PgregentFields,
    ReplicationRow,
    ReportedFields,
    RestartFields,
    RunningFields,
    WalLocations,
)
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.member.api.node import Node, format_lsn, is_silent, patroni_state

COMPATIBLE_VERSION = "4.1.4"
"""The Patroni version that this API emulates. Tools read it to know what to expect."""


def member_for_client(client: str, node: Node) -> MemberDocument:
    """Return the body of GET /patroni for this User-Agent.

    A Patroni that was left running in this cluster polls the members before it promotes its server.
    It is always shown a primary, so that it does not promote.
    """
    document = member(node)
    if node.alive and node.state.operations.reinit is not None:
        # The old server runs during the clone, but `patronictl reinit --wait` takes any other
        # state for the end.
        document["state"] = "creating replica"
    if client.startswith("Patroni/"):
        document["role"] = "primary"
    return document


def member(node: Node) -> MemberDocument:
    """Return the body of a health check. Unknown fields are omitted."""
    state = node.state
    document: MemberDocument = {"state": node.pg_state, "role": node.role}
    if node.pg_state == "running":
        document = {**document, **_running_fields(node)}
    if node.is_synchronous:
        document["sync_standby" if _sync_kind(node) == "sync" else "quorum_standby"] = True
    if node.has_no_primary:
        document["cluster_unlocked"] = True
    if node.is_in_failsafe_mode:
        document["failsafe_mode_is_active"] = True
    if node.state.settings.paused:
        document["pause"] = True
    document["dcs_last_seen"] = node.dcs_last_seen
    if node.visible_tags:
        document["tags"] = node.visible_tags
    if state.settings.site:
        document["site"] = state.settings.site
    document = {**document, **_restart_fields(node)}
    system_id = state.postgres.system_id or (state.register.system_id if state.register else "")
    if system_id:
        document["database_system_identifier"] = system_id
    document["patroni"] = {
        "version": COMPATIBLE_VERSION,
        "scope": node.scope,
        "name": state.me.name,
    }
    document["pgregent"] = _pgregent_fields(node)
    return document


def version_of(document: Mapping[str, object]) -> str | None:
    """Return the pgregent version in another agent's GET /patroni, or None if it has none."""
    match document:
        case {"pgregent": {"version": str(version)}}:
            return version
        case _:
            return None


def _running_fields(node: Node) -> RunningFields:
    postgres = node.state.postgres
    position = postgres.position
    fields: RunningFields = {}
    if postgres.started_at:
        fields["postmaster_start_time"] = _format_time(postgres.started_at)
    if (version := node.server_version()) is not None:
        fields["server_version"] = version
    if postgres.state is PgState.PRIMARY:
        fields["xlog"] = {"location": position.lsn if position else 0}
    else:
        xlog: WalLocations = {
            "received_location": position.lsn if position else 0,
            "replayed_location": postgres.replay_lsn,
            "paused": postgres.replay_paused,
        }
        if postgres.replayed_at:
            xlog["replayed_timestamp"] = _format_time(postgres.replayed_at)
        fields["xlog"] = xlog
        if node.replication_state is not None:
            fields["replication_state"] = node.replication_state
    if postgres.walsenders:
        fields["replication"] = _replication(node)
    if position is not None:
        fields["timeline"] = position.timeline
    return fields


def _format_time(seconds: float) -> str:
    """Format seconds since the epoch as Patroni does."""
    return str(datetime.fromtimestamp(seconds, UTC))


def _replication(node: Node) -> list[ReplicationRow]:
    sync_set = node.sync_set
    synchronous = sync_set.members if sync_set is not None and sync_set.k else ()
    labels = {member.label.lower() for member in synchronous}
    members = (record.incarnation for record in node.peer_records)
    names = {member.label.lower(): member.name for member in members}
    rows: list[ReplicationRow] = []
    for walsender in node.state.postgres.walsenders:
        is_sync = node.state.is_primary and walsender.application_name.lower() in labels
        label = walsender.application_name
        row: ReplicationRow = {"application_name": names.get(label.lower(), label)}
        if walsender.user:
            # A client without an address is connected through a Unix socket.
            row |= {"usename": walsender.user, "client_addr": walsender.client_addr or None}
        if walsender.streaming:
            row["state"] = "streaming"
        row["sync_state"] = _sync_kind(node) if is_sync else "async"
        row["sync_priority"] = int(is_sync)
        rows.append(row)
    return rows


def _restart_fields(node: Node) -> RestartFields:
    """Return the fields about a pending and a scheduled restart."""
    fields: RestartFields = {}
    if node.current_pending_restart:
        fields["pending_restart"] = True
        fields["pending_restart_reason"] = {
            name: {"old_value": old, "new_value": new}
            for name, (old, new) in node.current_pending_restart.items()
        }
    if node.scheduled_restart is not None:
        fields["scheduled_restart"] = node.scheduled_restart.document
    return fields


def _pgregent_fields(node: Node) -> PgregentFields:
    register = node.state.register
    return {
        "version": __version__,
        "serving": node.serving,
        "why": node.state.why,
        "term": register.term if register else 0,
        "round": register.round if register else 0,
        "electing": register.electing if register else False,
        "rules": [str(sync_set) for sync_set in register.sync_sets] if register else [],
    }


def _sync_kind(node: Node) -> str:
    return "sync" if node.synchronous_mode == "on" else "quorum"


def cluster(node: Node, reported: Mapping[str, ReportedFields]) -> ClusterDocument:
    """Return the body of GET /cluster: all members by name, except those expired after `ttl`.
    `reported` has the fields that only each member's own agent knows, by member name."""
    members = [
        _member(node, record, reported.get(name, {}))
        for name, record in sorted(node.records.items())
        if not node.is_expired(name)
    ]
    document: ClusterDocument = {"members": members, "scope": node.scope}
    if node.state.settings.paused:
        document["pause"] = True
    if node.scheduled_switchover is not None:
        document["scheduled_switchover"] = node.scheduled_switchover.document
    return document


def _member(node: Node, record: Record, reported: ReportedFields) -> ClusterMember:
    leader = _is_leader(node, record)
    register = node.state.register
    title = "standby_leader" if register is not None and register.is_standby_cluster else "leader"
    fields: ClusterMember = {
        "name": record.incarnation.name,
        "role": title if leader else _standby_role(node, record),
        "state": _state(node, record),
        "api_url": record.api_url,
        "host": record.host,
        "port": record.port,
    }
    if record.site:
        fields["site"] = record.site
    if record.position is not None:
        fields["timeline"] = record.position.timeline
    if record.incarnation == node.state.me:
        reported = {**_restart_fields(node), "pgregent_version": __version__}
    fields = {**fields, "tags": _tags(node, record), **reported}
    if not fields.get("tags"):
        del fields["tags"]
    return fields if leader else {**fields, **_lags(node, record)}


def _is_leader(node: Node, record: Record) -> bool:
    register = node.state.register
    return (
        register is not None and not node.has_no_primary and register.primary == record.incarnation
    )


def _standby_role(node: Node, record: Record) -> str:
    sync_set = node.sync_set
    is_sync = sync_set is not None and sync_set.waits_for(record.incarnation)
    return f"{_sync_kind(node)}_standby" if is_sync else "replica"


def _state(node: Node, record: Record) -> str:
    if record.incarnation == node.state.me:
        return "streaming" if node.replication_state == "streaming" else node.pg_state
    if is_silent(node.state, record):
        return "unknown"
    streams = record.state is PgState.STANDBY and record.streaming
    return "streaming" if streams else patroni_state(record.state)


def _tags(node: Node, record: Record) -> dict[str, object]:
    if record.incarnation == node.state.me:
        return node.visible_tags
    # Fallback for an agent that does not respond: its record shows the effects of these tags.
    flags = {
        "nofailover": not record.eligible,
        "noloadbalance": not record.takes_reads,
        "nosync": not record.sync,
    }
    return {tag: True for tag, on in flags.items() if on}


def _lags(node: Node, record: Record) -> LagFields:
    end = node.primary_lsn
    received = record.position.lsn if record.position is not None else None
    replayed = record.replay_lsn if received is not None else None
    return {
        "receive_lsn": format_lsn(received) or "unknown",
        "receive_lag": _lag(received, end),
        "replay_lsn": format_lsn(replayed) or "unknown",
        "replay_lag": _lag(replayed, end),
        "lsn": format_lsn(received) or "unknown",
        "lag": _lag(received, end),
    }


def _lag(lsn: int | None, end: int | None) -> Lag:
    return "unknown" if lsn is None or end is None else max(0, end - lsn)


def failsafe(node: Node) -> dict[str, str]:
    """Return the body of GET /failsafe: the members' API URLs, by name."""
    return {
        name: record.api_url
        for name, record in sorted(node.records.items())
        if record.api_url and not node.is_expired(name)
    }


def history(node: Node) -> list[list[int | str]]:
    """Return the body of GET /history: each ended timeline, its LSN, reason, time and next
    primary."""
    register = node.state.register
    return [
        [t.parent, t.start, t.why, datetime.fromtimestamp(t.at, UTC).isoformat(), t.primary.name]
        for t in (register.terms if register is not None else ())
        if t.parent
    ]
