"""Tests on real servers that a promotion whose response is lost leaves a correct history file."""

import contextlib
from collections.abc import Sequence
from pathlib import Path

import pytest

from pgregent.common.utilities.timeline_history import HistoryEntry, parse_history
from pgregent.core.errors import Unavailable
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.core.types.observation import PgState
from pgregent.postgres.connections import sql
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.wal.timelines import history_files
from tests.rigs.postgresql.trio import label, real_standbys, real_trio

NOBODY = placeholder_names()


@pytest.mark.parametrize("lost", [False, True])
async def test_rewind_discards_commits_that_the_primary_lacks(
    bin_dir: Path, lost: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The core sees a primary on the term's timeline, and goes on with it."""
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        end = (await n3.seal(1, NOBODY)).position
        written = await trio.write("n1")

        async def has_more() -> bool:
            seen = (await n2.observe()).position
            return seen is not None and seen.lsn > end.lsn

        await trio.eventually("n2 has more", has_more)
        await n1.stop(False)  # n2 gets all of its WAL.
        assert (await n2.promote(2, NOBODY)).parent == 1
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))

        async def has_history() -> bool:
            return 2 in history_files(n3.config.data_dir)

        await trio.eventually("n3 has the history file of timeline 2", has_history)
        await n2.stop(True)
        end = (await n3.seal(2, NOBODY)).position
        real_promote = promotion_queries.promote

        async def loses_the_reply(
            conn: sql.Connection, *, slots: Sequence[str], **options: object
        ) -> int:
            assert not slots, "a standby could stream before the history file is corrected"
            found = await real_promote(conn, **options)
            if not lost:
                return found
            raise Unavailable("postgres", "connection lost")

        with monkeypatch.context() as patched:
            patched.setattr(promotion_queries, "promote", loses_the_reply)
            with contextlib.suppress(Unavailable):
                await n3.promote(3, NOBODY, ("n2",))

        async def promoted() -> bool:
            return (await n3.observe()).state is PgState.PRIMARY

        await trio.eventually("n3 is a primary", promoted)
        history = parse_history(history_files(n3.config.data_dir)[3])
        assert history == (HistoryEntry(timeline=1, switch_lsn=end.lsn),), (
            "standbys may fetch it from now on"
        )
        # As the core goes on with a primary that it finds on the term's timeline.
        await n3.apply_names("", False)
        await n3.keep_slots(("n2",))
        await n3.admit()
        await n3.keep_slots(("n1",))
        await trio.write("n3")
        assert written.number not in await trio.held("n3")
        await n1.rewind(trio.upstream("n3"))
        await n1.start(label("n1"), NOBODY, trio.upstream("n3"), True, trio.deadline)

        async def streams() -> bool:
            return (await n1.observe()).streaming

        await trio.eventually("n1 streams", streams)
        assert written.number not in await trio.held("n1")
        await trio.has_all_of("n1", "n3")
