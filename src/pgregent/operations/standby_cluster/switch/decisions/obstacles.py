"""Decides whether a switch may stop the writes. `standby_cluster/readiness.py` compares access
rules, settings and logical slots."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from pgregent.common.ports.postgres import UnloggedTables
from pgregent.core.minor_releases import old_release_refusal
from pgregent.core.types import problem_kinds as kinds
from pgregent.core.types.cluster_switch import Phase
from pgregent.core.types.gate_status import GateStatus
from pgregent.core.types.register import FINISHED
from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import Policy
from pgregent.operations.standby_cluster.decisions import readiness
from pgregent.operations.standby_cluster.switch.decisions.answers import Surroundings
from pgregent.operations.standby_cluster.switch.decisions.changes import listed_slots
from pgregent.operations.standby_cluster.switch.decisions.situation import Site

ACCESS_RULES = "access_rules"
SETTINGS = "settings"
LOGICAL_SLOTS = "logical_slots"
PHYSICAL_SLOTS = "physical_slots"
GATES = "gates"
UNLOGGED_TABLES = "unlogged_tables"
LAG = "lag"
ARCHIVE = "archive"
WAY_BACK = "way_back"
UNWELL = "unwell"
SITE_NOT_READY = "site_not_ready"
SWITCH = Policy(
    firm=(SITE_NOT_READY,),
    acceptable=(
        *(ACCESS_RULES, SETTINGS, LOGICAL_SLOTS, PHYSICAL_SLOTS, GATES, UNLOGGED_TABLES),
        *(LAG, ARCHIVE, WAY_BACK, UNWELL),
    ),
)

LAG_MAX_S = 5.0
LAG_MAX_BYTES = 64 << 20
_OF_SHORTFALL = {
    readiness.ACCESS_MISSING: ACCESS_RULES,
    readiness.SETTING_DIFFERS: SETTINGS,
    readiness.SLOT_NOT_COPIED: LOGICAL_SLOTS,
}
_FAULTS = (
    *(kinds.ARCHIVE_FAILING, kinds.FOREIGN_ARCHIVE, kinds.MEMBER_UNFIT, kinds.STANDBY_STUCK),
    *(kinds.COLLATION_MISMATCH, kinds.LOCALE_MISSING, kinds.CHECKSUM_FAILURE),
    *(kinds.STORAGE_MISSING, kinds.STORAGE_INCOMPLETE, kinds.TABLESPACE_STALLED),
)


def of_new_site(new: Site) -> Iterator[Finding]:
    yield from _of_any_site(new, "this cluster")
    if not new.section.get("host"):
        text = "this cluster follows only an archive: set standby_cluster.host"
        yield SWITCH.obstacle(SITE_NOT_READY, text)
        return
    for name, member in sorted(new.members.items()):
        if name in new.successors and member.state != "streaming":
            yield SWITCH.obstacle(SITE_NOT_READY, f"{name} does not stream: {member.why}")
    if not (leader := new.progress.get(new.leader)) or not leader.replayed:
        yield SWITCH.obstacle(
            SITE_NOT_READY, f"the standby leader {new.leader} does not run: see `pgregent why`"
        )
    elif (size := leader.received - leader.replayed) > LAG_MAX_BYTES:
        yield SWITCH.obstacle(LAG, f"{new.leader} has yet to replay {size >> 20} MB: wait for that")


def of_old_site(old: Site, new: Site) -> Iterator[Finding]:
    yield from _of_any_site(old, "the first site")
    if old.has_upstream or not old.is_writable:
        text = f"the first site does not accept writes: {old.status.why}"
        yield SWITCH.obstacle(
            SITE_NOT_READY, f"{text}; to take over without it, run `pgregent promote-cluster`"
        )
    if (record := old.record) is not None and record.phase is not Phase.PREPARED:
        text = "an earlier switch has not finished: run `pgregent switch-cluster` on the first site"
        yield SWITCH.obstacle(SITE_NOT_READY, text)
    yield from of_versions(old, new)
    ours = listed_slots(new.config)
    for name, slot in sorted(listed_slots(old.config).items()):
        is_known = name in ours or name == new.section.get("primary_slot_name")
        if _is_kept_in_standby_cluster(slot or {}) and not is_known:
            yield SWITCH.obstacle(
                PHYSICAL_SLOTS,
                f"the first site's physical slot {name} would retain WAL for nobody once its "
                f"consumer has moved: run `pgregent edit-config --set slots.{name}.type=physical`",
            )


def of_versions(old: Site, new: Site) -> Iterator[Finding]:
    """The promotion may choose any running member that may take over."""

    def version(site: Site, name: str) -> int:
        status = site.by_node.get(name)
        return (status.server_version or 0) if status else 0

    newest = max(old.register.newest_server_version, version(old, old.leader))
    if why := old_release_refusal({name: version(new, name) for name in new.successors}, newest):
        yield SWITCH.obstacle(SITE_NOT_READY, why)


def _is_kept_in_standby_cluster(slot: Mapping[str, Any]) -> bool:
    return "plugin" not in slot and slot.get("cluster_type") != "primary"


def _of_any_site(site: Site, called: str) -> Iterator[Finding]:
    if site.config.get("pause") or site.status.paused:
        yield SWITCH.obstacle(SITE_NOT_READY, f"{called} is paused: run `pgregent resume` there")
    upgrade = site.register.pending_upgrade or site.register.committed_upgrade
    if upgrade is not None and upgrade.phase != FINISHED:
        yield SWITCH.obstacle(
            SITE_NOT_READY, f"{called} has an unfinished major upgrade: finish it"
        )
    for name, status in sorted(site.by_node.items()):
        if status is None:
            yield SWITCH.obstacle(UNWELL, f"the agent of {name} does not answer: start it")
        elif status.switchover or status.restarting or status.restore.under_way:
            yield SWITCH.obstacle(
                SITE_NOT_READY, f"{name} is in a switchover, restart or restore: wait for it"
            )
    for name, member in sorted(site.members.items()):
        for problem in member.problems:
            if problem.kind in (*_FAULTS, kinds.REHEARSING):
                kind = UNWELL if problem.kind in _FAULTS else SITE_NOT_READY
                yield SWITCH.obstacle(kind, f"{name}: {problem.text}; see `pgregent doctor` there")


def of_shortfalls(shortfalls: Iterable[Finding], new: Site) -> Iterator[Finding]:
    """Give the obstacles to the new site's readiness the kinds under which they are accepted."""
    for one in shortfalls:
        unchecked = SITE_NOT_READY if one.member in (None, new.leader) else UNWELL
        yield replace(one, kind=_OF_SHORTFALL.get(one.kind, unchecked))


def of_lag(lag: readiness.Lag) -> Iterator[Finding]:
    if lag.apply_delay > LAG_MAX_S:
        text = f"recovery_min_apply_delay would stop the writes for {lag.apply_delay:g} s"
        yield SWITCH.obstacle(LAG, f"{text}: remove that setting")
    if (lag.size or 0) > LAG_MAX_BYTES or (lag.size and (lag.seconds or 0) > LAG_MAX_S):
        text = f"this cluster is {(lag.size or 0) >> 10} kB and up to {lag.seconds or 0:.0f} s"
        yield SWITCH.obstacle(
            LAG, f"{text} behind, and writes would stop until it has caught up: wait"
        )


def of_unlogged(found: UnloggedTables) -> Iterator[Finding]:
    if found.names:
        names = ", ".join(map(ascii, found.names)) + " and more" * found.has_more
        yield SWITCH.obstacle(
            UNLOGGED_TABLES,
            f"these unlogged tables would lose their rows: {names}; first run ALTER TABLE "
            "… SET LOGGED, or save them with `pg_dump --data-only --table`",
        )
    if found.failure:
        yield SWITCH.obstacle(
            UNLOGGED_TABLES, f"could not check for unlogged tables: {found.failure}"
        )


def of_table_copies(slots: Sequence[str]) -> Iterator[Finding]:
    for name in slots:
        text = f"a subscriber is copying a table through the slot {name}, which would be lost"
        yield SWITCH.obstacle(LOGICAL_SLOTS, f"{text}: wait for it")


def of_surroundings(
    old: Mapping[str, Surroundings], new: Mapping[str, Surroundings]
) -> Iterator[Finding]:
    """The old site's members have looked at the new site's servers."""
    for name, seen in sorted(old.items()):
        for server in (one for one in seen.servers if one.failure):
            yield SWITCH.obstacle(
                WAY_BACK,
                f"{name} could not follow this cluster: {server.failure}; this cluster's "
                "pg_hba must admit the superuser and the replication role from there",
            )
    if any(one.archive for one in old.values()):
        for name in sorted(name for name, seen in new.items() if not seen.archive):
            text = f"the first site archives its WAL, but {name} would not"
            yield SWITCH.obstacle(ARCHIVE, f"{text}: set archive_mode and archive_command")
    for gate in sorted({_name_of(gate) for seen in old.values() for gate in seen.gates}):
        yield from _of_gate(gate, new)


def _of_gate(gate: str, new: Mapping[str, Surroundings]) -> Iterator[Finding]:
    heard = {n: one for n, seen in new.items() for one in seen.gates if _name_of(one) == gate}
    if deaf := sorted(new.keys() - heard.keys()):
        yield SWITCH.obstacle(
            GATES,
            f"the gate {gate} does not hear {', '.join(deaf)}, so its applications would be "
            "locked out: add this cluster's agents to its --agent, and open their port for it",
        )
    if blocked := sorted({name for one in heard.values() for name in one.unreachable}):
        text = f"the gate {gate} cannot connect to PostgreSQL on {', '.join(blocked)}"
        yield SWITCH.obstacle(GATES, f"{text}: open that port for its host")


def _name_of(gate: GateStatus) -> str:
    return gate.name or gate.address
