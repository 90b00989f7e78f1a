"""Estimates the write downtime of each kind of fault from the settings."""

import math
from dataclasses import dataclass

from pgregent.common.ports.postgres import DISK_PROBE_EVERY, PROBE_TIMEOUT
from pgregent.core.errors import Refused
from pgregent.core.timing import (
    FAILOVER_TIME,
    GUARD_TIME,
    MIN_SHORT_LEASE,
    STEP_TIMEOUT,
    TAKEOVER_S,
    asynchronous_lease,
    give_up_fault_after,
    leader_replaced_after,
    replace_hung_server_after,
    replaced_after,
    stop_server_after,
    surely_expired,
    suspect_primary_after,
)
from pgregent.core.types.settings import Settings
from pgregent.member.config.default_mode import with_default_mode
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import HOLD_TIMEOUT_MAX, AgentConfig, Pgregent
from pgregent.member.config.timers import timing_settings

SYNC_SET_CHANGE_S = 0.5
"""Typical time to change synchronous_standby_names: two register updates, a reload, a commit."""
_HOLD_FOR_ELECTION_S = FAILOVER_TIME + 0.5
"""How long an entry point allows for a slow election, the promotion and its own reconnection."""

TAKEOVER_NOTE = (
    "takeover: election, WAL replay, promotion and the first acknowledged commit, about "
    f"{TAKEOVER_S:g} s on fast hosts; longer if the members are far apart, or if the standby has "
    "much WAL to replay"
)
HAPROXY_NOTE = (
    "behind HAProxy with `inter 3s fall 3 rise 2`, add 3 to 9 s: HAProxy needs 3 to 6 s to mark "
    "the new primary up, and 6 to 9 s to mark the old one down and close its sessions"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Downtime:
    """The write downtime of one fault. `seconds` is 0 for none, and None if it is unbounded."""

    fault: str
    formula: str
    seconds: float | None

    @property
    def estimate(self) -> str:
        """The estimate as text."""
        match self.seconds:
            case None:
                return "not bounded"
            case 0:
                return "none"
            case seconds:
                return f"about {seconds:.1f} s"


_SWITCHOVER = Downtime(
    fault="planned switchover",
    formula="takeover, after a checkpoint and a clean shutdown",
    seconds=TAKEOVER_S,
)

_STANDBY_AND_DCS = Downtime(
    fault="a standby fails while the DCS is unavailable",
    formula="if that outlasts the lease, until one of them responds again",
    seconds=None,
)


def hold_seconds(own: Pgregent, dcs: Dcs) -> float:
    """Return how long an entry point holds a new connection: `hold_timeout`, or else the time of
    the slowest failover, up to a limit."""
    if own.hold_timeout is not None:
        return own.hold_timeout
    return float(min(_slowest_failover(own, dcs), HOLD_TIMEOUT_MAX))


def _slowest_failover(own: Pgregent, dcs: Dcs) -> int:
    """Return the seconds of the slowest failover, also after repeated ones. That covers both modes,
    so haproxy.cfg outlasts a change of the mode."""
    settings = timing_settings(own, dcs)
    detection = max(_disk_given_up_after(settings), stop_server_after(own.suspect_after))
    damped = settings.damped_timeout if settings.damping_period else 0.0
    wait = max(damped, surely_expired(asynchronous_lease(settings)))
    return math.ceil(detection + wait + _HOLD_FOR_ELECTION_S)


def timing_warnings(old: Dcs, new: Dcs) -> tuple[str, ...]:
    """Return what an operator must know about this change of the dynamic configuration."""
    return (
        *longer_hold_warnings(old, new),
        *shorter_timeout_warnings(old, new),
        *outranked_timer_warnings(old, new),
    )


def longer_hold_warnings(old: Dcs, new: Dcs) -> tuple[str, ...]:
    """Warn if a change of the dynamic configuration lengthens failovers. A running HAProxy cannot
    follow it: the number of its retries is fixed."""
    own = Pgregent()
    slowest = _slowest_failover(own, new)
    if slowest <= _slowest_failover(own, old):
        return ()
    silence = round(leader_replaced_after(timing_settings(own, new)), 1)
    when = "after repeated failovers or in asynchronous mode"
    if new.synchronous_mode == "off":
        when = "as after a hung disk"
    text = (
        f"warning: a silent primary is replaced after {silence:g} s, and the slowest failover, "
        f"{when}, can now take {slowest} s"
    )
    hold = hold_seconds(own, new)
    if hold < slowest:
        text += f". New connections are held for at most {hold:g} s"
    if hold > hold_seconds(own, old):
        text += (
            f". If you use HAProxy, set pgregent.hold_timeout to {hold:g}, and generate "
            "haproxy.cfg again; see docs/haproxy.md"
        )
    return (text,)


def shorter_timeout_warnings(old: Dcs, new: Dcs) -> tuple[str, ...]:
    """Warn if a change of the dynamic configuration lets shorter faults lose commits. That includes
    the change to asynchronous mode with a timeout that was chosen for synchronous mode."""
    before, after = (timing_settings(Pgregent(), dcs) for dcs in (old, new))
    limit = after.damped_timeout if before.synchronous else replaced_after(before)
    if after.synchronous or not after.failover_timeout or replaced_after(after) > limit - 0.1:
        return ()
    return (
        f"warning: replication is asynchronous, and failover_timeout is {after.failover_timeout:g}"
        " s, so a stall or network fault of that length loses acknowledged commits",
    )


def outranked_timer_warnings(old: Dcs, new: Dcs) -> tuple[str, ...]:
    """Warn if an older timer was changed, which no longer sets the time of a failover. Runbooks and
    habits do that in an adopted cluster, whose operator has never set `failover_timeout`."""
    timers = ("primary_silence_timeout", "ttl", "loop_wait")
    changed = [name for name in timers if getattr(new, name) not in (None, getattr(old, name))]
    if not changed or new.failover_timeout is None or new.failover_timeout != old.failover_timeout:
        return ()
    return (
        f"warning: {changed[0]} does not change when a silent primary is replaced, because "
        f"failover_timeout is set to {new.failover_timeout:g} s; change or remove that setting",
    )


def common_hold_timeout(
    files: tuple[str, ...], configs: list[AgentConfig], hint: str = ""
) -> float:
    """Return how long the entry point holds new connections, according to these files. Raises
    Refused, ending in `hint`, if they differ in pgregent.hold_timeout."""
    given = [config.pgregent.hold_timeout for config in configs]
    chosen = [(file, hold) for file, hold in zip(files, given, strict=True) if hold is not None]
    if not chosen:
        return max(hold_seconds(config.pgregent, with_default_mode(config)) for config in configs)
    first, expected = chosen[0]
    for file, hold in chosen:
        if hold != expected:
            raise Refused(
                f"{file}: pgregent.hold_timeout: found {hold:g}, expected {expected:g} as in "
                f"{first}: use one value in all files{hint}",
                "files_differ",
            )
    return expected


def estimate_downtime(settings: Settings, dcs: Dcs) -> tuple[Downtime, ...]:
    """Return the downtime of each single fault, assuming that an up-to-date standby exists."""
    if dcs.synchronous_mode == "off":
        return _asynchronous(settings, dcs)
    hung = replace_hung_server_after(settings.suspect_after, settings.failover_timeout)
    silence = replaced_after(settings)
    timer = "failover_timeout" if settings.failover_timeout else "suspect_after"
    return (
        Downtime(
            fault="primary's PostgreSQL or host crashes, and its connections are closed",
            formula="takeover",
            seconds=TAKEOVER_S,
        ),
        Downtime(
            fault="primary's host freezes, loses power or is cut off",
            formula=f"{timer} {silence:g} s + takeover",
            seconds=silence + TAKEOVER_S,
        ),
        Downtime(
            fault="primary's PostgreSQL hangs, its agent still runs",
            formula=f"{hung:g} s, from suspect_after and failover_timeout + takeover",
            seconds=hung + TAKEOVER_S,
        ),
        Downtime(
            fault="primary's PostgreSQL hangs, in a cluster of two members",
            formula=f"{STEP_TIMEOUT:g} × max(suspect_after, 1 s) until its agent stops it + "
            "takeover",
            seconds=stop_server_after(settings.suspect_after) + TAKEOVER_S,
        ),
        _disk_hang(settings),
        Downtime(
            fault="primary crashes, and no standby can be promoted",
            formula=f"{FAILOVER_TIME:g} s + crash recovery; a start that exceeds "
            f"primary_start_timeout ({dcs.primary_start_timeout:g} s) is retried",
            seconds=None,
        ),
        *_standby_lost(settings, dcs),
        _SWITCHOVER,
        Downtime(
            fault="DCS is unavailable",
            formula="writes continue; no failover until the DCS is back",
            seconds=0,
        ),
    )


def _asynchronous(settings: Settings, dcs: Dcs) -> tuple[Downtime, ...]:
    """Return the downtime with asynchronous replication. To prevent split brain, a failover waits
    until the old primary is known to have stopped."""
    silence = 0.0 if settings.short_lease else suspect_primary_after(settings, asynchronous=True)
    stopped_after = replaced_after(settings) - silence
    if settings.silence_timeout:
        is_older = dcs.primary_silence_timeout and not dcs.failover_timeout
        timer = "primary_silence_timeout" if is_older else "failover_timeout"
        lease = f"{timer} {settings.silence_timeout:g} s"
    elif settings.short_lease:
        lease = f"max(suspect_after, {MIN_SHORT_LEASE:g} s) + {GUARD_TIME:g} s"
    else:
        lease = f"lease {settings.lease:g} s"
    lost = f"suspect_after {silence:g} s + {lease}" if silence else lease
    return (
        Downtime(
            fault="primary's PostgreSQL crashes, its agent still runs",
            formula="takeover, after a standby has fetched the missing WAL from the primary's disk",
            seconds=TAKEOVER_S,
        ),
        Downtime(
            fault="primary's host crashes, freezes or is cut off",
            formula=f"{lost} + takeover",
            seconds=replaced_after(settings) + TAKEOVER_S,
        ),
        _disk_hang(settings, f" + {lease}", stopped_after),
        Downtime(fault="a standby fails", formula="commits do not wait for standbys", seconds=0),
        _STANDBY_AND_DCS,
        _SWITCHOVER,
        Downtime(
            fault="DCS is unavailable",
            formula="writes continue while all standbys respond",
            seconds=0,
        ),
    )


def _disk_given_up_after(settings: Settings) -> float:
    return DISK_PROBE_EVERY + give_up_fault_after(settings.suspect_after)


def _disk_hang(settings: Settings, lease: str = "", lease_seconds: float = 0.0) -> Downtime:
    return Downtime(
        fault="primary's disk hangs",
        formula=f"probe {DISK_PROBE_EVERY:g} s + 4 × max(suspect_after, 1 s){lease} + takeover",
        seconds=_disk_given_up_after(settings) + lease_seconds + TAKEOVER_S,
    )


def _standby_lost(settings: Settings, dcs: Dcs) -> tuple[Downtime, ...]:
    k = dcs.synchronous_node_count
    others = "another one streams" if k == 1 else f"{k} others stream"
    another = Downtime(
        fault=f"a standby fails while {others}",
        formula="the other standbys confirm commits",
        seconds=0,
    )
    text = "synchronous_mode_strict: writes wait until a standby streams again"
    waits = Downtime(fault="the only standby fails", formula=text, seconds=None)
    if dcs.synchronous_mode_strict and k == 1:
        return (another, waits)
    one = "the only standby" if k == 1 else f"one of the last {k} standbys"
    return (
        another,
        *((waits,) if dcs.synchronous_mode_strict else ()),
        Downtime(
            fault=f"{one} crashes",
            formula=f"probe {PROBE_TIMEOUT:g} s + change of synchronous_standby_names",
            seconds=PROBE_TIMEOUT + SYNC_SET_CHANGE_S,
        ),
        Downtime(
            fault=f"{one} freezes or is cut off",
            formula=f"suspect_after {settings.suspect_after:g} s + change of "
            "synchronous_standby_names",
            seconds=settings.suspect_after + SYNC_SET_CHANGE_S,
        ),
    )
