"""Finds the backups of which files are missing, as after a cleanup job or a lifecycle rule.

`info` says how many bytes a backup has put into the repository, and a listing says how many are
left. The manifest would name the files, but its format is not documented. `pgbackrest verify` would
read them all.
"""

import time
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto

from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup

_CHEAP_S = 2.0
"""A listing that took at most this long may be repeated at once."""
_PAUSE_FACTOR = 200
"""Another one is repeated after this multiple of its duration."""
IN_TURN = 8
"""How many of a repository's older complete backups each survey lists again, and how many of those
that have lacked files."""


class Files(Enum):
    COMPLETE = auto()
    INCOMPLETE = auto()
    GONE = auto()
    """The manifest is missing, so pgBackRest forgets the backup before it takes or expires one."""


async def check_files(call: Call, stanza: str, backup: ListedBackup) -> Files:
    """Check the backup's own files. Raises Refused, Unavailable."""
    if (size := await call.stored_bytes(stanza, backup)) is None:
        return Files.GONE
    return Files.INCOMPLETE if size < backup.own_bytes else Files.COMPLETE


@dataclass(frozen=True, slots=True, kw_only=True)
class _Result:
    """The times are monotonic. The listing is not repeated before `serves_until`."""

    files: Files
    listed_at: float
    serves_until: float


class RepeatedChecks:
    """Repeats `check_files` so rarely that large or many backups take little of the time."""

    def __init__(self) -> None:
        self._results: dict[tuple[int, str], _Result] = {}

    async def check(self, call: Call, stanza: str, backup: ListedBackup, *, afresh: bool) -> Files:
        """Check the backup's files, or reuse a recent result. Raises Refused, Unavailable."""
        began = time.monotonic()
        result = self._results.get(_key(backup))
        if afresh or result is None or result.serves_until <= began:
            files = await check_files(call, stanza, backup)
            took = time.monotonic() - began
            until = began + (took * _PAUSE_FACTOR if took > _CHEAP_S else 0)
            result = _Result(files=files, listed_at=began, serves_until=until)
            self._results[_key(backup)] = result
        return result.files

    def not_due(self, backups: Iterable[ListedBackup]) -> dict[str, Files]:
        """Return, by label, the last results of those backups of a repository whose turn it is not.
        One that was never listed is always due."""
        known = {
            one.stored.label: result for one in backups if (result := self._results.get(_key(one)))
        }
        now = time.monotonic()
        waiting = sorted(
            (label for label, result in known.items() if result.serves_until <= now),
            key=lambda label: known[label].listed_at,
        )
        complete = [label for label in waiting if known[label].files is Files.COMPLETE]
        lacking = [label for label in waiting if known[label].files is not Files.COMPLETE]
        due = {*complete[:IN_TURN], *lacking[:IN_TURN]}
        return {label: result.files for label, result in known.items() if label not in due}

    def keep_only(self, backups: Iterable[ListedBackup]) -> None:
        """Forget the backups that have expired."""
        kept = set(map(_key, backups))
        self._results = {key: result for key, result in self._results.items() if key in kept}

    def was_incomplete(self, backup: ListedBackup) -> bool:
        result = self._results.get(_key(backup))
        return result is not None and result.files is Files.INCOMPLETE


def _key(backup: ListedBackup) -> tuple[int, str]:
    return backup.repository, backup.stored.label
