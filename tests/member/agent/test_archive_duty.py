"""Tests who completes the WAL archive when a member exits."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.agent.archive_duty import (
    SILENT_ARCHIVER_S,
    Duty,
    archive_duty,
    awaits_former_archiver,
    must_stay,
)
from tests.rigs.api import members

FORK = members.REGISTER.terms[-1].start


@pytest.mark.parametrize(
    ("checkpoint_lsn", "duty"), [(FORK - 100, Duty.THIS_MEMBER), (FORK, Duty.SUCCESSOR)]
)
def test_diverged_wal_stays_out_of_the_archive(checkpoint_lsn: int, duty: Duty) -> None:
    stopped = Postgres(PgState.STOPPED, disk_timeline=1, clean=True, checkpoint_lsn=checkpoint_lsn)
    state = members.standby(postgres=stopped)
    state.peers.clear()
    assert archive_duty(state, heard_timeline=0) is duty


def test_an_unknown_fork_does_not_keep_wal_out_of_the_archive() -> None:
    first, last = members.REGISTER.terms
    stopped = Postgres(PgState.STOPPED, disk_timeline=1, clean=True, checkpoint_lsn=FORK)
    state = members.standby(postgres=stopped)
    members.with_register(state, terms=(first, replace(last, start=0))).peers.clear()
    assert archive_duty(state, heard_timeline=0) is Duty.THIS_MEMBER


def test_a_member_without_a_successor_completes_the_archive_itself() -> None:
    new = members.standby()
    new.durable = replace(new.durable, register=None)
    following = members.with_register(members.standby(), is_standby_cluster=True)
    for state in (members.primary(), new, following):
        assert archive_duty(state, heard_timeline=3) is Duty.THIS_MEMBER


@pytest.mark.parametrize(
    ("heard_timeline", "successor", "duty"),
    [
        (3, {}, Duty.SUCCESSOR),
        (1, {"leaving": True}, Duty.UNDECIDED),
        (1, {"state": PgState.STOPPED}, Duty.UNDECIDED),
        (1, {"leaving": True, "state": PgState.STOPPED}, Duty.THIS_MEMBER),
    ],
)
def test_a_member_waits_until_its_successor_is_promoted_or_has_stopped_for_good(
    heard_timeline: int, successor: dict[str, Any], duty: Duty
) -> None:
    state = members.standby()
    state.peers["n1"].record = replace(members.record(members.N1, members.STANDBY), **successor)
    assert archive_duty(state, heard_timeline) is duty


def test_a_new_primary_waits_for_the_former_archiver_unless_its_agent_is_long_silent() -> None:
    state = members.primary()
    assert not awaits_former_archiver(state) and not must_stay(state, Duty.THIS_MEMBER)
    former = state.peers["n2"]
    assert former.record is not None
    former.record = replace(former.record, state=PgState.STOPPED, is_exiting=True)
    assert awaits_former_archiver(state) and must_stay(state, Duty.THIS_MEMBER)
    former.closed = True
    state.now += SILENT_ARCHIVER_S / 2
    assert awaits_former_archiver(state)
    state.now += SILENT_ARCHIVER_S
    assert not awaits_former_archiver(state)


def test_an_agent_stays_to_tell_its_successor_when_its_archiver_has_ended() -> None:
    state = members.primary()
    assert not must_stay(state, Duty.SUCCESSOR)
    state.postgres = replace(state.postgres, state=PgState.STOPPED, is_exiting=True)
    assert must_stay(state, Duty.SUCCESSOR)
