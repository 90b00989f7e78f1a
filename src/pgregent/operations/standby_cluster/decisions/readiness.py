"""Decides whether a standby cluster could serve its upstream's clients, and what it would lack.

The dataclasses are JSON that other releases read.
"""

import json
import re
import shlex
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from pgregent.member.health.finding_kinds import NOTE
from pgregent.member.health.findings import Finding, finding
from pgregent.member.health.obstacles import Policy
from pgregent.operations.comparison.decisions.proxy_access import find_gap
from pgregent.operations.comparison.decisions.setup import HBA, IDENT, Setup
from pgregent.operations.comparison.decisions.with_upstream import UpstreamComparison

ACCESS_MISSING = "upstream_access_missing"
SETTING_DIFFERS = "upstream_setting_differs"
SLOT_NOT_COPIED = "upstream_slot_not_copied"
NOT_CHECKED = "upstream_not_checked"
SLOT_UNSAFE = "upstream_slot_unsafe"
DIFFERS = "upstream_differs"
HARMS_CLIENTS = (ACCESS_MISSING, SETTING_DIFFERS, SLOT_NOT_COPIED)
"""The kinds of shortfalls that clients would notice after a promotion."""
TAKEOVER = Policy(firm=(*HARMS_CLIENTS, NOT_CHECKED))
"""What keeps a standby cluster from being ready to take its upstream's place."""

PGREGENT = "pgregent"
PATRONI = "patronictl"
"""The programs that change the configuration of a managed upstream."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogicalSlot:
    """A slot of the upstream that must survive a promotion."""

    name: str
    database: str
    plugin: str
    is_listed: bool
    """Whether the standby cluster's `slots` have it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamingSlot:
    """The upstream's slot that standby_cluster.primary_slot_name names."""

    name: str
    exists: bool
    is_lost: bool
    is_limited: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Lag:
    """What the leader has not received."""

    seconds: float | None = None
    """It has all commits but those of at most this many last seconds. None: unknown."""
    size: int | None = None
    """In bytes of WAL; None if unknown."""
    apply_delay: float = 0.0
    """The leader's recovery_min_apply_delay, in seconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpstreamFacts:
    """What a standby cluster's leader has found out about the upstream."""

    has_host: bool = True
    failure: str = ""
    """Why `setup` is missing, although the upstream has a host."""
    lag: Lag = Lag()
    setup: Setup | None = None
    is_standby: bool = False
    """Whether the best of the upstream's servers is in recovery."""
    program: str = ""
    """PGREGENT or PATRONI; empty for a plain server."""
    logical_slots: tuple[LogicalSlot, ...] = ()
    streaming_slot: StreamingSlot | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Successor:
    """A member that may be promoted."""

    setup: Setup
    logical_slots: Collection[str] = ()
    """The slots of which it has a usable copy."""
    pending_restart: Collection[str] = ()
    needs_slots: bool = True
    """False for a nostream standby. It never has copies, and a promotion prefers one that has."""


def find_shortfalls(
    upstream: UpstreamFacts, successors: Mapping[str, Successor], hosts: Collection[str]
) -> Iterator[Finding]:
    """Compare each successor with the upstream. `hosts` are those of the standby cluster."""
    if upstream.setup is None:
        yield _not_checked(upstream)
        return
    for name, one in sorted(successors.items()):
        compared = UpstreamComparison(
            theirs=upstream.setup, member=name, own=one.setup, hosts=hosts
        )
        yield from _differences(compared, one.pending_restart)
        needed = upstream.logical_slots if one.needs_slots else ()
        lacking = (slot for slot in needed if slot.name not in one.logical_slots)
        yield from (_not_copied(slot, name) for slot in lacking)
    if upstream.streaming_slot is not None:
        yield from _check_streaming_slot(upstream.streaming_slot, upstream.program)


def _not_checked(upstream: UpstreamFacts) -> Finding:
    text = "the upstream's access rules, settings and logical slots were not compared: "
    if not upstream.has_host:
        remedy = (
            "compare them yourself, or run `pgregent edit-config --set standby_cluster.host=HOSTS`"
        )
        return finding(
            NOT_CHECKED, None, f"{text}this cluster follows only its archive", NOTE, remedy
        )
    remedy = (
        "check that the upstream runs, and that its pg_hba admits the superuser from this "
        "cluster's hosts to the database postgres"
    )
    return finding(NOT_CHECKED, None, text + upstream.failure, remedy=remedy)


def _differences(compared: UpstreamComparison, pending: Collection[str]) -> Iterator[Finding]:
    def shortfall(kind: str, text: str, remedy: str) -> Finding:
        return finding(kind, compared.member, text, remedy=remedy)

    differences = compared.differences()
    for one in differences:
        if not one.is_tuning:
            kind = ACCESS_MISSING if one.is_access else SETTING_DIFFERS
            yield shortfall(kind, compared.describe(one), compared.next_step(one, pending))
    if gap := find_gap(compared.own.hba, compared.theirs.hosts, compared.hosts):
        yield shortfall(ACCESS_MISSING, gap.text, gap.remedy)
    if tuning := [one for one in differences if one.is_tuning and one.name not in pending]:
        text = "; ".join(map(compared.describe, tuning))
        yield shortfall(DIFFERS, text, f"unless that is intended, {compared.remedy(*tuning)}")
    for name in sorted({HBA, IDENT}.difference(one.name for one in differences)):
        if surplus := compared.surplus(name):
            remedy = "unless that is intended, remove such a record where it is set"
            yield shortfall(DIFFERS, f"{name} {compared.describe_extra(surplus)}", remedy)


def _not_copied(slot: LogicalSlot, member: str) -> Finding:
    keys = {"type": "logical", "database": slot.database, "plugin": slot.plugin}
    remedy = (
        f"{_edit_slot(PGREGENT, slot.name, keys)}, which restarts each member once; if nobody "
        "needs the slot here, list it in `ignore_slots`"
    )
    if slot.is_listed:
        remedy = "wait until the agent has copied it; `pgregent why` says what prevents that"
    text = f"a promotion would lose the upstream's logical slot {slot.name}"
    return finding(SLOT_NOT_COPIED, member, text, remedy=remedy)


def _check_streaming_slot(slot: StreamingSlot, program: str) -> Iterator[Finding]:
    def shortfall(text: str, remedy: str) -> Finding:
        return finding(SLOT_UNSAFE, None, text, remedy=f"on the upstream, {remedy}")

    create = f"SELECT pg_create_physical_replication_slot('{slot.name}', true)"
    if not slot.exists:
        text = f"the upstream lacks the slot {slot.name}, so this cluster cannot stream"
        listing = _edit_slot(program, slot.name, {"type": "physical"})
        yield shortfall(text, listing if program else f"run `{create}`")
    elif slot.is_lost:
        text = f"the upstream has removed WAL that its slot {slot.name} retained for this cluster"
        drop = f"run `SELECT pg_drop_replication_slot('{slot.name}')`"
        yield shortfall(text, drop if program else f"{drop}, and then `{create}`")
    if not slot.is_limited:
        text = (
            f"the upstream's slot {slot.name} has no limit, so an outage of this cluster can fill "
            "the upstream's disk"
        )
        remedy = (
            f"run `{program} edit-config --pg max_slot_wal_keep_size=10GB`"
            if program
            else "run `ALTER SYSTEM SET max_slot_wal_keep_size = '10GB'`, and then "
            "`SELECT pg_reload_conf()`"
        )
        yield shortfall(text, f"{remedy}; choose a size that its disk can spare")


def _edit_slot(program: str, name: str, keys: Mapping[str, str]) -> str:
    pairs = (f"slots.{name}.{key}={_as_yaml(value)}" for key, value in keys.items())
    words = (word for pair in pairs for word in ("--set", pair))
    return f"run `{shlex.join((program, 'edit-config', *words))}`"


def _as_yaml(text: str) -> str:
    is_plain = re.fullmatch(r"(?!(?i:null|true|false|yes|no|on|off)$)[A-Za-z_]\w*", text)
    return text if is_plain else json.dumps(text)
