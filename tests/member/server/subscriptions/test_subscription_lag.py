"""Tests on real servers when a subscription's lag is reported."""

import os
from pathlib import Path

import pytest
from psycopg.conninfo import make_conninfo

from pgregent.core.errors import Refused
from pgregent.core.types.problem_kinds import SUBSCRIPTION_LAG, WORK_FAILING
from pgregent.member.server.subscriptions import lag
from pgregent.member.server.subscriptions.publisher import ask_publisher
from pgregent.member.server.subscriptions.trend import PERIODS, Sample, Trend, with_sample
from tests.member.server.subscriptions.pair import Pair, conninfo, pair
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY

__all__ = ["pair"]

PERIOD = 0.6
SLOWLY = """
CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN PERFORM pg_sleep(0.02); RETURN NEW; END $$;
CREATE TRIGGER slowly BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION slowly();
ALTER TABLE orders ENABLE ALWAYS TRIGGER slowly"""


@pytest.fixture(autouse=True)
def trends(monkeypatch: pytest.MonkeyPatch) -> list[Trend]:
    """The trend after each sample. The samples are frequent, and the periods short."""
    found: list[Trend] = []

    def recording(trend: Trend, sample: Sample, period: float) -> Trend:
        found.append(with_sample(trend, sample, period))
        return found[-1]

    monkeypatch.setattr(lag, "SAMPLE_EVERY", 0.1)
    monkeypatch.setattr(lag, "PERIOD", PERIOD)
    monkeypatch.setattr(lag, "REPORT_AFTER", 0.0)
    monkeypatch.setattr(lag, "with_sample", recording)
    return found


async def commit_rows(pair: Pair, count: int) -> None:
    """Publish each row in a transaction of its own."""
    async with pair.publisher.session({"synchronous_commit": "off"}) as conn:
        await conn.execute(
            "DO $$ DECLARE last int := (SELECT count(*) FROM public.orders); BEGIN"
            f" FOR n IN 1..{count} LOOP INSERT INTO public.orders VALUES (last + n); COMMIT;"
            " END LOOP; END $$".encode()
        )
    await pair.publish()  # This flushes the WAL.


async def reported_under_load(pair: Pair, words: str) -> None:
    async def is_reported() -> bool:
        await commit_rows(pair, 100)
        return any(words in text for text in await pair.problems(SUBSCRIPTION_LAG))

    await pg.eventually(f"the lag is reported: {words}", is_reported)


async def watch(pair: Pair, trends: list[Trend], *, writes: int) -> None:
    """Observe for longer than it takes to report a growing lag."""

    async def is_over() -> bool:
        if writes:
            await commit_rows(pair, writes)
        times = [trend.samples[-1].at for trend in trends]
        return bool(times) and times[-1] - times[0] > (PERIODS + 2) * PERIOD

    await pair.observe_until("enough samples", is_over)


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_a_slow_subscription_is_reported_until_it_catches_up(pair: Pair) -> None:
    await pair.subscribe()
    await pair.is_synchronized()
    await pair.sql(SLOWLY)
    await reported_under_load(pair, "waits for a standby")
    await pair.configure(asynchronous_subscriptions=frozenset({"orders"}))
    await reported_under_load(pair, "is still on")
    await pair.sql("ALTER SUBSCRIPTION orders SET (synchronous_commit = off)")
    await reported_under_load(pair, "too slowly")
    await pair.sql("DROP TRIGGER slowly ON orders")
    await pair.is_free_of(SUBSCRIPTION_LAG)


async def test_a_subscription_that_stands_still_is_reported_until_it_is_disabled(
    pair: Pair,
) -> None:
    await pair.subscribe("synchronous_commit = on")
    await pair.is_synchronized()
    await pair.server.apply_names(NOBODY, checkpoint=True)
    await reported_under_load(pair, "applies no changes")
    await pair.sql("ALTER SUBSCRIPTION orders DISABLE")
    await pair.is_free_of(SUBSCRIPTION_LAG)


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_a_burst_is_not_reported_although_the_slot_stands_still(
    pair: Pair, trends: list[Trend]
) -> None:
    await pair.subscribe()
    await pair.is_synchronized()
    await pair.sql(SLOWLY)
    await commit_rows(pair, 5000)
    await watch(pair, trends, writes=0)
    first, *_, last = (trend.samples[-1] for trend in trends)
    assert 0 < last.lag < first.lag
    assert not any(trend.is_growing for trend in trends)


@pytest.mark.postgresql(14, 19)
async def test_an_initial_copy_that_makes_progress_is_not_reported(
    pair: Pair, trends: list[Trend]
) -> None:
    """Another table's rows wait meanwhile, so the lag does grow."""
    await pair.publisher.execute("CREATE TABLE large AS SELECT generate_series(1, 100000) AS key")
    await pair.subscribe()
    await pair.is_synchronized()
    await pair.publisher.execute("ALTER PUBLICATION orders ADD TABLE large")
    await pair.sql(f"{SLOWLY}; CREATE TABLE large (key int, slow text DEFAULT pg_sleep(0.01))")
    await pair.sql("ALTER SUBSCRIPTION orders REFRESH PUBLICATION")
    await pg.eventually("the copy runs", lambda: pair.sql("SELECT 1 FROM pg_stat_progress_copy"))
    await watch(pair, trends, writes=100)
    assert trends[-1].samples[-1].lag > trends[0].samples[-1].lag
    assert not any(trend.is_growing for trend in trends)


async def test_a_publisher_that_cannot_be_asked_is_reported_without_its_password(
    pair: Pair,
) -> None:
    await pair.subscribe()
    wrong = conninfo(pair.publisher.port, password="wrong-secret").replace("'", "''")
    await pair.sql(f"ALTER SUBSCRIPTION orders CONNECTION '{wrong}'")
    (text,) = await pg.eventually("a finding", lambda: pair.problems(WORK_FAILING))
    assert '"orders"' in text and "wrong-secret" not in text
    await pair.sql("ALTER SUBSCRIPTION orders DISABLE")
    await pair.is_free_of(WORK_FAILING)


async def test_the_publisher_is_asked_with_the_workers_files_and_not_the_agents_login(
    pair: Pair, servers: pg.Servers
) -> None:
    await pair.publisher.execute("CREATE ROLE reader SUPERUSER LOGIN PASSWORD 'of-reader'")
    passfile = Path(servers.root, "reader pgpass")
    passfile.touch(0o600)
    passfile.write_text("*:*:*:reader:of-reader\n")
    if servers.owner is not None:
        os.chown(passfile, servers.owner.uid, servers.owner.gid)
    address = {"host": "127.0.0.1", "port": pair.publisher.port, "dbname": "postgres"}
    await pair.subscribe(source=make_conninfo("", **address, user="reader", passfile=str(passfile)))
    ((oid,),) = await pair.sql("SELECT oid FROM pg_subscription")
    found = await ask_publisher(pair.server.config, oid, "postgres")
    assert 0 < found.confirmed_lsn <= found.wal_end

    # The publisher would accept the agent's own password.
    without_password = make_conninfo("", **address, user=pg.SUPERUSER)
    await pair.sql(f"ALTER SUBSCRIPTION orders CONNECTION '{without_password}'")
    with pytest.raises(Refused):
        await ask_publisher(pair.server.config, oid, "postgres")
