"""A major upgrade with a long query on a standby, a table that cannot be analyzed,
and an index that pg_upgrade warns of."""

from pathlib import Path

import psycopg
import pytest

from tests.cluster.upgrades import UpgradeSite
from tests.suites.postgresql import reachable

pytestmark = pytest.mark.postgresql(17)

_CONTENT = (
    "CREATE TABLE names (name text COLLATE pg_c_utf8)",
    "CREATE INDEX names_lower ON names (lower(name))",
    "CREATE FUNCTION fails_later(i int) RETURNS int IMMUTABLE LANGUAGE plpgsql"
    " AS $$BEGIN RETURN i / (18 - current_setting('server_version_num')::int / 10000); END$$",
    "CREATE TABLE broken AS SELECT generate_series(1, 10) AS i",
    "CREATE INDEX ON broken (fails_later(i))",
    "CREATE TABLE later AS SELECT generate_series(1, 10) AS i",
)
_REPLAY_WAITS = "SELECT wait_event_type FROM pg_stat_activity WHERE backend_type = 'startup'"


def test_nothing_is_cloned_and_nothing_is_kept_from_the_operator(bin_dir: Path) -> None:
    with UpgradeSite(bin_dir) as site:
        site.postgresql = {"parameters": {"max_standby_streaming_delay": "15min"}}
        primary = site.start().wait_healthy()
        standby = next(name for name in site.names if name != primary)
        for statement in _CONTENT:
            site.sql(primary, statement)
        site.wait_sql(standby, "SELECT count(*) FROM later", [(10,)])
        report = psycopg.connect(site.conninfo(standby))
        try:
            report.execute("SELECT * FROM later")
            site.sql(primary, "ALTER TABLE later ADD note text")
            site.wait_sql(standby, _REPLAY_WAITS, [("Lock",)])

            done = site.cli("upgrade", "--to", str(reachable(18)), "--force", timeout=200)
        finally:
            report.close()

        assert done.code == 1 and "public.broken" in done.message, done.message + site.tail()
        assert "names_lower" in done.out
        assert site.wait_healthy() == primary and site.versions() == {18}
        assert not list(site.base.glob("*/data.aside-*"))
        analyzed = "SELECT count(*) FROM pg_stats WHERE tablename = 'later'"
        assert site.sql(primary, analyzed) == [(2,)]
