"""Checks that keep an agent from starting with a wrong configuration or data directory."""

import logging
from dataclasses import replace

from pgregent.adapters.postgres.adoption.unmanaged import foreign_postmaster
from pgregent.adapters.postgres.conf import dry_run
from pgregent.adapters.postgres.preflight import (
    check_members_login,
    unknown_parameters,
    without,
)
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.config.dynamic import Dcs
from pgregent.core.errors import Refused, Unavailable

log = logging.getLogger("pgregent")


async def drop_unknown_parameters(config: ServerConfig) -> ServerConfig:
    """The configuration without parameters that this PostgreSQL does not know, as for Patroni."""
    unknown = await unknown_parameters(config)
    for name in sorted(unknown):
        log.warning("postgresql.parameters.%s: no effect: this PostgreSQL does not know it", name)
    return without(config, unknown)


async def check_start(config: ServerConfig, dynamic: Dcs, *, is_new: bool) -> None:
    """Raise Refused if PostgreSQL would not start, and this member's own file is at fault or there
    is no cluster yet. A mistake in a cluster's dynamic configuration is only logged: an operator
    needs a running agent to correct the mistake."""
    try:
        check_members_login(config)
    except Refused as refused:
        log.warning("%s", refused)
    found = await dry_run.complaint(config)
    if not found:
        return
    text = f"PostgreSQL would not start with this configuration: {found}"
    given = dynamic.postgresql.parameters.items()
    parameters = {name: value for name, value in given if name in config.parameters}
    shared = replace(config, parameters=parameters, custom_conf=b"")
    if is_new or not await dry_run.complaint(shared):
        raise Refused(text)
    log.error("%s: change the dynamic configuration", text)


def refuse_unmanaged_server(config: ServerConfig) -> None:
    """Raise Unavailable if a server runs here that pgregent did not start: without the register,
    nothing says which cluster that server belongs to."""
    postmaster = foreign_postmaster(config.data_dir, config.state_dir)
    if postmaster is not None:
        raise Unavailable(
            "dcs",
            f"it holds no register, and PostgreSQL runs in {config.data_dir} (process "
            f"{postmaster}), which pgregent did not start: stop it, or see `pgregent adopt --help`",
        )


def refuse_to_create(config: ServerConfig, system_id: str) -> None:
    """Raise Unavailable if this agent would create a cluster in the scope of a Patroni cluster."""
    if not (config.data_dir / "PG_VERSION").exists():
        raise Unavailable(
            "dcs",
            f"it holds no register, but its key `initialize` names a Patroni cluster, {system_id}, "
            f"and {config.data_dir} holds no data: to take that cluster over, run `pgregent adopt` "
            "on its primary's host; for a new one choose another scope, or see `patronictl remove`",
        )
