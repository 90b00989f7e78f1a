"""Fetches the status and the events of all agents in parallel.

A fetch takes at most TIMEOUT_S times the timeout factor, once the hosts' names have been resolved.
"""

import asyncio
import contextlib
import json
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import cast

from pgregent.adapters import dns
from pgregent.core import codec
from pgregent.core.errors import Refused
from pgregent.core.types.register import Register
from pgregent.messages.events import Event
from pgregent.messages.older_agents import is_forecast
from pgregent.messages.status import MemberStatus, ProblemStatus, Status, VerdictStatus
from pgregent.ports.time_limits import time_limit
from pgregent.stalls.decisions.record import Summary

TIMEOUT_S = 1.0
EVENTS_PATH = "/pgregent/events"
FORECAST_PATH = "/pgregent/forecast"
STALLS_PATH = "/pgregent/stalls"
FORECAST_S = 6.0
"""More seconds than an agent waits for the DCS's servers."""
_BYTES_MAX = 4 << 20
_CODE_HEADER = re.compile(rb"\r\nPgregent-Code: *(\w+)", re.IGNORECASE)
_LENGTH_HEADER = re.compile(rb"\r\nContent-Length: *(\d+)", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Statuses:
    """Each member's status; None if its agent did not respond in time."""

    by_node: Mapping[str, Status | None]

    @property
    def best(self) -> Status | None:
        """The status with the newest register, which is the most reliable one."""
        return self.by_node[self.best_name] if self.best_name else None

    @property
    def best_name(self) -> str | None:
        """The name of the member that reported the best status."""
        answers = {name: status for name, status in self.by_node.items() if status is not None}
        return max(answers, key=lambda name: _recency(answers[name]), default=None)

    @property
    def judged(self) -> Status:
        """The best status, with a `verdict` from agents of any release; empty if none answers."""
        best = self.best or cast(Status, {})
        own = self.by_node.get(self.primary or "")
        if own and "verdict" not in own and _condition(best) == "writable":
            return _with_verdict(best)  # An older primary does not report blocked commits.
        return best if "verdict" in best or not best else _with_verdict(best)

    @property
    def condition(self) -> str | None:
        """The `Condition` of the verdict; None if no agent answers."""
        return _condition(self.judged)

    @property
    def primary(self) -> str | None:
        """The primary's name, according to the best status."""
        return self.best.get("primary") if self.best else None

    @property
    def standby_leader(self) -> str | None:
        """The leader's name, if this is a standby cluster."""
        return self.best.get("standby_leader") if self.best else None

    @property
    def problems(self) -> dict[str, list[ProblemStatus]]:
        """Each member's problems, with `kind` and `text`. A member's own answer wins: the agent
        with the newest register may not reach it, or may be too old to pass problems on."""
        found = {name: m.get("problems", []) for name, m in _members(self.best).items()}
        for name, status in self.by_node.items():
            if (own := _members(status).get(name)) and "problems" in own:
                found[name] = own["problems"]
        return found

    def decode_register(self) -> Register | None:
        """Return the register of the best status. Raises Refused if its format is unknown."""
        if not (fields := (self.best or {}).get("register")):
            return None
        stored = json.dumps({"v": codec.VERSION, **fields}).encode()
        return codec.decode(Register, stored, f"the register of {self.best_name}")

    @property
    def unreachable(self) -> list[str]:
        """The members whose agents did not respond."""
        return [name for name, status in self.by_node.items() if status is None]


def _members(status: Status | None) -> dict[str, MemberStatus]:
    return {member["name"]: member for member in (status or {}).get("members") or ()}


def _recency(status: Status) -> tuple[int, int, int, bool, bool]:
    register = status.get("register") or {}
    numbers = (register.get("seq"), register.get("round"), register.get("term"))
    version, round_, term = (n if isinstance(n, int) else 0 for n in numbers)
    return version, round_, term, _is_serving(status), _condition(status) == "no_primary"


def _condition(status: Status) -> str | None:
    return status.get("verdict", {}).get("condition")


def _is_serving(status: Status) -> bool:
    """Older releases repeat the primary's last record, however old it is."""
    primary = _members(status).get(status.get("primary") or "")
    state = primary.get("state") if primary else None
    return bool(status.get("serving")) and ("verdict" in status or state != "not answering")


def _with_verdict(status: Status) -> Status:
    """Return the status with the verdict that follows from the fields of older releases."""
    states = {name: member.get("state") for name, member in _members(status).items()}
    register = status.get("register") or {}
    condition = "writable"
    why = status.get("why")
    reason = ""
    if leader := status.get("standby_leader"):
        condition = "standby_cluster"
        if states.get(leader) not in ("running", "streaming"):
            condition = "no_primary"
            why = f"the standby leader {leader} is not running"
    elif not _is_serving(status):
        condition = "no_primary"
        if status.get("serving"):
            why = f"no primary: {status['primary']} sends no heartbeats"
        if not is_forecast(succession := status.get("succession") or ""):
            reason = succession
    elif rules := register.get("rules"):
        # A standby streams on when only its agent is down.
        able = {name for name, state in states.items() if state in ("streaming", "not answering")}
        last = rules[-1]
        count = sum(member["name"] in able for member in last.get("members", ()))
        if last.get("strict") or count < last.get("k", 0):
            condition = "commits_blocked"
            reason = "too few synchronous standbys stream"
    verdict = VerdictStatus(
        condition=condition, summary=why, reason=reason, since=None, code="", needed=[], remedy=""
    )
    return {**status, "why": why, "serving": _is_serving(status), "verdict": verdict}


async def fetch_statuses(
    agents: Mapping[str, tuple[str, int]], tls: ssl.SSLContext | None = None
) -> Statuses:
    """Fetch the status of all agents, given by name and address."""
    answers = await asyncio.gather(*(_fetch_status(name, *agents[name], tls) for name in agents))
    return Statuses(dict(zip(agents, answers, strict=True)))


async def with_checked_dcs(
    statuses: Statuses,
    agents: Mapping[str, tuple[str, int]],
    tls: ssl.SSLContext | None,
    seconds: float = FORECAST_S,
) -> Statuses:
    """Have the agent with the best status check the DCS's servers, so that its forecasts count
    those that are down. Without its answer within `seconds`, `statuses` stays as it is."""
    name = statuses.best_name
    best = statuses.best
    if name is None or best is None or not best.get("hosts") or not best["dcs"]["ok"]:
        return statuses
    status = await _get_json(*agents[name], FORECAST_PATH, tls, seconds)
    if status.get("name") != name:
        return statuses
    return Statuses({**statuses.by_node, name: cast(Status, status)})


async def _fetch_status(
    name: str, host: str, port: int, tls: ssl.SSLContext | None
) -> Status | None:
    status = await _get_json(host, port, "/pgregent/status", tls)
    return cast(Status, status) if status.get("name") == name else None


async def _get_json(
    host: str, port: int, path: str, tls: ssl.SSLContext | None, seconds: float = TIMEOUT_S
) -> Mapping[str, object]:
    """Return an agent's JSON response to GET `path`; empty on any failure."""
    await dns.resolve_first([host])
    try:
        async with asyncio.timeout(time_limit(seconds)):
            code, body, _ = await request(host, port, "GET", path, tls=tls)
        found = json.loads(body) if code == 200 else None
    except (OSError, TimeoutError, ValueError, asyncio.IncompleteReadError):
        return {}
    return cast(Mapping[str, object], found) if isinstance(found, dict) else {}


async def fetch_events(
    agents: Mapping[str, tuple[str, int]], tls: ssl.SSLContext | None = None
) -> list[Event]:
    """Fetch the recent events of all members, newest first."""
    answers = await asyncio.gather(*(_get_json(*agents[name], EVENTS_PATH, tls) for name in agents))
    by_member = (parse_events(name, answer) for name, answer in zip(agents, answers, strict=True))
    return sorted((e for events in by_member for e in events), key=lambda e: e["ts"], reverse=True)


async def fetch_stalls(
    agents: Mapping[str, tuple[str, int]], tls: ssl.SSLContext | None = None
) -> dict[str, Summary]:
    """Fetch the records of stalls from those agents that answer, and whose release keeps one."""
    answers = await asyncio.gather(*(_get_json(*agents[name], STALLS_PATH, tls) for name in agents))
    found: dict[str, Summary] = {}
    for name, answer in zip(agents, answers, strict=True):
        with contextlib.suppress(Refused):
            found[name] = codec.decode(Summary, json.dumps(answer).encode(), f"{name}'s stalls")
    return found


def parse_events(member: str, answer: Mapping[str, object]) -> list[Event]:
    """Return the valid events in an agent's response, which may come from another release."""
    events = answer.get("events")
    found = cast(list[object], events) if isinstance(events, list) else []
    return [{**event, "member": member} for one in found if (event := _valid_event(one))]


def _valid_event(value: object) -> Event | None:
    if not isinstance(value, dict):
        return None
    event = cast(Event, value)
    expected = (
        (event.get("ts"), int | float),
        (event.get("event"), str),
        (event.get("why"), str),
        (event.get("term"), int),
    )
    return event if all(isinstance(found, kind) for found, kind in expected) else None


async def request(
    host: str,
    port: int,
    verb: str,
    path: str,
    *,
    body: bytes = b"",
    headers: Mapping[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
) -> tuple[int, bytes, str]:
    """Send one HTTP/1.0 request, and return the status, the body, and the header with the code
    of a refusal, which is empty if there is none. Raises OSError, ValueError, IncompleteReadError.
    """
    fields = {"Host": f"{host}:{port}", **(headers or {}), "Content-Length": len(body)}
    lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    reader, writer = await dns.open_connection(host, port, tls)
    try:
        writer.write(f"{verb} {path} HTTP/1.0\r\n{lines}\r\n".encode() + body)
        try:
            answer = await reader.readuntil(b"\r\n\r\n")
            code = int(answer.split(b"\r\n", 1)[0].split()[1])
        except (asyncio.LimitOverrunError, IndexError):
            raise ValueError("the response is not HTTP") from None
        content = b""
        while chunk := await reader.read(1 << 16):
            content += chunk
            if len(content) > _BYTES_MAX:
                raise ValueError("the response is too long")
        if (length := _LENGTH_HEADER.search(answer)) and len(content) < int(length[1]):
            raise ValueError("the response was cut short")
        refusal = _CODE_HEADER.search(answer)
        return code, content, refusal[1].decode() if refusal else ""
    finally:
        writer.close()
