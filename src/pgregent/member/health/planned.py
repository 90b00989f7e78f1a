"""Finds the running and the scheduled work, and the findings that are only its effect."""

from collections.abc import Iterator
from dataclasses import dataclass

from pgregent.common.messages.health import PlannedWork
from pgregent.common.messages.status import Status
from pgregent.core.types import operation_kinds as kinds
from pgregent.core.types.problem_kinds import SWITCH_UNFINISHED
from pgregent.core.types.register import Register
from pgregent.member.health.findings import Finding
from pgregent.member.health.live import SILENT

PAUSE = "pause"

_TEXTS = {
    kinds.SWITCHOVER: "a switchover is in progress",
    kinds.RESTART: "{member} is restarting",
    kinds.REINIT: "{member} is being reinitialized",
    kinds.UPGRADE: "a major upgrade is in progress",
    kinds.ROLLBACK: "a major upgrade is being rolled back",
    kinds.RESTORE: "a restore is in progress",
    kinds.DEMOTION: "this cluster is becoming a standby cluster",
    kinds.SITE_SWITCH: "a switch of sites is in progress",
    kinds.SHUTDOWN: "{member} is shutting down",
    PAUSE: "the cluster is paused, so there is no automatic failover",
}
_OF_ONE_MEMBER = (kinds.RESTART, kinds.REINIT, kinds.SHUTDOWN)
_STOPS_ALL = (kinds.UPGRADE, kinds.ROLLBACK, kinds.RESTORE)
_OF_STOPPED_MEMBER = ("postgres_down", "not_streaming", "replay_lag", "not_checked")
_OF_FEWER_COPIES = ("no_candidate", "host_critical", "site_critical")


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    kind: str
    member: str | None = None
    has_ended: bool = False
    """Whether it has just ended, so that the members may still be reconnecting."""

    @property
    def text(self) -> str:
        """Describe it, also if only a newer release knows its kind."""
        return _TEXTS.get(self.kind, "{member} does planned work").format(member=self.member)


def operations(status: Status) -> Iterator[Operation]:
    for member in status.members:
        if kind := member.operation:
            yield Operation(kind=kind, member=member.name)
        elif kind := member.ended_operation:
            yield Operation(kind=kind, member=member.name, has_ended=True)
    if (upgrade := status.upgrade) and upgrade.pending:
        yield Operation(kind=kinds.UPGRADE, member=status.leader)
    if status.paused:
        yield Operation(kind=PAUSE)


def explains(operation: Operation, found: Finding, status: Status) -> bool:
    """Whether the finding is to be expected during this operation."""
    if operation.kind == PAUSE:
        return found.kind in ("paused", "no_candidate")
    if operation.kind == kinds.SITE_SWITCH and found.kind == SWITCH_UNFINISHED:
        return True
    if found.kind in _OF_STOPPED_MEMBER and found.member == operation.member:
        return True
    if found.kind in _OF_FEWER_COPIES and _briefly_weakens(operation, status):
        return True
    if not _interrupts_leader(operation, status):
        return False
    if found.kind == "commits_blocked":
        return operation.has_ended
    if found.kind == "postgres_down":
        return operation.kind in _STOPS_ALL
    return found.kind in ("no_primary", "not_streaming", *_OF_FEWER_COPIES)


def _briefly_weakens(operation: Operation, status: Status) -> bool:
    """Whether the operation has stopped a standby that a failover needs only for a moment: until
    it is back, or until commits no longer wait for it."""
    leader = status.leader
    if operation.member == leader:
        return False
    if operation.kind in (kinds.RESTART, kinds.SWITCHOVER):
        return True
    others = (m for m in status.members if m.name not in (leader, operation.member))
    has_spare = any(m.state == "streaming" and m.eligible for m in others)
    return operation.kind in _OF_ONE_MEMBER and has_spare


def _interrupts_leader(operation: Operation, status: Status) -> bool:
    """Whether the operation has stopped the leader. An election or a silent leader is a failure,
    whatever else is going on."""
    leader = status.leader
    register = status.register
    is_heard = any(m.name == leader and m.state != SILENT for m in status.members)
    if register is None or register.electing or not is_heard:
        return False
    is_down = status.verdict.condition == "no_primary"
    if operation.kind == kinds.SHUTDOWN and _is_handing_over(operation.member, register):
        return is_down
    if operation.kind in _OF_ONE_MEMBER and operation.member != leader:
        return False
    return is_down or operation.has_ended


def _is_handing_over(member: str | None, register: Register) -> bool:
    """Whether a switchover from this member is not complete yet."""
    # Its synchronous standby set stays listed until the successor has committed. After that, a stop
    # of the successor is a failure, even if the member happens to shut down at the same time.
    is_listed = any(sync_set.primary.name == member for sync_set in register.sync_sets)
    return is_listed and register.switchover_from == member


def running_work(shown: list[Operation]) -> Iterator[PlannedWork]:
    """Yield each operation once for all members that take part in it."""
    members: dict[tuple[str, str], set[str]] = {}
    for one in shown:
        members.setdefault((one.kind, one.text), set()).update(filter(None, [one.member]))
    for (kind, text), names in members.items():
        yield {"kind": kind, "text": text, "members": sorted(names), "at": None}


def scheduled_work(status: Status) -> Iterator[PlannedWork]:
    if switchover := status.scheduled_switchover:
        ends = {word: name for word in ("from", "to") if (name := switchover.get(word))}
        way = "".join(f" {word} {name}" for word, name in ends.items())
        way += f" to site {site}" if (site := switchover.get("site")) else ""
        at = switchover["at"]
        text = f"a switchover{way} is scheduled for {at}"
        yield {"kind": kinds.SWITCHOVER, "text": text, "members": [*ends.values()], "at": at}
    for member in status.members:
        if at := member.restart_at:
            text = f"a restart of {member.name} is scheduled for {at}"
            yield {"kind": kinds.RESTART, "text": text, "members": [member.name], "at": at}
