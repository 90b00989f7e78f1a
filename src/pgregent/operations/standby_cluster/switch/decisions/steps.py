"""Derives the next step of a switch, or of its cancellation, from what both sites have recorded."""

from dataclasses import dataclass
from enum import Enum, auto

from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.cluster_switch import Phase
from pgregent.core.types.problem_kinds import SLOT_MISSING
from pgregent.core.types.register import REPLACEMENT
from pgregent.operations.standby_cluster.switch.decisions.arrival import (
    has_restarted,
    uncopied_slots,
    why_not_arrived,
    why_not_stopped,
)
from pgregent.operations.standby_cluster.switch.decisions.situation import (
    Site,
    Situation,
    SwitchRecord,
)

CANCEL = "`pgregent switch-cluster --cancel`"


class Step(Enum):
    BEGIN = auto()
    NOTE_RESTART = auto()
    PREPARE_OLD = auto()
    DEMOTE_OLD = auto()
    PROMOTE = auto()
    DECLARE_REPLACEMENT = auto()
    HAND_OVER_ARCHIVE = auto()
    """Ends with clearing the old site's record."""
    MARK_CANCELLED = auto()
    REOPEN_OLD = auto()
    CLEAR_OLD = auto()
    CLEAR_NEW = auto()
    DONE = auto()


@dataclass(frozen=True, slots=True)
class Wait:
    why: str


def next_step(situation: Situation, followed: str, *, may_lose_slots: bool) -> Step | Wait:
    """`followed` is the ID of the switch that this command has seen so far, if any. Raises Refused
    if the switch cannot go on."""
    new = situation.new
    record = _own_record(new)
    if followed and new.has_upstream and (record is None or record.id != followed):
        theirs = situation.old.record if situation.old else None
        if theirs is not None and (theirs.id, theirs.phase) == (followed, Phase.PREPARED):
            return Step.CLEAR_OLD  # This command's write has come after the cancellation.
        raise Refused("the switch was cancelled by another command", "switch_cancelled")
    if record is None:
        if followed:
            return Step.DONE
        if not new.has_upstream:
            raise Refused(
                "this is not a standby cluster; run the command on the site that is to take over",
                "no_change",
            )
        if new.leader not in new.progress:
            return Wait(f"waiting for the agent of {new.leader}")
        if situation.old is not None and not situation.old.is_writable:
            return _wait_for_primary(situation.old)  # Its register may have no term to record.
        return Step.BEGIN
    if record.phase is Phase.CANCELLED:
        raise Refused(f"the switch was cancelled; {CANCEL} completes that", "switch_cancelled")
    if record.phase is Phase.PROMOTED:
        return _after_promotion(situation, record)
    if not new.has_upstream:
        raise Refused(
            "another command has promoted this cluster during the switch, so it may lack commits, "
            "and both sites may accept writes; choose the site to keep, and run `pgregent "
            "edit-config --set cluster_switch=null` on each",
            "switch_disturbed",
        )
    return _before_promotion(situation, record, may_lose_slots=may_lose_slots)


def upstream_accepts_writes(situation: Situation) -> bool:
    """Whether the switch has yet to stop the writes, so that its checks are due. Raises Refused if
    there is no switch to begin or to continue."""
    if next_step(situation, "", may_lose_slots=True) is Step.NOTE_RESTART:
        return False  # An obstacle must not keep that from being recorded.
    if (record := situation.new.record) is None:
        return True
    if not situation.new.has_upstream:
        return False
    if not record.has_upstream_agents:
        return any(not server.failure for server in situation.servers)
    if situation.old is None:
        raise Unavailable("the switch cannot continue", situation.why_no_old)
    return _phase_of(situation.old, record) is not Phase.DEMOTED


def _own_record(new: Site) -> SwitchRecord | None:
    record = new.record
    if record is not None and record.phase.is_of_old_site:
        raise Refused(
            f"a switch from this cluster to the one on {record.host} has not finished; run the "
            "command there",
            "wrong_cluster",
        )
    return record


def _phase_of(old: Site, record: SwitchRecord) -> Phase | None:
    """Return how far this switch has come in the old site."""
    theirs = old.record
    return theirs.phase if theirs is not None and theirs.id == record.id else None


def _before_promotion(
    situation: Situation, record: SwitchRecord, *, may_lose_slots: bool
) -> Step | Wait:
    new = situation.new
    old = situation.old
    promotion = new.register.promotion
    if promotion is not None and promotion.kind not in ("", REPLACEMENT):
        return Step.DECLARE_REPLACEMENT  # A rehearsal was asked for once, and never took place.
    if not record.has_upstream_agents:
        if has_restarted(new, situation.servers, record):
            return Step.NOTE_RESTART
        why = why_not_stopped(new, situation.servers, record)
        problems = new.members[new.leader].problems if new.leader in new.members else ()
        missing = [one.text for one in problems if one.kind == SLOT_MISSING]
    elif old is None:
        return Wait(situation.why_no_old)
    elif (step := _stop_writes(old, record)) is not None:
        return step
    else:
        why = why_not_arrived(new, old, record)
        names = sorted(uncopied_slots(new, old).difference(record.abandoned_slots))
        missing = [f"it has no copy of logical slot {name}" for name in names]
    if why:
        return Wait(why)
    if missing and not may_lose_slots:
        raise Refused(
            f"{new.leader} is not promoted, and no site accepts writes: {'; '.join(missing)}; run "
            f"{CANCEL}, or repeat the command with `--accept logical_slots`",
            "slot_missing",
        )
    return Step.PROMOTE


def _stop_writes(old: Site, record: SwitchRecord) -> Step | Wait | None:
    """Return None once the demotion is requested."""
    phase = _phase_of(old, record)
    if (phase is Phase.DEMOTED) != old.has_upstream:
        what = "demoted" if old.has_upstream else "promoted"
        raise Refused(
            f"another command has {what} the first site during the switch; run {CANCEL}",
            "switch_disturbed",
        )
    if phase is Phase.DEMOTED:
        return None
    if not old.is_writable:
        return _wait_for_primary(old)
    return Step.PREPARE_OLD if phase is None else Step.DEMOTE_OLD


def _wait_for_primary(old: Site) -> Wait:
    return Wait(f"waiting for the first site to have a primary; {old.leader_state}")


def _after_promotion(situation: Situation, record: SwitchRecord) -> Step | Wait:
    new = situation.new
    old = situation.old
    if new.has_upstream:
        raise Refused(
            f"another command has demoted this cluster during the switch; run {CANCEL}",
            "switch_disturbed",
        )
    if old is not None and not old.has_upstream:
        raise Refused(
            "another command has promoted a site during the switch, so both may accept writes; run "
            "`pgregent demote-cluster` on one of them",
            "switch_disturbed",
        )
    if not new.is_writable:
        return Wait(f"waiting for the promotion; {new.leader_state}")
    promotion = new.register.promotion
    if promotion is not None and promotion.kind != REPLACEMENT:
        return Step.DECLARE_REPLACEMENT
    if not record.has_upstream_agents:
        return Step.CLEAR_NEW
    return Wait(situation.why_no_old) if old is None else _finish(new, old, record)


def _finish(new: Site, old: Site, record: SwitchRecord) -> Step | Wait:
    if _phase_of(old, record) is None:
        return Step.CLEAR_NEW
    leader = old.members.get(old.leader)
    follows = leader and leader.state == "streaming" and leader.timeline == new.register.term
    if not follows:
        return Wait(f"waiting for the first site to follow this one; {old.leader_state}")
    return Step.HAND_OVER_ARCHIVE


def next_cancelling_step(situation: Situation) -> Step | Wait:
    """Raises Refused if it is too late."""
    new = situation.new
    old = situation.old
    record = _own_record(new)
    if record is None:
        # A command that ran beside a cancellation may have prepared the old site after it.
        theirs = old.record if old else None
        return Step.CLEAR_OLD if theirs and theirs.phase is Phase.PREPARED else Step.DONE
    if not new.has_upstream:
        raise Refused(
            "it is too late to cancel, because the promotion is requested; run `pgregent "
            "switch-cluster` to finish the switch, and then on the other site to switch back",
            "too_late",
        )
    if record.phase is Phase.PROMOTED:
        # The operator has demoted this cluster since. It may have commits that the old site lacks.
        return Step.CLEAR_OLD if old and _phase_of(old, record) else Step.CLEAR_NEW
    if record.phase is not Phase.CANCELLED:
        return Step.MARK_CANCELLED
    if not new.register.is_standby_cluster:  # The operator has promoted and demoted it meanwhile.
        return Wait(f"waiting for this cluster's demotion; {new.leader_state}")
    if not record.has_upstream_agents:
        return Step.CLEAR_NEW
    return Wait(situation.why_no_old) if old is None else _reopen(old, record)


def _reopen(old: Site, record: SwitchRecord) -> Step | Wait:
    if (phase := _phase_of(old, record)) is not None:
        return Step.REOPEN_OLD if phase is Phase.DEMOTED else Step.CLEAR_OLD
    if not old.has_upstream and not old.is_writable:
        return Wait(f"waiting for the first site to accept writes; {old.leader_state}")
    return Step.CLEAR_NEW
