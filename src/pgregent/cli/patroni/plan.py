"""Decides whether and how a host can be adopted, and what that changes."""

import os
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from pgregent.adapters.postgres.adoption import unmanaged
from pgregent.adapters.postgres.preflight import check_data_dir, check_files, check_parameters
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.agent.patroni_keys.reader import word
from pgregent.cli.patroni.scope import Scope
from pgregent.cli.patroni.stale_keys import ended
from pgregent.config.dynamic import Dcs as Dynamic
from pgregent.config.parameters import is_weak_commit
from pgregent.core.errors import Refused
from pgregent.core.migration.adoption import DataDir, Join, Nothing, PatronisWord, TakeOver, adopt
from pgregent.core.migration.standby_adoption import adopt_standby
from pgregent.core.types import Durable

UNLIMITED = {"max_slot_wal_keep_size": -1}


@dataclass(frozen=True, slots=True)
class Planned:
    """An adoption that passed all checks, with the data needed to carry it out."""

    plan: TakeOver | Join | Nothing
    server: ServerConfig
    changes: Mapping[str, Any]
    """What changes in the dynamic configuration."""
    warnings: tuple[str, ...]
    """Warnings about ignored keys in the dynamic configuration."""
    standbys: tuple[str, ...]
    """The members that stream from this server."""
    ended: frozenset[str]
    """The members whose Patroni is stopped, although their keys are still in the DCS."""
    synchronous: bool
    maximum_lag: int | None
    """maximum_lag_on_failover, if it applies: only with asynchronous replication."""

    @property
    def role(self) -> str:
        """The role that this member gets."""
        if not isinstance(self.plan, TakeOver):
            return "a standby"
        return "the standby cluster's leader" if self.plan.register.follows else "the primary"


async def planned(scope: Scope, *, patroni_runs: bool = False) -> Planned:
    """Plan the adoption of this host. Raises Unavailable, and Refused, also if Patroni is running,
    unless `patroni_runs` allows that."""
    name = scope.config.name
    told = word(scope.entries, scope.base, leader_counts=not _in_force(scope))
    gone = await ended(scope.entries, scope.base, told.running)
    running = () if patroni_runs else tuple(n for n in told.running if n not in gone)
    before, _ = await scope.dynamic.read()
    changed = changes(before)
    dynamic = await scope.dynamic.with_changes(_as_here(scope, changed))
    server = await examined(scope, dynamic.dcs)
    seen, own = await unmanaged.look(server), scope.store.load(name)
    if seen.data.is_standby and own.register is None:
        await _refuse_namesake(name, server)
    if _follows(scope, dynamic.dcs):
        changed = {**changed, "pause": None}
    told = replace(told, running=running)
    plan = _plan(scope, dynamic.dcs, told, seen.data, own, patroni_runs=patroni_runs)
    synchronous = dynamic.dcs.synchronous_mode != "off"
    unlimited = synchronous or _follows(scope, dynamic.dcs)
    limit = None if unlimited else dynamic.dcs.maximum_lag_on_failover
    return Planned(plan, server, changed, dynamic.warnings, seen.standbys, gone, synchronous, limit)


def _in_force(scope: Scope) -> bool:
    """True if the register exists and has not been released to Patroni."""
    return scope.register is not None and not scope.register.given_back


def _follows(scope: Scope, dynamic: Dynamic) -> bool:
    """True if this is a standby cluster."""
    if scope.register is not None and _in_force(scope):
        return scope.register.follows
    return dynamic.standby_cluster.counts


def _plan(
    scope: Scope,
    dynamic: Dynamic,
    told: PatronisWord,
    data: DataDir,
    own: Durable,
    *,
    patroni_runs: bool,
) -> TakeOver | Join | Nothing:
    if _follows(scope, dynamic):
        return adopt_standby(own, data, told, scope.register, now=time.time())
    if patroni_runs and data.is_standby and not _in_force(scope):
        return Join(own)  # Its primary is adopted first.
    strict = dynamic.synchronous_mode_strict
    return adopt(own, data, told, scope.register, now=time.time(), strict=strict)


async def _refuse_namesake(name: str, server: ServerConfig) -> None:
    """Raise Refused if this standby streams under another member's name."""
    found = await unmanaged.streams_as(server)
    if found not in ("", name):
        raise Refused(
            f"the data directory belongs to member {found}, according to its primary_conninfo: "
            "correct `name`, or use that member's file"
        )


async def examined(scope: Scope, dynamic: Dynamic) -> ServerConfig:
    """Run an agent's startup checks, and return the server's settings. Raises Refused."""
    data_dir = scope.data_dir
    check_data_dir(data_dir, scope.bin_dir, "")
    if not (data_dir / "PG_VERSION").exists():
        raise Refused("no data directory to adopt; start the agent, which clones the primary")
    server = scope.server(dynamic)
    check_parameters(server.parameters)
    await check_files(server)
    runs_as = server.owner.uid if server.owner is not None else os.geteuid()
    if (owner := data_dir.stat().st_uid) != runs_as:
        raise Refused(
            f"the data directory belongs to user {owner}, and an agent started by this user would "
            f"run PostgreSQL as {runs_as}: run both as user {owner}"
        )
    return server


def changes(before: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the changes to the dynamic configuration `before`: slots keep WAL without a limit, as
    under Patroni, and a weak synchronous_commit is removed. Patroni's pause stays until the
    primary's agent starts; a standby cluster has no primary, so the caller removes it there."""
    shared: Mapping[str, Any] = before.get("postgresql") or {}
    parameters: Mapping[str, Any] = shared.get("parameters") or {}
    changed: dict[str, Any] = {n: v for n, v in UNLIMITED.items() if n not in parameters}
    if is_weak_commit(parameters.get("synchronous_commit")):
        changed["synchronous_commit"] = None
    return {"postgresql": {"parameters": changed}}


def _as_here(scope: Scope, changed: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the changes as they apply on this member: without Patroni's cluster-wide callbacks if
    its file has its own. The DCS keeps them for a return to Patroni."""
    if not scope.config.postgresql.callbacks.commands:
        return changed
    return {**changed, "postgresql": {**changed["postgresql"], "callbacks": None}}
