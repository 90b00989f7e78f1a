"""How long a primary's leases last with given settings, and when a silent one is replaced."""

from pgregent.core.state.server import MIN_SHORT_LEASE
from pgregent.core.types.settings import Settings

DRIFT = 1.05
"""An upper bound for the ratio of two machines' clock speeds."""
GUARD_TIME = 0.25
"""Seconds within which a guard has killed or suspended every process of a server."""
RECONNECT_TIME = 0.7
"""Seconds by which the silence of a network fault exceeds the fault itself."""


def surely_expired(lease: float) -> float:
    """Seconds after its renewal from which other members can rely on the end of a lease."""
    return lease * DRIFT + GUARD_TIME


def _lease_for_silence_timeout(settings: Settings) -> float:
    return round((settings.silence_timeout - GUARD_TIME) / DRIFT, 2)


def short_lease_seconds(settings: Settings) -> float:
    """How long an asynchronous primary's short lease lasts."""
    return max(MIN_SHORT_LEASE, settings.suspect_after, _lease_for_silence_timeout(settings))


def asynchronous_lease(settings: Settings) -> float:
    """How long an asynchronous primary's lease lasts. No standby is promoted before one of the two
    leases has expired, so these lengths enforce `silence_timeout`, also on older releases."""
    return max(settings.lease, _lease_for_silence_timeout(settings))


def replaced_after(settings: Settings) -> float:
    """Seconds of silence after which a primary's host is replaced, if nothing is degraded."""
    if settings.synchronous:
        return settings.suspect_after
    if settings.short_lease:
        return surely_expired(short_lease_seconds(settings))
    return settings.suspect_after + surely_expired(asynchronous_lease(settings))
