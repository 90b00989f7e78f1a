"""Tests how real servers of a standby cluster get WAL from the upstream cluster and its archive."""

import stat
from dataclasses import replace

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.types.observation import NEEDS_CLONE
from pgregent.core.types.problem_kinds import SLOT_LOST, SLOT_MISSING, STANDBY_STUCK
from pgregent.core.wal.divergence import diverged_at
from pgregent.member.server.archive import saved_state
from pgregent.member.server.control import background
from pgregent.member.server.datadir import clone
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.slots import physical_copies
from pgregent.member.server.standby import catch_up_from_archive, upstream_archive
from pgregent.postgres.wal.timelines import newest_segments
from tests.member.server.archive.restore_command_helpers import add, archived, recycle_wal, rows
from tests.member.server.storage.clone_helpers import configure
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import NOBODY, Members, run, upstream
from tests.rigs.postgresql.segments import SEGMENT_SIZE
from tests.rigs.postgresql.trio import label

pytestmark = pytest.mark.postgresql(17)


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("COMPARE_AFTER", "COMPARE_EVERY"):
        monkeypatch.setattr(background, name, 0.1)
    monkeypatch.setattr(catch_up_from_archive, "RETRY_S", 0.1)
    monkeypatch.setattr("pgregent.core.wal.divergence.LONG_WAIT", 0.5)


async def first_site(members: Members) -> LocalServer:
    a1 = await add(members, "a1", "")
    await members.start_primary(a1)
    await run(a1, "CREATE TABLE public.t (t int)")
    return a1


async def follower(members: Members, name: str, *of: LocalServer, restore: str = "") -> LocalServer:
    section = {
        "host": ",".join("127.0.0.1" for _ in of),
        "port": ",".join(str(server.config.port) for server in of),
        **({"restore_command": restore} if restore else {}),
    }
    dcs = {"standby_cluster": section, "postgresql": {"use_slots": False}}
    return await members.add(name, bootstrap={"dcs": dcs})


async def start(members: Members, server: LocalServer) -> None:
    await server.start(label(server.config.name), NOBODY, server.followed(), True, members.deadline)


async def has(server: LocalServer, wanted: list[int]) -> None:
    async def there() -> bool:
        assert diverged_at(await server.observe()) == 0
        return await rows(server) == wanted

    await pg.eventually(f"{server.config.name} has {wanted}", there)


async def kinds(server: LocalServer) -> list[str]:
    return [problem.kind for problem in (await server.observe()).problems]


async def needs_a_clone(server: LocalServer) -> None:
    async def found() -> bool:
        return diverged_at(await server.observe()) == NEEDS_CLONE

    await pg.eventually(f"{server.config.name} needs a clone", found)


async def archive_all(members: Members, server: LocalServer) -> None:
    end = (await server.observe()).position
    assert end is not None
    await run(server, "SELECT pg_switch_wal()")
    await archived(server, members.root / "archive", end)


async def new_timeline(members: Members, server: LocalServer, timeline: int) -> None:
    await server.stop(False)
    await server.start("", NOBODY, None, True, members.deadline)
    await server.seal(1, NOBODY)
    await server.promote(timeline, NOBODY)
    await server.apply_names("", True)


@pytest.mark.slow
async def test_the_archive_is_read_without_the_first_site(members: Members) -> None:
    """While that site is down, across skipped timelines, and to the end before a promotion."""
    a1, copy = await first_site(members), f"cp {members.root}/archive/%f %p"
    b1, b2 = [await follower(members, name, a1, restore=copy) for name in ("b1", "b2")]
    for server in (b1, b2):
        await server.clone(server.followed())
    await new_timeline(members, a1, 2)
    await run(a1, "INSERT INTO public.t VALUES (1)")
    await archive_all(members, a1)
    await new_timeline(members, a1, 20)
    await run(a1, "INSERT INTO public.t VALUES (2)")
    await archive_all(members, a1)
    await a1.stop(True)
    newest = members.root / "archive" / "00000014.history"
    hidden = newest.rename(members.root / "hidden")
    await start(members, b1)
    await has(b1, [1])
    await b1.stop(True)

    hidden.rename(newest)
    await b2.start("", NOBODY, None, True, members.deadline)
    kept = b2.config.state_dir / upstream_archive.COMMAND_FILE

    async def remembers() -> bool:
        await b2.observe()
        return kept.exists()

    await pg.eventually("b2 keeps the command", remembers)
    assert stat.S_IMODE(kept.stat().st_mode) == 0o600
    await b2.reconfigure(replace(b2.config, upstream_cluster=None, restore_command=""))
    sealed = await b2.seal(1, NOBODY, read_archive=True)
    assert (sealed.position.timeline, sealed.newest_history) == (20, 20)
    assert await rows(b2) == [1, 2]
    assert (await b2.observe()).problems == ()


@pytest.mark.parametrize("command", ["sleep 100", "exit 103"])
async def test_a_failing_archive_is_reported_and_does_not_prevent_a_promotion(
    members: Members, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.setattr(catch_up_from_archive, "LAST_COMMAND_S", 0.2)
    b1 = await follower(members, "b1", await first_site(members), restore=command)
    await b1.clone(b1.followed())
    await start(members, b1)
    await b1.seal(1, NOBODY, read_archive=True)
    assert (await b1.promote(18, NOBODY)).timeline == 18
    assert [problem.kind for problem in (await b1.observe()).problems] == ["archive_gap"]


@pytest.mark.slow
async def test_wal_that_the_leader_has_removed_comes_from_the_archive_if_that_has_it(
    members: Members,
) -> None:
    a1, copy = await first_site(members), f"cp {members.root}/archive/%f %p"
    leader = await add(members, "b1", "")
    await members.start_standby(leader, a1)
    b2 = await follower(members, "b2", a1, restore=copy)
    b3 = await follower(members, "b3", a1, restore="false")
    for server in (b2, b3):
        await members.start_standby(server, leader)
        await server.stop(False)
    await recycle_wal(a1)
    needed = newest_segments(a1.config.data_dir)
    await recycle_wal(a1, segments=2)

    async def removed() -> bool:
        await leader.checkpoint()
        return min(newest_segments(leader.config.data_dir)) > min(needed)

    await pg.eventually("the leader has removed WAL", removed)
    for server in (b2, b3):
        await server.start(
            label(server.config.name), NOBODY, upstream(leader), True, members.deadline
        )
    await has(b2, [0] * 5)
    await needs_a_clone(b3)


@pytest.mark.slow
@pytest.mark.parametrize("same_fork", [True, False])
async def test_two_sites_that_wrote_one_timeline(members: Members, same_fork: bool) -> None:
    a1 = await first_site(members)
    b1 = await follower(members, "b1", a1)
    await b1.clone(b1.followed())
    await start(members, b1)
    await run(a1, "INSERT INTO public.t VALUES (1)")
    await has(b1, [1])
    if same_fork:
        await a1.stop(False)
    await b1.seal(1, NOBODY)
    for server in (a1, b1):
        await new_timeline(members, server, 18)
    await run(b1, "INSERT INTO public.t VALUES (2)")
    await run(a1, "INSERT INTO public.t SELECT generate_series(1, 1000)")
    await b1.stop(False)
    await start(members, b1)
    await needs_a_clone(b1)


@pytest.mark.slow
async def test_replaying_discarded_wal_from_the_archive_is_reported(
    members: Members,
) -> None:
    a1, copy = await first_site(members), f"cp {members.root}/archive/%f %p"
    a2, b1 = await add(members, "a2", ""), await follower(members, "b1", a1, restore=copy)
    await b1.clone(b1.followed())
    await members.start_standby(a2, a1)
    await a2.seal(1, NOBODY)
    assert b1.config.upstream_cluster is not None
    await b1.reconfigure(
        replace(b1.config, upstream_cluster=replace(b1.config.upstream_cluster, host=""))
    )
    await start(members, b1)
    await run(a1, "INSERT INTO public.t VALUES (1)")
    await archive_all(members, a1)
    await has(b1, [1])
    assert await kinds(b1) == []
    await a1.stop(True)
    await a2.promote(2, NOBODY)

    async def reports() -> bool:
        return await kinds(b1) == [STANDBY_STUCK]

    await pg.eventually("b1 reports it", reports)


async def test_slots_that_a_site_does_not_list_are_reported_before_and_after_its_promotion(
    members: Members,
) -> None:
    a1 = await add(members, "a1", "")
    configure(a1, {"wal_level": "logical"})
    await members.start_primary(a1)
    await run(a1, "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")
    b1 = await follower(members, "b1", a1)
    await b1.clone(b1.followed())
    await start(members, b1)
    await b1.keep_slots(())
    assert await kinds(b1) == [SLOT_MISSING]
    await b1.reconfigure(replace(b1.config, upstream_cluster=None))
    assert await kinds(b1) == [SLOT_MISSING]
    await b1.seal(1, NOBODY)
    await b1.promote(26, NOBODY)
    assert await kinds(b1) == [SLOT_LOST]


async def test_a_site_keeps_the_logical_slots_of_its_configuration(members: Members) -> None:
    slots = {"cdc": {"type": "logical", "database": "postgres", "plugin": "pgoutput"}}
    dcs = {"standby_cluster": {"host": "127.0.0.1"}, "slots": slots}
    b1 = await members.add("b1", bootstrap={"dcs": dcs})
    assert b1.config.slots.logical_slots.keys() == {"cdc"}


@pytest.mark.slow
async def test_a_standby_host_is_used_while_there_is_no_primary(members: Members) -> None:
    a1, a2 = await first_site(members), await add(members, "a2", "")
    await members.start_standby(a2, a1)
    await run(a1, "INSERT INTO public.t VALUES (1)")
    await has(a2, [1])
    await a1.stop(False)
    b1 = await follower(members, "b1", a1, a2)
    await b1.prepare_clone(b1.followed())
    copied = clone.completed_clone(b1.config)
    (clone.new_data_dir(b1.config) / "mark").touch()
    await b1.prepare_clone(b1.followed())
    await a2.stop(False)
    await b1.clone(b1.followed())
    assert copied is not None and (b1.config.data_dir / "mark").exists(), "one copy does"

    await a2.start(label("a2"), NOBODY, upstream(a1), True, members.deadline)
    await start(members, b1)

    async def streams_from_any() -> bool:
        return (await b1.observe()).streaming and b1.followed().any_host

    await pg.eventually("b1 streams from the standby", streams_from_any)
    await a1.start("", "", None, False, members.deadline)

    async def streams_from_the_primary() -> bool:
        await b1.observe()
        return any(w.application_name == label("b1") for w in (await a1.observe()).walsenders)

    await pg.eventually("b1 streams from the primary", streams_from_the_primary)


@pytest.mark.slow
async def test_a_nostream_standby_that_missed_two_timelines(members: Members) -> None:
    a1, a2 = await first_site(members), await add(members, "a2", f"cp {members.root}/archive/%f %p")
    await a2.reconfigure(replace(a2.config, nostream=True))
    await a2.clone(upstream(a1))
    for timeline in (2, 5):
        await new_timeline(members, a1, timeline)
    await run(a1, "INSERT INTO public.t VALUES (1)")
    await archive_all(members, a1)
    await a2.start(label("a2"), NOBODY, upstream(a1), True, members.deadline)
    await has(a2, [1])

    async def knows_what_is_archived() -> bool:
        seen = await a2.observe()
        watermark = saved_state.read(a2.config.state_dir).watermark
        return watermark == seen.replay_lsn // SEGMENT_SIZE

    # After a promotion it has to archive what other members gave it.
    await pg.eventually("a2 knows what is archived", knows_what_is_archived)


@pytest.mark.slow
async def test_a_slot_that_both_sites_list_moves_at_both(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(physical_copies, "CONSUMER_TIMEOUT", 0.0)
    a1 = await first_site(members)
    b1 = await follower(members, "b1", a1)
    for server in (a1, b1):
        server.config = config_with(server.config, physical_slots=frozenset({"shared", "local"}))
    await a1.keep_slots(())
    await b1.clone(b1.followed())
    await start(members, b1)
    (b1.config.state_dir / physical_copies.CONSUMERS).write_text("local\n")
    await b1.keep_slots(())
    await run(a1, "INSERT INTO public.t VALUES (1)")
    await has(b1, [1])
    advance = "pg_replication_slot_advance(slot_name, pg_current_wal_flush_lsn())"
    await run(a1, f"SELECT {advance} FROM pg_replication_slots WHERE NOT temporary")
    await a1.keep_slots(())

    async def moved() -> bool:
        await b1.keep_slots(())
        return b1.slots.kept.positions["shared"] == a1.slots.kept.positions["shared"]

    await pg.eventually("the copy moves", moved)
    assert b1.slots.kept.positions["local"] < a1.slots.kept.positions["local"]

    # The site reads only the archive from now on.
    assert b1.config.upstream_cluster is not None
    await run(a1, "INSERT INTO public.t VALUES (2)")
    await has(b1, [1, 2])
    b1.config = replace(b1.config, upstream_cluster=replace(b1.config.upstream_cluster, host=""))
    await b1.follow("", NOBODY, b1.followed())
    before = b1.slots.kept.positions
    for _ in range(3):
        await b1.keep_slots(())
    assert b1.slots.kept.positions["shared"] > before["shared"]
    assert b1.slots.kept.positions["local"] == before["local"]


async def test_the_history_of_a_rehearsal_does_not_keep_a_member_from_the_next_timeline(
    members: Members,
) -> None:
    """After a demotion, a rewound member can get that history back from one that is not rewound
    yet. PostgreSQL only ever tries the highest timeline."""
    a1 = await first_site(members)
    b1, b2 = [await follower(members, name, a1) for name in ("b1", "b2")]
    for server in (b1, b2):
        await server.clone(server.followed())
        await start(members, server)
        await has(server, [])
    await b2.seal(1, NOBODY)
    await b2.promote(26, NOBODY)
    await run(a1, "INSERT INTO public.t VALUES (1)")
    await has(b1, [1])
    for history in sorted((b2.config.data_dir / "pg_wal").glob("*.history")):
        write_file(
            b1.config.data_dir / "pg_wal" / history.name, history.read_bytes(), b1.config.owner
        )
    await new_timeline(members, a1, 2)
    await run(a1, "INSERT INTO public.t VALUES (2)")
    await has(b1, [1, 2])
