"""Tests how the agent finds and runs the real initdb, pg_basebackup and pg_rewind."""

import asyncio
import os
import shutil
import signal
import sys
from pathlib import Path

import pytest

from pgregent.common.utilities.atomic_files import write_file
from pgregent.common.utilities.postgresql_versions import MAJORS
from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.conf import agent_files
from pgregent.postgres.datadir.pg_rewind import run_pg_rewind
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import installation, tools
from pgregent.postgres.queries import promotion as promotion_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal.control_file import controldata
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.postgresql import pg as fixture
from tests.rigs.postgresql.pg import Pg, Servers, eventually
from tests.rigs.postgresql.promotion import promote_and_freeze_checkpointer
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.postgresql(15, 18)

EMBEDDED = bin_dir_of(18)


def fake_install(folder: Path, version: str, *missing: str) -> Path:
    folder.mkdir()
    for name in installation.REQUIRED - set(missing):
        (folder / name).write_text(f"#!/bin/sh\necho '{name} (PostgreSQL) {version}'\n")
        (folder / name).chmod(0o755)
    return folder


def test_find_bin_dir_refuses_what_is_incomplete_or_of_another_version(tmp_path: Path) -> None:
    with refused("programs_missing", "pg_rewind"):
        installation.find_bin_dir(fake_install(tmp_path / "a", "15.1", "pg_rewind"))
    with refused("unsupported_version", "13.4"):
        installation.find_bin_dir(fake_install(tmp_path / "b", "13.4"))
    good = fake_install(tmp_path / "c", "18beta1")
    assert installation.find_bin_dir(good) == good
    assert installation.postgres_version(good) == installation.Version(major=18, minor=0)


def test_find_bin_dir_by_itself() -> None:
    assert installation.postgres_version(installation.find_bin_dir()).major in MAJORS
    assert installation.find_bin_dir(wheel_first=True) == EMBEDDED


@pytest.mark.needs("root")
def test_service_owner() -> None:
    owner = installation.service_owner("nobody")
    assert owner is not None and owner.uid != 0
    for name in ("root", "no-such-user"):
        with refused("no_service_user", name):
            installation.service_owner(name)


@pytest.mark.needs("root")
def test_binaries_out_of_reach_are_copied_once(tmp_path: Path) -> None:
    bin_dir, owner = EMBEDDED, installation.service_owner()
    tmp_path.chmod(0o700)
    package = bin_dir.parent.parent
    hidden = tmp_path / package.name / bin_dir.parent.name
    for name in ("bin", "lib", "share"):
        shutil.copytree(bin_dir.parent / name, hidden / name, copy_function=link_or_copy)
    shutil.copytree(package.with_name(f"{package.name}.libs"), tmp_path / f"{package.name}.libs")
    with fixture.folder(owner) as reached:
        first = installation.reachable_bin_dir(hidden / "bin", owner, reached)
        assert first.is_relative_to(reached)
        assert installation.postgres_version(first, owner) == installation.postgres_version(bin_dir)
        assert (first.parent / "share" / "postgresql" / "postgres.bki").stat().st_mode & 0o004
        inode = first.stat().st_ino
        assert installation.reachable_bin_dir(hidden / "bin", owner, reached) == first
        assert first.stat().st_ino == inode
        assert installation.reachable_bin_dir(first, owner, Path("/nowhere")) == first


@pytest.mark.needs("root")
def test_a_copy_that_is_out_of_reach_as_well_is_refused(tmp_path: Path) -> None:
    tmp_path.chmod(0o700)
    hidden = fake_install(tmp_path / "bin", "15.1")
    with refused("programs_unreachable", hidden):
        installation.reachable_bin_dir(hidden, installation.service_owner(), tmp_path / "copies")


def link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:
        shutil.copy2(source, target)


def test_initdb(servers: Servers) -> None:
    control = controldata(servers.bin_dir, servers.template)
    assert control.state == "shut down" and control.shut_down
    assert (control.timeline, control.wal_segment_size) == (1, 16 << 20)
    assert control.checksum_version == 1
    hba = (servers.template / "pg_hba.conf").read_text()
    assert "scram-sha-256" in hba and "trust" not in hba.replace("# ", "").split("TYPE")[-1]


async def test_initdb_refuses_a_folder_that_is_not_empty(servers: Servers) -> None:
    with pytest.raises(Refused, match="not empty"):
        await tools.initdb(
            servers.bin_dir,
            servers.template,
            superuser="x",
            pwfile=servers.template.with_name("pwfile"),
            owner=servers.owner,
        )


def test_controldata_of_what_is_no_data_directory(servers: Servers) -> None:
    with refused("bad_control_file", servers.root):
        controldata(servers.bin_dir, servers.root)
    broken = servers.root / "broken"
    (broken / "global").mkdir(parents=True)
    content = bytearray((servers.template / "global" / "pg_control").read_bytes())
    content[40] ^= 1
    (broken / "global" / "pg_control").write_bytes(content)
    with refused("bad_control_file", broken):
        controldata(servers.bin_dir, broken)


@pytest.mark.parametrize("damage", ["changed", "truncated", "missing"])
def test_a_damaged_control_file_is_told_from_one_of_another_version(
    servers: Servers, damage: str
) -> None:
    data = servers.root / "damaged"
    (data / "global").mkdir(parents=True)
    shutil.copy(servers.template / "PG_VERSION", data)
    content = bytearray((servers.template / "global" / "pg_control").read_bytes())
    content[40] ^= 1
    if damage != "missing":
        (data / "global" / "pg_control").write_bytes(content if damage == "changed" else b"")
    with refused("bad_control_file", "damaged:", "pgregent reinit", "docs/repair.md"):
        controldata(servers.bin_dir, data)
    (data / "PG_VERSION").write_text("12\n")
    with pytest.raises(Refused) as caught:
        controldata(servers.bin_dir, data)
    assert "reinit" not in str(caught.value)


async def test_basebackup_and_its_failures(servers: Servers) -> None:
    primary = await servers.primary("a", cluster_name="it's\\a")
    assert await primary.execute("SHOW cluster_name") == [("it's\\a",)]
    lines: list[str] = []
    clone, source = servers.root / "clone", primary.upstream(primary)
    owner, bin_dir = servers.owner, servers.bin_dir
    await tools.basebackup(bin_dir, clone, source, owner=owner, on_line=lines.append)
    assert any("100%" in line for line in lines)
    assert controldata(bin_dir, clone).system_identifier == (
        (await primary.status()).system_identifier
    )
    with pytest.raises(Unavailable, match="not empty"):
        await tools.basebackup(bin_dir, clone, source, owner=owner)
    shutil.rmtree(clone)
    wrong = servers.root / "wrong.pgpass"
    write_file(wrong, "*:*:*:*:wrong\n", owner)
    wrong_password = conf_format.Upstream(
        host="127.0.0.1",
        port=primary.port,
        user=fixture.SUPERUSER,
        passfile=wrong,
        application_name="x",
    )
    with pytest.raises(Unavailable, match="password authentication failed") as caught:
        await tools.basebackup(bin_dir, clone, wrong_password, owner=owner)
    assert fixture.PASSWORD not in str(caught.value)
    if owner is not None:
        with pytest.raises(Refused, match="check the owner"):
            await tools.basebackup(bin_dir, Path("/root/clone"), source, owner=owner)


@pytest.mark.timing
async def test_basebackup_of_a_frozen_server_is_bounded(servers: Servers) -> None:
    primary = await servers.primary("a")
    primary.signal_all(signal.SIGSTOP)
    with pytest.raises(Unavailable, match="killed"):  # Not ended by its own connect_timeout.
        await tools.basebackup(
            servers.bin_dir,
            servers.root / "clone",
            primary.upstream(primary),
            owner=servers.owner,
            idle_timeout=1.0,
        )


CLONE = """
import asyncio, sys
from pathlib import Path
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from pgregent.common.utilities import atomic_files
bin_dir, target, port, user, passfile, uid, gid = sys.argv[1:]
owner = None if uid == "-" else atomic_files.Owner(uid=int(uid), gid=int(gid))
source = conf_format.Upstream(
    host="127.0.0.1", port=int(port), user=user, passfile=Path(passfile), application_name="x"
)
asyncio.run(tools.basebackup(Path(bin_dir), Path(target), source, owner=owner))
"""


async def test_a_clone_ends_with_the_agent_that_made_it(servers: Servers) -> None:
    primary = await servers.primary("a")
    source, owner = primary.upstream(primary), servers.owner
    primary.signal_all(signal.SIGSTOP)
    user = ("-", "-") if owner is None else (str(owner.uid), str(owner.gid))
    where = (servers.bin_dir, servers.root / "clone", str(source.port), source.user)
    agent = await asyncio.create_subprocess_exec(
        sys.executable, "-c", CLONE, *where, source.passfile, *user
    )
    try:

        async def tool() -> int:
            pids = fixture.descendants(agent.pid)
            return next(
                (p for p in pids if "pg_basebackup" in Path(f"/proc/{p}/comm").read_text()), 0
            )

        pid = await eventually("pg_basebackup runs", tool, ignoring=OSError)
        os.kill(pid, signal.SIGSTOP)  # Otherwise its connect_timeout would end it, too.
    finally:
        agent.kill()
        await agent.wait()

    async def gone() -> bool:
        try:
            return ") Z " in Path(f"/proc/{pid}/stat").read_text()
        except FileNotFoundError:
            return True

    await eventually("pg_basebackup is gone", gone)


async def diverged(servers: Servers) -> tuple[Pg, Pg]:
    """The old primary (running, with a row of its own) and its successor (another row).

    The successor's checkpointer is frozen, so it has made no checkpoint on its timeline yet.
    """
    old = await servers.primary("a")
    await old.execute("CREATE TABLE t (who text)")
    new = await servers.standby("b", old)
    new.set_role(agent_files.Role())
    async with new.session() as conn:
        await conn.execute("SELECT pg_reload_conf()")
        await eventually("sealed", lambda: status_queries.is_walreceiver_gone(conn))
        await promote_and_freeze_checkpointer(conn)
    await old.execute("INSERT INTO t VALUES ('old')")
    await new.execute("INSERT INTO t VALUES ('new')")
    return old, new


async def checkpointer(pg: Pg) -> int:
    rows = await pg.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
    pid = rows[0][0]
    assert isinstance(pid, int)
    return pid


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL])
async def test_rewind_of_a_diverged_primary(servers: Servers, ending: int) -> None:
    old, new = await diverged(servers)
    old.stop(ending)

    async def rewind() -> bool:
        return await run_pg_rewind(servers.bin_dir, old.data_dir, old.upstream(new), servers.owner)

    if installation.postgres_version(servers.bin_dir).major < 16:
        # It reads the source's control file, which a checkpoint has yet to update.
        assert not await rewind()
    os.kill(await checkpointer(new), signal.SIGCONT)
    async with new.session() as conn:
        await promotion_queries.checkpoint(conn, timeout=LIMIT_S)
    assert await rewind()
    await servers.start_standby(old, new)
    assert await old.execute("SELECT who FROM t") == [("new",)]
    old.stop()
    assert not await rewind()


async def test_rewind_failures_have_a_reason(servers: Servers) -> None:
    old, new = await diverged(servers)
    target = old.upstream(new)
    with refused("", "pg_rewind"):
        await run_pg_rewind(servers.bin_dir, old.data_dir, target, servers.owner)
    old.stop(signal.SIGKILL)
    conf_format.set_standby_signal(old.data_dir, True, servers.owner)
    with refused("unclean_shutdown"):
        await run_pg_rewind(servers.bin_dir, old.data_dir, target, servers.owner)
    with pytest.raises(Refused):
        await run_pg_rewind(servers.bin_dir, servers.root, target, servers.owner)
