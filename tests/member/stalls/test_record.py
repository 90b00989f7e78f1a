"""One agent's record: what it keeps, for how long, and in its file."""

import asyncio
import json
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pgregent.common.periodic.runner import Runner
from pgregent.member.api import metrics
from pgregent.member.stalls import recorder as module
from pgregent.member.stalls.decisions.record import (
    DAY,
    Absence,
    Stall,
    StallRecord,
    aged,
    summarize,
    with_absence,
    with_boot,
    with_stall,
    with_watched,
)
from pgregent.member.stalls.recorder import FILE, StallRecorder, open_recorder
from tests.member.stalls.detector_helpers import Member
from tests.rigs.api.members import EPOCH, NOW, node, standby
from tests.rigs.waiting import eventually

MIDNIGHT = 20000 * DAY


def stall(at: float, seconds: float, member: str = "n1") -> Stall:
    return Stall(member=member, at=MIDNIGHT + at, seconds=seconds, kind="silent")


def absence(term: int, at: float, seconds: float) -> Absence:
    return Absence(member="n1", term=term, at=MIDNIGHT + at, seconds=seconds, has_resumed=True)


def recorded(*stalls: Stall) -> StallRecord:
    record = StallRecord()
    for one in stalls:
        record = with_stall(record, one)
    return record


def test_stalls_are_counted_by_member_and_length() -> None:
    record = recorded(stall(0, 0.5), stall(9, 0.6), stall(DAY, 0.4), stall(DAY, 61, "n2"))
    summary = summarize(record, MIDNIGHT + 2 * DAY)
    assert summary.counts == {"n1": (2, 1, 0, 0, 0, 0, 0, 0), "n2": (0, 0, 0, 0, 0, 0, 0, 1)}
    assert summary.since == MIDNIGHT


def test_the_summary_has_each_members_longest_stalls_and_the_recent_ones() -> None:
    old = [stall(day * DAY, 10 + day) for day in range(5)]
    other, recent = stall(0, 1, "n2"), stall(9 * DAY - 60, 60.5, "n3")
    short = stall(9.5 * DAY, 1)
    summary = summarize(recorded(*old, other, recent, short), MIDNIGHT + 10 * DAY)
    assert sorted(summary.longest, key=lambda one: one.at) == [other, *old[2:], recent, short]


def test_the_record_stays_small() -> None:
    record = recorded(*(stall(second, second / 100) for second in range(1, 200)))
    assert [one.seconds for day in record.days for one in day.longest] == [1.99, 1.98, 1.97]
    for number in range(100):
        record = with_boot(with_absence(record, absence(number, 0, 1)), 100.0 * number)
    assert [one.term for one in record.absences] == list(range(68, 100))
    assert record.boots == tuple(100.0 * number for number in range(68, 100))


def test_everything_is_forgotten_after_60_days() -> None:
    record = with_watched(recorded(stall(0, 9), stall(30 * DAY, 2)), {"n1": 50}, MIDNIGHT + 60)
    record = with_boot(with_absence(record, absence(1, 0, 9)), MIDNIGHT)
    assert aged(record, MIDNIGHT + 59 * DAY) == record
    assert aged(record, MIDNIGHT + 60 * DAY + 10) == recorded(stall(30 * DAY, 2))
    assert aged(record, MIDNIGHT + 90 * DAY) == StallRecord()
    assert aged(record, MIDNIGHT - 61 * DAY) == StallRecord()


def test_days_without_an_agent_are_not_watched() -> None:
    record = StallRecord()
    for at in (3600, 7200, 6 * DAY + 3600):
        record = with_watched(record, {"n1": 3600, "n2": 60}, MIDNIGHT + at)
    summary = summarize(record, MIDNIGHT + 7 * DAY)
    assert (summary.since, summary.watched) == (MIDNIGHT, {"n1": 10800, "n2": 180})


@pytest.mark.parametrize(
    ("later", "is_kept"),
    [(absence(1, 125, 1), False), (absence(1, 125, 30), True), (absence(1, 200, 1), True)],
)
def test_a_term_keeps_the_absence_that_can_have_ended_it(later: Absence, is_kept: bool) -> None:
    first, next_term = absence(1, 100, 20), absence(2, 121, 1)
    record = with_absence(with_absence(with_absence(StallRecord(), first), next_term), later)
    assert set(record.absences) == {later if is_kept else first, next_term}


@dataclass
class Clock:
    member: Member

    def now(self) -> float:
        return self.member.state.now

    def epoch(self) -> float:
        return self.member.state.epoch


async def started(folder: Path, *, drills: bool = False) -> tuple[Member, StallRecorder]:
    """Return n2 with a recorder, after it has watched its peers for 10 s."""
    member = Member(standby(), settle=0)
    recorder = await open_recorder(member.state, folder, Clock(member), lambda: drills)
    member.detector = cast(Any, recorder)
    member.hear("n1", "n3")
    member.run(10)
    return member, recorder


def silence_primary(member: Member, seconds: float) -> None:
    member.run(seconds, without="n1")
    member.hear("n1")


async def test_the_next_agent_continues_the_record(tmp_path: Path) -> None:
    member, first = await started(tmp_path)
    silence_primary(member, 6)
    await first.close()
    summary = (await started(tmp_path))[1].summary()
    assert [(one.member, one.seconds) for one in summary.longest] == [("n1", 6)]
    assert [one.seconds for one in summary.absences] == [6]
    assert summary.watched == {"n1": 26, "n2": 26, "n3": 26}
    assert summary.boots == (EPOCH - NOW,)


async def test_a_running_agent_forgets_old_stalls(tmp_path: Path) -> None:
    member, recorder = await started(tmp_path)
    silence_primary(member, 6)
    member.wait(61 * DAY)
    assert recorder.summary().longest == ()


@pytest.mark.parametrize(
    "day",
    [
        '{"at": ',
        '{"at": NaN}',
        f'{{"at": {EPOCH}, "counts": {{"n1": [1], "n2": {[0] * 8}}}}}',
        f'{{"at": {EPOCH}, "watched": {{"n1": -5}}}}',
        f'{{"at": {EPOCH}, "watched": {{"n1": Infinity}}}}',
    ],
)
async def test_a_damaged_file_is_replaced(tmp_path: Path, day: str) -> None:
    (tmp_path / FILE).write_text(f'{{"days": [{day}]}}')
    _, recorder = await started(tmp_path)
    await recorder.close()
    (saved,) = json.loads((tmp_path / FILE).read_text())["days"]
    assert (saved["watched"]["n1"], saved["counts"]) == (10, {})


async def test_a_drill_leaves_no_evidence(tmp_path: Path) -> None:
    member, recorder = await started(tmp_path, drills=True)
    silence_primary(member, 6)
    summary = recorder.summary()
    assert (summary.longest, summary.watched, len(summary.absences)) == ((), {}, 1)


async def test_a_stall_is_saved_soon_and_a_bug_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "SAVE_PAUSE_S", 0.0)
    member, recorder = await started(tmp_path)
    runner = Runner()
    recorder.start(runner)
    try:
        await eventually("the first save", lambda: runner.statuses[0].took is not None)
        silence_primary(member, 6)
        await eventually("the stall is saved", lambda: "silent" in (tmp_path / FILE).read_text())
        assert runner.problems == ()
        recorder.note_heard(replace(member.own, incarnation=cast(Any, None)))
        await eventually("the finding", lambda: runner.problems)
    finally:
        await runner.end()


@pytest.mark.parametrize(
    ("pause", "has_stall", "saves_again"), [(0, False, False), (0, True, True), (60, True, False)]
)
async def test_only_news_causes_another_save_and_only_after_a_pause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pause: int, has_stall: bool, saves_again: bool
) -> None:
    monkeypatch.setattr(module, "SAVE_PAUSE_S", pause)
    member, recorder = await started(tmp_path)
    planned: list[Any] = []
    recorder.start(cast(Any, SimpleNamespace(repeat=lambda _, *turns: planned.extend(turns))))
    save, wait = planned
    silence_primary(member, 1)
    await save()
    if has_stall:
        silence_primary(member, 1)
    waiting = asyncio.create_task(wait())
    for _ in range(10):
        await asyncio.sleep(0)
    assert waiting.done() == saves_again
    waiting.cancel()


async def test_a_missing_directory_does_not_disturb_the_exit(tmp_path: Path) -> None:
    _, recorder = await started(tmp_path / "missing")
    await recorder.close()
    assert list(tmp_path.iterdir()) == []


async def test_the_metrics_show_each_members_stalls(tmp_path: Path) -> None:
    member, recorder = await started(tmp_path)
    silence_primary(member, 6)
    silence_primary(member, 1.5)
    text = metrics.render(node(member.state, stalls=recorder))
    lines = text.replace('scope="demo",name="n2",', "").splitlines()
    assert {
        'pgregent_stall_seconds_bucket{member="n1",le="1.0"} 0',
        'pgregent_stall_seconds_bucket{member="n1",le="5.0"} 1',
        'pgregent_stall_seconds_bucket{member="n1",le="+Inf"} 2',
        'pgregent_stall_seconds_sum{member="n1"} 7.500',
        'pgregent_stall_seconds_count{member="n1"} 2',
        'pgregent_stall_seconds_count{member="n2"} 0',
        'pgregent_longest_stall_seconds{member="n1"} 6',
        'pgregent_longest_stall_seconds{member="n3"} 0',
        'pgregent_stalls_watched_seconds{member="n3"} 17.500',
    } <= set(lines)
