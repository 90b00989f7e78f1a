"""Tests on real servers that a promotion reloads the configuration only if it has to, and creates
the standbys' slots as early as is safe."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.promotion import promotion
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import config as config_queries
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal import control_file
from tests.rigs.postgresql.trio import any_of, label, real_standbys, real_trio

NOBODY = placeholder_names()


async def test_a_standby_streams_through_the_promotion_of_a_sealed_one(
    bin_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        await trio.write("n1")
        await n1.stop(False)
        await n3.seal(1, NOBODY)
        await n2.seal(1, NOBODY)
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))
        async with n2.config.local_session() as conn:
            sealed_at = await config_queries.loaded_at(conn)
        promote, early = promotion_queries.promote, list[str]()

        async def spy(conn: sql.Connection, *, slots: Sequence[str], **options: object) -> object:
            early.extend(slots)
            status = await status_queries.observe(conn)
            torn = replace(status, receive_lsn=status.replay_lsn + 8)
            assert not promotion.can_stream_during_promotion(torn, 0)
            return await promote(conn, slots=slots, **options)

        monkeypatch.setattr(promotion_queries, "promote", spy)
        assert (await n2.promote(2, NOBODY, ("n3",))).timeline == 2
        assert early == ["n3"]
        async with n2.config.local_session() as conn:
            assert await config_queries.loaded_at(conn) == sealed_at
        await n2.apply_names(any_of("n3"), False)
        await n2.barrier(any_of("n3"))
        await trio.has_all_of("n3", "n2")


async def test_the_control_file_is_parsed_again_only_after_a_change(bin_dir: Path) -> None:
    async with real_trio(bin_dir) as trio:
        await trio.make_primary("n1")
        server = trio.servers["n1"]
        assert isinstance(server, LocalServer)
        file, place = control_file.ControlFile(), (server.config.bin_dir, server.config.data_dir)
        assert not file.read(*place).shut_down
        await server.stop(False)
        assert file.read(*place).shut_down
        assert file.read(*place) is file.read(*place)
