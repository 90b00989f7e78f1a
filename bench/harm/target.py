"""The target: a network fault does no more harm with pgregent than with Patroni."""

from bench.harm.faults import FLAPPING
from bench.harm.results import Cell, Harm

EXTRA_DOWNTIME_S = 1.0
MOST_FAILOVERS_WHILE_FLAPPING = 2


def misses(own: Cell, patronis: Cell | None) -> list[str]:
    """Return each way in which pgregent's cell misses the target."""
    found = ["failed"] if own.failure else []
    if own.harm is None:
        return found
    if own.fault == FLAPPING.name and own.harm.failovers > MOST_FAILOVERS_WHILE_FLAPPING:
        found.append(f"{own.harm.failovers} failovers")
    if patronis and patronis.harm:
        found += _worse(own.harm, patronis.harm)
    return found


def _worse(own: Harm, patronis: Harm) -> list[str]:
    found: list[str] = []
    if own.lost > patronis.lost:
        found.append(f"lost rows {own.lost} against {patronis.lost}")
    if round(own.downtime_s - patronis.downtime_s, 2) > EXTRA_DOWNTIME_S:
        found.append(f"downtime {own.downtime_s:.1f} s against {patronis.downtime_s:.1f} s")
    is_worth_it = own.failovers > 0 and own.lost == 0 and own.downtime_s < patronis.downtime_s
    if own.sessions_cut and not patronis.sessions_cut and not is_worth_it:
        found.append(f"sessions cut {own.sessions_cut} against 0")
    return found
