"""Tests how a real standby fetches missing WAL from another standby during an election."""

from pathlib import Path

import pytest

from pgregent.core.errors import Unavailable
from pgregent.core.synchronous.sync_sets import placeholder_names
from tests.rigs.postgresql.trio import any_of, real_standbys, real_trio

NOBODY = placeholder_names()


async def test_sealed_standby_catches_up_without_confirming_commits(
    bin_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """n3 sealed early, and n2 has commits that n3 lacks. n1 lives and still writes: nothing that it
    writes after the votes is acknowledged, also not while n3 streams from n2."""
    monkeypatch.setattr("pgregent.member.server.actions.primary.BARRIER_TIMEOUT", 0.5)
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await n1.apply_names(any_of("n2", "n3"), True)
        behind = (await n3.seal(1, NOBODY)).position
        acked = await trio.acknowledged("n1")
        ahead = (await n2.seal(1, NOBODY)).position
        assert ahead > behind and await trio.held("n3") == set()

        again = await n3.catch_up(1, NOBODY, trio.upstream("n2"), ahead.lsn)
        assert again.position >= ahead
        assert await trio.held("n3") == acked
        assert not (await n3.observe()).streaming
        with pytest.raises(Unavailable, match="no standby has acknowledged"):
            await n1.barrier(any_of("n2", "n3"))
        assert (await n3.promote(2, NOBODY)).timeline == 2
