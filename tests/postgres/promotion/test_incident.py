"""Tests on real servers that a new primary reports the damage that its promotion causes."""

from pathlib import Path

from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SUBSCRIPTION_GAP
from tests.rigs.postgresql.trio import real_standbys, real_trio


async def test_the_incident_of_a_promotion_is_reported(bin_dir: Path) -> None:
    incident = Problem(kind=SUBSCRIPTION_GAP, text="rows may be missing")
    async with real_trio(bin_dir) as trio:
        _, standby, _ = await real_standbys(trio)
        await standby.seal(1, placeholder_names())
        await standby.promote(2, placeholder_names(), incident=incident)
        assert incident in (await standby.observe()).problems
