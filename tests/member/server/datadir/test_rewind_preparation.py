"""What the preparation of a real rewind finds, fetches and leaves behind."""

import asyncio
import signal
from dataclasses import replace
from typing import Any

import psycopg
import pytest

from pgregent.common.ports.postgres import Upstream
from pgregent.common.utilities.atomic_files import make_dir, write_file
from pgregent.core.errors import Unavailable
from pgregent.core.reasons import UNCLEAN_SHUTDOWN
from pgregent.member.server.conf.passfile import prepare_tools_login
from pgregent.member.server.datadir import rewind_archive
from pgregent.member.server.datadir.rewind import Rewinder
from pgregent.postgres.datadir import pg_rewind
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from tests.member.server.archive.restore_command_helpers import add, recycle_wal
from tests.member.server.datadir.diverging import follows, fork, start_pair
from tests.member.server.datadir.rewind_helpers import LOGINS, diverged
from tests.member.server.storage import layout
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, Members, run, upstream
from tests.rigs.refusals import refused


@pytest.mark.postgresql(15)
async def test_a_crashed_standby_is_left_as_it_is(servers: pg.Servers) -> None:
    primary = await servers.primary("n1", fsync="off")
    standby = await servers.standby("n2", primary, fsync="off")
    standby.stop(signal.SIGQUIT)
    config = replace(
        layout.member(servers.root),
        data_dir=standby.data_dir,
        bin_dir=servers.bin_dir,
        superuser=pg.ADMIN,
        owner=servers.owner,
    )
    make_dir(config.state_dir, servers.owner)
    rewinder = Rewinder(asyncio.to_thread)
    source = Upstream(name="n1", host="127.0.0.1", port=primary.port)
    with refused(UNCLEAN_SHUTDOWN):
        await rewinder.prepare(config, source)
    with refused(UNCLEAN_SHUTDOWN):
        await rewinder.rewind(config, source)


async def test_a_crashed_primary_is_not_recovered_for_a_login_that_fails(members: Members) -> None:
    n1, n2 = await diverged(members)
    await n1.stop(True)
    await run(n2, "ALTER ROLE rewinder NOLOGIN")
    with pytest.raises(Unavailable, match="rewinder"):
        await n1.prepare_rewind(upstream(n2))
    assert not n1.config.control_data().shut_down


async def test_the_source_does_not_compile_the_queries_of_pg_rewind(members: Members) -> None:
    n1, n2 = await diverged(members)
    await run(n2, "ALTER ROLE rewinder SET jit = on")
    config = n1.config
    login = await prepare_tools_login(
        config, upstream(n2), config.rewind_role, config.tools_passfile
    )
    with psycopg.connect(tools.tool_conninfo(login, "pgregent_rewind")) as conn:
        assert conn.execute("SHOW jit").fetchone() == ("off",)


async def test_the_look_into_the_archive_leaves_no_file(members: Members) -> None:
    n1, n2 = await diverged(members)
    await recycle_wal(n2)
    await n1.stop(False)
    wal = n1.config.data_dir / "pg_wal"
    before = set(wal.iterdir())
    await rewind_archive.check_source_wal(n1.config, upstream(n2), n1.config.control_data())
    assert set(wal.iterdir()) == before


async def test_a_fork_at_the_beginning_of_a_segment_needs_no_earlier_one(members: Members) -> None:
    n1, n2 = await diverged(members, restores=False)
    await recycle_wal(n2)
    await n1.stop(False)
    oldest = min(file.name[8:] for file in n2.config.data_dir.glob(f"pg_wal/{'?' * 24}"))
    history = f"1\t0/{int(oldest, 16) << 24:X}\tno recovery target specified\n"
    write_file(n2.config.data_dir / "pg_wal/00000002.history", history, members.owner)
    await rewind_archive.check_source_wal(n1.config, upstream(n2), n1.config.control_data())


async def test_a_distant_checkpoint_takes_few_dry_runs_and_each_segment_is_fetched_once(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive = members.root / "archive"
    copy = f"echo %f >> {archive}/asked; cp {archive}/%f %p"
    n1, n2 = [await add(members, name, copy, authentication=LOGINS) for name in ("n1", "n2")]
    await start_pair(members, n1, n2)
    await run(n1, *("INSERT INTO public.t VALUES (0)", "SELECT pg_switch_wal()") * 3)
    await run(n1, "INSERT INTO public.t VALUES (0)")
    await n2.stop(False)
    await follows(members, n2, n1)
    await fork(n1, n2)
    # The second round makes sure that all three segments of the first one are gone.
    await recycle_wal(n1)
    await recycle_wal(n1, segments=1)
    await n1.stop(False)
    (archive / "asked").unlink(missing_ok=True)
    attempts: list[object] = []
    dry_run = pg_rewind.dry_run

    async def counted(*arguments: Any) -> bool:
        attempts.append(arguments)
        return await dry_run(*arguments)

    monkeypatch.setattr(pg_rewind, "dry_run", counted)
    await n1.prepare_rewind(upstream(n2))
    asked = (archive / "asked").read_text().split()
    assert len(attempts) == 3 and len(asked) == len(set(asked))


@pytest.mark.postgresql(14, 15)
async def test_a_member_whose_configuration_is_elsewhere_is_rewound(members: Members) -> None:
    """From PostgreSQL 15 on, that also works after a crash."""
    make_dir(members.root / "etc", members.owner)
    n1 = await add(members, "n1", "", config_dir=str(members.root / "etc"))
    n2 = await add(members, "n2", "")
    await members.start_primary(n2)
    await n2.admit()
    await run(n2, "CREATE TABLE public.t (t int)")
    await members.start_standby(n1, n2)
    await n2.stop(False)
    await n1.seal(1, NOBODY)
    await n1.promote(2, "")
    await run(n1, "SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    await n1.checkpoint()
    await follows(members, n2, n1)
    await n2.seal(2, NOBODY)
    await run(n1, "INSERT INTO public.t VALUES (666)")
    await n2.promote(3, "")
    await n1.stop(immediate=n1.config.major >= 15)
    (n1.config.data_dir / conf_format.POSTGRESQL_CONF).unlink(missing_ok=True)
    await n1.prepare_rewind(upstream(n2))
    await n1.rewind(upstream(n2))
    await follows(members, n1, n2)
