"""The dynamic configuration that each step stores."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from typing import Any

from pgregent.core.types.cluster_switch import Phase
from pgregent.operations.standby_cluster.switch.decisions.answers import ServerState
from pgregent.operations.standby_cluster.switch.decisions.arrival import uncopied_slots
from pgregent.operations.standby_cluster.switch.decisions.situation import (
    RECORD,
    SECTION,
    Site,
    SwitchRecord,
)

Config = dict[str, Any]
_SLOTS_KEYS = ("slots", "permanent_slots", "permanent_replication_slots")


def addresses(site: Site) -> tuple[str, str]:
    """Return the members' hosts and ports, as lists for libpq."""
    members = [one for _, one in sorted(site.members.items()) if one.host]
    ports = [str(one.port) for one in members]
    hosts = ",".join(one.host for one in members)
    return hosts, ",".join(ports[:1] if len(set(ports)) == 1 else ports)


def listed_slots(config: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the permanent slots of a dynamic configuration."""
    return config.get(_slots_key(config)) or {}


def _slots_key(config: Mapping[str, Any]) -> str:
    """Return the key under which the configuration lists its permanent slots."""
    return next((key for key in _SLOTS_KEYS if key in config), _SLOTS_KEYS[0])


def _with_slot(config: Mapping[str, Any], new: Site) -> Config:
    """Return the configuration with the slot that connects the sites among its permanent slots."""
    # Both sites list it. Whichever is the standby cluster then advances its slot with the other's,
    # so neither retains WAL for nobody.
    if not (name := new.section.get("primary_slot_name")):
        return dict(config)
    return {**config, _slots_key(config): {**listed_slots(config), name: {"type": "physical"}}}


def _with_record(config: Mapping[str, Any], record: SwitchRecord) -> Config:
    """Return the configuration with this record of the switch."""
    return {**config, RECORD: {key: value for key, value in asdict(record).items() if value}}


def without_record(site: Site) -> Config:
    """Return a site's configuration without its record of the switch."""
    return {key: value for key, value in site.config.items() if key != RECORD}


def begun(new: Site, old: Site | None, switch_id: str) -> Config:
    """Return the new site's configuration that records the beginning of a switch. `old` is None for
    an upstream without agents."""
    record = SwitchRecord(
        id=switch_id,
        phase=Phase.BEGUN,
        host=str(new.section.get("host") or ""),
        port=str(new.section.get("port") or 5432),
        lsn=new.progress[new.leader].replayed,
    )
    if old is None:
        return _with_record(new.config, record)
    abandoned = tuple(sorted(uncopied_slots(new, old)))
    record = replace(record, term=old.register.term, abandoned_slots=abandoned)
    return _with_record(_with_slot(new.config, new), record)


def after_restart(new: Site, servers: Sequence[ServerState], record: SwitchRecord) -> Config:
    """Return the new site's configuration that notes a restart of an upstream without agents."""
    # The upstream may have commits after its last shutdown, so only a shutdown checkpoint after
    # this LSN counts.
    return _with_record(new.config, replace(record, lsn=max(one.written for one in servers)))


def _old_record(new: Site, record: SwitchRecord, phase: Phase) -> SwitchRecord:
    """Return the old site's record of this switch, which names the new site's members."""
    host, port = addresses(new)
    return SwitchRecord(id=record.id, phase=phase, host=host, port=port)


def prepared(old: Site, new: Site, record: SwitchRecord) -> Config:
    """Return the old site's configuration that records the switch, and lists its slot."""
    # This write precedes the demotion so that a cancellation has something to remove, which makes a
    # delayed demotion fail.
    return _with_record(_with_slot(old.config, new), _old_record(new, record, Phase.PREPARED))


def demoted(old: Site, new: Site, record: SwitchRecord, *, shares_archive: bool) -> Config:
    """Return the old site's configuration that makes it a standby cluster of the new site."""
    ours = _old_record(new, record, Phase.DEMOTED)
    inherited = ["primary_slot_name", *["restore_command"] * shares_archive]
    section = {key: new.section[key] for key in inherited if new.section.get(key)}
    section = {"host": ours.host, "port": ours.port, **section}
    return _with_record({**old.config, SECTION: section}, ours)


def promoted(new: Site, record: SwitchRecord) -> Config:
    """Return the new site's configuration that requests its promotion."""
    leader = new.progress[new.leader]
    # The leader may be lost before it is promoted, and its successor may lack the last commits. So
    # the record says where those end, and no agent promotes a member with less WAL.
    record = replace(record, phase=Phase.PROMOTED, lsn=leader.shutdown_lsn or leader.replayed)
    return _with_record({**new.config, SECTION: {}}, record)


def cancelled(new: Site, record: SwitchRecord) -> Config:
    """Return the new site's configuration that marks the switch as cancelled."""
    return _with_record(new.config, replace(record, phase=Phase.CANCELLED))


def reopened(old: Site) -> Config:
    """Return the old site's configuration that lets it accept writes again."""
    return {**without_record(old), SECTION: {}}
