"""The seconds of commits that a standby cluster may lack are never understated."""

from dataclasses import replace

from pgregent.operations.standby_cluster.decisions.lag import Progress, find_lag

OWN = Progress(
    at=500, clock=9000, timeline=1, lsn=100, oldest_open_xid=7, next_xid=7, last_commit=1000
)
AHEAD = replace(OWN, lsn=160, next_xid=8, clock=9010)


def test_wal_without_a_commit_is_no_lag() -> None:
    lag = find_lag(OWN, replace(OWN, lsn=160), [])
    assert (lag.seconds, lag.size) == (0, 60)


def test_an_old_transaction_may_have_committed() -> None:
    assert find_lag(replace(OWN, oldest_open_xid=5), replace(OWN, lsn=160), []).seconds == 8000


def test_received_commits_count_before_they_are_replayed() -> None:
    assert find_lag(replace(OWN, lsn=160), AHEAD, []).seconds == 0


def test_another_timeline_proves_nothing() -> None:
    assert find_lag(OWN, replace(OWN, timeline=2), []).seconds == 8000


def test_the_last_position_that_has_arrived_is_a_bound() -> None:
    earlier = [replace(OWN, at=200), replace(OWN, at=380), replace(AHEAD, at=440)]
    assert find_lag(OWN, AHEAD, earlier).seconds == 120
    assert find_lag(OWN, None, earlier).seconds == 120


def test_the_last_commit_is_a_bound_by_the_upstreams_clock() -> None:
    assert find_lag(OWN, AHEAD, []).seconds == 8010


def test_without_a_bound_the_lag_is_unknown() -> None:
    assert find_lag(replace(OWN, last_commit=0), None, []).seconds is None
    assert find_lag(replace(OWN, last_commit=9005), None, []).seconds is None
