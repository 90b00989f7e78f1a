"""Reads from the running server what an upgrade has to reproduce, keep or warn of."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Any

from pgregent.common.utilities.parameter_names import CLUSTER_WIDE
from pgregent.common.utilities.postgresql_versions import Since
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.collations import stale
from pgregent.postgres.connections import sql
from pgregent.postgres.needs.settings import SESSION_LIBRARIES
from pgregent.postgres.queries import databases
from pgregent.postgres.queries.defaults import SERVER_VALUE, Default, read_defaults

TIMEOUT_S = 60.0
PLUGINS = "output_plugin_libraries"
"""Only newer minor releases have this parameter."""
_SETTINGS = sorted(
    CLUSTER_WIDE
    | {PLUGINS, *SESSION_LIBRARIES}
    | {"shared_preload_libraries", "archive_mode", "archive_command", "data_checksums", "ssl"}
)
_LOCALE_OPTIONS = {"i": ("icu", "--icu-locale"), "b": ("builtin", "--builtin-locale")}
"""The provider's name and initdb's option for each value of pg_database.datlocprovider."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """`install_user` is the superuser that initdb has created; `template0` its row of
    pg_database. `settings` are the server's, and `defaults` those that some login gets."""

    install_user: str
    template0: Mapping[str, Any]
    encoding: str
    segment_size: int
    settings: Mapping[str, str]
    defaults: Sequence[Default]

    @property
    def lock_table_size(self) -> int:
        """How many objects can certainly be locked at once. pg_dump locks all of a database's."""
        holders = (self.settings[n] for n in ("max_connections", "max_prepared_transactions"))
        return int(self.settings["max_locks_per_transaction"]) * sum(map(int, holders))

    def parallel_dumps(self, databases: Sequence[Database], cpus: int) -> int:
        """Return how many databases pg_upgrade can dump at once without filling the lock table."""
        largest_first = sorted((d.tables for d in databases), reverse=True)
        sums = enumerate(accumulate(largest_first[:cpus]))
        return next((max(1, n) for n, locks in sums if locks > self.lock_table_size), cpus)

    @property
    def has_checksums(self) -> bool:
        return self.settings["data_checksums"] == "on"

    def allowed_plugins(
        self, config: ServerConfig | None, database: str | None = None
    ) -> str | None:
        """Return the output plugins that some role may use in this database, or in any. None: the
        member does not set the parameter."""
        configured = {**config.unknown_parameters, **config.parameters} if config else {}
        if (value := self.settings.get(PLUGINS, configured.get(PLUGINS))) is None:
            return None
        found = [d for d in self.defaults if d.name == PLUGINS]
        lists = [str(value)]
        if database is not None:
            found = [d for d in found if d.database in ("", database)]
            if for_all_roles := [d for d in found if not d.role]:
                lists = [max(for_all_roles, key=lambda d: d.database).value]
            found = [d for d in found if d.role]
        return ", ".join(one for one in (*lists, *(d.value for d in found)) if one.strip('" '))

    def initdb_options(self, major: int) -> list[str]:
        """Return the options with which initdb of this version creates a matching cluster."""
        row = self.template0
        options = [
            f"--username={self.install_user}",
            f"--encoding={self.encoding}",
            f"--lc-collate={row['datcollate']}",
            f"--lc-ctype={row['datctype']}",
            f"--wal-segsize={self.segment_size >> 20}",
        ]
        if provider := _LOCALE_OPTIONS.get(row.get("datlocprovider", "")):
            locale = row.get("datlocale") or row.get("daticulocale")
            options += [f"--locale-provider={provider[0]}", f"{provider[1]}={locale}"]
        if self.has_checksums:
            options.append("--data-checksums")
        elif major >= Since.CHECKSUMS_BY_DEFAULT:
            options.append("--no-data-checksums")
        return options


@dataclass(frozen=True, slots=True, kw_only=True)
class Database:
    """What pg_upgrade has to carry over. `catalog_size` is in bytes. `undumped` are users' objects
    in the system's schemas, which pg_dump leaves out. `stale_indexes` are the OIDs of those that an
    earlier upgrade has left with an old sort order. `buffercache_comment` is the comment on the
    extension pg_buffercache."""

    name: str
    catalog_size: int
    tables: int
    large_objects: int
    undumped: list[str]
    stale_indexes: Sequence[int] = ()
    buffercache_comment: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Slot:
    """A permanent replication slot; a physical one has no `database`."""

    name: str
    database: str
    plugin: str
    two_phase: bool
    active: bool
    confirmed_lsn: int


async def rows(conn: sql.Connection, query: sql.Query) -> list[Any]:
    """Return the first column of each row."""
    found = await sql.fetch(conn, query, timeout=TIMEOUT_S)
    return [next(iter(row.values())) for row in found]


async def cluster(conn: sql.Connection) -> Cluster:
    query = (
        t"SELECT (SELECT rolname FROM pg_roles WHERE oid = 10) AS install_user,"
        t" to_jsonb(d) AS template0, pg_encoding_to_char(encoding) AS encoding,"
        t" (SELECT bytes_per_wal_segment FROM pg_control_init()) AS segment_size,"
        t" (SELECT jsonb_object_agg(name, {SERVER_VALUE:q})"
        t"  FROM pg_settings s WHERE name = ANY({_SETTINGS})"
        t"  OR name LIKE '%.%' AND source = 'configuration file')"
        t" AS settings FROM pg_database d WHERE datname = 'template0'"
    )
    (row,) = await sql.fetch(conn, query, timeout=TIMEOUT_S)
    defaults = [one for one in await read_defaults(conn, TIMEOUT_S) if one.is_in_use]
    return Cluster(**row, defaults=defaults)


async def slots(conn: sql.Connection) -> list[Slot]:
    query = (
        "SELECT slot_name AS name, coalesce(database, '') AS database,"
        " coalesce(plugin, '') AS plugin, two_phase, active,"
        " coalesce(confirmed_flush_lsn - '0/0', 0)::bigint AS confirmed_lsn"
        " FROM pg_replication_slots WHERE NOT temporary ORDER BY 1"
    )
    return [Slot(**row) for row in await sql.fetch(conn, query, timeout=TIMEOUT_S)]


async def database_names(conn: sql.Connection) -> list[str]:
    """Return the databases that accept connections. Raises Refused if a name is not in UTF-8."""
    return [one.name for one in await _reachable(conn)]


async def _reachable(conn: sql.Connection) -> list[databases.Database]:
    listed = await databases.open_databases(conn, TIMEOUT_S)
    for one in listed:
        if not one.has_readable_name:
            raise Refused(f"the name of database {one.name} is not in UTF-8: rename it")
    return listed


async def read_databases(open_session: databases.OpenSession) -> list[Database]:
    """Read each database that accepts connections. Raises Refused, Unavailable."""
    async with open_session("") as conn:
        listed = await _reachable(conn)
    visits = databases.visit(listed, lambda one: open_session(one.name), _read_database)
    return [databases.required(result) async for _, result in visits]


async def _read_database(conn: sql.Connection, database: databases.Database) -> Database:
    query = (
        "SELECT (SELECT obj_description(oid, 'pg_extension') FROM pg_extension"
        "  WHERE extname = 'pg_buffercache') AS buffercache_comment,"
        " (SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class WHERE oid < 16384"
        "  AND relkind = 'r' AND NOT relisshared AND relname <> 'pg_largeobject') AS catalog_size,"
        " (SELECT count(*) FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p')"
        "  AND relpersistence <> 't') AS tables,"
        " (SELECT count(*) FROM pg_largeobject_metadata) AS large_objects,"
        " ARRAY(SELECT (pg_identify_object(class, o.oid, 0)).identity FROM ("
        "   SELECT tableoid, oid, pronamespace FROM pg_proc UNION ALL"
        "   SELECT tableoid, oid, oprnamespace FROM pg_operator UNION ALL"
        "   SELECT tableoid, oid, relnamespace FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm')"
        "  ) o (class, oid, schema) JOIN pg_namespace n ON n.oid = schema"
        "  WHERE o.oid >= 16384 AND n.oid < 16384 AND nspname IN ('pg_catalog',"
        "   'information_schema') AND NOT EXISTS (SELECT FROM pg_depend"
        "   WHERE (classid, objid) = (class, o.oid) AND deptype IN ('e', 'i')) ORDER BY 1)"
        "  AS undumped"
    )
    (row,) = await sql.fetch(conn, query, timeout=TIMEOUT_S)
    return Database(name=database.name, stale_indexes=await stale.stale_oids(conn), **row)
