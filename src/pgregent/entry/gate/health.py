"""Finds what is wrong with a gate before its clients need that, and tells the log, the agents and
the gate's own HTTP port."""

import asyncio
import logging
import random
import socket
import time
from contextlib import suppress
from pathlib import Path

from aiohttp import web

from pgregent.common.adapters.certificates import fingerprints
from pgregent.common.adapters.listener.connection import within_budget
from pgregent.common.adapters.tls_reload import Stamp, stamp
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.routing.routes import Address
from pgregent.core.types.observation import PgState
from pgregent.entry.connections import dial, ping
from pgregent.entry.gate.cluster import FollowedCluster
from pgregent.entry.gate.proxy.server import Gate

log = logging.getLogger("pgregent")

_LOOK_S = 1.0
_PROBE_EVERY_S = 60.0
"""Each probe makes PostgreSQL start a process, and a cluster may have 500 gates."""
_CONNECT_S = 2.0
_FAILURES = 3
"""A server that has just stopped is still in the routes for a moment."""
_PROBLEMS = {
    "no_news": "no agent says that the primary accepts writes, so clients go to the last one",
    "no_primary": "there is no primary for new clients",
    "unreachable": "it cannot connect to a member's PostgreSQL: open that port for this host",
    "lacks_ca": "the members trust a CA that --cacert lacks: give the gate the new ca.crt",
    "rival": "more than one cluster accepts writes: demote one, or remove its agents from --agent",
}


class GateHealth:
    """`name` identifies the gate to the agents."""

    def __init__(
        self, gate: Gate, cluster: FollowedCluster, *, name: str, cacert: Path | None
    ) -> None:
        self._gate = gate
        self._cluster = cluster
        self._name = name
        self._cacert = cacert
        self._ca_stamp: Stamp = None
        self._own_cas = frozenset[str]()
        self._lacks_ca = False
        self._failures: dict[Address, int] = {}
        self._due: dict[Address, float] = {}

    @property
    def _unreachable(self) -> list[str]:
        found = (server for server, count in self._failures.items() if count >= _FAILURES)
        return sorted(f"{host}:{port}" for host, port in found)

    def _problems(self) -> dict[str, bool]:
        routes = self._gate.routes
        return {
            "no_news": routes.is_remembered,
            "no_primary": routes.primary is None,
            "unreachable": bool(self._unreachable),
            "lacks_ca": self._lacks_ca,
            "rival": bool(self._cluster.rival_primaries),
        }

    def for_agent(self, url: str) -> dict[str, str]:
        """Return the parameters of a subscription; see api/route_stream.py. A change makes the gate
        subscribe again, so in a failover only those for a lagging standby may change."""
        problems = self._problems()
        flags = {kind: "1" for kind in ("lacks_ca", "rival") if problems[kind]}
        report = self._cluster.own_reports.get(url)
        if report and self._gate.routes.diverts_from((report.member.host, report.member.port)):
            flags["diverts"] = "1"
        lists = {"unreachable": self._unreachable, "primaries": self._cluster.rival_primaries}
        named = {kind: ",".join(addresses) for kind, addresses in lists.items() if addresses}
        return {"name": self._name, **flags, **named}

    async def run(self) -> None:
        logged: list[str] = []
        while True:
            await asyncio.sleep(_LOOK_S)
            await self._check_cas()
            if (primaries := self._cluster.rival_primaries) and primaries != logged:
                log.warning("%s; the primaries are %s", _PROBLEMS["rival"], ", ".join(primaries))
            logged = primaries
            routes = self._gate.routes
            # Only a gate that could move to another cluster needs to know this.
            is_in_doubt = routes.is_remembered and len(self._cluster.memory.clusters) > 1
            doubted = routes.primary if is_in_doubt else None
            self._cluster.primary_responds = doubted is None or await _responds(doubted)
            running = routes.confirmed.union([routes.primary] if routes.primary else [])
            # A switch to another cluster has to know beforehand that its servers are reachable.
            members = (one.member for one in self._cluster.reports.values())
            running |= {(one.host, one.port) for one in members if one.state is PgState.STANDBY}
            self._failures = {one: n for one, n in self._failures.items() if one in running}
            self._due = {one: self._due.get(one, 0.0) for one in running}
            due = (one for one, at in self._due.items() if at <= time.monotonic())
            await asyncio.gather(*map(self._probe, due))

    async def _probe(self, server: Address) -> None:
        """Test a connection to the server. PostgreSQL logs no error if it ends before any byte."""
        before = self._failures.get(server, 0)
        try:
            with await dial(server, time_limit(_CONNECT_S)) as sock:
                sock.shutdown(socket.SHUT_WR)
        except OSError as error:
            self._failures[server] = before + 1
            if before + 1 == _FAILURES:
                log.warning(
                    "cannot connect to %s:%d: %s; if it runs, check the firewall", *server, error
                )
            return
        self._failures.pop(server, None)
        self._due[server] = time.monotonic() + _PROBE_EVERY_S * random.uniform(0.5, 1)
        if before >= _FAILURES:
            log.info("can connect to %s:%d again", *server)

    async def _check_cas(self) -> None:
        """Warn if the gate lacks a CA that the members trust, and will use in the next step."""
        if self._cacert is None or not (reports := self._cluster.own_reports):
            return
        if (found := stamp(self._cacert)) != self._ca_stamp:
            self._ca_stamp = found
            with suppress(OSError, ValueError):
                content = await asyncio.to_thread(self._cacert.read_bytes)
                self._own_cas = frozenset(fingerprints(content))
        lacks_ca = not all(self._own_cas.issuperset(one.trusted_cas) for one in reports.values())
        if lacks_ca and not self._lacks_ca:
            log.warning("%s", _PROBLEMS["lacks_ca"])
        self._lacks_ca = lacks_ca

    def application(self) -> web.Application:
        application = web.Application(middlewares=[within_budget])
        application.add_routes(
            [web.get("/health", self._health), web.get("/metrics", self._metrics)]
        )
        return application

    async def _health(self, _: web.Request) -> web.Response:
        """Respond with the gate's problems, and with 200 as long as the primary responds."""
        problems = {kind: _PROBLEMS[kind] for kind, is_so in self._problems().items() if is_so}
        primary = self._gate.routes.primary
        address = primary and f"{primary[0]}:{primary[1]}"
        status = 200 if address and address not in self._unreachable else 503
        if primary and self._gate.routes.is_remembered and not await _responds(primary):
            status = 503
        if why := self._cluster.why_none:
            problems["no_primary"] = why
        body = {
            "primary": address,
            "unreachable": self._unreachable,
            "rival_primaries": self._cluster.rival_primaries,
            "problems": problems,
        }
        return web.json_response(body, status=status)

    async def _metrics(self, _: web.Request) -> web.Response:
        gate = self._gate
        problems = [(f'{{kind="{kind}"}}', int(is_so)) for kind, is_so in self._problems().items()]
        families = (
            ("sessions", "gauge", "Clients that are connected to a server.", [("", gate.sessions)]),
            ("held", "gauge", "Clients that wait for a server.", [("", gate.held)]),
            ("rejected_total", "counter", "Clients that got no server.", [("", gate.rejected)]),
            ("agents", "gauge", "Connected agents.", [("", len(self._cluster.own_reports))]),
            ("problem", "gauge", "1 while the gate has this problem; see /health.", problems),
        )
        lines: list[str] = []
        for suffix, kind, text, samples in families:
            name = f"pgregent_gate_{suffix}"
            lines += [f"# HELP {name} {text}", f"# TYPE {name} {kind}"]
            lines += [f"{name}{labels} {value}" for labels, value in samples]
        return web.Response(text="\n".join(lines) + "\n")


async def _responds(server: Address) -> bool:
    try:
        async with asyncio.timeout(time_limit(_CONNECT_S)):
            await ping(server, time_limit(_CONNECT_S))
    except OSError:
        return False
    return True
