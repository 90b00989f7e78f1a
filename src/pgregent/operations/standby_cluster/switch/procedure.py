"""Carries out the steps of a switch, or of its cancellation, until none is left."""

import math
import secrets
import time
from collections.abc import Callable
from functools import partial

from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.core.types.register import REPLACEMENT
from pgregent.operations.client.dynamic_config import store_config
from pgregent.operations.client.follow import IdleClock
from pgregent.operations.client.output import Steps, warn
from pgregent.operations.standby_cluster.promotion import record_kind
from pgregent.operations.standby_cluster.switch.decisions import changes
from pgregent.operations.standby_cluster.switch.decisions.situation import SwitchRecord
from pgregent.operations.standby_cluster.switch.decisions.steps import (
    CANCEL,
    Step,
    Wait,
    next_cancelling_step,
    next_step,
)
from pgregent.operations.standby_cluster.switch.messages import CheckArchive, LookAround
from pgregent.operations.standby_cluster.switch.survey import Reading, Sites, Survey, ask_each

_POLL_S = 0.05
_SLOW_POLL_S = 0.5
"""For waits that do not prolong the downtime."""
_PATIENCE_S = 60.0
_SHOW_EVERY_S = 1.0
_STAYS_STOPPED_S = 3.0
"""An upstream without agents must stay stopped for this long. A restart looks like a stop first."""
_CONFLICT = "config_changed"
_DONE = {
    Step.BEGIN: "recorded the switch",
    Step.NOTE_RESTART: "the upstream has started again, so its last shutdown does not count",
    Step.PREPARE_OLD: "prepared the first site",
    Step.DEMOTE_OLD: "asked the first site to run a checkpoint, and then to stop its writes",
    Step.PROMOTE: "the last commit has arrived; requested the promotion",
    Step.DECLARE_REPLACEMENT: "recorded that this cluster replaces the first site",
    Step.HAND_OVER_ARCHIVE: "the first site follows this one",
    Step.MARK_CANCELLED: "cancelled the switch, so it will not promote this cluster",
    Step.REOPEN_OLD: "asked the first site to accept writes again",
    Step.CLEAR_OLD: "removed the first site's record of the switch",
    Step.CLEAR_NEW: "removed the record of the switch",
}


class Switch:
    """The methods raise Refused and Unavailable."""

    def __init__(self, sites: Sites, *, may_lose_slots: bool = False) -> None:
        self._sites = sites
        self._may_lose_slots = may_lose_slots
        self._followed = ""
        """The ID of the switch that this command works on."""
        self._stopped_at: float | None = None
        self._steps = Steps()
        self._shown_at = -math.inf

    def finish(self, checked: Survey) -> Survey:
        """Begin or continue the switch that was `checked`, and return the last survey."""
        if (record := checked.situation.new.record) is not None:
            self._followed = record.id
        begin = partial(self._next_step, has_agents=checked.old is not None)
        return self._run(self._sites.survey_for_switch, begin)

    def cancel(self) -> Survey:
        survey = self._sites.survey_for_cancelling
        return self._run(survey, lambda found: next_cancelling_step(found.situation))

    def _next_step(self, survey: Survey, *, has_agents: bool) -> Step | Wait:
        situation = survey.situation
        step = next_step(situation, self._followed, may_lose_slots=self._may_lose_slots)
        if (record := situation.new.record) is not None:
            self._followed = self._followed or record.id
        if step is Step.BEGIN and has_agents and situation.old is None:
            return Wait(situation.why_no_old)
        if step is not Step.PROMOTE or situation.old is not None:
            self._stopped_at = None
            return step
        self._stopped_at = self._stopped_at or time.monotonic()
        if time.monotonic() - self._stopped_at < _STAYS_STOPPED_S:
            return Wait("the upstream has shut down; checking that it stays stopped")
        return step

    def _run(self, read: Callable[[], Survey], decide: Callable[[Survey], Step | Wait]) -> Survey:
        clocks = (IdleClock(), IdleClock())
        idle_since = time.monotonic()
        last_why = ""
        while True:
            pause = _SLOW_POLL_S
            try:
                survey = read()
                if (step := decide(survey)) is Step.DONE:
                    return survey
                why = step.why if isinstance(step, Wait) else self._take(step, survey)
                pause = _POLL_S if not survey.situation.new.is_writable else pause
                if _is_at_work(survey, clocks):
                    idle_since = time.monotonic()
            except Unavailable as error:  # An agent restarts, or a leader changes.
                why = str(error)
            if why != last_why or not why:
                idle_since = time.monotonic()
            last_why = why
            if time.monotonic() - idle_since > time_limit(_PATIENCE_S):
                raise Unavailable(
                    "the switch has not finished",
                    f"{why}; repeat the command, or until the promotion is requested, run {CANCEL}",
                    "switch_unfinished",
                )
            if why:
                self._show_wait(why)
                time.sleep(pause)

    def _show_wait(self, why: str) -> None:
        if why != self._steps.last and time.monotonic() - self._shown_at >= _SHOW_EVERY_S:
            self._shown_at = time.monotonic()
            self._steps.show(why)

    def _take(self, step: Step, survey: Survey) -> str:
        """Take the step, or return why that has to wait."""
        if step is Step.HAND_OVER_ARCHIVE and (why := _why_archive_waits(survey)):
            return why
        if step is Step.DECLARE_REPLACEMENT:
            try:
                record_kind(survey.new.target, REPLACEMENT)
            except Refused as refused:  # The leader has changed.
                return str(refused)
        else:
            reading, config = _change_for(step, survey)
            try:
                store_config(reading.target, reading.stored, config)
            except Refused as refused:
                if refused.code != _CONFLICT:
                    raise
                return "another command has changed the configuration; looking again"
            if step is Step.BEGIN and (record := SwitchRecord.stored_in(config)):
                self._followed = record.id
        self._steps.show(_DONE[step])
        return ""


def _is_at_work(survey: Survey, clocks: tuple[IdleClock, IdleClock]) -> bool:
    """Whether the wait may take any time: for an operator, a checkpoint or a recovery."""
    if survey.situation.servers:
        return True
    is_at_work = False
    for clock, reading in zip(clocks, (survey.new, survey.old), strict=True):
        if reading is not None:
            clock.advance(reading.statuses)
            is_at_work |= clock.has_seen_work
    return is_at_work


def _change_for(step: Step, survey: Survey) -> tuple[Reading, changes.Config]:
    """Return the site that the step changes, and its new configuration."""
    new = survey.situation.new
    match step, new.record, survey.old:
        case Step.BEGIN, _, _:
            return survey.new, changes.begun(new, survey.situation.old, secrets.token_hex(8))
        case Step.NOTE_RESTART, SwitchRecord() as record, _:
            return survey.new, changes.after_restart(new, survey.situation.servers, record)
        case Step.PREPARE_OLD, SwitchRecord() as record, Reading() as old:
            return old, changes.prepared(old.site, new, record)
        case Step.DEMOTE_OLD, SwitchRecord() as record, Reading() as old:
            is_shared = _archive_of(old) == _archive_of(survey.new) != ""
            return old, changes.demoted(old.site, new, record, shares_archive=is_shared)
        case Step.PROMOTE, SwitchRecord() as record, _:
            return survey.new, changes.promoted(new, record)
        case Step.MARK_CANCELLED, SwitchRecord() as record, _:
            return survey.new, changes.cancelled(new, record)
        case Step.REOPEN_OLD, _, Reading() as old:
            return old, changes.reopened(old.site)
        case Step.CLEAR_OLD | Step.HAND_OVER_ARCHIVE, _, Reading() as old:
            return old, changes.without_record(old.site)
        case Step.CLEAR_NEW, _, _:
            return survey.new, changes.without_record(new)
        case _:
            raise Bug(f"the step {step.name} lacks its record or its site")


def _archive_of(reading: Reading) -> str:
    leader = reading.site.leader
    answers, failures = ask_each(reading, LookAround(), [leader])
    if leader not in answers:
        raise Unavailable(f"agent {leader}", failures.get(leader, "no answer"))
    return answers[leader].archive


def _why_archive_waits(survey: Survey) -> str:
    """Have the old site give up the archive, and then the new site take it."""
    if (old := survey.old) is None:
        return survey.situation.why_no_old
    last_primary = old.site.last_primary
    theirs, failures = ask_each(old, CheckArchive(), {old.site.leader, last_primary})
    if last_primary in theirs and (count := theirs[last_primary].waiting):
        return f"waiting for {last_primary} to archive {count} WAL files"
    leader = survey.new.site.leader
    ours, more = ask_each(survey.new, CheckArchive(), [leader])
    if failures or leader not in ours:
        return f"could not check the archive: {'; '.join((failures | more).values())}"
    if why := ours[leader].foreign:
        return f"{why}: if this lasts, run `pgregent claim-archive`"
    if last_primary not in theirs:
        warn(
            f"warning: the agent of {last_primary} does not answer, so an archive may lack its "
            "last WAL: start it, and take a new backup here"
        )
    return ""
