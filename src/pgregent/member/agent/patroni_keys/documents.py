"""Builds the values of Patroni's keys in the DCS from this member's state."""

import json
from collections.abc import Mapping
from typing import Any, cast

from pgregent import __version__
from pgregent.member.api import patroni_documents
from pgregent.member.api.node import Node

_PGREGENT_KEY = "pgregent"
_SHARED = (
    "state",
    "role",
    "tags",
    "pending_restart",
    "pending_restart_reason",
    "scheduled_restart",
    "timeline",
    "replication_state",
    "pause",
    "site",
)
_POSITIONS = ("xlog_location", "receive_lsn", "replay_lsn", "optime", "slots")

Document = Mapping[str, Any]


def member(node: Node) -> Document:
    """Return the value of members/<name>, without the fields that are not known."""
    settings = node.state.settings
    document = patroni_documents.member(node)
    host = f"[{settings.host}]" if ":" in settings.host else settings.host
    xlog = document.get("xlog", {})
    positions = {
        "xlog_location": xlog.get("location", xlog.get("received_location")),
        "receive_lsn": xlog.get("received_location"),
        "replay_lsn": xlog.get("replayed_location"),
    }
    return {
        "conn_url": f"postgres://{host}:{settings.port}/postgres",
        **({"proxy_url": f"postgres://{node.proxy}/postgres"} if node.proxy else {}),
        "api_url": settings.api_url,
        "version": patroni_documents.COMPATIBLE_VERSION,
        **{key: document.get(key) for key in _SHARED if key in document},
        **{key: lsn for key, lsn in positions.items() if lsn},
        _PGREGENT_KEY: __version__,
    }


def sync(node: Node) -> Document:
    """Return the value of `sync`: the synchronous standbys. `quorum` is the number of other
    standbys that a candidate must check, so that every commit is on one of them or on the
    candidate."""
    register = node.state.register
    sync_set = node.sync_set
    if register is None or sync_set is None or not sync_set.k:
        return {"leader": node.state.me.name, "sync_standby": None, "quorum": 0}
    names = sorted(m.name for m in sync_set.members)
    return {
        "leader": register.primary.name,
        "sync_standby": ",".join(names),
        "quorum": len(names) - sync_set.k,
    }


def status(node: Node) -> Document:
    """Return the value of `status`: the primary's end of WAL, the positions of its slots, and which
    slots belong to members."""
    end = node.primary_lsn or 0
    kept = node.slots()
    own = {kept.own: end} if kept.own else {}
    slots = {"slots": {**kept.positions, **own}, "retain_slots": sorted([*kept.of_members, *own])}
    return {"optime": end, **{key: value for key, value in slots.items() if value}}


def serialize(document: Any) -> str:
    """Serialize a key's value as plain text or JSON."""
    return document if isinstance(document, str) else json.dumps(document, separators=(",", ":"))


def without_positions(document: Any) -> Any:
    """Return the document without its WAL positions, which change all the time."""
    if not isinstance(document, Mapping):
        return document
    found = cast(Document, document)
    return {key: value for key, value in found.items() if key not in _POSITIONS}


def is_from_pgregent(value: bytes) -> bool:
    """True if the value of a members/<name> key comes from an agent of pgregent."""
    return _PGREGENT_KEY in parse_object(value)


def is_from_patroni(value: bytes) -> bool:
    """True if the value of a members/<name> key certainly comes from Patroni."""
    found = parse_object(value)
    return "api_url" in found and _PGREGENT_KEY not in found


def parse(value: str | bytes) -> Any:
    """Return a key's JSON; None if it is not JSON."""
    try:
        return json.loads(value)
    except ValueError, RecursionError:
        return None


def parse_object(value: str | bytes) -> Document:
    """Return a key's JSON object; empty if it has none."""
    return cast(Document, found) if isinstance(found := parse(value), dict) else {}
