"""The document of GET /pgregent/status. `write_answer` writes it, and `read_status` reads it.

A new field needs a default, because the agents of the previous release leave it out. Unknown fields
are ignored. Sentences are for people: a program decides by the code beside them.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pgregent import __version__
from pgregent.common.messages.health import Checks, Health
from pgregent.common.messages.json_format import Malformed, read_answer
from pgregent.common.messages.patroni import ScheduledRestartDocument, ScheduledSwitchoverDocument
from pgregent.core.errors import Refused
from pgregent.core.types.register import Register

OLDEST_RELEASE = (0, 7)
"""The oldest release whose statuses and answers this one understands."""
RUNNING = "running"
SUCCEEDED = "succeeded"
FAILED = "failed"


@dataclass(frozen=True, kw_only=True)
class VerdictStatus:
    condition: str
    """`writable`, `commits_blocked`, `no_primary`, `unknown` or `standby_cluster`."""
    summary: str
    since: float | None
    reason: str
    code: str
    needed: Sequence[str]
    remedy: str


@dataclass(frozen=True, kw_only=True)
class ProblemStatus:
    kind: str
    text: str


@dataclass(frozen=True, kw_only=True)
class MemberStatus:
    name: str
    incarnation: str
    beat: int
    site: str | None
    host: str
    port: int
    api_url: str
    role: str
    upstream: str | None
    state: str
    timeline: int | None
    receive_lsn: str | None
    receive_lag: int | None
    replay_lsn: str | None
    replay_lag: int | None
    serving: bool
    why: str
    problems: Sequence[ProblemStatus]
    heard_ms_ago: int | None
    eligible: bool
    """Whether it may become the primary."""
    may_be_synchronous: bool = True
    """Whether its tags let it confirm commits. Release 0.7 leaves this out."""
    replay_paused: bool
    dcs_ok: bool
    dcs_lost: bool
    operation: str
    """This and the next two are as in the member's heartbeat."""
    ended_operation: str
    restart_at: str


@dataclass(frozen=True, kw_only=True)
class DcsStatus:
    ok: bool
    why: str
    lost: str


@dataclass(frozen=True, kw_only=True)
class WalEnd:
    timeline: int | None
    lsn: str | None


@dataclass(frozen=True, kw_only=True)
class MissingMember(WalEnd):
    name: str
    seconds: float | None
    more: int | None


@dataclass(frozen=True, kw_only=True)
class LossStatus(WalEnd):
    """What `failover --accept-loss` would do on this member, and why its last attempt ended."""

    is_needed: bool
    """Whether, in this member's view, no primary can be elected without `failover
    --accept-loss`."""
    refusal: str
    refusal_code: str
    under_way: bool
    given_up: str
    given_up_code: str
    replayed_at: float | None
    rules: Sequence[str]
    missing: Sequence[MissingMember]


@dataclass(frozen=True, kw_only=True)
class UpgradeStatus:
    id: int
    phase: str
    pending: bool
    major: int
    members: Sequence[str]
    why: str
    step: str
    failure: str
    old_removed: bool
    kept: str
    committed_at: float
    is_rollback: bool


@dataclass(frozen=True, kw_only=True)
class OperationStatus:
    """An operation that a request has started, and how far it has come."""

    id: str
    kind: str
    step: str
    """What it is doing, how it has succeeded, or why it has failed."""
    outcome: str
    """RUNNING, SUCCEEDED or FAILED."""
    code: str
    """The code of the member's state while it runs, and that of the cause after a failure."""


@dataclass(frozen=True, kw_only=True)
class AttemptStatus:
    under_way: bool
    failure: str
    failure_code: str


@dataclass(frozen=True, kw_only=True)
class WorkStatus:
    under_way: bool
    rewinding: bool
    replayed: int


@dataclass(frozen=True, kw_only=True)
class WarmupFields:
    warm_bytes: int


@dataclass(frozen=True, kw_only=True)
class HistoryEntry:
    """The start of a term, with the point at which the previous timeline ended."""

    term: int
    member: str
    at: float
    why: str
    ended_timeline: int
    ended_lsn: int


@dataclass(frozen=True, kw_only=True)
class ProcessIds:
    agent: int | None = None
    guard: int | None = None
    postmaster: int | None = None


@dataclass(frozen=True, kw_only=True)
class LossForecast:
    """What would happen if the hosts of `members` failed. See core.reports.forecast.Loss."""

    members: Sequence[str]
    loses_commits: bool
    stops_writes: bool
    text: str
    stops_dcs: bool
    may_stop_dcs: bool


@dataclass(frozen=True, kw_only=True)
class VerdictFields:
    verdict: VerdictStatus
    serving: bool
    """Whether a primary is open to clients. Only `verdict` tells whether it commits."""
    why: str
    tolerance: str
    tolerance_seconds: float
    """For how long the primary's host may now be silent before it is replaced."""
    candidates: Sequence[str]
    succession: str
    if_dies: Mapping[str, str]
    hosts: Mapping[str, LossForecast]
    sites: Mapping[str, LossForecast]


@dataclass(frozen=True, kw_only=True)
class Status(VerdictFields):
    v: int
    version: str
    scope: str
    name: str
    register: Register | None
    """None if there is no cluster yet."""
    primary: str | None
    standby_leader: str | None
    term: int
    state_code: str
    synchronous_cross_site: str | None
    failback: str
    forgotten: Mapping[str, str]
    members: Sequence[MemberStatus]
    dcs: DcsStatus
    history: Sequence[HistoryEntry]
    hold_timeout: float
    trusted_cas: Sequence[str]
    switchover: bool
    switchovers_ended: int = 0
    """Only the commands of release 0.7 read this."""
    switchover_failure: str
    switchover_failure_code: str
    checks_losses: bool = False
    """Whether the agent refuses a switchover that empties unlogged tables, can keep its role when
    it stops, and names running work. Release 0.7 omits this field."""
    checks_operations: bool = True
    """Always true. Without it, release 0.7 asks the agent to check no confirmed situation."""
    loss: LossStatus | None
    removing: Sequence[str]
    paused: bool
    restarting: bool
    restart_failure: str
    restart_failure_code: str
    poolers: Sequence[str]
    reinitializing: bool
    repairs_in_place: bool
    clone_failure: str
    lasting_clone_failure: str
    """Why a clone that the agent repeats by itself keeps failing."""
    rewound_from: str = ""
    """The incarnation that this agent's last rewind has ended. Release 0.7 omits this field."""
    reads_archive: bool
    started_at: str
    state: str
    server_version: int | None
    tags: Mapping[str, Any]
    """The tags from the member's configuration file, where users may add their own."""
    drill: bool
    has_own_hba: bool
    """Whether the member's file sets postgresql.pg_hba."""
    pending_restart: Mapping[str, Sequence[str]]
    scheduled_restart: ScheduledRestartDocument | None
    scheduled_switchover: ScheduledSwitchoverDocument | None
    schedules: int
    upgrade: UpgradeStatus | None
    upgrading: bool = False
    """Whether this primary works on an upgrade, which the register may not have yet. Release 0.7
    omits this field."""
    rollback: AttemptStatus
    restore: AttemptStatus
    operations: Sequence[OperationStatus] = ()
    """The last operations that this run of the agent has started, and the last major upgrade."""
    work: WorkStatus
    warmup: WarmupFields
    processes: ProcessIds
    checks: Checks | None
    """None until this agent has run its checks."""
    health: Health | None = None
    """What all the rest amounts to."""

    @property
    def own(self) -> MemberStatus:
        """The entry of the member whose status this is."""
        return next(member for member in self.members if member.name == self.name)

    @property
    def leader(self) -> str | None:
        """The name of the primary, or of a standby cluster's leader."""
        return self.primary or self.standby_leader

    @property
    def may_take_over(self) -> bool:
        """Whether the member's tags allow its promotion."""
        return not self.tags.get("nofailover") and int(self.tags.get("failover_priority", 1)) > 0

    def operation(self, operation_id: str) -> OperationStatus | None:
        """Return the operation with this ID; None if this agent does not know it."""
        return next((one for one in self.operations if one.id == operation_id), None)

    def member(self, name: str | None) -> MemberStatus | None:
        """Return the entry of a member; None if this agent does not know it."""
        return next((member for member in self.members if member.name == name), None)


def release_of(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch number of a version of pgregent."""
    return tuple(int(number) for number in re.findall(r"\d+", version)[:3])


def read_status(document: Mapping[str, object]) -> Status:
    """Decode an agent's status. Raises Refused if this release cannot work with that agent."""
    version = str(document.get("version", "0.1.0"))  # Only that release names none.
    agent = f"the agent of {document.get('name')} is of release {version}"
    if release_of(version) < OLDEST_RELEASE:
        oldest = "{}.{}".format(*OLDEST_RELEASE)
        raise Refused(
            f"{agent}, but pgregent {__version__} needs {oldest} or later: first upgrade it to "
            f"{oldest}, or stop it"
        )
    try:
        return read_answer(Status, document)
    except Malformed as error:
        raise Refused(
            f"{agent}, whose status pgregent {__version__} cannot read ({error}): use the commands "
            "of that release"
        ) from None
