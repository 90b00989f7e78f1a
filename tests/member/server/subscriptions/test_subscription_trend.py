"""Tests which courses of a subscription's lag count as growing."""

import random
from collections.abc import Callable, Mapping

import pytest

from pgregent.member.server.subscriptions.catalog import TableCopy
from pgregent.member.server.subscriptions.lag import PERIOD
from pgregent.member.server.subscriptions.trend import Sample, Trend, with_sample

Rate = Callable[[int], float]
"""Megabytes in this minute."""
Copies = Callable[[int], Mapping[int, TableCopy]]
MINUTES = 180


def reported(written: Rate, capacity: Rate, copies: Copies = lambda _: {}) -> list[int]:
    """Return the minutes in which the lag is reported."""
    trend = Trend()
    wal_end = reached = 0
    found: list[int] = []
    for minute in range(MINUTES):
        wal_end += round(written(minute) * 2**20)
        reached = min(wal_end, reached + round(capacity(minute) * 2**20))
        sample = Sample(at=minute * 60, wal_end=wal_end, reached_lsn=reached, copies=copies(minute))
        trend = with_sample(trend, sample, PERIOD)
        assert len(trend.samples) <= 21
        if trend.is_growing:
            found.append(minute)
    return found


@pytest.mark.parametrize(("written", "capacity"), [(100, 10), (0.001, 0)])
def test_steady_growth_is_reported_after_20_minutes(written: float, capacity: float) -> None:
    assert reported(lambda _: written, lambda _: capacity) == [*range(20, MINUTES)]


def test_a_small_shortfall_is_reported_once_the_subscription_is_five_minutes_behind() -> None:
    assert reported(lambda _: 100, lambda _: 90) == [*range(50, MINUTES)]


def test_growth_in_batches_is_reported_without_interruption() -> None:
    found = reported(lambda minute: 300 * (minute % 3 == 0), lambda _: 50)
    assert found[0] < 30 and found == [*range(found[0], MINUTES)]


@pytest.mark.parametrize("minutes", [1, 6, 15])
def test_a_burst_is_not_reported_however_long_it_takes_to_apply(minutes: int) -> None:
    assert not reported(lambda minute: 1000 if 30 <= minute < 30 + minutes else 9, lambda _: 10)


def test_an_idle_publisher_is_not_reported() -> None:
    assert not reported(lambda minute: 100 * (minute == 0), lambda _: 0)


def test_the_varying_lag_of_a_healthy_subscription_is_not_reported() -> None:
    chance = random.Random(1)
    for _ in range(50):
        assert not reported(lambda _: chance.uniform(50, 150), lambda _: chance.uniform(60, 180))


def test_the_report_ends_when_the_lag_shrinks() -> None:
    found = reported(lambda _: 100, lambda minute: 10 if minute < 100 else 190)
    assert found == [*range(20, 109)]


def copy(pid: int, copied: int) -> TableCopy:
    return TableCopy(pid=pid, copied_rows=copied, received_lsn=0)


@pytest.mark.parametrize(
    ("copies", "is_reported"),
    [
        pytest.param(lambda minute: {1: copy(7, minute)}, False, id="one large table"),
        pytest.param(lambda minute: {minute: copy(minute, 5)}, False, id="many small tables"),
        pytest.param(lambda _: {1: copy(7, 5)}, True, id="it hangs"),
        pytest.param(lambda minute: {1: copy(minute, minute)}, True, id="it keeps failing"),
        pytest.param(lambda n: {1: copy(n, n)} if n % 2 else {}, True, id="it fails at once"),
    ],
)
def test_only_a_copy_that_makes_progress_excuses_growth(copies: Copies, is_reported: bool) -> None:
    assert bool(reported(lambda _: 100, lambda _: 0, copies)) == is_reported


def test_a_quiet_publisher_does_not_end_the_finding_of_a_stopped_subscription() -> None:
    trend = Trend()
    for at in range(200):
        trend = with_sample(trend, Sample(at=at, wal_end=100 + min(at, 60), reached_lsn=100), 10.0)
        assert trend.is_growing or at < 50
    assert not with_sample(trend, Sample(at=200, wal_end=160, reached_lsn=160), 10.0).is_growing
