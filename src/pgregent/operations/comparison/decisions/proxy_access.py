"""Finds the records of pg_hba that admit clients through some members' proxies, but not through
those of others. Such a client fails only when it has to use another host."""

import ipaddress
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import product

from pgregent.operations.comparison.decisions.setup import Rules
from pgregent.postgres.conf import hba, same_cluster

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
_SERVED_MIN = 2
"""A record for just one member's address may be meant for a client on that host."""
_SHOWN_MAX = 5
_ALL = (hba.Token("all"),)


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """`lines` would admit the clients that are refused through the proxies on `hosts`."""

    hosts: tuple[str, ...]
    lines: tuple[str, ...]

    @property
    def text(self) -> str:
        return (
            f"pg_hba refuses clients of the proxies on {', '.join(self.hosts)} that it admits "
            "through other hosts' proxies"
        )

    @property
    def remedy(self) -> str:
        options = (word for line in self.lines[:_SHOWN_MAX] for word in ("--add-hba", line))
        return f"run `{shlex.join(('pgregent', 'edit-config', *options))}`"


def find_gap(rules: Rules, serving: Collection[str], members: Collection[str]) -> Gap | None:
    """Return what the proxies on `members` lack of what those on `serving` admit. Only a member
    with closed proxies has a guard; others have no proxies, or admit every role through them."""
    if not any(same_cluster.is_guard(rule.text) for rule in rules.records):
        return None
    served, own = _addresses(serving), _addresses(members)
    admitted = defaultdict[tuple[hba.Field, hba.Field], set[Address]](set)
    lines: dict[tuple[hba.Field, hba.Field], str] = {}
    for rule in rules.records:
        fields = rule.fields
        if rule.is_for_agents or hba.method(fields) in ("", "reject"):
            continue
        if covered := _covered(fields, served | own):
            names = fields[1], fields[2]
            admitted[names] |= covered
            lines.setdefault(names, hba.with_address(rule.text, hba.SAME_CLUSTER))
    refused: dict[str, set[Address]] = {}
    for (databases, roles), line in lines.items():
        wider = product((databases, _ALL), (roles, _ALL))
        lacking = own.difference(*(admitted.get(names, ()) for names in wider))
        if lacking and len(admitted[databases, roles] & served) >= _SERVED_MIN:
            refused[line] = lacking
    hosts = sorted({str(one) for lacking in refused.values() for one in lacking})
    return Gap(hosts=tuple(hosts), lines=tuple(refused)) if refused else None


def _covered(fields: hba.Record, addresses: set[Address]) -> set[Address]:
    """Return those of the addresses that a record applies to."""
    if hba.address(fields) in ("all", hba.SAME_CLUSTER):
        return addresses
    network = hba.network(fields)
    return {one for one in addresses if network and one in network}


def _addresses(hosts: Iterable[str]) -> set[Address]:
    found: set[Address] = set()
    for host in hosts:
        with suppress(ValueError):
            found.add(ipaddress.ip_address(host))
    return found
