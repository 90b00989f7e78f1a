"""Lets the new cluster remember which data was ordered or computed by the old programs."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Installed, Programs
from pgregent.postgres.collations import changes, computed, stale, trial
from pgregent.postgres.collations.changes import CollationChange
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.needs.read import read_needs
from pgregent.postgres.programs.installation import Version, postgres_version

BINARY_UPGRADE = ("-b", "-c fsync=off")
"""In this mode, a server changes no linked file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outdated:
    """What the upgrade changes, and the OIDs of each database's indexes that an earlier one has
    left stale."""

    changed: Sequence[CollationChange] = ()
    earlier: Mapping[str, Sequence[int]] = frozendict()
    built_by: Mapping[str, Version] = frozendict()
    """The old version, for each database with indexes that the new one reads differently."""


async def find(
    instance: Instance, databases: Sequence[facts.Database], programs: Programs, new: Installed
) -> Outdated:
    """Compare the running server with the empty cluster `new`. Raises Refused, Unavailable."""
    version = await asyncio.to_thread(postgres_version, new.bin_dir)
    needs = await read_needs(instance.local_session, version)
    needs.require_all_databases()
    earlier = {d.name: d.stale_indexes for d in databases if d.stale_indexes}
    # The databases are chosen here, so that writes need not wait for a visit to each of them.
    old = computed.version_of(needs.version)
    built_by = {one.database: old for one in needs.affected if one.indexes}
    if not (ordering := [one for one in needs.collations if one.orders_data]):
        return Outdated(earlier=earlier, built_by=built_by)
    async with programs.server(new, *BINARY_UPGRADE), programs.session() as conn:
        tried = await trial.try_definitions(conn, (one.definition for one in ordering))
    changed = changes.compare(ordering, tried, since_built=True).changed
    return Outdated(changed=changed, earlier=earlier, built_by=built_by)


async def record(programs: Programs, new: Installed, outdated: Outdated) -> None:
    """Write it into the cluster that pg_upgrade has filled, before the standbys copy that."""
    by_database: dict[str, list[CollationChange]] = {
        name: [] for name in (*outdated.earlier, *outdated.built_by)
    }
    for change in outdated.changed:
        by_database.setdefault(change.collation.database, []).append(change)
    if not by_database:
        return
    async with programs.server(new, *BINARY_UPGRADE):
        async with programs.session() as conn:
            remaining = set(await facts.database_names(conn))
        for database in sorted(by_database.keys() & remaining):
            found = by_database[database]
            async with programs.session(database) as conn:
                names = [change.collation.name for change in found]
                earlier = outdated.earlier.get(database, ())
                await stale.record(conn, names, earlier, built_by=outdated.built_by.get(database))
                for change in found:
                    if change.collation.partitioned.count and change.old and change.new:
                        await _keep_old_version(conn, change)


async def _keep_old_version(conn: sql.Connection, change: CollationChange) -> None:
    """Record the old version, until the operator checks the partitions and runs REFRESH VERSION."""
    if name := change.collation.name:
        query = (
            t"UPDATE pg_collation SET collversion = {change.old}"
            t" WHERE oid = to_regcollation({name})"
        )
        await facts.rows(conn, query)
    else:
        query = (
            t"UPDATE pg_database SET datcollversion = {change.old}"
            t" WHERE datname = current_database()"
        )
        await facts.rows(conn, query)
