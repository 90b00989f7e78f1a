"""The sessions that are likeliest to hold up a promotion are ended first."""

import pytest

from pgregent.member.server.promotion.promotion_blockers import (
    NEXT_GRACE_S,
    Suspicion,
    due,
    suspicion,
)
from pgregent.postgres.queries.promotion import Activity

NONE, WAITING, WORKING, STALLED = Suspicion


@pytest.mark.parametrize(
    ("state", "event_type", "event", "asleep", "awake"),
    [
        ("idle", "Client", "ClientRead", NONE, NONE),
        ("idle in transaction", "Client", "ClientRead", NONE, NONE),
        ("active", "Client", "ClientRead", WAITING, WAITING),
        ("active", "Timeout", "PgSleep", WAITING, WAITING),
        ("active", "Activity", "WalSenderMain", WAITING, WAITING),
        ("starting", "Client", "ClientRead", STALLED, WORKING),
        ("idle", "Client", "ClientWrite", STALLED, WORKING),
        ("active", "IO", "CopyToWrite", STALLED, WORKING),
        ("active", None, None, STALLED, WORKING),
    ],
)
def test_a_session_is_stalled_if_it_sleeps_where_it_ignores_signals(
    state: str, event_type: str | None, event: str | None, asleep: Suspicion, awake: Suspicion
) -> None:
    session = Activity(
        pid=1, kind="client backend", state=state, event_type=event_type, event=event, since=""
    )
    assert suspicion(session, is_frozen=False, is_asleep=True) is asleep
    assert suspicion(session, is_frozen=False, is_asleep=False) is awake
    assert suspicion(session, is_frozen=True, is_asleep=True) is STALLED


def test_less_likely_sessions_end_only_if_none_is_likelier_and_the_wait_goes_on() -> None:
    suspects = {1: NONE, 2: WAITING, 3: WORKING, 4: STALLED, 5: STALLED}
    late = NEXT_GRACE_S + 0.1
    for at_once, later in (([4, 5], [4, 5]), ([], [3]), ([], [2]), ([], [])):
        assert (due(suspects, 0.0), due(suspects, late)) == (at_once, later)
        suspects = {pid: found for pid, found in suspects.items() if pid not in later}
    assert due({}, late) == []
