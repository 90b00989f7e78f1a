"""Which network faults a cluster rides out, for `why`, `doctor` and the configuration checks."""

from pgregent.core.failover.damping import is_damped
from pgregent.core.failover.futility import is_failover_futile
from pgregent.core.fencing.watchdog import own_watchdog_tolerance, watchdog_tolerance
from pgregent.core.state import State
from pgregent.core.synchronous.sites import members_by_site
from pgregent.core.timing import (
    DCS_RECONNECT,
    RECONNECT_TIME,
    asynchronous_lease,
    replaced_after,
    short_lease_seconds,
    silence_until_replaced,
    suspect_primary_after,
)
from pgregent.core.types.record import Record, WatchdogTolerance
from pgregent.core.types.register import SyncSet
from pgregent.core.types.settings import Settings


def silence_timeout(state: State) -> float:
    """Seconds of silence after which the primary's host would be replaced now."""
    register = state.register
    settings = state.settings
    damped = settings.damped_timeout if is_damped(state) else 0.0
    if register is None or not register.sync_sets:
        return max(suspect_primary_after(settings, asynchronous=False), damped)
    if not register.sync_set.asynchronous:
        sites = members_by_site(state).values()
        faces_one_site = len(sites) == 2 and [register.primary.name] in sites
        seconds = _timeout_of_voters(state, register.sync_set, DCS_RECONNECT * faces_one_site)
        return max(seconds, damped)
    seconds = suspect_primary_after(settings, asynchronous=True)
    record = (
        state.heartbeats.published if state.is_primary else state.peer(register.primary.name).record
    )
    short_lease = record.short_lease if record is not None else 0.0
    lease = register.sync_set.lease
    return max(silence_until_replaced(seconds, lease=lease, short_lease=short_lease), damped)


def _timeout_of_voters(state: State, sync_set: SyncSet, for_dcs: float) -> float:
    """After how many seconds enough synchronous standbys give up a silent primary, if it gets
    `for_dcs` more seconds to reach the DCS. A member that lacks `failover_timeout` is assumed to
    have this member's `suspect_after`."""
    own = suspect_primary_after(state.settings, asynchronous=False)

    def timeout_of(record: Record | None) -> float:
        chosen = own if record is None else record.failover_timeout or state.settings.suspect_after
        is_futile = is_failover_futile(state) if record is None else record.is_failover_futile
        return max(chosen + for_dcs, state.settings.damped_timeout if is_futile else 0.0)

    timeouts = sorted(timeout_of(state.last_record(member.name)) for member in sync_set.members)
    return timeouts[sync_set.electors - 1] if sync_set.k else own + for_dcs


def describe_tolerance(settings: Settings) -> str:
    """One line: the longest fault that causes no failover, and what a longer one can lose."""
    return _describe(settings, replaced_after(settings), watchdog_tolerance(settings))


def _describe(settings: Settings, timeout: float, watchdog: WatchdogTolerance | None) -> str:
    if watchdog is not None and watchdog.killed_after:
        timeout = min(timeout, watchdog.killed_after)
    text = _describe_network(settings, timeout)
    if watchdog is None:
        return text
    if watchdog.freeze < timeout - RECONNECT_TIME or watchdog.killed_after:
        freeze = _seconds(watchdog.freeze)
        text += f"; the watchdog may reset a host that is frozen for over {freeze}"
    if watchdog.killed_after:
        text += "; restart the primary's service to replace its old guard, which tolerates less"
    return text


def _describe_network(settings: Settings, timeout: float) -> str:
    rides_out = f"a network fault of up to {_seconds(timeout - RECONNECT_TIME)} causes no failover"
    if settings.synchronous:
        return f"{rides_out}; a longer one can, but that loses no commit that a standby confirmed"
    lease = short_lease_seconds(settings) if settings.short_lease else asynchronous_lease(settings)
    # A primary that still reaches most members serves for its whole lease.
    first = _seconds(lease)
    if settings.isolation_timeout < lease:
        first = f"{settings.isolation_timeout:g}-{first}"
    return (
        f"{rides_out}; a longer one can lose the commits of its first "
        f"{first}, and what had not been replicated; `synchronous_mode: on` loses none"
    )


def explain_tolerance(state: State) -> str:
    """A sentence that says how long a network fault may last now without causing a failover; empty
    if there is no primary to replace."""
    if state.register is None or state.register.term == 0:
        return ""
    record = state.last_record(state.register.primary.name)
    watchdog = own_watchdog_tolerance(state) if state.is_primary else record and record.watchdog
    text = _describe(state.settings, silence_timeout(state), watchdog)
    if not is_damped(state):
        return text
    left = state.network.damped_until - state.now
    return f"after repeated failovers, and until the link has been stable for {left:.0f} s: {text}"


def _seconds(value: float) -> str:
    return f"{max(0.1, round(value, 1)):g} s"
