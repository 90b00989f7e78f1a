"""Which faults a primary survives if a watchdog device has to reset its host within the lease."""

from pgregent.core.state import State
from pgregent.core.timing import HEARD_WITHIN, WATCHDOG_STEP, asynchronous_lease, longest_freeze
from pgregent.core.types.observation import WatchdogLimits
from pgregent.core.types.record import WatchdogTolerance
from pgregent.core.types.settings import Settings


def watchdog_tolerance(
    settings: Settings, limits: WatchdogLimits | None = None
) -> WatchdogTolerance | None:
    """What a primary with these settings survives; None without a watchdog. The leader of a standby
    cluster has no lease, so its device is never armed."""
    if not settings.has_watchdog or settings.is_standby_cluster:
        return None
    lease = settings.lease if settings.synchronous else asynchronous_lease(settings)
    if limits is None:
        return WatchdogTolerance(freeze=longest_freeze(lease))
    freeze = longest_freeze(lease, limits.longest)
    if not limits.kills:
        return WatchdogTolerance(freeze=freeze)
    stops_after = lease - limits.longest
    if not settings.synchronous:
        stops_after = min(stops_after, settings.isolation_timeout)
    return WatchdogTolerance(freeze=freeze, killed_after=stops_after - WATCHDOG_STEP - HEARD_WITHIN)


def own_watchdog_tolerance(state: State) -> WatchdogTolerance | None:
    """What this member tells the others of its watchdog."""
    if not state.is_primary:
        return None
    return watchdog_tolerance(state.settings, state.postgres.watchdog_limits)
