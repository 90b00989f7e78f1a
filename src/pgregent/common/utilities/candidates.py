"""Narrows the search for related access rules, so that not all pairs have to be compared."""

import heapq
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator
from ipaddress import IPv4Network, IPv6Network


class Candidates:
    """An index of items, each of which is given as its keys."""

    def __init__(self, items: Iterable[Iterable[Hashable]]) -> None:
        self._positions = defaultdict[Hashable, list[int]](list)
        for position, keys in enumerate(items):
            for key in set(keys):
                self._positions[key].append(position)

    def meeting(self, *conditions: Iterable[Hashable]) -> Iterator[int]:
        """Yield in ascending order the positions of the items that meet the rarest condition, some
        of them repeatedly. An item meets a condition if it has one of its keys."""
        found = ([self._positions.get(key, []) for key in keys] for keys in conditions)
        return heapq.merge(*min(found, key=lambda lists: sum(map(len, lists))))


def prefix(network: IPv4Network | IPv6Network, length: int | None = None) -> Hashable:
    """Return a key for the network, or for the one with that prefix length which contains it."""
    length = network.prefixlen if length is None else length
    return network.version, length, int(network.network_address) >> network.max_prefixlen - length


def prefixes(network: IPv4Network | IPv6Network, lengths: Collection[int]) -> list[Hashable]:
    """Return the keys of the networks with these prefix lengths that contain the network."""
    return [prefix(network, length) for length in lengths if length <= network.prefixlen]
