"""Tests which subscriptions a new primary reports if it may lack its predecessor's WAL."""

from pathlib import Path

import pytest

from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.missing_wal import MissingWal
from pgregent.core.types.problem_kinds import SUBSCRIPTION_GAP
from pgregent.member.server.subscriptions import gaps
from pgregent.member.server.subscriptions.catalog import Subscription
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.trio import real_standbys, real_trio


def subscription(name: str, level: str, *, is_enabled: bool = True) -> Subscription:
    return Subscription(
        oid=1,
        name=name,
        database="shop",
        synchronous_commit=level,
        is_enabled=is_enabled,
        can_ask_publisher=is_enabled,
    )


def reports(missing: MissingWal, *subscriptions: Subscription, origins: list[str]) -> list[str]:
    due = gaps.DueCheck(timeline=2, missing=missing)
    return list(gaps.gaps_after(due, "db2", subscriptions, origins))


@pytest.mark.parametrize("missing", [MissingWal.UNAWAITED, MissingWal.ANY])
def test_a_subscription_is_reported_if_its_commits_can_be_missing(missing: MissingWal) -> None:
    disabled = subscription("disabled", "off", is_enabled=False)
    assert not reports(missing, disabled, origins=[])
    (text,) = reports(missing, subscription("fast", "off"), subscription("safe", "on"), origins=[])
    assert '"fast"' in text
    assert ('"safe"' in text) == (missing is MissingWal.ANY)


def test_only_the_report_about_pglogical_has_its_command() -> None:
    other, of_pglogical = reports(MissingWal.UNAWAITED, origins=["pgl_shop_old_moving", "spk_shop"])
    assert "spk_shop" in other and gaps.SYNCHRONIZE_PGLOGICAL not in other
    assert "pgl_shop_old_moving" in of_pglogical and gaps.SYNCHRONIZE_PGLOGICAL in of_pglogical


async def test_a_new_primary_finds_the_origins_in_its_own_catalog(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        _, standby, _ = await real_standbys(trio)
        await standby.seal(1, placeholder_names())
        await standby.promote(2, placeholder_names(), missing_wal=MissingWal.UNAWAITED)
        async with standby.config.local_session() as conn:
            await conn.execute("SET synchronous_commit = local")
            await conn.execute("SELECT pg_replication_origin_create('loader')")

        async def reported() -> list[str]:
            problems = (await standby.observe()).problems
            return [one.text for one in problems if one.kind == SUBSCRIPTION_GAP]

        (text,) = await pg.eventually("the gap is reported", reported)
        assert "loader" in text
