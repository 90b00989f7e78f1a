"""Finds the records of pg_hba that admit clients through some members' proxies, but not through
those of others. Such a client fails only when it has to use another host."""

import ipaddress
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import product

from pgregent.common.utilities import same_cluster
from pgregent.operations.comparison.decisions.setup import Rule, Rules

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
_SERVED_MIN = 2
"""A record for just one member's address may be meant for a client on that host."""
_SHOWN_MAX = 5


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


def find_gap(hba: Rules, serving: Collection[str], members: Collection[str]) -> Gap | None:
    """Return what the proxies on `members` lack of what those on `serving` admit. Only a member
    with closed proxies has a guard; others have no proxies, or admit every role through them."""
    if not any(same_cluster.is_guard(rule.text) for rule in hba.records):
        return None
    served, own = _addresses(serving), _addresses(members)
    admitted = defaultdict[tuple[str, str], set[Address]](set)
    lines: dict[tuple[str, str], str] = {}
    for rule in hba.records:
        if (fields := same_cluster.split(rule.text)) and _admits_clients(rule):
            databases, roles, address = fields
            text, network = _with_prefix(rule.text, address)
            if covered := _covered(network, served | own):
                admitted[databases, roles] |= covered
                lines.setdefault((databases, roles), same_cluster.with_address(text))
    refused: dict[str, set[Address]] = {}
    for (databases, roles), line in lines.items():
        wider = product((databases, "all"), (roles, "all"))
        lacking = own.difference(*(admitted.get(names, ()) for names in wider))
        if lacking and len(admitted[databases, roles] & served) >= _SERVED_MIN:
            refused[line] = lacking
    hosts = sorted({str(one) for lacking in refused.values() for one in lacking})
    return Gap(hosts=tuple(hosts), lines=tuple(refused)) if refused else None


def _admits_clients(rule: Rule) -> bool:
    return not rule.is_for_agents and not rule.text.endswith(" reject")


def _with_prefix(text: str, address: str) -> tuple[str, str]:
    """Return the record without a separate netmask, and its address with that mask."""
    mask = text.partition(f" {address} ")[2].partition(" ")[0]
    if _addresses([mask]):
        return text.replace(f" {address} {mask}", f" {address}", 1), f"{address}/{mask}"
    return text, address


def _covered(network: str, addresses: set[Address]) -> set[Address]:
    if network in ("all", same_cluster.KEYWORD):
        return addresses
    try:
        parsed = ipaddress.ip_network(network, strict=False)
    except ValueError:
        return set()
    return {one for one in addresses if one in parsed}


def _addresses(hosts: Iterable[str]) -> set[Address]:
    found: set[Address] = set()
    for host in hosts:
        with suppress(ValueError):
            found.add(ipaddress.ip_address(host))
    return found
