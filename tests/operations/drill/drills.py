"""Builds the results of imaginary drills, for the tests of the reports."""

from collections.abc import Sequence

from pgregent.operations.drill.history import Attempt, Outcome
from pgregent.operations.drill.record import Recorded
from pgregent.operations.drill.rounds import Round
from pgregent.operations.drill.run import Drill
from pgregent.operations.drill.verdict import lost_or_repeated

BEGAN = 1_800_000_000.0
RATE = 50
EVERY_S = 10.0
"""Seconds from one fault to the next."""


def drill(outages_ms: Sequence[tuple[str, int]], lose: int = 0, trouble: str = "") -> Drill:
    """A drill with these faults, each with its downtime, that lost `lose` acknowledged rows."""
    rounds = [
        Round(
            fault=fault,
            members=["n1"],
            at=BEGAN + 1 + EVERY_S * n,
            outage_ms=ms,
            recorded=Recorded(min_ms=ms, max_ms=ms, agrees=True),
            whole_s=ms / 1000 + 4.0,
            errors=1,
        )
        for n, (fault, ms) in enumerate(outages_ms)
    ]
    history = [_attempt(key, rounds) for key in range(int(RATE * EVERY_S * len(rounds)))]
    there = [attempt.key for attempt in history if attempt.outcome == "ok"]
    keys = there[lose:]
    found = lost_or_repeated(history, keys)
    seconds = EVERY_S * len(rounds)
    return Drill(
        began=BEGAN,
        moment=0.0,
        seconds=seconds,
        rounds=rounds,
        trouble=trouble,
        history=history,
        keys=keys,
        violations=found,
        synchronous=lose == 0,
    )


def _attempt(key: int, rounds: Sequence[Round]) -> Attempt:
    end = key / RATE
    out = any(0 < end - (r.at - BEGAN) < r.outage_ms / 1000 for r in rounds)
    outcome: Outcome = "unknown" if out else "ok"
    return Attempt(
        key=key,
        path="entry",
        start=end,
        end=end,
        outcome=outcome,
        detail="the server is <b>gone</b>" * out,
    )
