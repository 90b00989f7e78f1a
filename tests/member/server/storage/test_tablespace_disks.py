"""Tests that the agent reports a hanging tablespace, on a real file system that is frozen."""

import threading

import pytest

from pgregent.core.types.observation import PgState
from pgregent.core.types.problem_kinds import TABLESPACE_STALLED
from pgregent.member.server.monitor import tablespace_disks
from tests.member.server.monitor.health_helpers import reports
from tests.member.server.monitor.liveness_helpers import primary, soon
from tests.rigs.chaos.disks import Disk
from tests.rigs.chaos.net import run as run_program
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import Members, run

__all__ = ["soon"]


@pytest.mark.needs("namespaces")
async def test_a_hanging_tablespace_is_only_reported(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tablespace_disks, "CHECK_EVERY", 0.0)
    monkeypatch.setattr(tablespace_disks, "WRITE_TIMEOUT", 0.5)
    written: list[str] = []
    write = tablespace_disks._test_write  # pyright: ignore[reportPrivateUsage]

    def note_write(location: str) -> None:
        written.append(location)
        write(location)

    monkeypatch.setattr(tablespace_disks, "_test_write", note_write)
    server, disk = await primary(members), Disk(members.root / "image", members.root / "disk")
    disk.mount()
    try:
        places, owner = [disk.place / name for name in "ab"], server.config.data_dir.stat()
        for place in places:
            place.mkdir(0o700)
            run_program("chown", f"{owner.st_uid}:{owner.st_gid}", str(place))
            await run(server, f"CREATE TABLESPACE {place.name} LOCATION '{place}'")
        disk.freeze()
        try:
            await reports(server, TABLESPACE_STALLED, str(places[0]))
            for _ in range(5):
                seen = await server.observe()
                assert seen.state is PgState.PRIMARY and len(seen.problems) == 1
                assert seen.fault is None or str(disk.place) not in seen.fault.text
            assert [thread.name for thread in threading.enumerate()].count("tablespaces") == 1
            await run(server, "CREATE TABLE public.elsewhere ()")
        finally:
            disk.thaw()
        await reports(server, TABLESPACE_STALLED, "")

        async def was_checked_again() -> bool:
            await server.observe()
            return len(written) >= 3

        await pg.eventually("more rounds", was_checked_again)
        assert set(written) == {str(places[0])}, "one write for each file system"
        for place in places:
            await run(server, f"DROP TABLESPACE {place.name}")
            await pg.eventually("nothing is left", lambda place=place: not any(place.iterdir()))
    finally:
        await server.stop(immediate=True)
        await server.observe()
        run_program("umount", "--lazy", str(disk.place))
