"""Finds the backups of which files are missing, as after a cleanup job or a lifecycle rule.

`info` says how many bytes a backup has put into the repository, and a listing says how many are
left. The manifest would name the files, but its format is not documented. `pgbackrest verify` would
read them all.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto

from pgregent.core.errors import Refused
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.decisions.stanzas import ListedBackup, Stanza
from pgregent.postgres.programs.tools import CommandFailed

_CHEAP_S = 2.0
"""A listing that took at most this long may be repeated at once."""
_PAUSE_FACTOR = 200
"""Another one is repeated after this multiple of its duration."""
IN_TURN = 8
"""How many of a repository's older complete backups each survey lists again, and how many of those
that have lacked files."""
_FEW = 4
"""So many backups are always listed singly, which leaves out a running one and backup.history."""


class Files(Enum):
    COMPLETE = auto()
    INCOMPLETE = auto()
    GONE = auto()
    """The manifest is missing, so pgBackRest forgets the backup before it takes or expires one."""


async def check_files(
    call: Call,
    stanza: Stanza,
    backups: Sequence[ListedBackup],
    on_progress: Callable[[str], object] = lambda _: None,
) -> dict[str, Files]:
    """Check the own files of some backups of one repository, and return the results by label.
    `on_progress` gets each label at least once. Raises Refused, Unavailable."""
    found: dict[str, Files] = {}
    if len(backups) > _FEW and len(backups) > len(stanza.listed_in(backups[0].repository)) / 2:
        found = await _check_at_once(call, stanza.name, backups, on_progress)

    def on_checked(backup: ListedBackup, files: Files) -> None:
        found[backup.stored.label] = files
        on_progress(backup.stored.label)

    others = [backup for backup in backups if backup.stored.label not in found]
    await _check_singly(call, stanza.name, others, on_checked)
    return found


async def _check_at_once(
    call: Call, stanza: str, backups: Sequence[ListedBackup], on_progress: Callable[[str], object]
) -> dict[str, Files]:
    """List the whole stanza. The result lacks the backups that are gone or behind a link. It is
    empty if that listing fails, since the cause may be a directory that is none of these."""
    by_label = {backup.stored.label: backup for backup in backups}
    found: dict[str, Files] = {}

    def on_size(label: str, size: int | None) -> None:
        if label in by_label:
            found[label] = _files(by_label[label], size)

    def on_reached(name: str) -> None:
        if name in by_label:
            on_progress(name)

    with suppress(CommandFailed):
        await call.measure_stanza(stanza, backups[0].repository, on_size, on_reached)
        return found
    return {}


async def _check_singly(
    call: Call,
    stanza: str,
    backups: Sequence[ListedBackup],
    on_checked: Callable[[ListedBackup, Files], None],
) -> None:
    waiting = {backup.stored.label: backup for backup in backups}

    def on_size(label: str, size: int | None) -> None:
        if backup := waiting.pop(label, None):
            on_checked(backup, _files(backup, size))

    if backups:
        await call.measure_backups(stanza, backups[0].repository, list(waiting), on_size)
    if waiting:  # pgBackRest ignores a failure to write its output.
        raise Refused(f"the output of `pgbackrest repo-ls` for {min(waiting)} is incomplete")


def _files(backup: ListedBackup, size: int | None) -> Files:
    if size is None:
        return Files.GONE
    return Files.INCOMPLETE if size < backup.own_bytes else Files.COMPLETE


@dataclass(frozen=True, slots=True, kw_only=True)
class _Result:
    """The times are monotonic. The listing is not repeated before `serves_until`."""

    files: Files
    listed_at: float
    serves_until: float


class RepeatedChecks:
    """Repeats each check so rarely that large or many backups take little of the time."""

    def __init__(self) -> None:
        self._results: dict[tuple[int, str], _Result] = {}

    async def check(
        self,
        call: Call,
        stanza: Stanza,
        backups: Sequence[ListedBackup],
        on_progress: Callable[[str], object] = lambda _: None,
    ) -> dict[str, Files]:
        """Like `check_files`, but reuse recent results. The backups are listed singly, so that the
        duration of each is known."""
        began = time.monotonic()

        def on_checked(backup: ListedBackup, files: Files) -> None:
            nonlocal began
            took = time.monotonic() - began
            until = began + (took * _PAUSE_FACTOR if took > _CHEAP_S else 0)
            self._results[_key(backup)] = _Result(files=files, listed_at=began, serves_until=until)
            began += took
            on_progress(backup.stored.label)

        serving = {key for key, result in self._results.items() if result.serves_until > began}
        due = [backup for backup in backups if _key(backup) not in serving]
        await _check_singly(call, stanza.name, due, on_checked)
        return {backup.stored.label: self._results[_key(backup)].files for backup in backups}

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
