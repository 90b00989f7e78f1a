"""What `doctor` and `history` make of the agents' records."""

from dataclasses import replace
from typing import Any

import pytest

from pgregent.core import codec
from pgregent.member.stalls.decisions.absences import Return, has_caused_failover, returns
from pgregent.member.stalls.decisions.record import (
    DAY,
    Absence,
    Stall,
    StallRecord,
    Summary,
    summarize,
    with_stall,
    with_watched,
)
from pgregent.operations.doctor.checks.stalls import StallReport
from pgregent.operations.doctor.facts import Cluster, Facts
from pgregent.operations.doctor.report import build_report, run_checks
from tests.operations.doctor.checks.clusters import (
    NAMES,
    found,
    healthy,
    never_promoted,
    text_of,
    with_facts,
)
from tests.rigs.api.members import EPOCH, REGISTER

FIRST, SECOND = REGISTER.terms
TERMS = (FIRST, replace(SECOND, after_silence=True))
"""n2 was replaced for its silence 1000 s ago."""


def stall(member: str, seconds: float, ago: float = 3 * DAY, kind: str = "silent") -> Stall:
    return Stall(member=member, at=EPOCH - ago, seconds=seconds, kind=kind)


def summary(*stalls: Stall, days: float = 21, **changes: Any) -> Summary:
    record = with_watched(StallRecord(), dict.fromkeys(NAMES, days * DAY), EPOCH)
    for one in stalls:
        record = with_stall(record, one)
    return replace(summarize(record, EPOCH), **changes)


def cluster(timeout: float, **summaries: Summary) -> Cluster:
    """Members without a summary have sent none."""
    made = healthy()
    for name, one in summaries.items():
        made = with_facts(made, name, stalls=one, failover_timeout=timeout)
    return made


def report(of: Cluster) -> StallReport:
    stalls = build_report("demo", run_checks(of), of).stalls
    assert stalls is not None
    return stalls


@pytest.mark.parametrize(
    ("longest", "timeout", "advised"),
    [
        (0.4, 20.7, 2),
        (None, 20.7, 2),
        (None, 1, None),
        (0.4, 1, 2),
        (0.4, 3, None),
        (6, 9.5, 10),
        (6, 9.7, None),
        (6, 15, None),
        (6, 16, 10),
        (9, 1, 15),
    ],
)
def test_advice_has_a_margin_and_is_only_a_note(
    longest: float | None, timeout: float, advised: int | None
) -> None:
    stalls = [stall("n2", longest), stall("n3", 0.4, 4 * DAY)] if longest else []
    made = cluster(timeout, n1=summary(*stalls))
    assert report(made).advised_timeout == advised
    assert found(made) == (["note timeout_advice"] if advised else [])
    assert build_report("demo", run_checks(made), made).status == "ok"


def test_the_advice_names_the_costs_and_the_command() -> None:
    made = cluster(20.7, n1=summary(stall("n2", 0.4)))
    (advice,) = run_checks(made)
    assert all(part in advice.text for part in ("21 days", "0.4 s", "20.8 s", "2.1 s"))
    assert "`pgregent edit-config -s failover_timeout=2`" in advice.remedy
    assert "loses commits" not in advice.text
    lossy = with_facts(made, "n1", failover_loses_commits=True)
    assert "loses commits" in text_of(lossy, "timeout_advice")


def test_less_than_a_week_gives_no_advice_but_shows_the_stalls() -> None:
    made = cluster(20.7, n1=summary(stall("n2", 6, ago=66), days=6.9))
    assert found(made) == []
    assert "6.0 s, 1 min ago" in report(made).text
    assert report(cluster(20.7, n1=summary(days=7))).advised_timeout == 2


def test_every_member_that_can_be_promoted_must_have_been_watched_by_some_agent() -> None:
    without_n3 = summary(watched={"n1": 21 * DAY, "n2": 21 * DAY})
    made = cluster(20.7, n1=without_n3, n2=summary(days=1))
    assert report(made).advised_timeout is None
    assert report(made).since == EPOCH - 21 * DAY
    assert report(never_promoted(made, "n3")).advised_timeout == 2
    assert report(cluster(20.7, n1=without_n3, n2=summary())).advised_timeout == 2


def test_the_link_of_a_member_that_is_never_promoted_is_only_listed() -> None:
    records = {"n1": summary(stall("n3", 30, ago=60)), "n3": summary(stall("n1", 30, ago=60))}
    made = never_promoted(cluster(2, **records), "n3")
    assert found(made) == []
    assert len(report(made).longest) == 1


def test_members_may_send_no_record() -> None:
    assert build_report("demo", [], healthy()).stalls is None
    assert report(cluster(20.7, n2=summary())).advised_timeout == 2


def test_a_record_reaches_doctor_unchanged() -> None:
    facts = Facts(stalls=summary(stall("n2", 6)))
    assert codec.decode(Facts, codec.encode(facts), "facts") == facts


def test_a_stall_that_three_agents_have_seen_is_one_stall() -> None:
    made = cluster(
        20.7,
        n1=summary(stall("n2", 5.25), stall("n2", 0.5, 3 * DAY - 5.5)),
        n2=summary(stall("n2", 4.75, kind="frozen")),
        n3=summary(stall("n2", 3, 3 * DAY - 1), stall("n2", 3, 2 * DAY)),
    )
    stalls = report(made)
    assert [(one.seconds, one.kind) for one in stalls.longest] == [
        (5.25, "frozen"),
        (3, "silent"),
        (0.5, "silent"),
    ]
    assert stalls.counts["n2"] == (0, 0, 0, 1, 1, 0, 0, 0)


def test_a_fault_of_the_network_is_blamed_on_the_member_that_most_agents_name() -> None:
    others = summary(stall("n3", 4))
    made = cluster(20.7, n1=others, n2=others, n3=summary(stall("n1", 4.5)))
    assert report(made).longest == (stall("n3", 4.5),)


def test_stalls_of_two_members_at_one_time_stay_apart() -> None:
    made = cluster(20.7, n1=summary(stall("n3", 9)), n2=summary(stall("n2", 2)))
    assert len(report(made).longest) == 2


@pytest.mark.parametrize(
    ("seconds", "ago", "expected"),
    [
        (3.9, 60, []),
        (4, 60, ["warning near_miss n3"]),
        (9, 3500, ["warning near_miss n3"]),
        (4, 3700, ["note near_miss n3"]),
        (4, DAY + 60, []),
    ],
)
def test_a_near_miss_ages_out(seconds: float, ago: float, expected: list[str]) -> None:
    made = cluster(6, n1=summary(stall("n3", seconds, ago), days=2))
    assert found(made) == expected


def test_an_older_and_longer_near_miss_does_not_hide_a_new_one() -> None:
    stalls = stall("n3", 5.5, 7200), stall("n3", 5, 60), stall("n3", 4.5, 30)
    made = cluster(6, n1=summary(*stalls, days=2))
    assert found(made) == ["warning near_miss n3"]
    assert "5.0 s" in text_of(made, "near_miss")


def test_a_stall_that_has_caused_a_failover_raises_no_second_alert() -> None:
    made = cluster(1, n1=summary(stall("n2", 6, 1001), days=2))
    assert found(made) == ["warning near_miss n2"]
    assert found(replace(made, register=replace(REGISTER, terms=TERMS))) == ["note near_miss n2"]


@pytest.mark.parametrize(
    ("member", "ago", "expected"),
    [
        ("n2", 1001, True),
        ("n2", 1007, True),
        ("n3", 1001, False),
        ("n2", 990, False),
        ("n2", 1020, False),
    ],
)
def test_only_the_primarys_stall_at_that_time_has_caused_the_failover(
    member: str, ago: float, expected: bool
) -> None:
    assert has_caused_failover(stall(member, 6, ago), TERMS) == expected


def seen(
    ago: float = 1001, seconds: float = 90, term: int = 1, *, resumed: bool = False
) -> Summary:
    one = Absence(member="n2", term=term, at=EPOCH - ago, seconds=seconds, has_resumed=resumed)
    return summary(absences=(one,))


@pytest.mark.parametrize(
    ("resumed", "boot_ago", "how"),
    [
        (True, 5000, "resumed"),
        (False, 1001, "rebooted"),
        (False, 950, "rebooted"),
        (False, 911, "rebooted"),
        (False, 5000, "restarted"),
        (False, 10, "restarted"),
    ],
)
def test_history_says_how_the_old_primary_came_back(resumed: bool, boot_ago: int, how: str) -> None:
    summaries = {
        "n3": seen(seconds=95, resumed=resumed),
        "n1": seen(resumed=resumed),
        "n2": summary(boots=(EPOCH - 9000, EPOCH - boot_ago)),
    }
    assert returns(TERMS, summaries) == {3: Return(member="n2", seconds=90, how=how)}


def test_history_names_only_the_absence_that_ended_the_term() -> None:
    assert returns(TERMS, {"n1": seen()})[3].how == "restarted"
    assert returns(TERMS, {"n1": seen(ago=1005, seconds=2)})[3].seconds == 2
    assert returns(REGISTER.terms, {"n1": seen()}) == {}
    assert returns(TERMS, {"n1": seen(ago=1500), "n3": seen(term=3)}) == {}
