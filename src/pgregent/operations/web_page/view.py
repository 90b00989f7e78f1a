"""Builds the data that the web page shows."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any

from yarl import URL

from pgregent.common.messages.events import Event
from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.situation import Situation
from pgregent.common.messages.status import MemberStatus
from pgregent.core.types.register import SyncSet
from pgregent.member.api.node import Node
from pgregent.member.api.status import own_status
from pgregent.operations.web_page.history import history, newest


def view(node: Node, events: Sequence[Event], versions: Mapping[str, str]) -> dict[str, Any]:
    """Return the data for the page, except for its charts. It is constant while nothing happens."""
    register = node.state.register
    document = own_status(node)
    primary = document.primary
    return {
        "scope": document.scope,
        "name": document.name,
        "primary": primary,
        "term": document.term,
        "why": document.why,
        "succession": document.succession,
        "dcs": asdict(document.dcs),
        "paused": document.paused,
        "switchover": document.switchover,
        "verdict": write_answer(document.verdict),
        "health": document.health,
        "electing": register is not None and register.electing,
        "commits": _commits(node.sync_set),
        "served_at": document.verdict.since,
        "members": [
            {**_member(node, m, document.if_dies, primary), "version": versions.get(m.name)}
            | {"situation": asdict(Situation.of(document, m.name))}
            for m in document.members
        ],
        "history": history(register, document.history, events),
        "events": newest(events),
    }


def ui_address(api_url: str) -> str | None:
    """Return the URL of the web page of the agent with this REST address."""
    try:
        url = URL(api_url)
        return str(url.origin() / "ui") if url.scheme in ("http", "https") else None
    except ValueError:
        return None


def _commits(sync_set: SyncSet | None) -> dict[str, Any] | None:
    """Return which standbys a commit waits for: `k` of `members`. None if there is no primary
    yet."""
    if sync_set is None:
        return None
    members = sorted(member.name for member in sync_set.members)
    return {
        "k": sync_set.k,
        "members": members,
        "strict": sync_set.strict,
        "asynchronous": sync_set.asynchronous,
    }


def _member(
    node: Node, member: MemberStatus, if_dies: Mapping[str, str], primary: str | None
) -> dict[str, Any]:
    name = member.name
    is_primary = member.role == "leader"
    is_silent = member.state == "not answering"
    heard_at = None if name == node.state.me.name else node.state.peers[name].heard_at
    return {
        "name": name,
        "state": member.state,
        "serving": member.serving,
        "why": member.why,
        "timeline": member.timeline,
        "site": member.site,
        "address": f"{member.host}:{member.port}" if member.host else "",
        "problems": [problem.text for problem in member.problems],
        "primary": is_primary,
        "waited_for": member.role == "quorum_standby",
        "streams_from": primary if member.state == "streaming" else None,
        "silent": is_silent,
        "heard_at": node.to_epoch(heard_at) if is_silent and heard_at is not None else None,
        "if_dies": if_dies.get(name, ""),
        "ui": ui_address(member.api_url),
    }
