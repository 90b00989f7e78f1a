"""`pgregent dcs restore --accept-loss`: restore the register, and go on until there is a primary.

The old primary or an election loses the least, so the command waits for them where they can
succeed. Otherwise it requests what `failover --accept-loss` does, from the member with the most
WAL. The agents check that request as usual.
"""

import contextlib
import time
from collections.abc import Collection
from dataclasses import dataclass, replace

from pgregent.common.client.replies import NoAnswer
from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.operations import PromoteWithLoss, RecreateLostRegister
from pgregent.common.messages.progress import ACCEPTED_LOSS, Operation
from pgregent.common.messages.status import FAILED, RUNNING, Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.follow import IdleClock, Tracker, leads_or_may_lead
from pgregent.operations.client.members import require_register
from pgregent.operations.client.output import Steps
from pgregent.operations.client.succession import Succession, longest_lease
from pgregent.operations.client.target import Target, known_agents, poll_agents

_RESTORE_S = 30.0
_TIMEOUT_S = 60.0
"""Seconds to wait for a primary, in addition to the old primary's lease."""
_STUCK_S = 10.0
"""Seconds after which the command fails if only the operator can help."""
_REPEAT_S = 2.0
_POLL_S = 0.2
_PROMOTE = "`pgregent failover --candidate {} --accept-loss`"


def recreate_register(target: Target, name: str, seq: int, steps: Steps) -> None:
    """Have member `name` write its copy `seq` to the DCS. Raises Refused, Unavailable."""
    target.ask(name, RecreateLostRegister(seq=seq))
    steps.show(f"{name} is restoring the DCS keys")
    asked_at = steps.seconds
    why = ""
    while steps.seconds < _RESTORE_S:
        time.sleep(_POLL_S)
        status = poll_agents(target).by_node.get(name)
        if status is None:
            why = "its agent does not answer; start it"
            continue
        # An agent that has just started reports no loss until it has read the DCS.
        if status.dcs.ok and not status.dcs.lost:
            steps.show("the DCS keys are restored")
            return
        if status.dcs.lost and require_register(status).seq != seq:
            why = "its copy of the register has changed; check what could be lost"
            break
        why = f"{status.dcs.why or 'the DCS does not store them'}; check the DCS"
        if steps.seconds - asked_at > _REPEAT_S:
            # An agent drops the request if it has another write under way, or if the write fails.
            asked_at = steps.seconds
            with contextlib.suppress(Refused, Unavailable):
                target.ask(name, RecreateLostRegister(seq=seq))
    raise Unavailable(
        f"member {name}", f"could not restore the DCS keys: {why}, and run the command again"
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Wait:
    """What the command is waiting for, and what the operator can do if that does not come."""

    cause: str
    remedy: str = "see `pgregent why`; the agents keep trying"
    is_stuck: bool = False
    """Nothing will change without the operator."""


class PrimarySearch:
    """Follows a restored cluster. `given_up` are the members whose commits the operator has agreed
    to lose: no loss is accepted while the candidate misses any other member, or one that answers.
    """

    def __init__(self, target: Target, given_up: Collection[str], steps: Steps) -> None:
        self._target = target
        self._given_up = frozenset(given_up)
        self._steps = steps
        self._promoting: Tracker | None = None
        self._canceled = ""
        self._outranked: dict[str, str] = {}
        """Why each of these members gave way to another one, which may be promoted instead."""

    def run(self) -> Succession:
        """Return the cluster once its primary accepts writes. Raises Unavailable."""
        steps = self._steps
        lease = 0.0
        has_promoted = False
        clock = IdleClock(leads_or_may_lead)
        hopeful_at = steps.seconds
        while True:
            statuses = self._poll()
            best = statuses.best
            if best is None or not best.register:
                wait = _Wait(cause="no agent answers", remedy="start the agents", is_stuck=True)
            else:
                cluster = Succession.of(statuses, best)
                lease = max(lease, longest_lease(best))
                if cluster.is_served and cluster.condition != "commits_blocked":
                    return cluster
                wait = self._advance(cluster, statuses)
                if self._promoting and not has_promoted:
                    # A promotion gets the full time.
                    clock = IdleClock(leads_or_may_lead)
                    has_promoted = True
            steps.show(wait.cause)
            if not wait.is_stuck:
                hopeful_at = steps.seconds
            is_late = clock.advance(statuses) > _TIMEOUT_S + lease
            if is_late or steps.seconds - hopeful_at > _STUCK_S:
                raise Unavailable(
                    f"cluster {self._target.scope}",
                    f"the DCS keys are restored, but no primary accepts writes after "
                    f"{steps.seconds:.0f} s: {wait.cause}; {wait.remedy}",
                )
            time.sleep(_POLL_S)

    def _poll(self) -> Statuses:
        """Poll the agents, and note those whose addresses have become known."""
        statuses = poll_agents(self._target)
        agents = {**known_agents(statuses), **self._target.agents}
        self._target = replace(self._target, agents=agents)
        return statuses

    def _advance(self, cluster: Succession, statuses: Statuses) -> _Wait:
        best = statuses.judged
        name = cluster.register.primary.name
        if cluster.is_served:
            return _Wait(
                cause=f"{name} is the primary, but its commits are blocked: {best.verdict.reason}",
                remedy=best.verdict.remedy
                or "start a standby, or turn off synchronous_mode_strict",
                is_stuck=len(cluster.members) == 1,
            )
        if wait := self._follow_promotion(cluster, statuses):
            return wait
        if cluster.needs_accepted_loss:
            return self._promote(cluster)
        if cluster.has_old_primary and not cluster.register.electing:
            return _wait_for_primary(cluster, best)
        if best.paused and not cluster.register.electing:
            cause = "the cluster is paused, so no election begins"
            return _Wait(cause=cause, remedy="run `pgregent resume`", is_stuck=True)
        return _wait_for_election(cluster, best)

    def _follow_promotion(self, cluster: Succession, statuses: Statuses) -> _Wait | None:
        if self._promoting is None:
            return None
        operation = self._promoting.operation
        name = operation.member
        if (progress := self._promoting.advance(statuses)) is None:
            return _Wait(cause=f"the agent of {name} does not answer", remedy="start it")
        found = progress.operation
        is_promoted = progress.status.primary == name and progress.status.term > operation.term
        if found.outcome == RUNNING and not is_promoted:
            return _Wait(cause=f"promoting {name}: {found.step}")
        self._promoting = None
        if found.outcome != FAILED:
            return None
        self._given_up = self._given_up.difference(cluster.members)
        code = found.code
        canceled = f"{name}: {found.step}"
        if code == "better_candidate":  # The votes can show what the statuses did not.
            self._outranked[name] = canceled
        elif code not in ("state_changed", "wrong_state"):
            # This may be a live primary's objection, which a second attempt must not override.
            self._canceled = canceled
        return None

    def _promote(self, cluster: Succession) -> _Wait:
        """Request the promotion of the best member, if nothing forbids it."""
        if not cluster.candidates:
            return _Wait(
                cause=f"no member can be promoted ({describe_refusals(cluster)})",
                remedy=f"correct that, then run {_PROMOTE.format('NAME')}",
            )
        name = cluster.candidates[0]
        status = cluster.answers[name]
        command = _PROMOTE.format(name)
        missing = [member.name for member in cluster.losses[name].missing]
        if canceled := self._canceled or self._outranked.get(name):
            remedy = f"make sure that the old primary is stopped, then run {command}"
            return _Wait(cause=canceled, remedy=remedy, is_stuck=True)
        # One that answers by now is not stopped, as the operator was asked to ensure.
        if others := sorted(set(missing) - self._given_up.difference(cluster.answers)):
            return _Wait(
                cause=f"{name} does not hear from {' and '.join(others)}, which may have more "
                "commits",
                remedy=f"bring that back, or give up its commits too, with {command}",
            )
        if cluster.refusals[name]:
            cause = f"{name} cannot be promoted yet ({describe_refusals(cluster)})"
            return _Wait(cause=cause, remedy=f"correct that, then run {command}")
        request = PromoteWithLoss(seq=require_register(status).seq, missing=tuple(missing))
        operation = Operation.of(ACCEPTED_LOSS, status)
        try:
            operation = replace(operation, id=self._target.ask(name, request).id)
        except NoAnswer:
            pass  # The agent may have begun, so this counts as an attempt.
        except (Refused, Unavailable) as error:
            return _Wait(cause=f"{name} cannot be promoted yet ({error})", remedy=f"run {command}")
        self._promoting = Tracker(operation)
        return _Wait(cause=f"no election can succeed: promoting {name}, which has the most WAL")


def describe_refusals(cluster: Succession) -> str:
    """Return what the members say against an accepted loss."""
    said = (
        why if loss.refusal_code == "not_eligible" else f"{name}: {why}"
        for name, loss in cluster.losses.items()
        if (why := loss.refusal)
    )
    return "; ".join(said) or "no member reports the end of its WAL"


def _wait_for_primary(cluster: Succession, best: Status) -> _Wait:
    name = cluster.register.primary.name
    member = cluster.members[name]
    cause = f"waiting for {name}: {member.why}"
    if best.paused and member.state == "stopped":
        return _Wait(
            cause=cause, remedy="the cluster is paused: run `pgregent resume`", is_stuck=True
        )
    if not cluster.register.term:
        return _Wait(cause=cause)
    return _Wait(
        cause=cause,
        remedy=f"check the disks and PostgreSQL's log on {name}; "
        f"if it cannot be repaired, stop the agent of {name}, and "
        f"only if no standby then takes over, run {_PROMOTE.format('NAME')}",
    )


def _wait_for_election(cluster: Succession, best: Status) -> _Wait:
    if not cluster.register.term:
        return _Wait(cause=f"waiting for a leader: {best.own.why}")
    if not cluster.candidates:
        cause = f"no member can be elected ({describe_refusals(cluster)})"
        return _Wait(cause=cause, remedy="correct that, and the agents elect a primary")
    name = cluster.candidates[0]
    if not cluster.register.electing:
        return _Wait(cause=f"waiting for an election to replace {cluster.register.primary.name}")
    return _Wait(cause=f"{name}: {cluster.answers[name].own.why}")
