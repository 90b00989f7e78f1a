"""The backup and the recovery target that the operator asks for.

A new option is a plain field of `RestoreRequest` with a default, and an option of the same name in
`cli/restore.py`. For a new kind of recovery target, begin with `decisions/target.py`.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC

from pgregent.common.utilities.typed_times import parse_time
from pgregent.common.utilities.wal_names import parse_lsn
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions.target import (
    EndOfArchive,
    LsnTarget,
    RecoveryTarget,
    RestorePoint,
    TimeTarget,
)

_TARGETS: Mapping[str, Callable[[str], RecoveryTarget]] = {
    "time": lambda text: TimeTarget(parse_time(text, "--time").astimezone(UTC)),
    "lsn": lambda text: LsnTarget(_parse_position(text.strip())),
    "name": RestorePoint,
}
"""The fields of `RestoreRequest` that give a recovery target, each with its parser."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreRequest:
    """At most one target, and one source. No target means the end of the archive; no source means
    the one that the member's configuration names. Raises Refused if a value is invalid."""

    time: str = ""
    """With a time zone. It is converted to UTC."""
    lsn: str = ""
    """A number of bytes, as `pgregent history` prints it, is converted to PostgreSQL's form."""
    name: str = ""
    stanza: str = ""
    backups: tuple[str, ...] = ()
    """Directories of pg_basebackup, or directories that contain such directories."""
    archive: str = ""
    method: str = ""
    timeline: int = 0
    """The timeline to recover along; 0 means the one that was live at the target."""
    label: str = ""
    """The only backup to use: pgBackRest's label, or the name or path of a directory."""
    repository: int = 0
    """The only one of pgBackRest's repositories to read, such as 2 for repo2; 0 means all."""
    ignored_databases: tuple[str, ...] = ()
    """Those that need not accept a connection after the recovery."""

    @property
    def target(self) -> RecoveryTarget:
        """The recovery target. Other modules use this, and not the fields from which it is made."""
        given = self._given_targets()
        return _TARGETS[given[0]](getattr(self, given[0])) if given else EndOfArchive()

    def _given_targets(self) -> list[str]:
        return [field for field in _TARGETS if getattr(self, field)]

    def __post_init__(self) -> None:
        if len(self._given_targets()) > 1:
            *others, last = (f"--{field}" for field in _TARGETS)
            raise Refused(f"give only one of {', '.join(others)} and {last}")
        if sum(map(bool, (self.stanza, self.backups or self.archive, self.method))) > 1:
            raise Refused("give only one source: --stanza, --backup with --archive, or --method")
        if self.repository < 0:
            raise Refused(f"--repo: found {self.repository}, expected a number such as 2 for repo2")
        if self.repository and (self.backups or self.archive or self.method):
            raise Refused("--repo names a repository of pgBackRest: give no other source")
        if self.label and self.method:
            raise Refused("--set does not work with --method, whose command chooses the backup")
        for field in self._given_targets():
            object.__setattr__(self, field, str(self.target))
        if not 0 <= self.timeline < 1 << 32:
            raise Refused(f"--timeline: found {self.timeline}, expected a timeline's number")
        for path in filter(None, (*self.backups, self.archive)):
            if not path.startswith("/"):
                raise Refused(f"{path} is a relative path: give its absolute path on the member")


def _parse_position(text: str) -> int:
    return int(text) if re.fullmatch("[0-9]{1,19}", text) else parse_lsn(text)
