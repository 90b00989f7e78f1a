"""Agents whose members pass through given states after a restart, in simulated time.

Real servers cannot be made to stay for minutes in each of these states.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import pytest

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import RestartServer
from pgregent.common.utilities import attempts
from pgregent.core.errors import Unavailable
from pgregent.operations.client import follow, output, target
from pgregent.operations.doctor.probe_results import Probes
from pgregent.operations.rolling import procedure, restart
from tests.rigs.api.statuses import status_with

POLL_S = 5.0
FOREVER = math.inf
Phase = tuple[float, dict[str, Any] | None]
"""Seconds, and what differs meanwhile from a member that works; None if its agent is silent."""

STARTING: dict[str, Any] = {"state": "starting"}
STUCK: dict[str, Any] = {"own": {"state": "running"}}
BEHIND: dict[str, Any] = {"own": {"receive_lsn": "0/400", "receive_lag": 0x100}}


@dataclass(slots=True, kw_only=True)
class Member:
    before: dict[str, Any] | None = field(default_factory=dict[str, Any])
    after: list[Phase] = field(default_factory=lambda: [(10, STARTING)])
    tags: dict[str, Any] = field(default_factory=dict[str, Any])
    pending: dict[str, tuple[str, str]] | None = field(default_factory=dict[str, tuple[str, str]])
    """None if the agent does not answer that question."""
    probes: Probes = field(default_factory=Probes)
    restarted_at: float | None = None


class ScriptedCluster:
    """The members are a, b and c, and the first is the primary."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 0.0
        self.members = {name: Member() for name in "abc"}
        self.primary = "a"
        self.successor = "a"
        """The primary after a's restart."""
        self.requests: list[tuple[str, RestartServer]] = []
        agents = dict.fromkeys(self.members, ("127.0.0.1", 0))
        self.target = target.Target(scope="demo", origin="file", agents=agents, key=bytes)
        clock = SimpleNamespace(monotonic=lambda: self.now, sleep=self._sleep)
        for module in (attempts, follow, output):
            monkeypatch.setattr(module, "time", clock)
        monkeypatch.setattr(target, "fetch_statuses", self._fetch_statuses)
        monkeypatch.setattr(procedure, "ask_for_probes", self._probes)
        monkeypatch.setattr(target.Target, "ask", staticmethod(self._answer))

    @property
    def order(self) -> str:
        return "".join(name for name, _ in self.requests)

    def restart(self, names: str = "bca", **options: bool) -> None:
        options = {"terminate": False, "trial": True, **options}
        pending = {name: self.members[name].pending or {} for name in names}
        statuses = target.poll_agents(self.target)
        restart.restart_members(self.target, statuses, list(names), pending, 86400, **options)

    def seconds_between(self, first: str, second: str) -> float:
        return (self.members[second].restarted_at or 0) - (self.members[first].restarted_at or 0)

    def _sleep(self, _: float) -> None:
        self.now += POLL_S
        assert self.now < 20_000, "the command does not end"

    async def _fetch_statuses(self, *_: object, **__: object) -> Statuses:
        return Statuses({name: self.status(name) for name in self.members})

    async def _probes(self, agents: Mapping[str, object], *_: object) -> dict[str, Probes]:
        return {name: self.members[name].probes for name in agents}

    def _answer(self, name: str, request: object, timeout: float) -> object:
        member = self.members[name]
        if isinstance(request, RestartServer):
            self.requests.append((name, request))
            member.restarted_at = self.now
            member.pending = {}
            self.primary = self.successor if name == "a" else self.primary
        elif member.pending is None:
            raise Unavailable(f"agent {name}", "no answer")
        return SimpleNamespace(id="", pending_restart=member.pending)

    def _changes(self, member: Member) -> dict[str, Any] | None:
        if member.restarted_at is None:
            return member.before
        ends_at = member.restarted_at
        for seconds, changes in member.after:
            ends_at += seconds
            if self.now < ends_at:
                return changes
        return {}

    def status(self, name: str) -> Any:
        member = self.members[name]
        if (changes := self._changes(member)) is None:
            return None
        own = {
            "name": name,
            "incarnation": name,
            "state": "running" if name == self.primary else "streaming",
            "why": "",
            "receive_lsn": "0/500",
            "receive_lag": 0,
            "replay_lsn": "0/500",
            "replay_lag": 0,
        }
        document = {
            "name": name,
            "primary": self.primary,
            "standby_leader": None,
            "term": 1,
            "serving": True,
            "work": {"under_way": False, "rewinding": False, "replayed": 0},
            "restart_failure": "",
            "restart_failure_code": "",
            "state": "running",
            "started_at": "1",
            "restarting": False,
            "processes": {"postmaster": 100 + self.order.count(name)},
            "tags": member.tags,
            "dcs": {"ok": True},
            "register": {"rules": []},
            "verdict": {"condition": "writable"},
            "members": [own | changes.get("own", {})],
            **changes,
        }
        return status_with(**document)
