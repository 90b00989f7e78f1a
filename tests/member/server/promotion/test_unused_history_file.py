"""Tests promoting a real standby that has a timeline's history file, but none of its WAL."""

from pathlib import Path

from pgregent.common.utilities.timeline_history import HistoryEntry, parse_history
from pgregent.core.synchronous.sync_sets import placeholder_names
from pgregent.postgres.wal.timelines import history_files
from tests.rigs.postgresql.trio import label, real_standbys, real_trio

NOBODY = placeholder_names()


async def test_new_timeline_forks_from_the_timeline_of_local_wal(bin_dir: Path) -> None:
    """n2 takes over with commits that n3 lacks, and is lost before n3 gets them."""
    async with real_trio(bin_dir) as trio:
        n1, n2, n3 = await real_standbys(trio)
        end = (await n3.seal(1, NOBODY)).position
        await trio.write("n1")

        async def has_more() -> bool:
            seen = (await n2.observe()).position
            return seen is not None and seen.lsn > end.lsn

        await trio.eventually("n2 has more", has_more)
        await n1.stop(True)
        assert (await n2.promote(2, NOBODY)).parent == 1
        # n2 has no slot for n3 yet, which gets the history file before it asks for the slot.
        await n3.follow(label("n3"), NOBODY, trio.upstream("n2"))

        async def has_history() -> bool:
            return 2 in history_files(n3.config.data_dir)

        await trio.eventually("n3 has the history file of timeline 2", has_history)
        await n2.stop(True)
        end = (await n3.seal(2, NOBODY)).position
        promoted = await n3.promote(3, NOBODY)
        assert (promoted.parent, promoted.start) == (1, end.lsn)
        history = history_files(n3.config.data_dir)[3]
        assert parse_history(history) == (HistoryEntry(timeline=1, switch_lsn=end.lsn),)
        # It asks n3 for the WAL between its end and the fork, and for what follows.
        await n3.keep_slots(("n2",))
        await n2.clone(trio.upstream("n3"))
        await n2.start(label("n2"), NOBODY, trio.upstream("n3"), True, trio.deadline)

        async def streams() -> bool:
            return (await n2.observe()).streaming

        await trio.eventually("a copy streams", streams)
