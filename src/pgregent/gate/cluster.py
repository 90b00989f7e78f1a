"""Passes the reports of the gate's cluster to the routes, and changes to a successor."""

import logging
import time
from collections.abc import Callable, Collection
from dataclasses import replace

from pgregent.adapters.entry.route_feed import RouteFeed
from pgregent.core.errors import Refused
from pgregent.core.routing.cluster_choice import Followed, choose_cluster, members_of, successor
from pgregent.core.routing.route_reports import RouteReport, is_of_cluster, newest_report

log = logging.getLogger("pgregent")

_STRANGER_AFTER_S = 5.0
"""Seconds after a promotion for which the predecessor's last reports may still say that it
serves."""


class FollowedCluster:
    """`known` is the cluster's newest report, and `on_known` gets it whenever it or
    `strangers` changes. Agents are identified by their URLs, of which the operator has named the
    `given` ones."""

    def __init__(
        self,
        given: Collection[str],
        feed: RouteFeed,
        known: RouteReport | None,
        on_known: Callable[[RouteReport], None],
        strangers: Collection[str] = (),
    ) -> None:
        self.given = frozenset(given)
        self.known = known
        self.reports: dict[str, RouteReport] = {}
        """The last report of each connected agent."""
        self.strangers = frozenset(strangers)
        """See `Followed.strangers`."""
        self._feed = feed
        self._on_known = on_known
        self._served_at = time.monotonic()
        self._writable_since: dict[str, float] = {}
        if known is not None:
            feed.note_register(known.register, time.monotonic())

    @property
    def own_reports(self) -> dict[str, RouteReport]:
        known = self.known
        return {u: r for u, r in sorted(self.reports.items()) if known and is_of_cluster(r, known)}

    @property
    def has_rival(self) -> bool:
        """True if another cluster with the same data accepts writes beside this one."""
        own = self.known.register.system_id if self.known else ""
        return any(
            report.register.system_id == own and not report.register.is_standby_cluster
            for report in self.reports.values()
            if members_of(report) & self.strangers
        )

    def check_address(self, report: RouteReport) -> None:
        """Send no more clients to a remembered server whose agent reports another cluster."""
        if self.known is None or not is_of_cluster(report, self.known):
            self._feed.drop_server((report.member.host, report.member.port))

    def receive(self, url: str, failed: Collection[str]) -> None:
        """Use this agent's report, which is new or still holds. `failed` are the agents that could
        not be used. Raises Refused if the gate cannot choose a cluster."""
        is_new = self.known is None
        if is_new:
            self.known = self._choose(failed)
        elif url not in self.own_reports:
            is_new = self._change_to_successor(url)
        else:
            self._writable_since.pop(url, None)
        ours = self.own_reports
        if self.known is None or (url not in ours and not is_new):
            return
        if (newest := newest_report(ours.values(), self.known)) != self.known or is_new:
            self.known = newest
            self._on_known(newest)
        reached = {report.member.incarnation.name for report in ours.values()}
        for report in ours.values() if is_new else (ours[url],):
            records = [report.member]
            primary = report.primary
            if primary and primary.incarnation.name not in reached:
                records.append(primary)
            for record in records:
                self._feed.receive(replace(record, register=report.register), time.monotonic())
        routes = self._feed.refresh()
        if routes.primary is not None and not routes.is_remembered:
            self._served_at = time.monotonic()

    def _choose(self, failed: Collection[str]) -> RouteReport | None:
        asked = len(self.given - (set(failed) - self.reports.keys()))
        chosen = choose_cluster(self.reports.values(), asked)
        if chosen is None and len(self.reports) == asked:
            raise Refused(
                "the given agents belong to different clusters that accept writes; correct "
                "--agent, or run `pgregent demote-cluster` on the one that was replaced"
            )
        return chosen

    def _change_to_successor(self, url: str) -> bool:
        """Consider the report of another cluster. Return True if the gate has changed clusters."""
        assert self.known is not None
        now = time.monotonic()
        members = members_of(self.reports[url])
        if self.reports[url].register.is_standby_cluster:
            self._writable_since.pop(url, None)
            self._set_strangers(self.strangers - members)
        elif self._served_at > self._writable_since.setdefault(url, now) + _STRANGER_AFTER_S:
            self._set_strangers(self.strangers | members)
        followed = Followed(
            report=self.known,
            without_primary=now - self._served_at,
            is_heard=bool(self.own_reports),
            strangers=self.strangers,
        )
        given = [self.reports.get(one) for one in self.given]
        if (chosen := successor(followed, given)) is None:
            return False
        log.warning(
            "following the cluster %s of %s from now on, which has replaced the cluster %s",
            chosen.scope,
            chosen.register.primary.name,
            self.known.scope,
        )
        self.strangers = self.strangers.union(members_of(self.known)) - members_of(chosen)
        self.known = chosen
        self._served_at = now
        self._writable_since.clear()
        self._feed.forget()
        return True

    def _set_strangers(self, strangers: frozenset[str]) -> None:
        if strangers != self.strangers and self.known is not None:
            self.strangers = strangers
            self._on_known(self.known)
