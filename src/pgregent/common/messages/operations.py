"""The requests that start an operation on a member or on the cluster.

Each request names the state that it applies to, such as a term or the status field `started_at`.
The agent refuses it once that state has changed, so a replayed request has no effect.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from pgregent.common.messages import signing
from pgregent.common.messages.request import Accepted, Request, Started
from pgregent.common.messages.situation import Situation
from pgregent.common.ports.postgres import RunningWork, UnloggedTables


@dataclass(frozen=True, kw_only=True)
class SwitchoverStarted(Started):
    switchovers_ended: int = 0
    """How many switchovers had ended on this member before. Only release 0.7 reads this."""


@dataclass(frozen=True, kw_only=True)
class StartSwitchover(Request[SwitchoverStarted]):
    """Without a `candidate`, the primary chooses the best standby, in `site` if that is given."""

    path = signing.SWITCHOVER

    term: int
    candidate: str
    site: str = ""
    terminate: bool = False
    """End the sessions that keep a pooler from pausing."""
    empty_unlogged_tables: bool = False


@dataclass(frozen=True, kw_only=True)
class FindUnloggedTables(Request[UnloggedTables]):
    """Ask the primary for the tables for which it would refuse a switchover."""

    path = signing.UNLOGGED_TABLES
    unsigned_path = "/unlogged-tables"


@dataclass(frozen=True, kw_only=True)
class FindRunningWork(Request[RunningWork]):
    """Ask a member for the DDL and the old transactions that a stop would abort."""

    path = signing.RUNNING_WORK
    unsigned_path = "/running-work"


@dataclass(frozen=True, kw_only=True)
class ExpectRestart(Request[Started]):
    """The primary keeps its role if its agent is stopped within a minute, and the standbys wait for
    its return."""

    path = signing.KEEP_ROLE

    term: int
    started_at: str


@dataclass(frozen=True, kw_only=True)
class RestartServer(Request[Started]):
    path = signing.RESTART

    started_at: str
    terminate: bool = False
    trial: bool = False
    """First check that the member would come back."""
    accepted: tuple[str, ...] = ()
    """The kinds of that check's findings that do not prevent the restart."""
    confirmed: Situation | None = None


@dataclass(frozen=True, kw_only=True)
class ReinitializeMember(Request[Started]):
    path = signing.REINITIALIZE

    incarnation: str
    from_leader: bool = False
    in_place: bool = False
    confirmed: Situation | None = None


@dataclass(frozen=True, kw_only=True)
class Scheduled(Accepted):
    scheduled: bool = True


@dataclass(frozen=True, kw_only=True)
class Schedule(Request[Scheduled]):
    """The base class of the requests that schedule an operation, in place of an earlier one."""

    path = signing.SCHEDULE

    started_at: str
    schedules: int


@dataclass(frozen=True, kw_only=True)
class ScheduleRestart(Schedule):
    action = "restart"

    asked: Mapping[str, Any]
    """The body of Patroni's POST /restart, which the agent validates and shows as Patroni does."""
    confirmed: Situation | None = None


@dataclass(frozen=True, kw_only=True)
class PlannedSwitchover:
    """The body of Patroni's POST /switchover, in which `member` is another name for `candidate`."""

    leader: str = ""
    candidate: str = ""
    member: str = ""
    site: str = ""
    scheduled_at: str = ""
    empty_unlogged_tables: bool = False


@dataclass(frozen=True, kw_only=True)
class ScheduleSwitchover(Schedule):
    action = "switchover"

    asked: PlannedSwitchover


@dataclass(frozen=True, kw_only=True)
class PromoteWithLoss(Request[Started]):
    """Promote this member although the `missing` members may have more commits."""

    path = signing.ACCEPT_LOSS

    seq: int
    missing: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class StorageAccepted:
    accepted: bool = True


@dataclass(frozen=True, kw_only=True)
class AcceptStorage(Request[StorageAccepted]):
    """Let this member run without its lost disks."""

    path = signing.ACCEPT_STORAGE

    started_at: str


@dataclass(frozen=True, kw_only=True)
class TrustDisks(Request[StorageAccepted]):
    """Declare this member's disks to be the right ones, despite the problems with these `texts`."""

    path = signing.TRUST_DISKS

    started_at: str
    texts: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class RemoveMember(Request[Started]):
    """`beat` is the number of the member's last heartbeat."""

    path = signing.REMOVE

    name: str
    beat: int


@dataclass(frozen=True, kw_only=True)
class RecreateLostRegister(Request[Started]):
    """Write this member's copy of the register, whose version is `seq`, to the DCS."""

    path = signing.RECREATE_REGISTER

    seq: int


@dataclass(frozen=True, kw_only=True)
class EndDamping(Request[Started]):
    """Forget the recent failovers, which would delay the next one."""

    path = signing.RESET_DAMPING

    term: int


FREEZE_S = 5.0
"""How long the faults of a drill last at least."""


@dataclass(frozen=True, kw_only=True)
class InjectFault(Request[Started]):
    path = signing.DRILL

    fault: str
    started_at: str
    seconds: float = FREEZE_S
    """How long a freeze or a partition lasts."""


NO_PROMOTION = "none"
"""The `kind` that withdraws what was recorded, before the promotion."""


@dataclass(frozen=True, kw_only=True)
class PromotionKind(Accepted):
    kind: str
    writing_upstream: str = ""
    """The upstream's server that accepts writes, if that has decided the kind."""
    is_unchecked: bool = False
    """True if it is a replacement because a server of the upstream could not be asked."""
    is_confirmed: bool = False
    """See `Promotion`."""


@dataclass(frozen=True, kw_only=True)
class SetPromotionKind(Request[PromotionKind]):
    """The leader records whether the cluster replaces its upstream, before or after the promotion.
    Without a `kind`, it is a replacement unless the upstream accepts writes. `term` is the
    cluster's present one."""

    path = signing.PROMOTION

    term: int
    kind: str = ""


@dataclass(frozen=True, kw_only=True)
class IsolationState:
    why_not: str = ""
    """Empty if the member can neither write to the archive nor run a subscription."""
    standbys_archive: bool = False


@dataclass(frozen=True, kw_only=True)
class CheckIsolation(Request[IsolationState]):
    """The agent says whether its server is ready for the rehearsal that the register announces."""

    path = signing.ISOLATION
