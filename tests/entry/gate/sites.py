"""Builds the reports of clusters, and a gate that gets them without a network."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pgregent.core.routing.route_reports import RouteReport
from pgregent.core.routing.routes import Address, Routes
from pgregent.core.types.observation import PgState
from pgregent.core.types.record import Record
from pgregent.core.types.register import Incarnation, Promotion, Register, Term
from pgregent.entry.gate.cluster import NOTHING, FollowedCluster, Memory
from pgregent.entry.route_feed import NO_ROUTES, STALE_AFTER, RouteFeed
from pgregent.entry.route_table import RouteTable


def _member(name: str) -> Incarnation:
    return Incarnation(name=name, id=name)


def report(
    name: str, primary: str = "", *, seq: int = 1, term: int = 1, **more: Any
) -> RouteReport:
    """Return the report of the member `name`. Members with one first letter form a cluster."""
    leader = _member(primary or name)
    members = (_member(f"{name[0]}1"), leader)
    register = Register(
        seq=seq,
        round=0,
        term=term,
        primary=leader,
        sync_sets=(),
        electing=False,
        system_id="1",
        terms=tuple(Term(term=term, primary=one, parent=0, start=0) for one in members if term),
    )
    serves = bool(term) and leader.name == name
    state = PgState.PRIMARY if serves else PgState.STANDBY
    return RouteReport(
        scope="main",
        register=replace(register, is_standby_cluster=not term, **more),
        member=Record(
            _member(name), 0, state, serving=serves, streaming=True, host=name, port=5432
        ),
        api_urls={},
        hold_timeout=1,
        identities=(f"{name[0]}1",),
    )


def promoted(
    name: str, kind: str, *, parent: int = 1, term: int = 26, seq: int = 2, confirmed: bool = False
) -> RouteReport:
    promotion = Promotion(
        kind=kind, is_confirmed=confirmed, system_id="1", parent=parent, term=term
    )
    return report(name, seq=seq, term=term, promotion=promotion)


def standby(name: str, *, seq: int = 1) -> RouteReport:
    return report(name, seq=seq, term=0)


def at(server: Address, one: RouteReport) -> RouteReport:
    """Return the report of a member whose PostgreSQL has this address."""
    return replace(one, member=replace(one.member, host=server[0], port=server[1]))


class Gate:
    """The agents' URLs are their members' names. With `routes`, it continues another process."""

    def __init__(self, given: str, memory: Memory = NOTHING, routes: Routes | None = None) -> None:
        self.table = RouteTable(1.0, pooler_port=6432)
        self._now = 0.0
        self.feed = RouteFeed(self.table.change, last=routes or NO_ROUTES)
        memory = memory if routes else Memory(clusters=memory.clusters)
        self.cluster = FollowedCluster(given.split(), self.feed, memory, clock=lambda: self._now)

    def hears(self, *reports: RouteReport, at: Mapping[str, RouteReport] | None = None) -> str:
        """All other agents have been silent for a while, and their servers do not respond. Return
        the member that gets the writers."""
        heard = {one.member.host: one for one in reports} | dict(at or {})
        cluster = self.cluster
        known = cluster.known
        servers = {one.member.host for one in heard.values()}
        if known is not None and known.register.primary.name not in servers:
            self.feed.forget_records()  # As if they had become stale.
            cluster.primary_responds = False
        for url in {*cluster.given, *cluster.reports} - heard.keys():
            cluster.lose(url)
        self._now += 2 * STALE_AFTER
        for url, one in heard.items():
            cluster.receive(url, one)
        cluster.decide()
        primary = self.feed.refresh().primary
        cluster.primary_responds = primary is None or primary[0] in servers
        return primary[0] if primary and primary[0] in servers else ""

    def restarted(self, given: str = "") -> Gate:
        return Gate(given or " ".join(self.cluster.given), self.cluster.memory)
