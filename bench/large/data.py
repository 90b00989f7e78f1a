"""The two large databases. Each is built at one tenth of its size, or in full."""

from collections.abc import Iterator
from dataclasses import dataclass

from psycopg.conninfo import make_conninfo

from bench.tables import print_progress
from bench.workloads import connect, value

GB = 1 << 30
DATABASES = 50
_PAGE = 8192
_PARTS = 10
_TABLES_PER_COMMIT = 500
_TABLE_BYTES, _DATABASE_BYTES = 14_000, 9 << 20
"""With the table's rows in the catalogs; and an empty database."""


@dataclass(frozen=True, slots=True)
class ManyBytes:
    """Ten tables with one row on each page. That needs little WAL and CPU time."""

    gigabytes: float
    name = "size"

    @property
    def bytes_per_copy(self) -> int:
        return int(self.gigabytes * GB)

    def label(self, tenths: int) -> str:
        return f"{self.gigabytes * tenths / 10:.3g} GB"

    def build(self, dsn: str, tenths: int) -> None:
        with connect(dsn) as conn:
            for part in range(tenths):
                # Without FREEZE, the first reader would write every page again.
                conn.execute(
                    f"CREATE TABLE part{part} (id int, pad text DEFAULT repeat('x', 400))"
                    " WITH (fillfactor = 10, autovacuum_enabled = off);"
                    f"COPY part{part} (id) FROM PROGRAM 'seq {self._rows}' (FREEZE)".encode()
                )
                print_progress(f"  built {self.label(part + 1)}")

    def differences(self, dsn: str, tenths: int) -> Iterator[str]:
        """Read all rows, and so verify the checksum of every page."""
        with connect(dsn) as conn:
            for part in range(tenths):
                found = value(conn, f"SELECT ARRAY[count(*), sum(id)] FROM part{part}")
                if found != [self._rows, self._rows * (self._rows + 1) // 2]:
                    yield f"part{part} has {found[0]} rows with the sum {found[1]}"

    @property
    def _rows(self) -> int:
        return self.bytes_per_copy // _PAGE // _PARTS


@dataclass(frozen=True, slots=True)
class ManyTables:
    """Equal databases of tables with one row and no index. A tenth has a tenth of the databases."""

    tables: int
    name = "tables"

    @property
    def bytes_per_copy(self) -> int:
        return self.tables * _TABLE_BYTES + DATABASES * _DATABASE_BYTES

    def label(self, tenths: int) -> str:
        return f"{self._each * len(_databases(tenths)):,} tables"

    def build(self, dsn: str, tenths: int) -> None:
        first, *copies = _databases(tenths)
        with connect(dsn) as conn:
            conn.execute(f"CREATE DATABASE {first}".encode())
            self._create_tables(make_conninfo(dsn, dbname=first))
            strategy = "STRATEGY FILE_COPY" if conn.info.server_version >= 150000 else ""
            for count, name in enumerate(copies, 2):
                conn.execute(f"CREATE DATABASE {name} TEMPLATE {first} {strategy}".encode())
                if count % 5 == 0:
                    print_progress(f"  built {count * self._each:,} tables")

    def differences(self, dsn: str, tenths: int) -> Iterator[str]:
        """Check the size of every table, and read every tenth."""
        sample = range(0, self._each, 10)
        rows = " + ".join(f"(SELECT sum(id) FROM t{number})" for number in sample)
        query = (
            f"SELECT ARRAY[count(*), {rows}] FROM pg_class WHERE relname ~ '^t[0-9]+$'"
            f" AND (pg_stat_file(pg_relation_filepath(oid))).size = {_PAGE}"
        )
        for name in _databases(tenths):
            with connect(make_conninfo(dsn, dbname=name, options="-c jit=off")) as conn:
                if (found := value(conn, query)) != [self._each, sum(sample)]:
                    yield f"{name} has {found[0]} tables, and the sample has the sum {found[1]}"

    def _create_tables(self, dsn: str) -> None:
        with connect(dsn) as conn:
            for first in range(0, self._each, _TABLES_PER_COMMIT):
                numbers = range(first, min(self._each, first + _TABLES_PER_COMMIT))
                statements = (f"CREATE TABLE t{n} AS SELECT {n} AS id" for n in numbers)
                conn.execute(";".join(statements).encode())
            conn.execute("VACUUM (FREEZE, ANALYZE) pg_class, pg_attribute, pg_type, pg_depend")

    @property
    def _each(self) -> int:
        return self.tables // DATABASES


def _databases(tenths: int) -> list[str]:
    return [f"d{number}" for number in range(DATABASES * tenths // 10)]


Data = ManyBytes | ManyTables
