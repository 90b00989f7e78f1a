"""Decides whether and how a host can be adopted, and what that changes."""

import os
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from pgregent.core.errors import Refused
from pgregent.core.reports.tolerance import describe_tolerance
from pgregent.member.config.dynamic import Dcs as Dynamic
from pgregent.member.config.parameters import is_weak_commit
from pgregent.member.config.role_keys import refuse_role_keys
from pgregent.member.config.timers import member_timing
from pgregent.member.server.datadir.preflight import check_data_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.instance import Instance
from pgregent.setup.adoption import inspection, timeout
from pgregent.setup.adoption.decisions.adoption import (
    Join,
    NothingToDo,
    TakeOver,
    adopt,
    check_scope,
)
from pgregent.setup.adoption.decisions.standby_adoption import adopt_standby
from pgregent.setup.adoption.patroni_state import read_patroni_state
from pgregent.setup.adoption.scope import Scope
from pgregent.setup.adoption.stopped_patronis import find_stopped_patronis

UNLIMITED = {"max_slot_wal_keep_size": -1}


@dataclass(frozen=True, slots=True, kw_only=True)
class AdoptionPlan:
    """An adoption that passed all checks, with the data needed to carry it out."""

    plan: TakeOver | Join | NothingToDo
    server: ServerConfig
    changes: Mapping[str, Any]
    """What changes in the dynamic configuration."""
    warnings: tuple[str, ...]
    """Warnings about ignored keys in the dynamic configuration."""
    standbys: tuple[str, ...]
    """The members that stream from this server."""
    stopped: frozenset[str]
    """The members whose Patroni is stopped, although their keys are still in the DCS."""
    synchronous: bool
    maximum_lag: int | None
    """maximum_lag_on_failover, if it applies: only with asynchronous replication."""
    tolerance: str
    """Which network faults the cluster rides out."""
    timeout: timeout.TimeoutChoice

    @property
    def role(self) -> str:
        if not isinstance(self.plan, TakeOver):
            return "a standby"
        return (
            "the standby cluster's leader"
            if self.plan.register.is_standby_cluster
            else "the primary"
        )


async def plan_adoption(
    scope: Scope, file: str, failover_timeout: float | None, *, patroni_runs: bool = False
) -> AdoptionPlan:
    """Plan the adoption of this host, whose configuration is in `file`. Raises Unavailable, and
    Refused, also if Patroni is running, unless `patroni_runs` allows that."""
    name = scope.config.name
    patroni_state = read_patroni_state(
        scope.entries, scope.base, leader_counts=not _is_register_active(scope)
    )
    stopped = await find_stopped_patronis(scope.entries, scope.base, patroni_state.running)
    running = () if patroni_runs else tuple(n for n in patroni_state.running if n not in stopped)
    before, _ = await scope.dynamic.read()
    changed = dynamic_config_changes(before)
    dynamic = await scope.dynamic.preview(_changes_for_this_member(scope, changed))
    server = check_server(scope, dynamic.dcs)
    seen = await inspection.inspect(server)
    own = scope.store.load(name)
    if seen.data.is_standby and own.register is None:
        await _check_member_name(name, server)
    patroni_state = replace(patroni_state, running=running)
    register = scope.register
    follows = _is_standby_cluster(scope, dynamic.dcs)
    if follows:
        changed = {**changed, "pause": None}
        plan = adopt_standby(own, seen.data, patroni_state, register, now=time.time())
    elif patroni_runs and seen.data.is_standby and not _is_register_active(scope):
        check_scope(own, seen.data, patroni_state, register)
        plan = Join(own)  # Its primary is adopted first.
    else:
        strict = dynamic.dcs.synchronous_mode_strict
        plan = adopt(own, seen.data, patroni_state, register, now=time.time(), strict=strict)
    if not isinstance(plan, NothingToDo):
        refuse_role_keys(scope.config, dynamic.dcs)
    synchronous = dynamic.dcs.synchronous_mode != "off"
    limit = None if synchronous or follows else dynamic.dcs.maximum_lag_on_failover
    if isinstance(plan, TakeOver) or not _is_register_active(scope):
        chosen = timeout.for_patroni_cluster(dynamic.dcs, failover_timeout)
    else:
        chosen = timeout.for_managed_cluster(dynamic.dcs, failover_timeout, file)
    line = describe_tolerance(member_timing(scope.config, chosen.dynamic))
    return AdoptionPlan(
        plan=plan,
        server=server,
        changes={**changed, **chosen.changes},
        warnings=dynamic.warnings,
        standbys=seen.standbys,
        stopped=stopped,
        synchronous=synchronous,
        maximum_lag=limit,
        tolerance=line,
        timeout=chosen,
    )


def _is_register_active(scope: Scope) -> bool:
    """True if the register exists and has not been released to Patroni."""
    return scope.register is not None and not scope.register.is_released_to_patroni


def _is_standby_cluster(scope: Scope, dynamic: Dynamic) -> bool:
    if scope.register is not None and _is_register_active(scope):
        return scope.register.is_standby_cluster
    return dynamic.standby_cluster.is_configured


async def _check_member_name(name: str, server: Instance) -> None:
    """Raise Refused if this standby streams under another member's name."""
    found = await inspection.read_application_name(server)
    if found not in ("", name):
        raise Refused(
            f"the data directory belongs to member {found}, according to its primary_conninfo: "
            "correct `name`, or use that member's file"
        )


def check_server(scope: Scope, dynamic: Dynamic) -> ServerConfig:
    """Check the data directory as an agent does at its start, and return the server's settings.
    `scope.dynamic` has checked the configuration. Raises Refused."""
    data_dir = scope.data_dir
    check_data_dir(data_dir, scope.bin_dir, "")
    if not (data_dir / "PG_VERSION").exists():
        raise Refused("no data directory to adopt; start the agent, which clones the primary")
    server = scope.server(dynamic)
    runs_as = server.owner.uid if server.owner is not None else os.geteuid()
    if (owner := data_dir.stat().st_uid) != runs_as:
        raise Refused(
            f"the data directory belongs to user {owner}, and an agent started by this user would "
            f"run PostgreSQL as {runs_as}: run both as user {owner}"
        )
    return server


def dynamic_config_changes(before: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the changes to the dynamic configuration `before`: slots keep WAL without a limit, as
    under Patroni, and a weak synchronous_commit is removed. Patroni's pause stays until the
    primary's agent starts; a standby cluster has no primary, so the caller removes it there."""
    shared: Mapping[str, Any] = before.get("postgresql") or {}
    parameters: Mapping[str, Any] = shared.get("parameters") or {}
    changed: dict[str, Any] = {n: v for n, v in UNLIMITED.items() if n not in parameters}
    if is_weak_commit(parameters.get("synchronous_commit")):
        changed["synchronous_commit"] = None
    return {"postgresql": {"parameters": changed}}


def _changes_for_this_member(scope: Scope, changed: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the changes as they apply on this member: without Patroni's cluster-wide callbacks if
    its file has its own. The DCS keeps them for a return to Patroni."""
    if not scope.config.postgresql.callbacks.commands:
        return changed
    return {**changed, "postgresql": {**changed["postgresql"], "callbacks": None}}
