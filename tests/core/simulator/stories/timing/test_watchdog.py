"""Tests what the core tells a guard with a watchdog device, and which tolerance it then reports."""

import re
from dataclasses import replace

import pytest

from pgregent.core.codec import HeartbeatDecoder, encode
from pgregent.core.effects import Deadline
from pgregent.core.events import DeadlineConfirmed, PeerHeard
from pgregent.core.fencing.lease import (
    handle_deadline_confirmed,
    is_deadline_confirmed,
    renew_deadline,
)
from pgregent.core.heartbeats.heartbeat import record_of
from pgregent.core.reports.tolerance import describe_tolerance, explain_tolerance
from pgregent.core.state import State
from pgregent.core.step import step
from pgregent.core.types.durable import Durable
from pgregent.core.types.observation import WatchdogLimits
from pgregent.core.types.register import Incarnation, Register, SyncSet, Term
from pgregent.core.types.settings import Settings
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import Pgregent
from pgregent.member.config.timers import timing_settings

N1, N2 = (Incarnation(name=name, id="a") for name in ("n1", "n2"))
NOW = 100.0


def with_watchdog(dcs: Dcs) -> Settings:
    return replace(timing_settings(Pgregent(), dcs), has_watchdog=True, short_lease=False)


def member(me: Incarnation, settings: Settings, sync_set: SyncSet) -> State:
    """Return a member that has just read a register in which n1 is the primary."""
    register = Register(
        seq=9,
        round=4,
        term=1,
        primary=N1,
        sync_sets=(sync_set,),
        electing=False,
        system_id="42",
        terms=(Term(term=1, primary=N1, parent=0, start=0),),
    )
    durable = Durable(incarnation=me, register=register)
    state = State(settings=replace(settings, name=me.name), durable=durable, started_at=0, now=NOW)
    state.dcs.read_at = state.dcs.confirmed_at = NOW
    return state


def asynchronous(lease: float) -> SyncSet:
    return SyncSet(primary=N1, k=0, members=(N2,), lease=lease)


def sent_deadline(state: State, sync_set: SyncSet) -> Deadline:
    assert state.register is not None
    register = replace(state.register, sync_sets=(sync_set,))
    state.durable = replace(state.durable, register=register)
    state.out.clear()
    renew_deadline(state, register)
    (sent,) = state.out
    assert isinstance(sent, Deadline)
    return sent


def figures(line: str) -> list[float]:
    return [float(number) for number in re.findall(r"([\d.]+) s\b", line)]


def test_a_shorter_lease_counts_only_once_the_watchdog_has_it() -> None:
    """An isolated primary is suspended after 10 s with either lease."""
    long, short = asynchronous(19.0), asynchronous(12.0)
    state = member(N1, with_watchdog(Dcs()), long)
    for sync_set in (long, short):
        assert not is_deadline_confirmed(state, short)
        sent = sent_deadline(state, sync_set)
        assert (sent.at, sent.slack) == (NOW + 10.0, sync_set.lease - 10.0)
        confirmed = DeadlineConfirmed(at=sent.at, asked_at=NOW, slack=sent.slack)
        handle_deadline_confirmed(state, confirmed)
    assert is_deadline_confirmed(state, short)


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        (None, [8.3, 6.5]),
        (WatchdogLimits(longest=4), [8.3, 3.5]),
        (WatchdogLimits(longest=2, kills=True), [4.9, 1.5]),
    ],
)
def test_every_member_reports_the_primarys_tolerance(
    limits: WatchdogLimits | None, expected: list[float]
) -> None:
    settings = with_watchdog(Dcs(synchronous_mode="quorum", failover_timeout=9))
    sync_set = SyncSet(primary=N1, k=1, members=(N2,))
    primary = member(N1, settings, sync_set)
    primary.postgres = replace(primary.postgres, watchdog_limits=limits)
    standby = member(N2, replace(settings, has_watchdog=False), sync_set)
    step(standby, PeerHeard(HeartbeatDecoder("n2").decode(encode(record_of(primary)))), NOW)
    assert figures(explain_tolerance(primary)) == figures(explain_tolerance(standby)) == expected


def test_a_watchdog_that_outlasts_the_timeout_is_not_mentioned() -> None:
    settings = with_watchdog(Dcs(synchronous_mode="quorum", failover_timeout=1))
    assert describe_tolerance(settings) == describe_tolerance(replace(settings, has_watchdog=False))
