"""What the new version's primary does once it serves: it prepares the archive, and analyzes."""

from collections.abc import Callable

from psycopg.sql import Identifier

from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Bug, Refused, Unavailable
from pgregent.member.server.archive.stanza_upgrade import upgrade_stanza
from pgregent.operations.upgrade.steps import facts
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.programs.tools import LONG_TIMEOUT_S

_NAMED_FAILURES = 5
_TABLES = """
SELECT c.oid, nspname, relname, relkind, ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid))
       AS ancestors
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'm', 'p') AND relpersistence <> 't'
ORDER BY (SELECT count(*) FROM pg_partition_ancestors(c.oid)), c.oid
"""
"""A partitioned table comes before its partitions."""


class Conclusion:
    """The progress of one upgrade. Another attempt repeats only what has failed."""

    def __init__(self, upgrade_id: int) -> None:
        self.upgrade_id = upgrade_id
        self._stage = 0
        self._errors: dict[str, dict[int, str]] = {}
        """For each database, the tables that this pass has tried; empty after a success."""

    async def run(
        self, instance: Instance, on_step: Callable[[str], None], *, analyze: bool
    ) -> None:
        """Complete an upgrade as far as possible. Raises Refused with what has failed, and
        Unavailable."""
        failures = dict[str, str]()
        async with instance.local_session() as conn:
            command = (await facts.cluster(conn)).settings["archive_command"]
            names = await facts.database_names(conn) if analyze else []
        try:
            await upgrade_stanza(instance, command)
        except (Refused, Unavailable) as error:
            failures["run `pgbackrest stanza-upgrade`, which has failed"] = str(error)
        # As `vacuumdb --analyze-in-stages` does, which would skip partitioned tables.
        targets = ("1", "10", "") if instance.major < Since.UPGRADE_KEEPS_STATISTICS else ("",)
        for target in targets[self._stage :]:
            found = dict[str, str]()
            for name in names:
                on_step(f"analyzing database {name} (pass {self._stage + 1} of {len(targets)})")
                try:
                    found |= await _analyze(
                        instance, name, target, self._errors.setdefault(name, {})
                    )
                except (Refused, Unavailable) as error:
                    found[f"could not analyze database {name}"] = str(error)
            if target:
                self._stage = self._stage + 1
                self._errors = {}
            else:
                failures |= found
        if failures:
            texts = [f"{what}: {why[:300]}" for what, why in failures.items()]
            if (more := len(texts) - _NAMED_FAILURES) > 0:
                texts[_NAMED_FAILURES:] = [f"and {more} more"]
            raise Refused("; ".join(texts))


async def _analyze(
    instance: Instance, database: str, target: str, errors: dict[int, str]
) -> dict[str, str]:
    """Analyze what `errors` lacks or has as failed, and update it. Return the failures."""
    settings = {"synchronous_commit": "local"}
    failures = dict[str, str]()
    if target:
        settings |= {"default_statistics_target": target, "vacuum_cost_delay": "0"}
    has_only = instance.major >= Since.ANALYZE_ONLY
    analyze = t"ANALYZE ONLY" if has_only else t"ANALYZE"
    login = (instance.local, instance.superuser)
    async with sql.session(
        *login, timeout=10.0, dbname=database, settings=settings, superuser=True
    ) as conn:
        for row in await sql.fetch(conn, _TABLES, timeout=facts.TIMEOUT_S):
            oid = row["oid"]
            table = (row["nspname"], row["relname"])
            # Without ONLY, a partitioned table includes its partitions, up to one that fails.
            if any(errors.get(one) == "" for one in (oid, *(() if has_only else row["ancestors"]))):
                continue
            if oid not in errors or row["relkind"] != "p":
                try:
                    statement = t"{analyze:q} {Identifier(*table):i}"
                    await sql.fetch(conn, statement, timeout=LONG_TIMEOUT_S)
                    errors[oid] = ""
                except (Refused, Unavailable, Bug) as error:
                    if conn.closed:
                        raise
                    errors[oid] = str(error)
            exists = t"SELECT oid FROM pg_class WHERE oid = {oid}"  # Clients may drop tables.
            if errors[oid] and await facts.rows(conn, exists):
                what = f"could not analyze {'.'.join(table)} in database {database}"
                failures[what] = errors[oid]
    return failures
