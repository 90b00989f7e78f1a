"""Compares a member of a standby cluster with the upstream, whose place it may have to take.

Unlike a cluster's members, two sites need not be equal. Each has its own archive, and its own
records for its members, and the standby cluster may offer more than the upstream.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from pgregent.common.utilities.parameter_names import LIMITS, OF_SITE, is_address_or_tls
from pgregent.operations.comparison.decisions.differences import Difference, compare, compare_rules
from pgregent.operations.comparison.decisions.hiding import find_hiding
from pgregent.operations.comparison.decisions.setup import HBA, Rule
from pgregent.operations.comparison.decisions.wording import Comparison
from pgregent.postgres.conf.same_cluster import is_guard

UPSTREAM = "the upstream"
_LOOPBACK = frozenset({"127.0.0.1", "::1", "localhost"})
_WAL_LEVELS = ("minimal", "replica", "logical")


@dataclass(frozen=True, kw_only=True)
class UpstreamComparison(Comparison):
    """`theirs` is the upstream's setup, and `hosts` are those of the standby cluster."""

    primary: str = UPSTREAM

    def differences(self) -> list[Difference]:
        """Return what the member lacks, or what would keep a client of the upstream out."""
        parameters = (one for one in compare(self.theirs, self.own) if not one.is_access)
        access = (self._lacking(name, rules.records) for name, rules in self.own.access.items())
        return [*(one for one in parameters if self._lacks(one.name)), *filter(None, access)]

    def _lacks(self, name: str) -> bool:
        if name in OF_SITE or not (name in self.theirs.values or name in self.theirs.digests):
            return False
        theirs = self.theirs.values.get(name, "")
        own = self.own.values.get(name, "")
        if name in LIMITS:
            return int(own) < int(theirs)
        if name == "wal_level":
            return _WAL_LEVELS.index(own) < _WAL_LEVELS.index(theirs)
        return not is_address_or_tls(name) or self.theirs.values.get("ssl") == "on"

    def _lacking(self, name: str, records: Iterable[Rule]) -> Difference | None:
        own = self._for_clients(records)
        found = compare_rules(name, self.wanted(name), own, ())
        if found is None:
            return None
        hiding = tuple(find_hiding(found.extra, own, self._wanted_hba))
        return replace(found, extra=hiding) if found.missing or hiding or found.swapped else None

    @cached_property
    def _wanted_hba(self) -> frozenset[Rule]:
        return frozenset(self.wanted(HBA))

    def surplus(self, name: str) -> list[Rule]:
        """Return the records for clients that only the member has."""
        own = self._for_clients(self.own.rules(name).records)
        wanted = set(self.wanted(name))
        return [rule for rule in own if rule not in wanted and not rule.is_for_agents]

    def wanted(self, name: str) -> list[Rule]:
        """Return the upstream's records, without those for either site's members."""
        records = self.theirs.rules(name).records
        if self.theirs.key_id != self.own.key_id:  # The cluster's key is being changed.
            by_text = {rule.text: rule for rule in self.own.rules(name).records}
            records = tuple(by_text.get(rule.text, rule) for rule in records)
        return self._for_clients(records)

    def _for_clients(self, records: Iterable[Rule]) -> list[Rule]:
        return [rule for rule in dict.fromkeys(records) if not self._is_for_members(rule)]

    def _is_for_members(self, rule: Rule) -> bool:
        is_for_agent = rule.is_for_agent_on({*self.hosts, *self.theirs.hosts, *_LOOPBACK})
        return is_for_agent or rule.open_host in self._proxy_hosts or is_guard(rule.text)

    @cached_property
    def _proxy_hosts(self) -> frozenset[str]:
        """Return the hosts whose records for all clients are a site's own. Those serve the proxies
        on its members, so the upstream's count as present if this site has such records too."""
        own = frozenset(self.hosts) - _LOOPBACK - {""}
        has_such = any(rule.open_host in own for rule in self.own.hba.records)
        return own.union(self.theirs.hosts) - _LOOPBACK if has_such else frozenset()

    def stays_first(self, rule: Rule) -> bool:
        """Whether the member needs this record of its own before those of the upstream."""
        is_own = rule.is_for_agents and rule not in self._wanted_hba
        return is_own or self._is_for_members(rule)

    def would_serve(self, name: str, records: Iterable[Rule]) -> bool:
        """Whether the member would lack nothing with these records."""
        return self._lacking(name, records) is None

    def dynamic_records(self, name: str) -> list[Rule]:
        """Return the records with which the dynamic configuration's list has to begin, so that the
        member lacks nothing; none if that is not enough, or if they may have a secret."""
        rules = self.own.rules(name)
        first = [*filter(self.stays_first, rules.records[rules.dynamic]), *self.wanted(name)]
        is_enough = rules.dynamic_at is not None and self.would_serve(name, rules.adding(first))
        return first if is_enough and not any(rule.digest for rule in first) else []

    def _is_right_with(self, missing: Sequence[Rule]) -> bool:
        rules = self.own.hba
        return rules.dynamic_at is not None and self.would_serve(HBA, rules.adding(missing))

    def _needs_own_files(self, difference: Difference) -> bool:
        if difference.is_access:
            return not self.dynamic_records(difference.name)
        return super()._needs_own_files(difference)

    @property
    def _equalize(self) -> tuple[str, ...]:
        return "equalize", "--upstream"
