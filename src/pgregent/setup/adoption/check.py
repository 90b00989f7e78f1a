"""`pgregent adopt --check`: what an adoption would change, while Patroni still runs."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from pgregent.member.config.load import read
from pgregent.operations.client.output import say
from pgregent.postgres.conf import hba
from pgregent.postgres.formats import conf_format
from pgregent.setup.adoption import (
    parameter_changes,
    patroni_files,
    standby_lag,
    subscriptions,
    timeout,
)
from pgregent.setup.adoption.decisions.adoption import NothingToDo
from pgregent.setup.adoption.plan import AdoptionPlan, plan_adoption
from pgregent.setup.adoption.scope import load_patroni_config, open_scope


async def show_changes(file: str, failover_timeout: float | None) -> None:
    """Print what adopting this host would change. Raises the same errors as the adoption, except
    that Patroni may be running."""
    warnings = tuple(remark.format(file) for remark in read(Path(file), os.environ).warnings)
    config = load_patroni_config(file)
    async with open_scope(config) as scope:
        plan = await plan_adoption(scope, file, failover_timeout, patroni_runs=True)
        if isinstance(plan.plan, NothingToDo):
            say(f"nothing to be done: {plan.plan.why}")
            return
        changed = await parameter_changes.find_changes(plan.server)
        lag = None if plan.maximum_lag is None else await standby_lag.min_lag(plan.server)
        raised = await subscriptions.describe_changes(plan.server)
        risks = await subscriptions.describe_risks(plan.server)
        say(f"{config.name} can be adopted as {plan.role}; nothing was changed")
        for title, lines in {
            "PostgreSQL parameters that will change": _parameters(changed),
            "lines of this host's pg_hba.conf that will be dropped": _dropped_hba_lines(plan),
            "settings that will be ignored": (*warnings, *plan.warnings),
            "other changes": (*_other_changes(plan), *raised),
        }.items():
            say(f"{title}:")
            for line in tuple(lines) or ("nothing",):
                say(f"  {line}")
        say(plan.tolerance)
        for line in (*_lag_warnings(plan.maximum_lag, lag), *risks):
            say(f"warning: {line}")
        for line in timeout.describe(plan.timeout, config, file, written=False):
            say(line)


def _parameters(changed: Mapping[str, tuple[str, str]]) -> Iterator[str]:
    for name, (before, after) in sorted(changed.items()):
        yield f"{name}: {before or 'empty'} -> {after or 'empty'}"


def _dropped_hba_lines(plan: AdoptionPlan) -> Iterator[str]:
    server = plan.server
    if not server.access.pg_hba:
        return  # The file stays as it is.
    kept = set(hba.parse_records(server.access.pg_hba))
    for line in patroni_files.read_records(server.conf_dir / conf_format.HBA_CONF):
        if hba.parse_record(line) not in kept:
            yield line


def _other_changes(plan: AdoptionPlan) -> Iterator[str]:
    yield "PostgreSQL restarts once, when its agent starts"
    yield "a standby restarts once more if it lacks a logical slot of the primary"
    if plan.synchronous:
        yield "pg_stat_replication shows standbys as NAME@ID, with the sync_state quorum"
        yield "any standby may confirm a commit, unless `nosync` or `sync_priority` excludes it"


def _lag_warnings(limit: int | None, lag: int | None) -> Iterator[str]:
    if limit is None:
        return
    yield (
        "there is no failover while all standbys lag by more than maximum_lag_on_failover "
        f"({limit} bytes): pgregent measures lag against the primary's current position, Patroni "
        "against one that is up to loop_wait old"
    )
    if lag is not None and lag > limit:
        yield f"all standbys currently lag by at least {lag} bytes: none could be promoted"
