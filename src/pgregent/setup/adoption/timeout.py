"""Chooses the failover timeout of an adopted cluster, and tells the operator about it.

An adoption must not make a cluster fail over sooner than it did under Patroni. The timeout is
written into the dynamic configuration before the register exists, so no agent can fail over without
it. `release` leaves it there: Patroni ignores the key, and a second adoption finds the operator's
last choice.
"""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass

from pgregent.core.errors import Refused
from pgregent.core.fencing.watchdog import watchdog_tolerance
from pgregent.core.timing import DEFAULT_TIMEOUT, TAKEOVER_S, leader_replaced_after
from pgregent.member.config.downtime import longer_hold_warnings
from pgregent.member.config.dynamic import Dcs as Dynamic
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.timers import default_silence_timeout, member_timing


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeoutChoice:
    """What an adoption does about the failover timeout."""

    found: Dynamic
    """The dynamic configuration before the adoption."""
    write: float | None = None
    """The value to write into `failover_timeout`; None leaves the configuration as it is."""
    why: str
    """Where the value to write comes from, or else why nothing is written."""

    @property
    def changes(self) -> dict[str, float]:
        """The changes to the dynamic configuration."""
        if self.write is None:
            return {}
        return {"failover_timeout": int(self.write) if self.write.is_integer() else self.write}

    @property
    def dynamic(self) -> Dynamic:
        """The dynamic configuration with the chosen timeout."""
        return self.found.model_copy(update=self.changes)


def for_patroni_cluster(found: Dynamic, asked: float | None) -> TimeoutChoice:
    """Choose the timeout when the first host is adopted. `asked` is the command's option."""
    if asked is not None:
        return _as_asked(found, asked)
    like_patroni = round(default_silence_timeout(found), 2)
    if recorded := _recorded(found):
        why = f"{recorded} is already set, and is kept; Patroni's timing equals {like_patroni:g} s"
        return TimeoutChoice(found=found, why=why)
    why = "which keeps the tolerance that ttl and loop_wait gave the cluster under Patroni"
    return TimeoutChoice(found=found, write=like_patroni, why=why)


def for_standalone_server(found: Dynamic, asked: float | None) -> TimeoutChoice:
    """Choose the timeout of a server that never failed over, and so has no tolerance to keep."""
    return _unchanged(found) if asked is None else _as_asked(found, asked)


def for_managed_cluster(found: Dynamic, asked: float | None, file: str) -> TimeoutChoice:
    """Keep the timeout of a cluster whose first host is adopted already: its agents may be running,
    and the operator may have changed the setting since. Raises Refused if `asked` differs."""
    if asked is not None and asked != found.failover_timeout:
        current = "not set" if found.failover_timeout is None else f"{found.failover_timeout:g}"
        raise Refused(
            f"--failover-timeout {asked:g} applies only to the first host that is adopted, and the "
            f"cluster's failover_timeout is {current}: leave the option out, and run "
            f"`{_edit_command(file, asked)}`"
        )
    return _unchanged(found)


def _as_asked(found: Dynamic, asked: float) -> TimeoutChoice:
    recorded = _recorded(found) if found.failover_timeout != asked else ""
    instead = f", in place of {recorded}" if recorded else ""
    return TimeoutChoice(found=found, write=asked, why=f"as --failover-timeout asks{instead}")


def _unchanged(found: Dynamic) -> TimeoutChoice:
    recorded = _recorded(found)
    why = f"the cluster has {recorded}" if recorded else "failover_timeout is not set"
    return TimeoutChoice(found=found, why=why)


def _recorded(found: Dynamic) -> str:
    """Return the setting with which an operator has chosen the timeout; empty if there is none."""
    if found.failover_timeout is not None:
        return f"failover_timeout: {found.failover_timeout:g}"
    if found.synchronous_mode == "off" and found.primary_silence_timeout is not None:
        return f"primary_silence_timeout: {found.primary_silence_timeout:g}"
    return ""


def describe(
    choice: TimeoutChoice, config: AgentConfig, file: str, *, written: bool = True
) -> Iterator[str]:
    """Yield the lines that say what was chosen, what it costs, and how to change it."""
    dynamic = choice.dynamic
    if choice.write is None:
        yield choice.why
    else:
        verb = "wrote" if written else "the adoption will write"
        setting = f"failover_timeout: {choice.write:g}"
        yield f"{verb} {setting} into the dynamic configuration, {choice.why}"
    if config.bootstrap.dcs.failover_timeout not in (None, dynamic.failover_timeout):
        yield f"bootstrap.dcs.failover_timeout in {file} has no effect on this cluster"
    yield from longer_hold_warnings(choice.found, dynamic)
    settings = member_timing(config, dynamic)
    timeout = leader_replaced_after(settings)
    if settings.is_standby_cluster:
        yield f"if the leader's host is lost, replication stops for about {timeout:g} s"
    else:
        yield (
            f"if the primary's host is lost, writes stop for about {timeout + TAKEOVER_S:.1f} "
            "s; a crash of PostgreSQL does not wait for the timeout"
        )
    if watchdog := watchdog_tolerance(settings):
        yield (
            "the required watchdog may reset the primary's host if that is frozen for over "
            f"{watchdog.freeze:g} s"
        )
    verb = "lower" if timeout > DEFAULT_TIMEOUT else "change"
    example = DEFAULT_TIMEOUT if round(timeout) != DEFAULT_TIMEOUT else DEFAULT_TIMEOUT / 2
    risk = "" if settings.synchronous else "an asynchronous failover can lose commits; "
    yield f"{risk}to {verb} the timeout once the agents run, for example to {example:g} s:"
    yield f"  {_edit_command(file, example)}"


def _edit_command(file: str, seconds: float) -> str:
    return f"pgregent edit-config -c {shlex.quote(file)} -s failover_timeout={seconds:g}"
