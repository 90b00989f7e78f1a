"""Versions that stay comparable after a DCS with revisions was emptied or restored."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from pgregent.common.adapters.dcs.network import version_number
from pgregent.common.ports.dcs import Versioned
from pgregent.core.errors import Unavailable


@dataclass(frozen=True, slots=True, kw_only=True)
class KnownKey:
    """The last seen state of a key, with its version."""

    version: int
    revision: int
    value: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class Entry:
    """A key in a response; `revision` is the one that wrote the value."""

    revision: int
    value: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class Position:
    """The generation and the highest revision seen when a request was sent."""

    generation: int
    revision: int


class Versions:
    """Assigns versions to keys, and remembers the version that a CAS may expect.

    A key's version is the revision that wrote it: etcd's mod_revision, Kubernetes' resourceVersion,
    Consul's ModifyIndex. An emptied DCS restarts its revisions, and a restored one may reuse some.
    Either starts a new *generation*, whose versions are above all earlier ones.

    A response reveals a new generation in two ways. Its revision is below one seen before the
    request was sent. Or it has a known key with an older revision, or with another value for the
    same revision (after a restore with --bump-revision, or many writes since). Until then only the
    values distinguish the generations, so a CAS also compares the value.
    """

    def __init__(self) -> None:
        self._generation = 0
        self._revision = 0
        self._known: dict[str, KnownKey] = {}

    def position(self) -> Position:
        """Return the position; take it before a request, and pass it to `record_response`."""
        return Position(self._generation, self._revision)

    def position_under(self, prefix: str) -> Position:
        """The same, for a DCS whose responses have only the revision of the requested keys."""
        revisions = (known.revision for key, known in self._known.items() if is_under(key, prefix))
        return Position(self._generation, max(revisions, default=0))

    def record_response(
        self, before: Position, revision: int, entries: Mapping[str, Entry] | None = None
    ) -> bool:
        """Record a response's revision. False if it may be from an earlier generation.

        `entries`: the keys in the response, as of that revision.
        """
        if before.generation != self._generation:
            return False
        if revision < before.revision or self._is_new_generation(revision, entries or {}):
            self._generation += 1
            self._revision = revision
            self._known.clear()
        self._revision = max(self._revision, revision)
        return True

    def record_read(
        self, before: Position, revision: int, prefix: str, entries: Mapping[str, Entry]
    ) -> dict[str, Versioned]:
        """Record all keys under `prefix` as of `revision`, and return them. Raises Unavailable."""
        if not self.record_response(before, revision, entries):
            raise Unavailable("dcs", "the DCS was emptied or restored during the read")
        for key, known in list(self._known.items()):
            if key not in entries and known.revision <= revision and is_under(key, prefix):
                del self._known[key]
        record = self._record_key
        return {k: Versioned(e.value, record(k, e.revision, e.value)) for k, e in entries.items()}

    def record_write(self, before: Position, revision: int, key: str, value: bytes) -> int:
        """Record a successful CAS, and return the key's version."""
        if self.record_response(before, revision):
            return self._record_key(key, revision, value)
        # The DCS may have been restored meanwhile: return a version that matches no later read.
        return version_number(before.generation, revision)

    def _is_new_generation(self, revision: int, entries: Mapping[str, Entry]) -> bool:
        for key, entry in entries.items():
            known = self._known.get(key)
            # A later reply can overtake that of a read, whose revision is then below the known one.
            if known is None or revision < known.revision or entry.revision > known.revision:
                continue
            if entry.revision < known.revision or entry.value != known.value:
                return True
        return False

    def known(self, key: str, version: int) -> KnownKey | None:
        """Return the key's state if `version` is the last one seen."""
        known = self._known.get(key)
        return known if known is not None and known.version == version else None

    def _record_key(self, key: str, revision: int, value: bytes) -> int:
        """Record a key of the current generation, and return its version."""
        version = version_number(self._generation, revision)
        known = self._known.get(key)
        # Replies can overtake each other: an older one must not replace what is known.
        if known is None or known.revision < revision:
            self._known[key] = KnownKey(version=version, revision=revision, value=value)
        return version


def is_under(key: str, prefix: str) -> bool:
    """True if `key` is the path `prefix`, or below it."""
    path = prefix.rstrip("/")
    return key == path or key.startswith(f"{path}/")
