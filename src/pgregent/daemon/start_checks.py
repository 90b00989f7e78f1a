"""Checks of the DCS, the configuration and the data directory before an agent starts."""

import logging
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.ports import dcs as port
from pgregent.core.codec import Keys, decode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.operations.restore import is_cut_over_due
from pgregent.core.types.durable import Durable, Stage
from pgregent.core.types.register import Register
from pgregent.core.upgrade.member import has_unsettled_files
from pgregent.daemon.identity_checks import check_name_unused, check_scope, check_slot_name_unused
from pgregent.member.agent.open_dcs import keys
from pgregent.member.agent.patroni_keys.reader import Entries
from pgregent.member.agent.patroni_keys.writer import check_no_patroni
from pgregent.member.api.tls import client_context
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.conf import awaited_files
from pgregent.member.server.control.unmanaged import foreign_postmaster
from pgregent.member.server.datadir.preflight import (
    check_data_dir,
    check_files,
    check_members_login,
    check_parameters,
    without_parameters,
)
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf.validation import unknown_parameters
from pgregent.setup.adoption.patroni_state import read_patroni_state

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class DcsAtStart:
    """The DCS's keys at the agent's start. `register` is the one in the DCS; `known` falls back to
    this member's copy. `patroni_system_id` is the value of Patroni's key `initialize`."""

    entries: Entries
    register: Register | None
    known: Register | None
    patroni_system_id: str


async def check_dcs(
    config: AgentConfig, dcs: port.Dcs, durable: Durable, *, guarded: bool
) -> DcsAtStart:
    """Read the DCS. Raises Refused if Patroni or another cluster or member has this scope or name.

    `guarded`: PostgreSQL still runs under its guard. Only a running agent can stop that server, so
    fewer checks apply.
    """
    place = keys(config)
    entries = await check_no_patroni(dcs, place, config.name, guarded=guarded)
    tls = client_context(config.restapi, config.ctl)
    saved_url = "" if guarded else durable.api_urls.get(config.name, "")
    await check_name_unused(
        config.name, config.scope, place, entries, tls, skip_dns=guarded, saved_url=saved_url
    )
    register = _stored_register(entries, place, durable)
    known = register or durable.register
    patroni = read_patroni_state(entries, config.dcs_path, leader_counts=False)
    if not guarded:
        check_scope(config, durable, register, patroni)
        check_slot_name_unused(config.name, place, entries, known)
    return DcsAtStart(
        entries=entries, register=register, known=known, patroni_system_id=patroni.system_id
    )


def _stored_register(entries: Entries, keys: Keys, durable: Durable) -> Register | None:
    """Return the register in the DCS, or None. Raises Refused if it is corrupt and this member has
    no copy."""
    found = entries.get(keys.register)
    try:
        return decode(Register, found.value, f"the DCS key {keys.register}") if found else None
    except Refused:
        if durable.register is None:
            raise
        return None


async def check_server(
    config: ServerConfig, dynamic: Dcs, durable: Durable, dcs: DcsAtStart, *, guarded: bool
) -> None:
    """Check PostgreSQL's configuration and data directory. Raises Refused and Unavailable."""
    check_parameters(config.parameters)
    if has_unsettled_files(durable) or _has_missed_upgrade(durable, dcs.register):
        return  # The agent has to complete or undo the upgrade before the files make sense.
    await check_files(config)
    if not guarded:
        await _check_start(config, dynamic, is_new=dcs.known is None)
    if durable.stage is Stage.NONE and not is_cut_over_due(durable):
        register = durable.register or dcs.register
        check_data_dir(config.data_dir, config.bin_dir, register.system_id if register else "")
    # Without the register, nothing shows which cluster such a server belongs to.
    if dcs.register is None and (pid := foreign_postmaster(config.data_dir, config.state_dir)):
        raise Unavailable(
            "dcs",
            f"no register found, and PostgreSQL is running in {config.data_dir} (PID {pid}) but "
            "was not started by pgregent; stop it, or see `pgregent adopt --help`",
        )
    if dcs.known is None:
        _check_not_initialized(dcs.patroni_system_id, config.data_dir)


async def check_scope_unused(config: AgentConfig, dcs: port.Dcs) -> None:
    """Raise Unavailable if a new cluster would be a second one beside Patroni's. The checks at the
    start do not suffice, because the DCS may have been unreachable then."""
    entries = await dcs.read(config.dcs_path)
    if keys(config).register in entries:
        return
    patroni = read_patroni_state(entries, config.dcs_path, leader_counts=False)
    if names := ", ".join(patroni.running):
        why = f"Patroni is running in this scope as {names}; see `pgregent adopt --help`"
        raise Unavailable("dcs", f"{why}, or choose another scope")
    _check_not_initialized(patroni.system_id, config.postgresql.data_dir)


def _check_not_initialized(system_id: str, data_dir: Path) -> None:
    if system_id and not (data_dir / "PG_VERSION").exists():
        raise Unavailable(
            "dcs",
            "no register found, but the key `initialize` belongs to the Patroni cluster "
            f"{system_id}, and {data_dir} has no data; to take that cluster over, run "
            "`pgregent adopt` on its primary's host; for a new cluster, choose another scope or "
            "see `patronictl remove`",
        )


def _has_missed_upgrade(durable: Durable, stored: Register | None) -> bool:
    """Whether the cluster was upgraded without this member, and no restore has undone that."""
    known = durable.register
    if stored is None or known is None or (upgrade := stored.committed_upgrade) is None:
        return False
    return known.system_id == upgrade.old_system_id != stored.system_id


async def drop_unknown_parameters(config: ServerConfig) -> ServerConfig:
    """Return the configuration without parameters unknown to this PostgreSQL, as Patroni does."""
    unknown = await unknown_parameters(config)
    for name, why in sorted(unknown.items()):
        log.warning("postgresql.parameters.%s: no effect: %s", name, why)
    return without_parameters(config, unknown)


async def _check_start(config: ServerConfig, dynamic: Dcs, *, is_new: bool) -> None:
    """Raise Refused if PostgreSQL would not start because of this member's own file, or in a new
    cluster. An error in an existing cluster's dynamic configuration is only logged, because the
    operator needs a running agent to correct it."""
    try:
        check_members_login(config)
    except Refused as refused:
        log.warning("%s", refused)
    error = await awaited_files.find_start_error(config, is_new=is_new)
    if not error:
        return
    text = f"PostgreSQL would not start with this configuration: {error}"
    given = dynamic.postgresql.parameters.items()
    parameters = {name: value for name, value in given if name in config.parameters}
    shared = replace(config, parameters=parameters, custom_conf=b"")
    if is_new or not await awaited_files.find_start_error(shared):
        raise Refused(text, "would_not_start")
    log.error("%s; correct the dynamic configuration", text)
