"""Tests on real servers that subscriptions are made to wait for the synchronous standbys."""

import pytest

from pgregent.core.types.problem_kinds import WORK_FAILING
from pgregent.member.server.subscriptions import durability
from tests.member.server.subscriptions.pair import Pair, pair, session
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY

__all__ = ["pair"]

WAITING = (
    "SELECT pid FROM pg_stat_subscription JOIN pg_stat_activity USING (pid)"
    " WHERE wait_event = 'SyncRep'"
)


@pytest.fixture(autouse=True)
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(durability, "CHECK_EVERY", 0.05)
    monkeypatch.setattr(durability, "CHECK_AFTER", 0.0)
    monkeypatch.setattr(durability, "REPORT_AFTER", 0.0)


async def block_a_commit(pair: Pair) -> tuple[int, object]:
    """Publish a row for which no standby confirms. Return its key, and the publisher's LSN."""
    key = await pair.publish()
    ((lsn,),) = await pair.publisher.execute("SELECT pg_current_wal_lsn()::text")
    await pg.eventually("the worker waits for a standby", lambda: pair.sql(WAITING))
    return key, lsn


async def is_confirmed(pair: Pair, lsn: object) -> bool:
    query = "SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= %s::pg_lsn"
    return bool(await pair.publisher.execute(query, lsn))


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_a_running_worker_waits_even_if_the_standbys_were_lost_first(pair: Pair) -> None:
    await pair.subscribe()
    await pair.is_synchronized()
    _, pid, level = await pair.stored(await pair.publish())
    assert level == "off"
    await pair.server.apply_names(NOBODY, checkpoint=True)
    await pair.has_levels("on")
    key, lsn = await block_a_commit(pair)
    assert not await is_confirmed(pair, lsn)
    await pair.server.apply_names("", checkpoint=True)
    assert await pair.stored(key) == ("apply", pid, "on")
    await pg.eventually("the row is confirmed", lambda: is_confirmed(pair, lsn))


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_a_copy_that_began_earlier_catches_up_with_the_new_value(pair: Pair) -> None:
    copied = await pair.publish()
    async with session(pair.server.config.port) as holder:
        await holder.execute("SELECT pg_advisory_lock(1)")
        await pair.subscribe()
        copies = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'advisory'"
        await pg.eventually("the copy has begun", lambda: pair.sql(copies))
        await pair.has_levels("on")
        later = await pair.publish()
        ((lsn,),) = await pair.publisher.execute("SELECT pg_current_wal_lsn()::text")
        passed = (
            f"SELECT 1 FROM pg_stat_subscription WHERE received_lsn >= '{lsn}' AND relid IS NULL"
        )
        await pg.eventually("the apply worker has skipped the row", lambda: pair.sql(passed))
    kind, pid, _ = await pair.stored(copied)
    assert kind == "table"
    assert await pair.stored(later) == ("table", pid, "on")


@pytest.mark.postgresql(16, 19)
async def test_a_running_parallel_worker_takes_the_new_value(pair: Pair) -> None:
    await pair.subscribe("streaming = parallel")
    await pair.is_synchronized()

    async def parallel_worker() -> int | None:
        """The apply worker uses none until it has noticed that the table is ready."""
        kind, pid, level = await pair.stored(await pair.publish(2000))
        assert level == "off"
        return pid if kind == "parallel" else None

    pid = await pg.eventually("a parallel worker runs", parallel_worker)
    await pair.has_levels("on")
    await pair.server.apply_names(NOBODY, checkpoint=True)
    key = await pair.publish(2000)
    ((lsn,),) = await pair.publisher.execute("SELECT pg_current_wal_lsn()::text")
    assert await pg.eventually("a worker waits", lambda: pair.sql(WAITING)) == [(pid,)]
    assert not await is_confirmed(pair, lsn)
    await pair.server.apply_names("", checkpoint=True)
    assert await pair.stored(key) == ("parallel", pid, "on")


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_a_restarted_worker_confirms_the_commit_that_was_waiting(pair: Pair) -> None:
    """docs/safety.md has this limit of PostgreSQL among the rare cases."""
    await pair.subscribe("synchronous_commit = on")
    await pair.is_synchronized()
    await pair.server.apply_names(NOBODY, checkpoint=True)
    _, lsn = await block_a_commit(pair)
    await pair.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_subscription")
    await pg.eventually("the commit is confirmed", lambda: is_confirmed(pair, lsn))
    _, lsn = await block_a_commit(pair)
    assert not await is_confirmed(pair, lsn)


@pytest.mark.every_version
@pytest.mark.rotates("bin_dir")
async def test_all_weak_values_are_raised_everywhere_and_again(
    pair: Pair, caplog: pytest.LogCaptureFixture
) -> None:
    odd = 'a "b"; %s \\ \n ü'
    await pair.sql('CREATE DATABASE "host=x ü" CONNECTION LIMIT 0')
    await pair.sql('ALTER DATABASE "host=x ü" SET default_transaction_read_only = off')
    await pair.add_disabled(odd, "OFF", "host=x ü")
    await pair.sql('ALTER DATABASE "host=x ü" SET default_transaction_read_only = on')
    for level in ("remote_apply", "local", "remote_write", "false", "yes"):
        await pair.add_disabled(level, level)
    await pair.sql('CREATE ROLE other SUPERUSER; ALTER SUBSCRIPTION "local" OWNER TO other')
    await pair.sql("ALTER ROLE other NOSUPERUSER")
    raised = ("on", "remote_apply", "on", "on", "on", "yes")
    await pair.has_levels(*raised)

    await pair.sql('ALTER SUBSCRIPTION "local" SET (synchronous_commit = off)')
    await pair.has_levels(*raised)

    def logged() -> list[str]:
        return [line for line in caplog.messages if 'subscription "' in line]

    await pg.eventually("each change is logged", lambda: len(logged()) == 5)
    assert not any("\n" in line for line in logged())
    assert await pair.sql("SELECT 1 FROM pg_subscription WHERE subenabled") == []


async def test_exempt_subscriptions_keep_what_their_user_sets(pair: Pair) -> None:
    await pair.sql("CREATE DATABASE latin TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'")
    await pair.add_disabled("größe", database="latin")
    await pair.add_disabled("fast")
    await pair.has_levels("on", "on")

    await pair.configure(asynchronous_subscriptions=frozenset({"größe", "fast"}))
    await pair.sql('ALTER SUBSCRIPTION "größe" SET (synchronous_commit = off)', "latin")
    await pair.sql("ALTER SUBSCRIPTION fast SET (synchronous_commit = local)")
    await pair.add_disabled("Fast")
    await pair.has_levels("off", "local", "on")

    await pair.configure(asynchronous_subscriptions=frozenset())
    await pair.has_levels("on", "on", "on")


async def test_a_locked_subscription_is_reported_and_holds_up_nothing(pair: Pair) -> None:
    await pair.subscribe()
    await pair.is_synchronized()
    await pair.add_disabled("later")
    async with session(pair.server.config.port) as user, user.transaction():
        await user.execute("COMMENT ON SUBSCRIPTION orders IS 'locked'")
        await pair.has_levels("off", "on")
        (text,) = await pg.eventually("a finding", lambda: pair.problems(WORK_FAILING))
        assert '"orders"' in text
        await pair.stored(await pair.publish())
    await pair.has_levels("on", "on")
    await pair.is_free_of(WORK_FAILING)


async def test_a_locked_catalog_does_not_disturb_the_observation(pair: Pair) -> None:
    """DROP SUBSCRIPTION can hold this lock while it waits for the publisher."""
    await pair.add_disabled("orders")
    async with session(pair.server.config.port) as user, user.transaction():
        await user.execute("LOCK pg_subscription")
        await pg.eventually("a finding", lambda: pair.problems(WORK_FAILING))
        seen = await pair.server.observe()
        assert seen.position and not (seen.login_error or seen.fault)
    await pair.has_levels("on")


async def test_a_closed_database_is_left_until_it_opens(pair: Pair) -> None:
    await pair.sql("CREATE DATABASE closed")
    await pair.add_disabled("first", database="closed")
    await pair.sql("ALTER DATABASE closed ALLOW_CONNECTIONS false")
    await pair.add_disabled("second")
    await pair.has_levels("off", "on")
    await pair.add_disabled("third")
    await pair.has_levels("off", "on", "on")
    assert not await pair.problems(WORK_FAILING)
    await pair.sql("ALTER DATABASE closed ALLOW_CONNECTIONS true")
    await pair.has_levels("on", "on", "on")
