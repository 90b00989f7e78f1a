"""Versions of ZooKeeper's keys that stay comparable after the ensemble was emptied or restored."""

from dataclasses import dataclass
from typing import Any

from pgregent.adapters.dcs.network import version_number
from pgregent.adapters.dcs.zookeeper.connection import Link


@dataclass(frozen=True, slots=True)
class Known:
    """The last seen state of a key. `written` is its (mzxid, czxid, mtime)."""

    link: Link
    written: tuple[int, int, int]
    data_version: int
    mark: str | None


class Versions:
    """Assigns versions to keys, and remembers the version that a CAS may expect.

    A key's version is the id of the transaction that wrote it. An emptied or restored ensemble
    reuses ids; a key that reveals this starts a new generation, with versions above all earlier
    ones. Data versions, which ZooKeeper compares, are used only on the connection that returned
    them: no connection survives a server restart or a leader change.
    """

    def __init__(self) -> None:
        self.lives = 0
        self._known: dict[str, Known] = {}

    def number(self, mzxid: int) -> int:
        return version_number(self.lives, mzxid)

    def known(self, link: Link, key: str, version: int) -> Known | None:
        known = self._known.get(key)
        if known is None or known.link is not link or self.number(known.written[0]) != version:
            return None
        return known

    def note(self, link: Link, key: str, stat: Any, mark: str | None) -> None:
        written = (stat.mzxid, stat.czxid, stat.mtime)
        new, old = Known(link, written, stat.version, mark), self._known.get(key)
        if old is not None and old.link is link and written[0] < old.written[0]:
            # A newer reply overtook this one.
            return
        if old is not None and old.link is not link and _is_another_life(old, new):
            self.lives += 1
            self._known.clear()
        self._known[key] = new


def _is_another_life(old: Known, new: Known) -> bool:
    if new.written[0] > old.written[0]:
        return False
    marks = {old.mark, new.mark} - {None}
    return new.written != old.written or len(marks) > 1
