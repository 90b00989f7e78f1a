"""Records the agents' rewinds and clones, in order with the rig's faults and commands."""

import json
import threading
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.rigs.cluster.checkers import clones
from tests.rigs.cluster.checkers.clones import Clone, Entry


class CloneJournal:
    """Before each entry of the rig, it adds what the agents have logged since the last one."""

    def __init__(self) -> None:
        self.data_dirs: dict[str, Path] = {}
        """The data directory of each member whose events are read."""
        self.clones: list[Clone] = []
        """The clones up to the last call of `recovered`."""
        self._entries: list[Entry] = []
        self._seen: set[bytes] = set()
        self._lock = threading.Lock()

    def allow(self, cause: str, *members: str) -> None:
        """Justify one clone of each of these members, until the next call of `recovered`."""
        self._add(*(clones.Cause(member, cause) for member in members))

    @contextmanager
    def fault(self, hosts: Iterable[str] | None) -> Generator[None]:
        """Record that the block can break a rewind to or from these hosts, or any if None."""
        fault = clones.Fault(None if hosts is None else frozenset(hosts))
        self._add(fault)
        try:
            yield
        finally:
            self._add(clones.Healed(fault))

    def recovered(self) -> list[Clone]:
        """Record that all members work again, and return the clones since the last call."""
        self._add(clones.Recovered())
        found, self._entries = clones.judge(self._entries), []
        self.clones += found
        return found

    def _add(self, *entries: Entry) -> None:
        with self._lock:
            for member, data_dir in self.data_dirs.items():
                for event in self._new_events(data_dir):
                    self._entries += self._entries_of(member, event)
            self._entries += entries

    def _new_events(self, data_dir: Path) -> Iterator[dict[str, Any]]:
        """A log may be rotated or removed, so its lines are told apart by their contents."""
        for name in ("events.old.jsonl", "events.jsonl"):
            with suppress(FileNotFoundError):
                text = Path(f"{data_dir}.pgregent", name).read_bytes()
                # The last line may be incomplete.
                for line in text.split(b"\n")[:-1]:
                    if b'"how"' in line and line not in self._seen:
                        self._seen.add(line)
                        # A full disk may have left a part of an earlier line before it.
                        yield json.loads(line[line.rindex(b'{"v"') :])

    def _entries_of(self, member: str, event: dict[str, Any]) -> list[Entry]:
        match event["event"], event.get("how"):
            case "rejoin", "rewind":
                source = event["why"].rpartition(" from ")[2]
                return [clones.RewindBegan(member, source if source in self.data_dirs else "")]
            case "rejoin", "clone":
                return [clones.CloneBegan(member, event["why"])]
            case "follow", _:
                return [clones.Followed(member)]
            case _:
                return []
