"""Relates the recorded silences to the failovers in the register."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from pgregent.core.timing import FAILOVER_TIME, GONE_AFTER
from pgregent.core.types.register import Term
from pgregent.member.stalls.decisions.record import Absence, Stall, Summary

RESUMED = "resumed"
"""The same agent process came back, so the host was only frozen or cut off."""
REBOOTED = "rebooted"
RESTARTED = "restarted"
"""A new agent came back, and no reboot of its host is known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Return:
    """The replaced primary `member` was gone for `seconds`. `how` says how it came back."""

    member: str
    seconds: float
    how: str


def returns(terms: Sequence[Term], summaries: Mapping[str, Summary]) -> dict[int, Return]:
    """For each term that began with a failover for silence, how the old primary came back, if an
    agent has seen that. The summaries are given by their agents' names."""
    found: dict[int, Return] = {}
    for old, new in pairwise(terms):
        seen = [
            absence
            for summary in summaries.values()
            for absence in summary.absences
            # The primary can return while the election is still going on.
            if absence.term == old.term and new.at - absence.end < GONE_AFTER
        ]
        if new.after_silence and seen:
            first_back = min(seen, key=lambda one: one.seconds)
            found[new.term] = _describe(first_back, summaries.get(first_back.member))
    return found


def _describe(absence: Absence, own: Summary | None) -> Return:
    how = RESTARTED
    if absence.has_resumed:
        how = RESUMED
    elif own is not None and any(absence.at <= boot <= absence.end for boot in own.boots):
        how = REBOOTED
    return Return(member=absence.member, seconds=round(absence.seconds, 1), how=how)


def has_caused_failover(stall: Stall, terms: Sequence[Term]) -> bool:
    """Whether the member was the primary, and was replaced for this silence."""
    return any(
        new.after_silence
        and old.primary.name == stall.member
        and stall.at <= new.at <= stall.end + FAILOVER_TIME
        for old, new in pairwise(terms)
    )
