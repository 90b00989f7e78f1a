"""Decides about `pgregent disks --trust`, which declares disks without their markers to be right.

The operator's word replaces a lost marker, but overrules no evidence against the disk.
"""

from dataclasses import dataclass

from pgregent.core.reasons import Reason
from pgregent.core.storage.parts import Content, Marker, Part, why_missing
from pgregent.core.types.observation import Postgres
from pgregent.core.types.problem_kinds import STORAGE_INCOMPLETE, STORAGE_MISSING, STORAGE_SUSPECT

DISPUTABLE = (STORAGE_SUSPECT, STORAGE_MISSING, STORAGE_INCOMPLETE)
"""The kinds of problems that the command answers, if only with a refusal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """What a closer look at a part without its marker has found."""

    unmounted: str = ""
    """A mount point on the way to the part where no disk is mounted."""
    other_marker: str = ""
    """The name of a marker in the location that is not this data directory's."""
    is_older: bool = False
    """Whether all its files were last written before a write that the agent has seen."""


def trust_refusal(postgres: Postgres, confirmed: tuple[str, ...]) -> str:
    """Why a member refuses the command before it looks at its disks; empty if it goes on.
    `confirmed` has the texts of the problems that the operator was shown."""
    present = {problem.text for problem in postgres.problems if problem.kind in DISPUTABLE}
    if present and present == set(confirmed):
        return ""
    return Reason("wrong_state", "the state of its disks has changed: run `pgregent disks` again")


def disk_refusal(member: str, part: Part, evidence: Evidence) -> str:
    """Why a part that is missing or in doubt cannot be trusted; empty if it only lacks its
    marker."""
    if not (why := _why_wrong(part, evidence)):
        return ""
    remedy = f"put the right disk in place, or run `pgregent reinit {member}`"
    return Reason("wrong_disk", f"{part.name} cannot be trusted: {why}; {remedy}")


def _why_wrong(part: Part, evidence: Evidence) -> str:
    if part.doubt is not None:
        return "PostgreSQL has run without it, so it may lack changes"
    if part.error or part.marked_below or part.marker is not Marker.ABSENT:
        return why_missing(part)
    if part.content is not Content.DATA:
        return "its files are not there"
    if evidence.unmounted:
        return f"no disk is mounted at {evidence.unmounted}"
    if evidence.is_older:
        return "its files are older than those that PostgreSQL last used"
    if evidence.other_marker:
        return f"it has the marker file {evidence.other_marker} of another data directory"
    return ""
