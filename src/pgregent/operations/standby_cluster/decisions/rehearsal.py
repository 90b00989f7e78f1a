"""Decides for how long a member is kept away from production because of a rehearsal.

That begins before the promotion, when the register announces the rehearsal. It outlasts the
demotion, because the member has the rehearsal's WAL until it is rewound.
"""

from dataclasses import dataclass, replace

from pgregent.core.types.register import REHEARSAL, Promotion, Register
from pgregent.core.wal.skipped_timelines import AFTER_PROMOTION


@dataclass(frozen=True, slots=True, kw_only=True)
class Participation:
    """What a member remembers while it is isolated. The state directory has these fields."""

    first_timeline: int = 0
    """The rehearsal's first timeline, or before the promotion a lower bound; 0: unknown."""
    is_disposable: bool = False
    """True if it was a rehearsal from its start, so that no commit of production is in its WAL."""
    stops_subscriptions: bool = False
    began_at: float = 0.0
    """A Unix time."""


def isolated_promotion(register: Register | None) -> Promotion | None:
    """Return the promotion if it is a rehearsal. One that release 0.6 has recorded is left alone:
    that cluster may have been in real use ever since."""
    promotion = register.promotion if register else None
    is_isolated = promotion and promotion.kind == REHEARSAL and promotion.is_confirmed
    return promotion if is_isolated else None


def participation_in(
    register: Register | None, known: Participation | None, timeline: int, now: float
) -> Participation | None:
    """Return what a member on this `timeline` has to remember, if it has remembered `known`."""
    promotion = isolated_promotion(register)
    if register is None or promotion is None:
        return known
    known = known or Participation(is_disposable=register.is_standby_cluster, began_at=now)
    lowest = max(timeline + AFTER_PROMOTION, register.last_term) + 1 if timeline else 0
    return replace(
        known,
        first_timeline=promotion.term or known.first_timeline or lowest,
        stops_subscriptions=known.stops_subscriptions or promotion.has_subscriptions,
    )


def abandoned_timelines(register: Register, known: Participation) -> range:
    """Return the timelines of a rehearsal that is over; none if it has become the replacement."""
    if not known.first_timeline:
        return range(0)
    later = register.promotion.term if register.promotion else 0
    return range(known.first_timeline, later or register.newest_term + 1)


def is_over(register: Register, known: Participation, timeline: int, of_leader: int) -> bool:
    """Whether a member on this `timeline` may end its isolation. A timeline is 0 if it is unknown.
    From a leader that is not rewound yet, the member would fetch the rehearsal's files again."""
    abandoned = abandoned_timelines(register, known)
    if isolated_promotion(register) or not timeline or timeline in abandoned:
        return False
    return not abandoned or (of_leader > 0 and of_leader not in abandoned)
