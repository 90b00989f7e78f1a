"""Applies `choice.py` to the agents' reports, and passes the chosen cluster's to the routes."""

import logging
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace

from pgregent.core.routing.route_reports import RouteReport
from pgregent.entry.gate.choice import Following, accepts_writes, choose, primary_address
from pgregent.entry.gate.clusters import Cluster, is_of_cluster, reports_of, with_reports
from pgregent.entry.route_feed import STALE_AFTER, RouteFeed

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Memory:
    """What a gate passes on to its next start."""

    clusters: tuple[Cluster, ...] = ()
    is_following: bool = False
    """True if the gate follows the first of `clusters`. This and the other fields of a
    `Following` count only for a process that continues the sessions."""
    seen_as_standbys: tuple[str, ...] = ()
    seen_as_rivals: tuple[str, ...] = ()


NOTHING = Memory()


class FollowedCluster:
    """`on_change` gets the new `memory` whenever that changes."""

    def __init__(
        self,
        given: Collection[str],
        feed: RouteFeed,
        memory: Memory = NOTHING,
        on_change: Callable[[Memory], None] = lambda _: None,
        *,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.given = frozenset(given)
        self.memory = memory
        self.reports: dict[str, RouteReport] = {}
        """The last report of each connected agent."""
        self.why_none = ""
        self.primary_responds = True
        """Whether the primary responds, while the gate sends clients there for lack of news."""
        self._feed = feed
        self._on_change = on_change
        self._clock = clock
        self._untried = set(self.given)
        """A gate that starts chooses only when each given agent has answered or failed."""
        self._outdated = list(memory.clusters[memory.is_following :])
        self._heard: Sequence[Cluster] = ()
        self._lost: dict[str, tuple[RouteReport, float]] = {}
        """The last report of each agent that was connected a moment ago, and until when it was."""
        if (known := self.known) is not None:
            feed.note_register(known.register, time.monotonic())

    @property
    def known(self) -> RouteReport | None:
        """The newest report of the cluster that the gate follows."""
        return self.memory.clusters[0].report if self.memory.is_following else None

    @property
    def own_reports(self) -> dict[str, RouteReport]:
        return reports_of(self.memory.clusters[0], self.reports) if self.memory.is_following else {}

    @property
    def rival_primaries(self) -> list[str]:
        """The primaries of the clusters that accept writes, if there are several."""
        primaries = sorted(primary_address(one) for one in self._heard if accepts_writes(one))
        return primaries if len(primaries) > 1 else []

    def check_address(self, report: RouteReport) -> None:
        """Send no more clients to a remembered server whose agent reports another cluster."""
        if self.known is None or not is_of_cluster(report, self.known):
            self._feed.drop_server((report.member.host, report.member.port))

    def receive(self, url: str, report: RouteReport) -> None:
        """Use this agent's new report."""
        self.reports[url] = report
        self._untried.discard(url)
        self._lost.pop(url, None)
        if url in self.own_reports:
            self._route([report])
        self.decide()

    def renew(self, url: str) -> None:
        """Note that this agent's last report still holds."""
        if (report := self.own_reports.get(url)) is not None:
            self._route([report])

    def lose(self, url: str) -> None:
        """Set aside the report of an agent that cannot be used at present."""
        if (report := self.reports.pop(url, None)) is not None:
            self._lost[url] = report, self._clock()
        self._untried.discard(url)
        self.decide()

    def refresh(self) -> None:
        """Call this regularly, because members and whole clusters fall silent."""
        self.decide()
        self._feed.refresh()

    def decide(self) -> None:
        """Choose the cluster to follow."""
        now = self._clock()
        self._lost = {url: one for url, one in self._lost.items() if now - one[1] <= STALE_AFTER}
        before = self.memory
        clusters = with_reports(before.clusters, self.reports, self.given, outdated=self._outdated)
        self._outdated = [
            new
            for old, new in zip(before.clusters, clusters, strict=False)
            if old in self._outdated and not reports_of(new, self.reports)
        ]
        self._heard = [one for one in clusters if self._is_heard(one)]
        following = self._following(clusters[0]) if before.is_following else None
        chosen = following and following.cluster
        why_none = ""
        if not self._untried:
            choice = choose(clusters, self._heard, self.given, following)
            chosen = choice.cluster
            why_none = choice.why_none
        elif chosen and accepts_writes(chosen) and not accepts_writes(before.clusters[0]):
            chosen = None  # Its promotion may be a rehearsal.
        stays = following is not None and chosen is following.cluster
        others = (one for one in clusters if one is not chosen and one.given)
        self.memory = Memory(
            clusters=(chosen, *others) if chosen else tuple(others), is_following=chosen is not None
        )
        if following is not None and stays:
            self.memory = replace(
                self.memory,
                seen_as_standbys=tuple(sorted(following.seen_as_standbys)),
                seen_as_rivals=tuple(sorted(following.seen_as_rivals)),
            )
        self._apply(before, why_none, stays=stays)
        if self.memory != before:
            self._on_change(self.memory)

    def _is_heard(self, cluster: Cluster) -> bool:
        """Whether an agent of the cluster is heard, or was a moment ago, as before its restart."""
        recent = (report for report, _ in self._lost.values())
        return any(is_of_cluster(one, cluster.report) for one in (*self.reports.values(), *recent))

    def _following(self, cluster: Cluster) -> Following:
        routes = self._feed.refresh()
        serves = routes.primary is not None and (not routes.is_remembered or self.primary_responds)
        standbys = {url for url, one in self.reports.items() if one.register.is_standby_cluster}
        seen = {*standbys, *self.memory.seen_as_standbys}
        own = reports_of(cluster, self.reports)
        rivals = set(self.memory.seen_as_rivals)
        if any(report.member.serving for report in own.values()):
            rivals.update(self.reports.keys() - own.keys())
        return Following(
            cluster=cluster,
            serves=serves,
            seen_as_standbys=self.given & seen if serves and accepts_writes(cluster) else set(),
            seen_as_rivals=self.given & (rivals - standbys),
        )

    def _apply(self, before: Memory, why_none: str, *, stays: bool) -> None:
        known = self.known
        if known is None:
            if before.is_following or why_none != self.why_none:
                self._feed.forget(why_none)
        elif not stays:
            if before.is_following or self.why_none:
                log.warning("following the cluster of %s now", known.register.primary.name)
                self._feed.forget()
            self.primary_responds = True
            self._route(self.own_reports.values())
        elif known.register.seq < before.clusters[0].report.register.seq:
            self._feed.forget_records()
            self._route(self.own_reports.values())
        self.why_none = why_none

    def _route(self, reports: Collection[RouteReport]) -> None:
        if (known := self.known) is not None:
            self._feed.note_register(known.register, time.monotonic())
        reached = {report.member.incarnation.name for report in self.own_reports.values()}
        for report in reports:
            records = [report.member]
            primary = report.primary
            if primary and primary.incarnation.name not in reached:
                records.append(primary)
            for record in records:
                self._feed.receive(replace(record, register=report.register), time.monotonic())
        self._feed.refresh()
