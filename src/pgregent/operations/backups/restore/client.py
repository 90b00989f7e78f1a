"""Has the agents replace the cluster by a backup, or undo that."""

import secrets
from collections.abc import Iterable
from contextlib import suppress
from typing import TypedDict

from pgregent.common.client.statuses import Statuses
from pgregent.common.messages.progress import Operation
from pgregent.common.messages.status import Status
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.reasons import Reason, code_of
from pgregent.core.types.operation_kinds import RESTORE
from pgregent.core.types.register import Restore as StoredRestore
from pgregent.operations.backups.decisions.target import EndOfArchive
from pgregent.operations.backups.restore.messages import (
    ArchiveWal,
    CancelPreparation,
    CheckMember,
    DiscardLeftovers,
    FetchMemberState,
    MemberState,
    PlanRestore,
    PreparedData,
    PrepareRestore,
    RestorePlan,
    StartCutOver,
    UndoPlan,
)
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.client.follow import Timeouts, follow, leads_or_may_lead, polls
from pgregent.operations.client.members import (
    require_member,
    require_status,
)
from pgregent.operations.client.output import Steps, say, warn
from pgregent.operations.client.target import Target, poll_agents
from pgregent.operations.jobs.follower import Follower

_NO_ANSWER_S = 60.0
"""Seconds for which the new primary's agent may be away, as in a restart."""
_POLL_S = 0.2


def _last_restore(status: Status | None) -> StoredRestore | None:
    return status.register.restore if status and status.register else None


def choose_member(
    statuses: Statuses, member: str | None, stopped: tuple[str, ...], undo: bool
) -> str:
    """Return the member that restores. Raises Refused, Unavailable."""
    last = _last_restore(statuses.best)
    known = statuses.by_node
    if member is not None:
        require_member("--member", member, statuses)
    is_under_way = last and last.unfenced and known.get(last.member.name)
    if is_under_way and not (undo or stopped):
        raise Refused("another restore is in progress: see `pgregent why`", "restore_in_progress")
    if undo and not last:
        raise Refused("there is no restore to undo", "nothing_to_undo")
    if undo and last and last.is_undo:
        raise Refused("the last restore has been undone already", "nothing_to_undo")
    usual = last.old_primary.name if undo and last else statuses.primary
    if undo and member is None and not known.get(usual or ""):
        raise Refused(
            f"the agent of {usual}, which was the primary, does not answer: start it, or use "
            "--member with a standby, whose data may lack the last commits"
        )
    name = member or (usual if usual and known.get(usual) else statuses.best_name) or ""
    require_status(name, known.get(name))
    return name


def standbys_to_prefer(statuses: Statuses) -> list[str]:
    """Return the standbys in the primary's site that may take its place."""
    primary = statuses.member(statuses.primary)
    site = primary.site if primary else None
    own = (
        status.own for status in statuses.by_node.values() if status and leads_or_may_lead(status)
    )
    return sorted(m.name for m in own if (m.state, m.site) == ("streaming", site))


def _has_same_source(plan: RestorePlan | UndoPlan, earlier: RestorePlan | UndoPlan) -> bool:
    """Whether two plans restore the same data. Unshared directories can differ in age."""
    if isinstance(plan, UndoPlan) or isinstance(earlier, UndoPlan):
        return False  # Each member has its own old data.
    return (
        plan.system_id == earlier.system_id
        and plan.backup_time == earlier.backup_time
        and plan.timeline == earlier.timeline
        and plan.last_archived_commit >= earlier.last_archived_commit
    )


class _CommonFields(TypedDict):
    """The arguments that all requests of one command share; see `RestoreStep`."""

    run: str
    after: int
    stopped: tuple[str, ...]
    undo: bool
    original_is_gone: bool


def _require_a_clone_that_can_end(statuses: Statuses, names: Iterable[str]) -> None:
    shown = (require_status(name, statuses.by_node[name]) for name in names)
    failures = {status.name: status.lasting_clone_failure for status in shown}
    if all(failures.values()):
        causes = "; ".join(f"{name}: {why}" for name, why in failures.items())
        raise Unavailable(
            f"member {', '.join(failures)}",
            f"the data is restored, but the clone keeps failing ({causes}). The agents go on "
            "trying: remove the cause, or go back with `pgregent restore --undo`",
        )


class Restore:
    """The requests of one command. Its methods raise Refused and Unavailable."""

    def __init__(
        self,
        target: Target,
        statuses: Statuses,
        request: RestoreRequest,
        stopped: tuple[str, ...],
        undo: bool,
        *,
        original_is_gone: bool = False,
    ) -> None:
        self._request = request
        self._original_is_gone = original_is_gone
        self._agents: dict[str, MemberState] = {}
        self._target = target
        self._steps = Steps()
        self._members = sorted(name for name, status in statuses.by_node.items() if status)
        register = statuses.register
        last = _last_restore(statuses.best)
        self.old_system_id = register.system_id if register else None
        self._has_target = undo or request.target != EndOfArchive()
        self._jobs = Follower(target=target, show=self._show_step)
        self._common = _CommonFields(
            run=secrets.token_hex(8),
            after=last.id if last else 0,
            stopped=stopped,
            undo=undo,
            original_is_gone=original_is_gone,
        )

    def _show_step(self, name: str, step: str) -> None:
        self._steps.show(f"{name}: {step}")

    def _state_of(self, name: str) -> MemberState:
        return self._jobs.ask(name, FetchMemberState(**self._common))

    def require_no_other(self) -> None:
        for name in self._members:
            self._agents[name] = self._state_of(name)
            if self._agents[name].busy:
                raise Refused(f"another restore is in progress on {name}", "restore_in_progress")

    def plan(self, usual: str, standbys: list[str]) -> tuple[str, RestorePlan | UndoPlan]:
        """Return the member that restores, and its plan: the first of `standbys` that sees the
        same backups as `usual`, or else that one. One with an earlier attempt comes first."""
        planned = self._plan(usual)
        order = [*standbys, usual]
        for name in sorted(order, key=lambda name: not self._agents[name].has_leftovers):
            if name == usual:
                break
            try:
                if _has_same_source(other := self._plan(name), planned):
                    return name, other
                self._steps.show(f"passing over {name}: it has other backups or WAL than {usual}")
            except (Refused, Unavailable) as error:
                self._steps.show(f"passing over {error}")
        return usual, planned

    def _plan(self, name: str) -> RestorePlan | UndoPlan:
        request = PlanRestore(**self._common, wanted=self._request, may_change_version=True)
        return self._jobs.run(name, request)

    def check_members(self, restoring: str, data: RestorePlan | UndoPlan | PreparedData) -> None:
        """Have each member check the planned or prepared data: all others will clone it, and any
        of them may archive its WAL after a failover."""
        archiver = None if isinstance(data, RestorePlan) else data.archiver
        for name in self._members:
            check = CheckMember(
                **self._common,
                system_id=data.system_id,
                size=0 if name == restoring else data.size,
                archiver=archiver,
                other_major=data.other_major,
            )
            self._jobs.run(name, check)

    def archive(self, name: str, *, checkpoint: bool = False, before: bool = False) -> str:
        """Have a primary archive its newest WAL. Return why it has not; empty if it has."""
        request = ArchiveWal(**self._common, checkpoint=checkpoint, before=before)
        try:
            outcome = self._jobs.run(name, request)
        except (Refused, Unavailable) as error:
            return str(error)
        return Reason(outcome.code, outcome.failure)

    def archive_old_wal(self, *, checkpoint: bool = False) -> None:
        statuses = poll_agents(self._target)
        primary = statuses.by_node.get(statuses.primary or "")
        if primary is None or not primary.serving:
            return
        name = primary.name
        why = self.archive(name, checkpoint=checkpoint, before=True)
        if why and code_of(why) != "archiving_off":
            whose = ", which is not the lost cluster's WAL" if self._original_is_gone else ""
            self._steps.show(f"the archive lacks the newest WAL of {name}{whose}: {why}")

    def prepare(self, name: str) -> PreparedData:
        for other in self._members:
            if other != name:
                self._jobs.ask(other, CancelPreparation(**self._common))
                if self._agents[other].has_leftovers:
                    self._steps.show(f"{other}: removing what an earlier attempt has left")
                    self._jobs.run(other, DiscardLeftovers(**self._common))
        try:
            with self._jobs.on_interrupt([name], CancelPreparation(**self._common)):
                if not self._has_target:
                    self.archive_old_wal()  # The operator may have taken long to confirm.
                request = PrepareRestore(**self._common, wanted=self._request)
                prepared = self._jobs.run(name, request)
                self.check_members(name, prepared)
            return prepared
        except Refused:
            with suppress(Refused, Unavailable):
                if self._state_of(name).has_leftovers:
                    warn(f"{name} keeps the recovered data, *.restoring-*, until the next restore.")
            raise
        except KeyboardInterrupt:
            warn("\nCancelled; the cluster is unchanged.")
            raise SystemExit(1) from None

    def cut_over(self, name: str, timeline: int) -> None:
        """Replace the cluster, and wait until its new primary takes writes."""
        started = self._jobs.ask(name, StartCutOver(**self._common, timeline=timeline))
        self._steps.show(
            "replacing the cluster; from here on the agents finish without this command"
        )
        restore = Operation(
            kind=RESTORE, member=name, term=timeline, id=started.id, timeline=timeline
        )
        timeouts = Timeouts(silence=_NO_ANSWER_S, every=_POLL_S)
        if last := _last_restore(follow(self._target, restore, self._steps, timeouts).status):
            self._common["after"] = last.id

    def old_data(self) -> dict[str, str]:
        """Return where each member that answers has its old data."""
        found: dict[str, str] = {}
        for name in self._members:
            with suppress(Refused, Unavailable):
                found[name] = self._state_of(name).old_data
        return {name: path for name, path in found.items() if path}

    def wait_for_standbys(self) -> None:
        """Show the standbys' progress until all that answer replicate. Raises Unavailable if each
        of the remaining ones keeps failing to clone."""
        with suppress(KeyboardInterrupt):
            if self._unfinished(statuses := poll_agents(self._target)):
                say("Waiting for the standbys; they go on after Ctrl-C.")
            for statuses in polls(self._target, every=_POLL_S):
                if not (waiting := self._unfinished(statuses)):
                    break
                for name, why in waiting.items():
                    self._steps.show_of(name, why)
                _require_a_clone_that_can_end(statuses, waiting)
            if away := ", ".join(sorted(statuses.unreachable)):
                say(f"No answer from {away}: a member that returns is cloned by itself.")
            elif len(statuses.by_node) > 1:
                say("All standbys replicate.")

    def _unfinished(self, statuses: Statuses) -> dict[str, str]:
        last = _last_restore(statuses.best)

        def replicates(status: Status) -> bool:
            own = status.own
            is_new = last is None or (own.timeline or 0) >= last.term
            return status.reads_archive or (own.state == "streaming" and is_new) or own.serving

        answers = (status for status in statuses.by_node.values() if status is not None)
        return {s.name: s.own.why for s in answers if not replicates(s)}
