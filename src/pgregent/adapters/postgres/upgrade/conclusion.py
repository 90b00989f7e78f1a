"""What the new version's primary does once it serves: it prepares the archive, and analyzes."""

from collections.abc import Callable

from psycopg.sql import SQL, Identifier

from pgregent.adapters.postgres import sql
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.upgrade import facts, pgbackrest
from pgregent.core.errors import Refused, Unavailable

KEEPS_STATISTICS_SINCE = 18
_NAMED_FAILURES = 5
_TIMEOUT_S = 7 * 86400.0
# A partitioned table's ANALYZE includes its partitions, but one of them could end it.
_TABLES = (
    "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace"
    " WHERE relkind IN ('r', 'm', 'p') AND relpersistence <> 't' ORDER BY relkind = 'p', c.oid"
)


async def conclude(config: ServerConfig, on_step: Callable[[str], None], *, analyze: bool) -> None:
    """Do all that can be done. Raises Refused with what has failed, and Unavailable."""
    failures = dict[str, str]()
    async with config.local_session() as conn:
        command = (await facts.cluster(conn)).settings["archive_command"]
        names = await facts.database_names(conn) if analyze else []
    try:
        await pgbackrest.upgrade_stanza(config, command)
    except (Refused, Unavailable) as error:
        failures["run `pgbackrest stanza-upgrade`, which has failed"] = str(error)
    # As `vacuumdb --analyze-in-stages` does, which would skip partitioned tables.
    rough = ("1", "10") if config.major < KEEPS_STATISTICS_SINCE else ()
    for stage, target in enumerate((*rough, ""), 1):
        for name in names:
            on_step(f"analyzing database {name} (pass {stage} of {len(rough) + 1})")
            try:
                failures |= await _analyze(config, name, target)
            except (Refused, Unavailable) as error:
                failures[f"could not analyze database {name}"] = str(error)
    if failures:
        texts = [f"{what}: {why[:300]}" for what, why in failures.items()]
        more = len(texts) - _NAMED_FAILURES
        raise Refused("; ".join([*texts[:_NAMED_FAILURES], *([f"and {more} more"] * (more > 0))]))


async def _analyze(config: ServerConfig, database: str, target: str) -> dict[str, str]:
    """Return the tables that have failed, with their errors."""
    settings, failures = {"synchronous_commit": "local"}, dict[str, str]()
    if target:
        settings |= {"default_statistics_target": target, "vacuum_cost_delay": "0"}
    async with sql.session(
        config.local, config.superuser, timeout=10.0, dbname=database, settings=settings
    ) as conn:
        for row in await sql.fetch(conn, _TABLES, timeout=facts.TIMEOUT_S):
            table = (row["nspname"], row["relname"])
            try:
                await sql.fetch(
                    conn, SQL("ANALYZE {}").format(Identifier(*table)), timeout=_TIMEOUT_S
                )
            except (Refused, Unavailable) as error:
                if conn.closed:
                    raise
                exists = "SELECT to_regclass(format('%%I.%%I', %s::text, %s::text)) IS NOT NULL"
                if await facts.rows(conn, exists, *table) == [True]:  # Clients may drop tables.
                    what = f"could not analyze {'.'.join(table)} in database {database}"
                    failures[what] = str(error)
    return failures
