"""Decides where each setting of a plain server goes, so that every member has it.

A setting goes into the dynamic configuration, unless it may be a secret or names a host's file.
Those go into postgresql.base.conf in the data directory, which every clone copies.
"""

import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pgregent.common.utilities.booleans import as_shown, is_off
from pgregent.common.utilities.commit_levels import is_weak
from pgregent.common.utilities.parameter_names import (
    CLUSTER_WIDE,
    LIMITS,
    MANAGED,
    RECOVERY_CONF,
    SOCKETS,
    belongs_to_host,
    is_address_or_tls,
    is_tuning,
)
from pgregent.member.config.redact import is_secret_name
from pgregent.member.config.shown_values import is_harmless_parameter, redact_dynamic
from pgregent.member.health.findings import Finding
from pgregent.member.server.server_config import DEFAULT_PARAMETERS, FIXED_PARAMETERS
from pgregent.postgres.formats.parameter_values import split_list
from pgregent.postgres.formats.shell_commands import programs_in
from pgregent.setup.conversion.changes import change

SLOT_LIMIT = "max_slot_wal_keep_size"
_INTEGER = re.compile("0|-?[1-9][0-9]{0,14}")
_SHARED_WITH_MEMBERS = ("max_replication_slots", "max_wal_senders")
_DROPPED = (
    MANAGED
    | {*FIXED_PARAMETERS, *RECOVERY_CONF}
    | {"external_pid_file", "stats_temp_directory", "synchronized_standby_slots"}
)
"""The agent sets these, or they belong to the server's former service or standbys."""
_ARCHIVERS = ("archive_command", "archive_library")
_KNOWN_PROGRAMS = frozenset(
    {"barman-wal-archive", "cp", "gzip", "mkdir", "mv", "pgbackrest", "pgregent", "test", "true"}
)
"""These take no secret, or only in an option with a telling name. Any other program may."""
_REPLICATION_TIMEOUTS = {"wal_receiver_timeout": "60s", "wal_sender_timeout": "60s"}
"""PostgreSQL's defaults, which are longer than pgregent's."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """How much the server replicates already."""

    consumers: int = 0
    """Its replication slots, or its WAL senders if there are more of those."""
    has_subscriptions: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Carried:
    dynamic: Mapping[str, str]
    """All parameters of the dynamic configuration."""
    in_file: Mapping[str, str]
    changes: tuple[Finding, ...]

    @property
    def as_stored(self) -> dict[str, str | int]:
        """The dynamic parameters as an operator would write them: integers without quotes."""
        return {n: int(v) if _INTEGER.fullmatch(v) else v for n, v in self.dynamic.items()}


def carry_settings(
    server: Mapping[str, str],
    *,
    shared: Mapping[str, str],
    own: Mapping[str, str],
    defaults: Mapping[str, object],
    usage: Usage,
) -> Carried:
    """Place the `server`'s settings. They override those of bootstrap.dcs (`shared`), but not the
    parameters of the member's file (`own`). `defaults` are those of the cluster-wide parameters."""
    own = {name: value for name, value in own.items() if name not in CLUSTER_WIDE}
    shared = _without_lower_limits(shared, defaults)
    replaced = dict(_replaced(server, {**shared, **own}))
    kept = {n: v for n, v in server.items() if n not in _DROPPED and n not in replaced}
    kept.setdefault(SLOT_LIMIT, "-1")
    if usage.consumers or usage.has_subscriptions:
        kept = _REPLICATION_TIMEOUTS | kept
    raised = dict(_raised(kept, shared, defaults, usage))
    wanted = {**shared, **kept, **raised}
    in_file = {n: v for n, v in kept.items() if _stays_in_file(n, v)}
    changes = (
        *filter(None, replaced.values()),
        *(change(f"{n} rises from {server.get(n, defaults[n])} to {v}") for n, v in raised.items()),
        *_added({**shared, **own}, own, kept | raised),
        *_of_the_agent(server, {**wanted, **own}),
    )
    return Carried(
        dynamic={name: value for name, value in wanted.items() if name not in in_file},
        in_file={name: value for name, value in in_file.items() if name not in own},
        changes=changes,
    )


def may_be_secret(name: str, value: str) -> bool:
    """Whether a setting must stay out of the DCS and of messages. Of PostgreSQL's own parameters,
    only a command can have a secret; the text of any other parameter can be one."""
    if not value.isprintable():
        return True
    if is_harmless_parameter(name, value):
        return False
    if "." in name or is_secret_name(name):
        return True
    document = {"postgresql": {"parameters": {name: value}}}
    if not name.endswith("_command") or not value:
        return False
    return bool(redact_dynamic(document).secrets) or not _runs_only_known_programs(value)


def _runs_only_known_programs(command: str) -> bool:
    programs = [os.path.basename(program) for program in programs_in(command)]
    is_whole = len(programs) == len(re.split(r"[;&|]+", command))
    return is_whole and _KNOWN_PROGRAMS.issuperset(programs)


def _stays_in_file(name: str, value: str) -> bool:
    return belongs_to_host(name) or is_address_or_tls(name) or may_be_secret(name, value)


def _replaced(
    server: Mapping[str, str], given: Mapping[str, str]
) -> Iterator[tuple[str, Finding | None]]:
    """Yield the settings with which the cluster cannot work, or which would undo its archiving."""
    for name, is_unsafe in (("fsync", is_off), ("synchronous_commit", is_weak)):
        if is_unsafe(value := server.get(name, "on")):
            text = f"{name} changes from {value} to on, so commits take longer but are never lost"
            yield name, change(text, name=name)
    if server.get("wal_level", "").lower() == "minimal":
        yield (
            "wal_level",
            change("wal_level rises from minimal, which allows no standby"),
        )
    if any(given.get(name) for name in _ARCHIVERS):
        yield from dict.fromkeys({*_ARCHIVERS, *given.keys() & {"archive_mode"}}).items()
        archives = not is_off(server.get("archive_mode", "off"))
        for name in _ARCHIVERS:
            if archives and server.get(name, "") not in ("", given.get(name)):
                text = f"the cluster's archiving replaces the server's {name}, and so its backups"
                yield name, change(text, name=name)


def _raised(
    kept: Mapping[str, str],
    shared: Mapping[str, str],
    defaults: Mapping[str, object],
    usage: Usage,
) -> Iterator[tuple[str, str]]:
    """Yield the cluster-wide parameters of which the cluster needs more than the server has."""
    for name in sorted(LIMITS):
        wanted = _number(shared.get(name))
        if name in _SHARED_WITH_MEMBERS:
            wanted = max(wanted, _number(defaults[name]) + usage.consumers)
        if wanted > _number(kept.get(name, defaults[name])):
            yield name, str(wanted)
    if shared.get("wal_level") == "logical" and kept.get("wal_level", "").lower() != "logical":
        yield "wal_level", "logical"


def _number(value: object) -> int:
    return int(text) if (text := str(value)).isdecimal() else 0


def _without_lower_limits(
    shared: Mapping[str, str], defaults: Mapping[str, object]
) -> dict[str, str]:
    lower = {n for n in LIMITS & shared.keys() if _number(shared[n]) < _number(defaults[n])}
    return {name: value for name, value in shared.items() if name not in lower}


def _added(
    given: Mapping[str, str], own: Mapping[str, str], kept: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield what the member's file asks for, and the server does not have."""
    for name, value in sorted(given.items()):
        if name not in kept or (name in own and as_shown(kept[name]) != as_shown(value)):
            shown = "the value" if may_be_secret(name, value) else f"{value}, the value"
            text = f"{name} becomes {shown} in the member's file"
            is_noticed = _do_clients_notice(name, kept.get(name, ""), value)
            yield change(text, name=name if is_noticed else "")


def _do_clients_notice(name: str, before: str, after: str) -> bool:
    """Certificates, archiving, durability and the agent's parameters have rules of their own."""
    if name == SOCKETS:
        old, new = ({*map(os.path.realpath, split_list(one))} for one in (before, after))
        return not old <= new
    has_own_rule = is_address_or_tls(name) or name.startswith("archive_")
    has_own_rule |= name in {"fsync", "synchronous_commit", *CLUSTER_WIDE, *_DROPPED}
    return not (has_own_rule or belongs_to_host(name) or is_tuning(name))


def _of_the_agent(server: Mapping[str, str], wanted: Mapping[str, str]) -> Iterator[Finding]:
    for name in ("synchronous_standby_names", "synchronized_standby_slots"):
        if server.get(name):
            yield change(
                f"the agent replaces {name}, so nothing waits for those standbys", name=name
            )
    if server.get("restore_command"):
        yield change("restore_command is not used: set it under postgresql.recovery_conf")
    yield change("the agent restarts PostgreSQL after a crash, and sets cluster_name")
    if unset := [name for name in sorted(DEFAULT_PARAMETERS) if name not in wanted]:
        yield change(f"pgregent's defaults apply to {', '.join(unset)}")
