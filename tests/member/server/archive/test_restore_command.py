"""Real standbys get WAL from an archive, and the operator's own commands can create them."""

import asyncio
import os
from dataclasses import replace
from typing import LiteralString

from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.types.observation import PgState
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from tests.member.server.archive.restore_command_helpers import (
    add,
    archived,
    recycle_wal,
    rows,
)
from tests.rigs.background_work import findings, report_at_once, status_of
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import NOBODY, Members, run, shown, upstream
from tests.rigs.postgresql.trio import any_of, label
from tests.rigs.refusals import refused


async def test_a_standby_gets_from_the_archive_what_its_primary_has_removed(
    members: Members,
) -> None:
    copy = f"cp {members.root}/archive/%f %p"
    n1, n2 = await add(members, "n1", copy), await add(members, "n2", copy)
    await members.start_primary(n1)
    await run(n1, "CREATE TABLE public.t (t int)")
    await members.start_standby(n2, n1)
    await n2.stop(False)
    await recycle_wal(n1)
    await members.restart_standby(n2, n1)
    await run(n1, "INSERT INTO public.t VALUES (1)")

    async def there() -> bool:
        await n2.observe()
        return await rows(n2) == [0, 0, 0, 1]

    await pg.eventually("n2 has all", there)
    assert await shown(n2, "SHOW restore_command") == [("",)], "PostgreSQL takes nothing by itself"


async def test_a_nostream_standby_gets_the_wal_that_it_needs_to_open(members: Members) -> None:
    """As after a rewind from a busy primary, which still has that WAL."""
    asked = members.root / "archive" / "asked"
    copy = f"echo %f >>{asked}; cp {members.root}/archive/%f %p"
    n1, n2 = await add(members, "n1", copy), await add(members, "n2", copy)
    await members.start_primary(n1)
    await run(n1, "SELECT pg_create_physical_replication_slot('keeps_wal', true)")
    await members.start_standby(n2, n1)
    await run(n1, "SELECT pg_switch_wal()", "CREATE TABLE public.t AS SELECT 1 AS t")
    ((last,),) = await shown(n1, "SELECT pg_walfile_name(pg_current_wal_lsn())")

    async def has_the_table() -> bool:
        return await shown(n2, "SELECT to_regclass('public.t') IS NULL") == [(False,)]

    await pg.eventually("n2 has the table", has_the_table)
    await n2.stop(False)
    (n2.config.data_dir / "pg_wal" / str(last)).unlink()
    await n2.reconfigure(replace(n2.config, nostream=True))
    await n2.start(label("n2"), NOBODY, upstream(n1), True, members.deadline)
    seen = await n2.observe()
    assert seen.state is PgState.STARTING and seen.position is not None
    asked.unlink(missing_ok=True)

    async def keeps_asking() -> bool:
        await n2.observe()
        return asked.exists() and asked.read_text().count(str(last)) > 1

    await pg.eventually("n2 keeps asking the archive", keeps_asking)
    await run(n1, "SELECT pg_switch_wal()")

    async def is_open() -> bool:
        return (await n2.observe()).state is PgState.STANDBY

    await pg.eventually("n2 accepts connections", is_open)
    assert await rows(n2) == [1]


async def test_a_nostream_standby_reports_a_failing_restore_command(members: Members) -> None:
    """Like rsync, this command has an exit code of its own for a missing file."""
    asked, broken = (members.root / "archive" / name for name in ("asked", "broken"))
    copy = f"echo >>{asked}; test ! -e {broken} && cp {members.root}/archive/%f %p || exit 23"
    n1, n2 = await add(members, "n1", copy), await add(members, "n2", copy)
    await members.start_primary(n1)
    await members.start_standby(n2, n1)
    await n2.stop(False)
    await n2.reconfigure(replace(n2.config, nostream=True))
    await n2.start(label("n2"), NOBODY, upstream(n1), True, members.deadline)
    runner = n2._runner
    report_at_once(runner)

    async def waits_for_the_next_segment() -> bool:
        if (await n2.observe()).state is not PgState.STANDBY:
            asked.unlink(missing_ok=True)
        return asked.exists() and len(asked.read_text()) > 2

    await pg.eventually("n2 keeps asking the archive", waits_for_the_next_segment)
    assert not status_of(runner, "restoring WAL").error
    broken.touch()
    await run(n1, "CREATE TABLE public.t (t int)", "SELECT pg_switch_wal()")
    await pg.eventually("it is reported", lambda: "restore_command" in findings(runner))
    broken.unlink()
    await pg.eventually("the finding ends", lambda: not findings(runner))


async def test_a_failover_while_a_standby_reads_the_archive_loses_nothing(members: Members) -> None:
    """The old primary archives WAL past the fork, too: nobody takes that."""
    gate, asked, archive = (members.root / name for name in ("gate", "asked", "archive"))
    hold = f"if [ -e {gate} ]; then touch {asked}; read x <{gate}; fi; cp {archive}/%f %p"
    n1, n2, n3 = [await add(members, name, hold) for name in ("n1", "n2", "n3")]
    await members.start_primary(n1)
    await run(n1, "CREATE TABLE public.t (t int)")
    for standby in (n2, n3):
        await members.start_standby(standby, n1)
    await n3.stop(False)
    await recycle_wal(n1)
    os.mkfifo(gate)
    gate.chmod(0o666)
    await n3.start(label("n3"), NOBODY, upstream(n1), True, members.deadline)

    async def asks() -> bool:
        await n3.observe()
        return asked.exists()

    await pg.eventually("n3 asks the archive", asks)
    await n1.apply_names(any_of("n2"), True)
    await run(n1, "INSERT INTO public.t VALUES (1)")
    behind, ahead = (await n3.seal(1, NOBODY)).position, (await n2.seal(1, NOBODY)).position
    assert behind is not None and ahead is not None
    assert behind.lsn < ahead.lsn

    async def gives_up() -> bool:
        try:
            os.close(os.open(gate, os.O_WRONLY | os.O_NONBLOCK))
        except OSError:
            return True
        return False

    await pg.eventually("nobody reads the archive any more", gives_up)
    gate.unlink()
    lost: LiteralString = "INSERT INTO public.t VALUES (666)"
    await run(n1, "SET synchronous_commit = local", lost, "SELECT pg_switch_wal()")
    fork = await archived(n1, archive, ahead)
    await n1.stop(True)
    assert (await n3.seal(2, NOBODY)).position == behind, "its WAL grew after its vote"

    assert (await n2.promote(2, NOBODY)).timeline == 2
    await n2.apply_names("", True)
    await recycle_wal(n2)
    assert (archive / fork.replace("00000001", "00000002", 1)).exists()
    await n3.follow(label("n3"), NOBODY, upstream(n2))
    await run(n2, "INSERT INTO public.t VALUES (2)")

    async def there() -> bool:
        await n3.observe()
        return await rows(n3) == [0, 0, 0, 0, 0, 0, 1, 2]

    await pg.eventually("n3 has all that n2 has", there)
    assert await rows(n2) == await rows(n3)


async def test_custom_commands_create_a_replica(members: Members) -> None:
    """The first method that works, with Patroni's parameters. The backup is older than all WAL that
    the primary still has."""
    root, backup = members.root, members.root / "backup"
    n1 = await add(members, "n1", "false")
    await members.start_primary(n1)
    await run(n1, "CREATE TABLE public.t (t int)")
    passfile = root / "pgpass"
    entry = conf_format.PassEntry(host="*", port="*", user=pg.SUPERUSER, password=pg.PASSWORD)
    write_file(passfile, conf_format.pass_file([entry]), members.owner)
    source = conf_format.Upstream(
        host="127.0.0.1",
        port=n1.config.port,
        user=pg.SUPERUSER,
        passfile=passfile,
        application_name="backup",
    )
    none = ("--wal-method=none",)
    await tools.basebackup(members.bin_dir, backup, source, options=none, owner=members.owner)
    await recycle_wal(n1)

    script = root / "restore.sh"
    script.write_text(
        f'#!/bin/sh\nprintf "%s\\n" "$@" > {root}/arguments\nenv > {root}/environ\n'
        f'cp -a {backup}/. "$PGDATA"\ntouch "$PGDATA"/from-script\n'
    )
    script.chmod(0o755)
    methods: dict[str, object] = {
        "create_replica_methods": ["broken", "copy", "basebackup"],
        "broken": {"command": "false"},
        "copy": {"command": f"{script} 'a word'", "colour": "green", "keep_data": True},
    }
    n2 = await add(members, "n2", f"cp {root}/archive/%f %p", **methods)
    await members.start_standby(n2, n1)

    async def there() -> bool:
        return await rows(n2) == [0, 0, 0]

    await pg.eventually("n2 has all", there)
    assert (n2.config.data_dir / "from-script").exists()
    arguments = (root / "arguments").read_text().splitlines()
    datadir = arguments.pop(-2)
    assert datadir.startswith(f"--datadir={n2.config.data_dir}.new-")
    assert arguments[:-1] == [
        "a word",
        "--colour=green",
        "--keep_data=True",
        "--scope=demo",
        "--role=replica",
    ]
    source = f"dbname=postgres user=replicator host=127.0.0.1 port={n1.config.port} "
    assert arguments[-1].startswith(f"--connstring={source}")
    environ = (root / "environ").read_text()
    assert "PGPASSFILE=" in environ
    assert n2.config.replication.password not in environ + "".join(arguments)

    await n2.stop(False)
    await asyncio.to_thread((n2.config.data_dir / "mine").write_text, "")
    await members.start_standby(n2, n1)
    (aside,) = n2.config.data_dir.parent.glob("data.aside-*")
    assert (aside / "mine").exists(), "the old data directory is kept"


async def test_without_a_primary_an_unusable_backup_is_rejected(members: Members) -> None:
    n1, backup = await add(members, "n1", "false"), members.root / "backup"
    await members.start_primary(n1)
    system_id = (await n1.observe()).system_id
    passfile = members.root / "pgpass"
    entry = conf_format.PassEntry(host="*", port="*", user=pg.SUPERUSER, password=pg.PASSWORD)
    write_file(passfile, conf_format.pass_file([entry]), members.owner)
    source = conf_format.Upstream(
        host="127.0.0.1",
        port=n1.config.port,
        user=pg.SUPERUSER,
        passfile=passfile,
        application_name="backup",
    )
    none = ("--wal-method=none",)
    await tools.basebackup(members.bin_dir, backup, source, options=none, owner=members.owner)
    copy = {"command": f"sh -c 'cp -aT {backup} $PGDATA'", "no_params": True, "no_leader": True}
    n2 = await add(members, "n2", "false", create_replica_methods=["copy"], copy=copy)
    for cluster, newest, code in (
        ("7", 1, "other_cluster"),
        (system_id, 0, "backup_too_new"),
        (system_id, 1, "wal_missing"),
    ):
        with refused(code):
            await n2.restore_backup(cluster, newest)
        assert not (n2.config.data_dir / "PG_VERSION").exists()
