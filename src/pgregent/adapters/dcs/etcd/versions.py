"""Versions of etcd's keys that stay comparable after etcd was emptied or restored."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from pgregent.adapters.dcs.network import version_number


@dataclass(frozen=True, slots=True)
class Known:
    """A key as an answer last showed it, with its version."""

    version: int
    revision: int
    value: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class Shown:
    """A key as an answer shows it; `revision` is the one that wrote the value."""

    revision: int
    value: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class Moment:
    """What was known of the store when a request was sent."""

    lives: int
    revision: int


class Versions:
    """Numbers the versions of keys, and knows which of them a CAS may build on.

    The version of a key is the revision that wrote it (mod_revision). A store that came back empty
    counts its revisions from the start again, and one that came back older uses some a second time.
    Both are a new life of the store. An answer shows a new life in two ways. Its revision is below
    one that was seen before the request was sent. Or its revision is high enough, but it shows a
    known key with an older revision, or with another value for the same one (a backup was restored
    with --bump-revision, or much was written since). From then on a number above all revisions is
    added to every version.
    Until an answer shows the new life, only the values tell the keys of both lives apart, so a CAS
    compares the value, too.
    """

    def __init__(self) -> None:
        self._lives = 0
        self._revision = 0
        self._known: dict[str, Known] = {}

    def now(self) -> Moment:
        """Return what is known now; call before sending a request, then pass it to `answered`."""
        return Moment(self._lives, self._revision)

    def answered(
        self, sent: Moment, revision: int, shown: Mapping[str, Shown] | None = None
    ) -> bool:
        """Note an answer's revision; False: the answer may be from an earlier life of the store.

        `shown`: the keys that the answer shows as they were at that revision.
        """
        if sent.lives != self._lives:
            return False
        if revision < sent.revision or self._is_another_life(revision, shown or {}):
            self._lives += 1
            self._revision = revision
            self._known.clear()
        self._revision = max(self._revision, revision)
        return True

    def _is_another_life(self, revision: int, shown: Mapping[str, Shown]) -> bool:
        for key, now in shown.items():
            known = self._known.get(key)
            # A later reply can overtake that of a read, whose revision is then below the known one.
            if known is None or revision < known.revision or now.revision > known.revision:
                continue
            if now.revision < known.revision or now.value != known.value:
                return True
        return False

    def known(self, key: str, version: int) -> Known | None:
        """Return that version of the key, if it is the last one that was shown."""
        known = self._known.get(key)
        return known if known is not None and known.version == version else None

    def note(self, key: str, revision: int, value: bytes) -> int:
        """Keep what the present life shows of a key; returns its version."""
        version, known = version_number(self._lives, revision), self._known.get(key)
        # Replies can overtake each other: an older one must not replace what is known.
        if known is None or known.revision < revision:
            self._known[key] = Known(version, revision, value)
        return version

    def forget(self, is_gone: Callable[[str], bool], revision: int) -> None:
        """Drop the keys that are not there at `revision`."""
        gone = [k for k, known in self._known.items() if known.revision <= revision and is_gone(k)]
        for key in gone:
            del self._known[key]
