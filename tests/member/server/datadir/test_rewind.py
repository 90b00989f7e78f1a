"""A real rewind uses the archive, and says whether its failure has changed the data."""

import asyncio
import os

import pytest

from pgregent.common.utilities.timeline_history import parse_history
from pgregent.core.errors import Refused
from pgregent.core.reasons import CANNOT_REWIND, REWIND_NOT_BEGUN, UNCLEAN_SHUTDOWN
from pgregent.member.server.datadir import diverged_wal
from pgregent.postgres.wal.timelines import read_history
from tests.member.server.archive.restore_command_helpers import add, recycle_wal
from tests.member.server.datadir.diverging import files_of, follows
from tests.member.server.datadir.rewind_helpers import LOGINS, diverged, segments
from tests.rigs.postgresql.members import NOBODY, Members, run, shown, upstream
from tests.rigs.refusals import refused


@pytest.mark.postgresql(14, 18)
@pytest.mark.every_version
async def test_the_archive_has_the_wal_that_both_sides_have_removed(members: Members) -> None:
    n1, n2 = await diverged(members)
    await recycle_wal(n1)
    await recycle_wal(n2)
    await n1.stop(False)
    kept = (n1.config.data_dir / "base/1/1259").stat().st_ino
    [entry] = parse_history(read_history(n2.config.data_dir, 2))
    with refused(CANNOT_REWIND):
        diverged_wal.save(n1.config, entry.switch_lsn)
    await n1.prepare_rewind(upstream(n2), entry.switch_lsn)
    assert len(list(n1.config.data_dir.parent.glob("data.lost-wal-*/*"))) >= 4
    ((before,),) = await shown(n2, "SELECT pg_current_wal_flush_lsn() - '0/0'")
    consistent_at = await n1.rewind(upstream(n2))
    assert consistent_at == n1.config.control_data().min_recovery_end_lsn >= before
    await follows(members, n1, n2)
    assert (n1.config.data_dir / "base/1/1259").stat().st_ino == kept


@pytest.mark.parametrize("side", [0, 1])
@pytest.mark.parametrize("restores", [False, True])
async def test_missing_wal_is_found_before_anything_is_changed(
    members: Members, side: int, restores: bool
) -> None:
    """An archive that lacks a segment may get it back, so only its absence is final."""
    pair = n1, n2 = await diverged(members, restores=restores)
    ((name,),) = await shown(pair[side], "SELECT pg_walfile_name(pg_current_wal_lsn())")
    await recycle_wal(pair[side])
    await n1.stop(False)
    (members.root / "archive" / str(name)).unlink()
    before = files_of(n1.config.data_dir), segments(n1)
    with pytest.raises(Refused, match=str(name)) as failure:
        await n1.prepare_rewind(upstream(n2))
    assert (failure.value.code == CANNOT_REWIND) is not restores
    assert (files_of(n1.config.data_dir), segments(n1)) == before


@pytest.mark.postgresql(14, 18)
async def test_a_refused_login_leaves_the_data_usable(members: Members) -> None:
    n1, n2 = await diverged(members)
    await n1.stop(False)
    before = files_of(n1.config.data_dir)
    await run(n2, "ALTER ROLE rewinder CONNECTION LIMIT 0")
    with pytest.raises(Refused, match="too many connections") as failure:
        await n1.prepare_rewind(upstream(n2))
    assert failure.value.code != CANNOT_REWIND

    await run(n2, "ALTER ROLE rewinder CONNECTION LIMIT -1")
    await n1.prepare_rewind(upstream(n2))
    await run(n2, "ALTER ROLE rewinder CONNECTION LIMIT 0")
    with refused(REWIND_NOT_BEGUN):
        await n1.rewind(upstream(n2))
    assert files_of(n1.config.data_dir) == before

    # Without a dry run, nothing shows that this pg_rewind would have announced its writing.
    with pytest.raises(Refused) as failure:
        await n1.rewind(upstream(n2))
    assert failure.value.code != REWIND_NOT_BEGUN

    await run(n2, "ALTER ROLE rewinder CONNECTION LIMIT -1")
    await n1.prepare_rewind(upstream(n2))
    await n2.stop(False)
    with refused(REWIND_NOT_BEGUN):
        await n1.rewind(upstream(n2))


@pytest.mark.postgresql(14, 18)
async def test_a_failure_after_the_first_write_is_not_called_harmless(members: Members) -> None:
    n1, n2 = await diverged(members)
    await n1.stop(False)
    await n1.prepare_rewind(upstream(n2))
    blocked = n1.config.data_dir / "pg_xact" / "0000"
    await asyncio.to_thread(os.chmod, blocked, 0o400)
    with pytest.raises(Refused, match="Permission denied") as failure:
        await n1.rewind(upstream(n2))
    assert failure.value.code != REWIND_NOT_BEGUN


async def test_what_no_attempt_cures_is_told_from_what_a_restart_cures(members: Members) -> None:
    n1, n2 = await diverged(members)
    await n1.stop(False)
    stranger = await add(members, "stranger", "", authentication=LOGINS)
    await stranger.initdb()
    await stranger.start("", "", None, False, members.deadline)
    await stranger.ensure_roles()
    await stranger.admit()
    with refused(CANNOT_REWIND):
        await n1.prepare_rewind(upstream(stranger))

    await n1.start("", NOBODY, None, True, members.deadline)
    await n1.stop(True)
    with refused(UNCLEAN_SHUTDOWN):
        await n1.prepare_rewind(upstream(n2))
