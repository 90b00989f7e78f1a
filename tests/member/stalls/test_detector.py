"""Plays heartbeats to one agent's detector, through the core's own handling of them."""

from dataclasses import replace

import pytest

from pgregent.core.fitness.isolation import note_contact
from pgregent.core.state import BEATS_PER_RUN
from pgregent.core.timing import with_failover_timeout
from pgregent.member.stalls.decisions.record import Absence, Stall
from tests.member.stalls.detector_helpers import Member
from tests.rigs.api.members import EPOCH, NOW, primary, standby

BEGIN = EPOCH + 10
"""When each test's fault begins."""


def test_a_silent_peer_has_one_stall_although_its_heartbeats_arrive_in_a_burst() -> None:
    member = Member(primary())
    member.run(6, without="n2")
    member.hear(*["n2"] * 60)
    member.run(2)
    assert member.found == [Stall(member="n2", at=BEGIN, seconds=6.0, kind="silent")]


@pytest.mark.parametrize(("silence", "count"), [(0.3, 0), (0.5, 1), (119, 1), (121, 0)])
def test_jitter_and_outages_are_no_stalls(silence: float, count: int) -> None:
    member = Member(primary())
    member.run(silence, without="n2")
    member.hear("n2")
    assert len(member.found) == count


def test_a_silence_that_the_timeout_tolerates_is_no_outage() -> None:
    member = Member(primary())
    member.state.settings = with_failover_timeout(member.state.settings, 200)
    member.run(130, without="n2")
    member.hear("n2")
    assert member.stalls() == [("n2", "silent", 130)]


def test_silence_counts_from_the_end_of_the_interval() -> None:
    member = Member(primary())
    member.own = replace(member.own, interval=0.5)
    member.detector.note_sent(member.own)
    member.hear("n2", "n3", interval=0.5)
    member.run(5, every=0.7)
    assert member.found == []
    member.run(3, without="n2", every=0.5)
    member.hear("n2")
    assert member.stalls() == [("n2", "silent", 2.5)]


def test_only_another_standby_may_send_slow_heartbeats() -> None:
    member = Member(standby())
    for name in ("n3", "n1"):
        member.run(0.5, without=name)
        member.hear(name)
    assert member.stalls() == [("n1", "silent", 0.5)]


@pytest.mark.parametrize(
    "new_agent", [{"agent_pid": 7}, {"beat": BEATS_PER_RUN}, {"beat": 1}], ids=str
)
def test_a_restart_is_no_stall_and_neither_is_a_slow_start(new_agent: dict[str, int]) -> None:
    member = Member(primary())
    member.run(3, without="n2")
    member.state.peers["n2"].record = None
    member.hear("n2", **new_agent)
    member.run(1, without="n2")
    member.run(5)
    assert member.found == []
    member.run(1, without="n2")
    member.hear("n2")
    assert member.stalls() == [("n2", "silent", 1.0)]


def test_a_restart_of_all_other_agents_is_no_isolation() -> None:
    member = Member(primary())
    member.run(5, without="n2 n3")
    member.hear("n2", "n3", agent_pid=7, beat=BEATS_PER_RUN)
    assert member.found == []


def test_an_agents_own_slow_start_is_no_stall() -> None:
    state = primary()
    state.started_at = NOW
    member = Member(state, settle=1)
    member.wait(1)
    member.run(1)
    assert member.found == []


@pytest.mark.parametrize("hears_first", [True, False])
def test_a_frozen_agent_blames_only_itself(hears_first: bool) -> None:
    member = Member(standby())
    member.wait(6)
    if hears_first:
        member.hear("n1", "n3")
    member.detector.note_sent(member.own)
    member.run(2)
    assert member.found == [Stall(member="n2", at=BEGIN, seconds=6.0, kind="frozen")]


@pytest.mark.parametrize(("frozen", "reconnecting"), [(0.5, 0.5), (20, 3)])
def test_peers_are_not_blamed_for_the_time_to_reconnect(frozen: float, reconnecting: float) -> None:
    member = Member(primary())
    member.wait(frozen - 0.1)
    member.run(reconnecting + 0.1, without="n2 n3")
    member.run(1)
    assert member.stalls() == [("n1", "frozen", frozen)]


def test_a_short_delay_of_this_agent_does_not_become_a_peers_stall() -> None:
    member = Member(primary())
    member.run(0.1, without="n2")
    member.run(0.35, every=0.35)
    assert member.found == []


@pytest.mark.parametrize(("own", "silence"), [(0.3, 0.9), (1.0, 6.0)])
def test_a_short_stall_of_this_agent_does_not_hide_a_longer_one(own: float, silence: float) -> None:
    member = Member(primary())
    member.run(own, without="n2", every=own)
    member.run(silence - own, without="n2")
    member.hear("n2")
    assert member.stalls()[-1] == ("n2", "silent", silence)


def test_a_freeze_excuses_no_later_silence() -> None:
    member = Member(primary())
    member.run(6, every=6)
    member.run(2, without="n2")
    member.hear("n2")
    assert member.stalls() == [("n1", "frozen", 6.0), ("n2", "silent", 2.0)]


def test_an_agent_that_hears_nobody_was_cut_off_itself() -> None:
    member = Member(standby())
    member.run(2, without="n1 n3")
    member.hear("n1")
    member.run(0.6, without="n3")
    member.run(1)
    assert member.stalls() == [("n2", "isolated", 1.8)]
    assert member.absences() == []


def test_the_jitter_of_one_peer_does_not_hide_the_stall_of_another() -> None:
    member = Member(primary())
    member.run(0.2, without="n2")
    member.run(0.3, without="n2 n3")
    member.hear("n2", "n3")
    assert member.stalls() == [("n2", "silent", 0.5)]


def test_a_peer_that_is_down_is_no_witness() -> None:
    member = Member(primary())
    member.run(10, without="n3")
    member.run(2, without="n2 n3")
    member.hear("n2")
    assert member.stalls() == [("n2", "silent", 2.0)]


@pytest.mark.parametrize(
    ("gaps", "blamed"),
    [((2, 2, 2), "n2"), ((2,), "n2"), ((6,), "n1"), ((2, 2, 2, 2, 4), "n2"), ((1, 6), "n1")],
)
def test_with_one_peer_the_dcs_tells_who_was_away(gaps: tuple[int, ...], blamed: str) -> None:
    member = Member(primary(), peers="n2")
    for gap in gaps:
        member.run(gap, without="n2")
        note_contact(member.state)
    member.hear("n2")
    assert [(name, seconds) for name, _, seconds in member.stalls()] == [(blamed, sum(gaps))]


def test_a_rejected_heartbeat_ends_no_silence() -> None:
    member = Member(primary())
    member.run(2, without="n2")
    member.detector.note_heard(replace(member.records["n2"], beat=member.records["n2"].beat + 1))
    del member.state.peers["n2"]
    member.detector.note_heard(member.records["n2"])
    assert member.found == []


@pytest.mark.parametrize("has_resumed", [True, False])
def test_the_primarys_absence_is_noted_however_long_it_was(has_resumed: bool) -> None:
    member = Member(standby())
    member.run(150, without="n1")
    member.hear("n1", **({} if has_resumed else {"agent_pid": 7, "beat": BEATS_PER_RUN}))
    assert member.found == [
        Absence(member="n1", term=3, at=BEGIN, seconds=150, has_resumed=has_resumed)
    ]


def test_only_the_time_in_which_a_member_was_heard_counts_as_watched() -> None:
    member = Member(primary())
    member.run(130, without="n2")
    member.hear("n2")
    assert member.detector.take_watched() == pytest.approx({"n1": 140, "n2": 10, "n3": 140})
    member.run(5, without="n2 n3")
    assert member.detector.take_watched() == {}
