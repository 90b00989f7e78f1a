"""The section `pgregent.backup`: when backups are taken and tested."""

from typing import Annotated

from pydantic import BeforeValidator, Field

from pgregent.member.config.cron import last_due
from pgregent.member.config.sections.base import Section


def _schedule(value: object) -> str:
    try:
        if value != "":
            last_due(str(value), 0)
    except ValueError:
        raise ValueError("cron's minute, hour, day, month and weekday, as in '0 1 * * 0'") from None
    return str(value)


Schedule = Annotated[str | None, BeforeValidator(_schedule)]


class BackupSchedule(Section):
    """The schedule of pgBackRest's backups, in cron's format and UTC; the same on all members."""

    full: Schedule = Field(
        default=None,
        description="when to take a [full backup](backup.md#pgbackrest), in cron's format and UTC",
    )
    diff: Schedule = Field(default=None, description="when to take a differential backup")
    incr: Schedule = Field(default=None, description="when to take an incremental backup")
    test: Schedule = Field(default=None, description="when to run `pgregent backup test`")

    def due_times(self, now: float) -> dict[str, float]:
        """Return when each scheduled job was last due."""
        return {job: last_due(text, now) for job, text in self.model_dump().items() if text}
