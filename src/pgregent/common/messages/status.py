"""The document of GET /pgregent/status, as this release writes it.

The agents of the previous release lack a field that is new, so read such a field with `get`.
Sentences are for people: a program decides by the code beside them.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NotRequired, TypedDict

from pgregent.common.messages.health import Checks, Health
from pgregent.common.messages.patroni import ScheduledRestartDocument, ScheduledSwitchoverDocument
from pgregent.common.messages.register import RegisterDocument


class VerdictStatus(TypedDict):
    condition: Literal["writable", "commits_blocked", "no_primary", "unknown", "standby_cluster"]
    summary: str
    since: float | None
    reason: str
    code: str
    needed: list[str]
    remedy: str


class ProblemStatus(TypedDict):
    kind: str
    text: str


class MemberStatus(TypedDict):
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
    problems: list[ProblemStatus]
    heard_ms_ago: int | None
    eligible: bool
    """Whether it may become the primary."""
    may_be_synchronous: NotRequired[bool]
    """Whether its tags let it confirm commits. Release 0.7 leaves this out."""
    replay_paused: bool
    dcs_ok: bool
    dcs_lost: bool
    operation: str
    """This and the next two are as in the member's heartbeat."""
    ended_operation: str
    restart_at: str


class DcsStatus(TypedDict):
    ok: bool
    why: str
    lost: str


class WalEnd(TypedDict):
    timeline: int | None
    lsn: str | None


class MissingMember(WalEnd):
    name: str
    seconds: float | None
    more: int | None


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
    rules: list[str]
    missing: list[MissingMember]


class UpgradeStatus(TypedDict):
    id: int
    phase: str
    pending: bool
    major: int
    members: list[str]
    why: str
    step: str
    failure: str
    old_removed: bool
    kept: str
    committed_at: float
    is_rollback: bool


class OperationStatus(TypedDict):
    under_way: bool
    failure: str
    failure_code: str


class WorkStatus(TypedDict):
    under_way: bool
    rewinding: bool
    replayed: int


class WarmupFields(TypedDict):
    warm_bytes: int


class HistoryEntry(TypedDict):
    """The start of a term, with the point at which the previous timeline ended."""

    term: int
    member: str
    at: float
    why: str
    ended_timeline: int
    ended_lsn: int


class ProcessIds(TypedDict):
    agent: int | None
    guard: int | None
    postmaster: int | None


class LossForecast(TypedDict):
    """What would happen if the hosts of `members` failed. See core.reports.forecast.Loss."""

    members: Sequence[str]
    loses_commits: bool
    stops_writes: bool
    text: str
    stops_dcs: bool
    may_stop_dcs: bool


class VerdictFields(TypedDict):
    verdict: VerdictStatus
    serving: bool
    """Whether a primary is open to clients. Only `verdict` tells whether it commits."""
    why: str
    tolerance: str
    tolerance_seconds: float
    """For how long the primary's host may now be silent before it is replaced."""
    candidates: Sequence[str]
    succession: str
    if_dies: dict[str, str]
    hosts: dict[str, LossForecast]
    sites: dict[str, LossForecast]


class Status(VerdictFields):
    v: int
    version: str
    scope: str
    name: str
    register: RegisterDocument | None
    """None if there is no cluster yet."""
    primary: str | None
    standby_leader: str | None
    term: int
    state_code: str
    synchronous_cross_site: str | None
    failback: str
    forgotten: dict[str, str]
    members: list[MemberStatus]
    dcs: DcsStatus
    history: list[HistoryEntry]
    hold_timeout: float
    trusted_cas: Sequence[str]
    switchover: bool
    switchovers_ended: int
    switchover_failure: str
    switchover_failure_code: str
    checks_losses: bool
    """Whether the agent refuses a switchover that empties unlogged tables, can keep its role when
    it stops, and names running work. Release 0.7 omits this field."""
    checks_operations: bool
    """Always true. Without it, release 0.7 asks the agent to check no confirmed situation."""
    loss: LossStatus | None
    removing: list[str]
    paused: bool
    restarting: bool
    restart_failure: str
    restart_failure_code: str
    poolers: list[str]
    reinitializing: bool
    repairs_in_place: bool
    clone_failure: str
    lasting_clone_failure: str
    """Why a clone that the agent repeats by itself keeps failing."""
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
    rollback: OperationStatus
    restore: OperationStatus
    work: WorkStatus
    warmup: WarmupFields
    processes: ProcessIds
    checks: Checks | None
    """None until this agent has run its checks."""
    health: NotRequired[Health]
    """What all the rest amounts to."""


def may_take_over(status: Status) -> bool:
    """Whether the member's tags allow its promotion."""
    tags = status.get("tags") or {}
    return not tags.get("nofailover") and int(tags.get("failover_priority", 1)) > 0
