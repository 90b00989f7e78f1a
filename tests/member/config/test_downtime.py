"""Tests the estimates of write downtime that pgregent derives from a configuration."""

import re
from pathlib import Path

import pytest

from bench.timeout import SHORT_TIMEOUT
from pgregent.core.reports.tolerance import describe_tolerance
from pgregent.core.timing import leader_replaced_after, short_lease_seconds
from pgregent.member.config.downtime import (
    estimate_downtime,
    hold_seconds,
    shorter_timeout_warnings,
    timing_warnings,
)
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import Pgregent
from pgregent.member.config.timers import timing_settings

WAITS = Dcs(synchronous_mode="on")
QUICK = Dcs(synchronous_mode="on", **SHORT_TIMEOUT)


def bounds(own: Pgregent, dcs: Dcs) -> dict[str, float | None]:
    estimates = estimate_downtime(timing_settings(own, dcs), dcs)
    return {outage.fault: outage.seconds for outage in estimates}


@pytest.mark.parametrize(
    ("event", "fault"),
    [
        ("PostgreSQL killed", "primary's PostgreSQL or host crashes"),
        ("host frozen", "primary's host freezes"),
        ("switchover", "planned switchover"),
    ],
)
def test_an_estimate_agrees_with_the_benchmark(event: str, fault: str) -> None:
    """An estimate cannot know how long the servers themselves take, which the floor shows."""
    page = (Path(__file__).parents[3] / "docs/benchmarks.md").read_text()
    row = re.search(rf"^\| {event} \| ([\d.]+) \S+ \| ([\d.]+) ", page, re.MULTILINE)
    assert row
    floor, measured = map(float, row.groups())
    estimated = [s for name, s in bounds(Pgregent(), QUICK).items() if name.startswith(fault)]
    assert estimated == [pytest.approx(measured, abs=floor)]


def test_a_standby_clusters_leader_has_no_lease_to_wait_for() -> None:
    follows = Dcs.model_validate({"standby_cluster": {"host": "upstream"}})
    waits = [leader_replaced_after(timing_settings(Pgregent(), dcs)) for dcs in (follows, Dcs())]
    assert waits == pytest.approx([6.0, 20.7], abs=0.01)


@pytest.mark.parametrize(
    ("own", "timeout"),
    [(Pgregent(), 6), (Pgregent(lease=9), 6), (Pgregent(suspect_after=8, lease=9), 8)],
)
def test_the_default_timeout_yields_only_to_suspect_after(own: Pgregent, timeout: float) -> None:
    assert leader_replaced_after(timing_settings(own, WAITS)) == timeout


def test_a_primary_that_is_still_asynchronous_keeps_its_longer_default() -> None:
    leases = {short_lease_seconds(timing_settings(Pgregent(), dcs)) for dcs in (WAITS, Dcs())}
    assert len(leases) == 1


def test_silence_costs_suspect_after_and_a_kill_does_not() -> None:
    slow = bounds(Pgregent(suspect_after=4, lease=9), WAITS)
    fast = bounds(Pgregent(), QUICK)
    changed = {fault: (fast[fault], slow[fault]) for fault in fast if fast[fault] != slow[fault]}
    assert changed == {
        "primary's host freezes, loses power or is cut off": (1.1, 4.1),
        "primary's PostgreSQL hangs, its agent still runs": (3.1, 12.1),
        "primary's PostgreSQL hangs, in a cluster of two members": (5.1, 20.1),
        "primary's disk hangs": (5.1, 17.1),
        "the only standby freezes or is cut off": (1.5, 4.5),
    }


def test_failover_timeout_lengthens_only_the_wait_for_a_silent_primary() -> None:
    patient = Dcs(synchronous_mode="on", failover_timeout=60)
    slow = bounds(Pgregent(), patient)
    fast = bounds(Pgregent(), QUICK)
    changed = {fault: slow[fault] for fault in fast if fast[fault] != slow[fault]}
    assert changed == {
        "primary's host freezes, loses power or is cut off": 60.1,
        "primary's PostgreSQL hangs, its agent still runs": 5.1,
    }
    assert hold_seconds(Pgregent(), patient) > 60.1


def test_slots_outlast_a_tolerated_silence() -> None:
    assert Dcs(member_slots_ttl=0, failover_timeout=60).slot_ttl > 70
    assert Dcs(member_slots_ttl=0).slot_ttl == 30


def test_the_older_timeout_still_does_not_delay_a_synchronous_failover() -> None:
    older = Dcs(synchronous_mode="on", primary_silence_timeout=60)
    assert bounds(Pgregent(), older) == bounds(Pgregent(), WAITS)


@pytest.mark.parametrize(
    ("old", "new", "warns"),
    [
        (Dcs(), Dcs(failover_timeout=5), True),
        (Dcs(synchronous_mode="on", failover_timeout=5), Dcs(failover_timeout=5), True),
        (Dcs(failover_timeout=5), Dcs(failover_timeout=5, ttl=40), False),
        (Dcs(failover_timeout=5), Dcs(failover_timeout=9), False),
        (Dcs(), Dcs(failover_timeout=20.7), False),
        (WAITS, Dcs(), False),
        (Dcs(), Dcs(synchronous_mode="on", failover_timeout=1), False),
    ],
)
def test_a_change_that_lets_shorter_faults_lose_commits_gets_a_warning(
    old: Dcs, new: Dcs, warns: bool
) -> None:
    assert bool(shorter_timeout_warnings(old, new)) == warns


@pytest.mark.parametrize("timer", ["primary_silence_timeout", "ttl", "loop_wait"])
def test_changing_an_older_timer_in_vain_gets_a_warning(timer: str) -> None:
    older = {timer: 20 if timer == "ttl" else 11}
    adopted = Dcs(failover_timeout=20.7)
    assert timing_warnings(adopted, Dcs(failover_timeout=20.7, **older))
    assert not timing_warnings(adopted, Dcs(**older))
    assert not timing_warnings(adopted, adopted)


def test_patronis_timers_do_not_delay_a_synchronous_failover() -> None:
    timers = Dcs(synchronous_mode="on", ttl=3600, loop_wait=3600, retry_timeout=3600)
    assert bounds(Pgregent(), timers) == bounds(Pgregent(), WAITS)


@pytest.mark.parametrize(
    ("own", "dcs", "rides_out", "loses"),
    [
        (Pgregent(), Dcs(), 20, 10),
        (Pgregent(), Dcs(ttl=60, loop_wait=5, retry_timeout=25), 55, 25),
        # Patroni raises ttl to 20, and lowers the others until they fit.
        (Pgregent(), Dcs(ttl=10), 19, 9),
        (Pgregent(), Dcs(ttl=30, loop_wait=20), 20, 10),
        (Pgregent(suspect_after=1), Dcs(), 0.6, 1),
        (Pgregent(lease=8), Dcs(), 0.6, 1),
        (Pgregent(), Dcs(primary_silence_timeout=1.3), 0.6, 1),
        (Pgregent(lease=8), Dcs(primary_silence_timeout=15.7), 15, 10),
        (Pgregent(), Dcs(failover_timeout=1), 0.6, 1),
        (Pgregent(suspect_after=20, lease=30), Dcs(failover_timeout=15.7), 15, 10),
        (Pgregent(), Dcs(failover_timeout=15.7, primary_silence_timeout=2), 15, 10),
    ],
)
def test_the_tolerance_of_an_asynchronous_cluster(
    own: Pgregent, dcs: Dcs, rides_out: float, loses: float
) -> None:
    line = describe_tolerance(timing_settings(own, dcs))
    assert [float(n) for n in re.findall(r"([\d.]+)(?:-| s\b)", line)][:2] == [rides_out, loses]
    downtime = bounds(own, dcs)["primary's host crashes, freezes or is cut off"]
    assert downtime == pytest.approx(rides_out + 0.8, abs=0.02)


def test_strict_mode_waits_for_the_only_standby() -> None:
    found = bounds(Pgregent(), Dcs(synchronous_mode="on", synchronous_mode_strict=True))
    assert found["the only standby fails"] is None
    assert found["a standby fails while another one streams"] == 0


def test_two_synchronous_standbys_need_a_sync_set_change_if_one_fails() -> None:
    found = bounds(Pgregent(), Dcs(synchronous_mode="on", synchronous_node_count=2))
    assert found["a standby fails while 2 others stream"] == 0
    assert found["one of the last 2 standbys freezes or is cut off"] == 1.5
    strict = bounds(
        Pgregent(),
        Dcs(synchronous_mode="on", synchronous_node_count=2, synchronous_mode_strict=True),
    )
    assert strict["the only standby fails"] is None
    assert (
        strict["one of the last 2 standbys crashes"] == found["one of the last 2 standbys crashes"]
    )


def test_losing_the_dcs_costs_nothing() -> None:
    assert bounds(Pgregent(), WAITS)["DCS is unavailable"] == 0


def test_an_asynchronous_takeover_waits_for_the_lease() -> None:
    fault = "primary's host crashes, freezes or is cut off"
    assert bounds(Pgregent(lease=4), Dcs())[fault] == pytest.approx(1.4)
    found = bounds(Pgregent(lease=4, short_lease=False), Dcs())
    assert found[fault] == pytest.approx(5.55)
    assert found["a standby fails"] == 0
