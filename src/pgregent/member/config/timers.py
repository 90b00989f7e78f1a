"""How long a network fault may last: derived from Patroni's timers, unless it is set."""

from dataclasses import replace

from pgregent.core.timing import RECONNECT_TIME, with_default_timeout, with_failover_timeout
from pgregent.core.types.settings import Settings
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import AgentConfig, Pgregent

PATRONI_MIN_TTL = 20.0
PATRONI_MIN_LOOP_WAIT = 1.0
PATRONI_MIN_RETRY_TIMEOUT = 3.0


def patroni_timers(dcs: Dcs) -> tuple[float, float, float]:
    """Return ttl, loop_wait and retry_timeout as Patroni adjusts them: each has a minimum, and
    loop_wait + 2 × retry_timeout must not exceed ttl."""
    ttl = max(dcs.ttl, PATRONI_MIN_TTL)
    retry_timeout = max(dcs.retry_timeout, PATRONI_MIN_RETRY_TIMEOUT)
    if PATRONI_MIN_LOOP_WAIT + 2 * retry_timeout > ttl:
        return ttl, PATRONI_MIN_LOOP_WAIT, (ttl - PATRONI_MIN_LOOP_WAIT) // 2
    loop_wait = min(max(dcs.loop_wait, PATRONI_MIN_LOOP_WAIT), ttl - 2 * retry_timeout)
    return ttl, loop_wait, retry_timeout


def default_silence_timeout(dcs: Dcs) -> float:
    """Return the timeout with which a cluster rides out the same network faults as with Patroni."""
    ttl, loop_wait, _ = patroni_timers(dcs)
    return ttl - loop_wait + RECONNECT_TIME


def timing_settings(own: Pgregent, dcs: Dcs) -> Settings:
    """Return the core's settings with the timing of this configuration, and defaults otherwise."""
    ttl, loop_wait, retry_timeout = patroni_timers(dcs)
    like_patroni = default_silence_timeout(dcs)
    settings = Settings(
        name="",
        suspect_after=own.suspect_after,
        lease=own.lease,
        short_lease=own.short_lease,
        synchronous=dcs.synchronous_mode != "off",
        is_standby_cluster=dcs.standby_cluster.is_configured,
        kill_after=ttl,
        damped_timeout=like_patroni,
        damping_period=dcs.failover_damping_period,
    )
    if dcs.failover_timeout is not None:
        settings = with_failover_timeout(settings, dcs.failover_timeout)
    elif _has_default_timeout(own, settings):
        settings = with_default_timeout(settings)
    chosen = dcs.failover_timeout or dcs.primary_silence_timeout
    if chosen is None and own.model_fields_set & {"suspect_after", "lease"}:
        return settings
    timeout = like_patroni if chosen is None else chosen
    return replace(
        settings,
        silence_timeout=timeout,
        isolation_timeout=retry_timeout,
        kill_after=max(ttl, timeout + loop_wait - RECONNECT_TIME),
    )


def _has_default_timeout(own: Pgregent, settings: Settings) -> bool:
    """Whether DEFAULT_TIMEOUT applies if `failover_timeout` is not set. An asynchronous primary has
    a longer default, and a file that sets `suspect_after` has chosen that as its timeout."""
    is_asynchronous = not settings.synchronous and not settings.is_standby_cluster
    return not is_asynchronous and "suspect_after" not in own.model_fields_set


def member_timing(config: AgentConfig, dcs: Dcs) -> Settings:
    """Return `timing_settings` for this member. A watchdog protects against a hanging guard, but
    only at the end of the full lease."""
    settings = timing_settings(config.pgregent, dcs)
    has_watchdog = config.watchdog.mode == "required"
    short_lease = settings.short_lease and not has_watchdog
    return replace(settings, name=config.name, short_lease=short_lease, has_watchdog=has_watchdog)
