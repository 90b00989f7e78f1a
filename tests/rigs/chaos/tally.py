"""Sums up the rounds of a chaos run in one line."""

from collections.abc import Sequence
from statistics import median

from tests.rigs.chaos.rounds import Round
from tests.rigs.cluster.checkers.clones import totals


def summary(rounds: Sequence[Round]) -> str:
    """Return the totals. Figures per fault would mislead: many rounds have two faults."""
    if not rounds:
        return "no round was played"
    kinds = {name for played in rounds for name in played.nemeses}
    downtimes = [max(played.outages.values(), default=0.0) for played in rounds]
    failed = sum(bool(played.violations) for played in rounds)
    return (
        f"{len(rounds)} rounds, {failed} of them failed; "
        f"{', '.join(sorted({played.dcs for played in rounds}))}; {len(kinds)} kinds of fault, "
        f"{sum(played.acknowledged for played in rounds):,} acknowledged commits; "
        f"write downtime: median {median(downtimes):.2f} s, worst {max(downtimes):.2f} s; "
        f"redundant again after at most {max(played.redundant_s for played in rounds):.2f} s; "
        f"{totals([clone for played in rounds for clone in played.clones])}"
    )
