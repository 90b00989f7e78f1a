"""Checks that a new primary has a warm cache, and learns of its predecessor's dead rows."""

from collections.abc import Generator
from contextlib import contextmanager

from tests.scenario.system import System, wait_through_errors

# A logical consumer of all tables ignores a materialized view.
_CREATE = """
CREATE MATERIALIZED VIEW forgotten WITH (autovacuum_vacuum_insert_threshold = -1) AS
SELECT generate_series(current_setting('scenario.first')::int, 20000) AS id;
CREATE UNIQUE INDEX ON forgotten (id)
"""
_DEAD = "SELECT pg_stat_get_dead_tuples('forgotten'::regclass)"


@contextmanager
def found_again(system: System, successor: str) -> Generator[None]:
    """The block has to make `successor` the primary."""
    cluster = system.active
    cluster.configure({"warmup": {"interval": 2}})
    system.execute(f"SET scenario.first = 1; {_CREATE}")
    system.execute("ANALYZE forgotten")
    system.execute("SET scenario.first = 1501; REFRESH MATERIALIZED VIEW CONCURRENTLY forgotten")
    wait_through_errors("a warm cache", lambda: cluster.status(successor)["warmup"]["warm_bytes"])
    yield
    wait_through_errors("the dead rows are known", lambda: system.execute(_DEAD) == [(1500,)])
    system.execute("DROP MATERIALIZED VIEW forgotten")
    cluster.configure({"warmup": None})
