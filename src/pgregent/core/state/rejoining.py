"""Why the data directory has to be rewound or cloned, and how far that has got."""

from dataclasses import dataclass

from pgregent.core.effects import PrepareClone, PrepareRewind
from pgregent.core.types.register import Position


@dataclass(frozen=True, slots=True)
class CannotFollow:
    """This member cannot stream from the primary of `term` until it is rewound or cloned."""

    term: int
    clone_because: str = ""
    """Why the member needs a new base backup; empty if pg_rewind is enough."""


@dataclass(slots=True, kw_only=True)
class Rejoining:
    """The state of rewinding or cloning this member. Only a restore or an upgrade resets it. A
    change of role does not, because a base backup keeps running if this member is promoted."""

    cannot_follow: CannotFollow | None = None
    diverged_at: int = 0
    """In a standby cluster, the LSN at which this member's WAL was last found to diverge from the
    upstream's; 0: nowhere. It is remembered while the server is stopped."""
    voted_end: Position | None = None
    """The end of WAL in this member's last vote. A rewind saves the WAL up to there."""
    rewind_ready: PrepareRewind | None = None
    """The preparation that has succeeded since the server last ran."""
    rewind_failures: int = 0
    """How often a rewind has failed without changing the data since this member last streamed."""
    rewind_error: str = ""
    """Why the last of those rewinds failed."""
    rewound_from: str = ""
    """The ID of the incarnation that this agent's last rewind has ended."""
    is_repairing: bool = False
    """Whether this agent has given up the member's data for a repair that is not complete."""
    repair_failures: int = 0
    """How often the checks before a repair with `keep_data` have failed in a row."""
    clone_in_progress: PrepareClone | None = None
    """The base backup that is being taken next to the data directory."""
    clone_ready: PrepareClone | None = None
    """The base backup that is complete, and has not replaced the data directory yet."""
    clone_from_primary: bool = False
    """Whether the next base backup must come from the primary, because a clone has failed."""
    clone_failure: str = ""
    """Why the last clone failed and left the old data directory in use; empty if it did not."""
    clone_unproven: bool = False
    """Whether this standby has not streamed since it was cloned. Failed starts then lead to no
    further clone."""
    repair_unproven: bool = False
    """Whether this standby has not streamed since it was repaired in place. Its next clone then
    does not use the method again whose result did not work."""
    stuck_clones: int = 0
    """How often this standby was cloned for lack of WAL since it last streamed."""
    restarted_for_damage_at: int = -1
    """The LSN of the damaged WAL record for which this standby was last restarted."""
