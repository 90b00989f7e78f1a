"""Versions of ZooKeeper's keys that stay comparable after the ensemble was emptied or restored."""

from dataclasses import dataclass
from typing import Any

from pgregent.common.adapters.dcs.network import version_number
from pgregent.common.adapters.dcs.zookeeper.connection import Link


@dataclass(frozen=True, slots=True)
class KnownKey:
    """The last seen state of a key. `written` is its (mzxid, czxid, mtime)."""

    link: Link
    written: tuple[int, int, int]
    data_version: int
    marker: str | None


class Versions:
    """Assigns versions to keys, and remembers the version that a CAS may expect.

    A key's version is the id of the transaction that wrote it. An emptied or restored ensemble
    reuses ids; a key that reveals this starts a new generation, with versions above all earlier
    ones. Data versions, which ZooKeeper compares, are used only on the connection that returned
    them: no connection survives a server restart or a leader change.
    """

    def __init__(self) -> None:
        self.generation = 0
        self._known: dict[str, KnownKey] = {}

    def version_of(self, mzxid: int) -> int:
        return version_number(self.generation, mzxid)

    def known(self, link: Link, key: str, version: int) -> KnownKey | None:
        known = self._known.get(key)
        if known is None or known.link is not link or self.version_of(known.written[0]) != version:
            return None
        return known

    def record_key(self, link: Link, key: str, stat: Any, marker: str | None) -> None:
        written = (stat.mzxid, stat.czxid, stat.mtime)
        new = KnownKey(link, written, stat.version, marker)
        old = self._known.get(key)
        if old is not None and old.link is link and written[0] < old.written[0]:
            # A newer reply overtook this one.
            return
        if old is not None and old.link is not link and _is_new_generation(old, new):
            self.generation += 1
            self._known.clear()
        self._known[key] = new


def _is_new_generation(old: KnownKey, new: KnownKey) -> bool:
    if new.written[0] > old.written[0]:
        return False
    marks = {old.marker, new.marker} - {None}
    return new.written != old.written or len(marks) > 1
