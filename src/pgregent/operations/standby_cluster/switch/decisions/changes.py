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
    return config.get(_slots_key(config)) or {}


def _slots_key(config: Mapping[str, Any]) -> str:
    return next((key for key in _SLOTS_KEYS if key in config), _SLOTS_KEYS[0])


def _with_slot(config: Mapping[str, Any], new: Site) -> Config:
    """List the slot that connects the sites, for both kinds of cluster. Whichever site is the
    standby cluster then advances its slot with the other's, so neither retains WAL for nobody."""
    if not (name := new.section.get("primary_slot_name")):
        return dict(config)
    return {**config, _slots_key(config): {**listed_slots(config), name: {"type": "physical"}}}


def _with_record(config: Mapping[str, Any], record: SwitchRecord) -> Config:
    return {**config, RECORD: {key: value for key, value in asdict(record).items() if value}}


def without_record(site: Site) -> Config:
    return {key: value for key, value in site.config.items() if key != RECORD}


def begun(new: Site, old: Site | None, switch_id: str) -> Config:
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
    """Only a later shutdown checkpoint counts from now on."""
    return _with_record(new.config, replace(record, lsn=max(one.written for one in servers)))


def _old_record(new: Site, record: SwitchRecord, phase: Phase) -> SwitchRecord:
    host, port = addresses(new)
    return SwitchRecord(id=record.id, phase=phase, host=host, port=port)


def prepared(old: Site, new: Site, record: SwitchRecord) -> Config:
    """This write precedes the demotion so that a cancellation has something to remove, which makes
    a delayed demotion fail."""
    return _with_record(_with_slot(old.config, new), _old_record(new, record, Phase.PREPARED))


def demoted(old: Site, new: Site, record: SwitchRecord, *, shares_archive: bool) -> Config:
    ours = _old_record(new, record, Phase.DEMOTED)
    inherited = ["primary_slot_name", *["restore_command"] * shares_archive]
    section = {key: new.section[key] for key in inherited if new.section.get(key)}
    section = {"host": ours.host, "port": ours.port, **section}
    return _with_record({**old.config, SECTION: section}, ours)


def promoted(new: Site, record: SwitchRecord) -> Config:
    """The LSN binds the agents, because the leader may be lost before it is promoted."""
    leader = new.progress[new.leader]
    record = replace(record, phase=Phase.PROMOTED, lsn=leader.shutdown_lsn or leader.replayed)
    return _with_record({**new.config, SECTION: {}}, record)


def cancelled(new: Site, record: SwitchRecord) -> Config:
    return _with_record(new.config, replace(record, phase=Phase.CANCELLED))


def reopened(old: Site) -> Config:
    return {**without_record(old), SECTION: {}}
