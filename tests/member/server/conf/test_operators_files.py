"""Tests on real servers how the agent handles the operator's pg_hba.conf, pg_ident.conf, log files,
password file and scripts."""

import asyncio
import os
import stat
from dataclasses import replace
from pathlib import Path

import pytest

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.config.load import check_config
from pgregent.member.server.conf import access_files, dry_run, logging_collector
from pgregent.member.server.datadir import clone, replica_method, swap
from pgregent.member.server.datadir.preflight import check_files
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.conf import agent_files
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools
from tests.member.config.load_helpers import MINIMAL
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import NOBODY, SMALL, Members, shown, streams, upstream
from tests.rigs.postgresql.trio import label
from tests.rigs.refusals import refused
from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.postgresql(18)

MINE = "# mine\r\nhost all,replication all 127.0.0.1/32 scram-sha-256"
TRUST = {"local": "trust", "host": "trust"}
TRUSTING = [
    f"{kind} {database} all{address} trust"
    for database in ("all", "replication")
    for kind, address in (("local", ""), ("host", " 127.0.0.1/32"), ("host", " ::1/128"))
]
ADDED = "host all all 10.0.0.0/8 cert"
BACKUP = BackupBootstrap(ReplicaMethod(name="mine", command=("true",)), {}, keep_existing=False)


@pytest.fixture
def config(tmp_path: Path) -> ServerConfig:
    """The configuration of a data directory that contains only PG_VERSION."""
    data = tmp_path / "data"
    data.mkdir(mode=0o700)
    (data / "PG_VERSION").write_text("15\n")
    (tmp_path / "data.pgregent").mkdir()
    return ServerConfig(
        name="n1",
        data_dir=data,
        bin_dir=Path("/"),
        log_file=Path("/"),
        listen_host="127.0.0.1",
        port=1,
        superuser=sql.Credentials(user="boss", password="b"),
        replication=sql.Credentials(user="repl", password="r"),
        owner=None,
        user=None,
    )


def hba_of(config: ServerConfig) -> Path:
    return config.conf_dir / conf_format.HBA_CONF


async def client_can_connect(server: LocalServer) -> bool:
    try:
        await sql.close(
            await sql.connect(
                server.config.local, sql.Credentials(user="c", password="c"), timeout=5
            )
        )
    except Unavailable as error:
        assert "pg_hba.conf" in error.reason
        return False
    return True


@pytest.mark.postgresql(15, 18)
async def test_operators_hba_survives_closing_and_opening(members: Members) -> None:
    n1, n2 = await members.add("n1"), await members.add("n2")
    await members.start_primary(n1)
    async with sql.session(n1.config.local, pg.ADMIN, timeout=5) as conn:
        await conn.execute("CREATE ROLE c LOGIN PASSWORD 'c'")
    await n1.stop(immediate=True)
    files = {conf_format.HBA_CONF: MINE.encode(), conf_format.IDENT_CONF: b"staff a b\n"}
    for name, content in files.items():
        (n1.config.data_dir / name).write_bytes(content)
    await n1.start("", "", None, False, members.deadline)
    await n1.reconfigure(n1.config)
    assert not await client_can_connect(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    assert await client_can_connect(n2), "the clone of a closed primary is open"
    await n1.close()
    successor = server_alone(n1.config)
    members.made.append(successor)
    await successor.open(lambda why, **_: None)
    await successor.admit()
    assert await client_can_connect(successor)
    for server in (n1, n2):
        assert {name: (server.config.data_dir / name).read_bytes() for name in files} == files
    hba_of(n1.config).write_text(f"{MINE}\nhost all all all nonsense\n")
    assert f"line 3 of {hba_of(n1.config)}" in await dry_run.find_start_error(n1.config)


def test_an_edit_of_the_closed_file_and_its_mode_survive(config: ServerConfig) -> None:
    file = hba_of(config)
    file.write_bytes(MINE.encode())
    file.chmod(0o644)
    for _ in range(2):
        access_files.write_hba(config, open_to_clients=False)
    assert file.read_text().count("host all all all reject") == 1
    with file.open("a") as edited:
        edited.write(f"\n{ADDED}\n")
    access_files.write_hba(config, open_to_clients=True)
    assert file.read_bytes().decode() == f"{MINE}\n{ADDED}\n"
    assert stat.S_IMODE(file.stat().st_mode) == 0o644


def test_a_symlink_is_restored_and_a_clone_gets_its_content(config: ServerConfig) -> None:
    file, target = hba_of(config), config.data_dir.with_name("managed.conf")
    target.write_text(f"{ADDED}\n")
    file.symlink_to(target)
    access_files.write_hba(config, open_to_clients=False)
    assert "reject" in file.read_text() and "reject" not in target.read_text()
    access_files.write_hba(config, open_to_clients=True)
    assert file.readlink() == target
    file.unlink()  # As pg_basebackup leaves it out.
    access_files.write_hba(config, open_to_clients=True)
    assert file.read_text() == f"{ADDED}\n"


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (['local all "boss" md5', "host replication all all md5"], access_files.LEGACY_HBA),
        (['local all "/^(?!(boss)$)" reject', "local all all md5"], access_files.LEGACY_HBA),
        (["local all all md5", ADDED], ("local all all md5", ADDED)),
    ],
)
def test_files_of_earlier_releases(
    config: ServerConfig, written: list[str], expected: tuple[str, ...]
) -> None:
    hba_of(config).write_text(agent_files.records_conf(written))
    access_files.write_hba(config, open_to_clients=True)
    assert tuple(hba_of(config).read_text().splitlines()) == expected


@pytest.mark.parametrize(
    ("restored", "expected"),
    [
        (None, [*TRUSTING, ADDED]),
        ("host all all samehost md5", ["host all all samehost md5", ADDED]),
        ("local all all peer", [*TRUSTING, ADDED]),
    ],
    ids=["initdb", "a backup", "a backup that keeps the agent out"],
)
def test_the_first_file_of_a_new_cluster(
    config: ServerConfig, restored: str | None, expected: list[str]
) -> None:
    config = config_with(config, initdb_auth=TRUST, added_hba=(ADDED,))
    hba_of(config).write_text(restored or "# initdb's\n")
    access_files.write_first_hba(
        config_with(config, restoration=BACKUP if restored else None), config.data_dir
    )
    assert hba_of(config).read_text().splitlines() == expected


def test_a_lost_file_does_not_bring_trust_back(config: ServerConfig) -> None:
    config = config_with(config, initdb_auth=TRUST, added_hba=(ADDED,))
    access_files.write_hba(config, open_to_clients=True)
    text = hba_of(config).read_text()
    assert ADDED in text and "trust" not in text


async def test_the_logging_collector_writes_where_it_can(
    members: Members,
    caplog: pytest.LogCaptureFixture,
) -> None:
    logs = members.root / "n1" / "missing" / "logs"
    wanted = {"logging_collector": "on", "log_destination": "csvlog", "log_directory": str(logs)}
    server = await members.add("n1", postgresql={"parameters": SMALL | wanted})
    await members.start_primary(server)
    assert "log_directory" in caplog.text and str(logs) in caplog.text
    await server.stop(immediate=True)
    logs.parent.mkdir()
    logs.parent.chmod(0o777)
    await server.start("", "", None, False, members.deadline)
    await server.stop(immediate=False)
    assert "ready to accept connections" in "".join(f.read_text() for f in logs.glob("*.csv"))


async def test_pgpass_keeps_its_lines_and_does_not_break_a_seal(
    members: Members,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    pgpass, others = members.root / "pgpass0", "*:*:*:reports:secret\n"
    write_file(pgpass, others, members.owner)
    monkeypatch.setenv("PGPASSFILE", str(pgpass))  # In the place of ~/.pgpass.
    n1, n2 = [await members.add(n, postgresql={"pgpass": str(pgpass)}) for n in ("n1", "n2")]
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    assert pgpass.read_text() == others
    await members.start_standby(n2, n1)
    role = n2.config.conf_dir / conf_format.ROLE_CONF
    following = role.read_bytes()
    await n2.seal(1, NOBODY)

    # A walreceiver that recovery still starts with the old primary_conninfo.
    role.write_bytes(following)
    await shown(n2, "SELECT pg_reload_conf()")
    await pg.eventually(
        "the walreceiver has no password",
        lambda: "no password supplied" in n2.config.log_file.read_text(),
    )
    await n2.follow(label("n2"), NOBODY, upstream(n1))
    await streams(n2)
    assert stat.S_IMODE(pgpass.stat().st_mode) == 0o600
    assert pgpass.read_text().count(":replicator:") == 1 and pgpass.read_text().endswith(others)


async def test_a_command_ends_before_its_child_which_may_go_on_writing(tmp_path: Path) -> None:
    go, done, words = tmp_path / "go", tmp_path / "done", tmp_path / "words"
    os.mkfifo(go)
    script = f"(cat {go}; echo later && touch {done}) & printf 'a\\nb'; exit 3"
    with pytest.raises(tools.CommandFailed):
        await tools.run_command(["sh", "-c", script], {}, None, output_file=words, timeout=LIMIT_S)
    assert words.read_text() == "a\nb\n"
    await asyncio.to_thread(go.write_text, "go\n")
    await pg.eventually("the child has written", done.exists)


async def test_a_failed_clone_leaves_no_task(members: Members) -> None:
    method: dict[str, object] = {
        "create_replica_methods": ["m"],
        "m": {"command": "sleep 0.3", "no_params": True},
    }
    n1, n2 = await members.add("n1"), await members.add("n2", postgresql=method)
    await members.start_primary(n1)
    before = asyncio.all_tasks()
    with refused("nothing_restored"):
        await n2.clone(upstream(n1))
    assert not asyncio.all_tasks() - before


async def test_statements_reach_postgres_without_memfd_create(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(os, "memfd_create", raising=False)
    (tmp_path / "postgres").write_text("#!/bin/sh\nwc -c\n")
    (tmp_path / "postgres").chmod(0o755)
    said = await tools.run_postgres(tmp_path, (), None, timeout=LIMIT_S, statements="x" * 300_000)
    assert said == (0, ("300000",))


async def test_a_command_may_make_config_dir(config: ServerConfig) -> None:
    config = config_with(config, config_dir=config.data_dir.with_name("etc"), restoration=BACKUP)
    with pytest.raises(Refused, match="no such directory"):
        await check_files(config)
    (config.data_dir / "PG_VERSION").unlink()
    await check_files(config)


def test_config_dir_may_be_data_dir() -> None:
    found, _ = check_config(MINIMAL + "  config_dir: /srv/demo/data/\n")
    assert found is not None and found.postgresql.config_dir is None


def test_the_operators_file_is_kept_each_time_the_configuration_gets_lines(
    config: ServerConfig,
) -> None:
    managed = config_with(config, pg_hba=(ADDED,), pg_ident=("staff a b",))
    (config.data_dir / conf_format.IDENT_CONF).write_text("mine c d\n")
    for content in (MINE, MINE, "local all all peer\n"):
        hba_of(config).write_text(content)
        access_files.write_hba(config, open_to_clients=False)
        for _ in range(2):
            access_files.write_hba(managed, open_to_clients=True)
            access_files.write_ident(managed)
    assert {path.name: path.read_bytes() for path in config.data_dir.glob("*.base.*")} == {
        "pg_hba.base.conf": MINE.encode(),
        "pg_hba.base.2.conf": b"local all all peer\n",
        "pg_ident.base.conf": b"mine c d\n",
    }


def test_only_the_first_clone_adds_the_bootstrap_lines_in_config_dir(
    config: ServerConfig, tmp_path: Path
) -> None:
    config = config_with(config, config_dir=tmp_path, added_hba=(ADDED,))
    (config.data_dir / "PG_VERSION").unlink()
    for expected in (f"{MINE}\n{ADDED}\n", MINE):
        hba_of(config).write_text(MINE)
        clone.make_new_data_dir(config)
        (clone.new_data_dir(config) / "PG_VERSION").touch()
        swap.swap(config)
        assert hba_of(config).read_bytes() == expected.encode()
        conf_format.ensure_base_conf(tmp_path, config.data_dir)
        (config.data_dir / "PG_VERSION").unlink()


def test_the_collector_of_the_base_file_needs_its_directory_too(config: ServerConfig) -> None:
    base = "logging_collector = on # for pgBadger\nlog_directory = '/no/such/o''dir'\n"
    (config.data_dir / conf_format.BASE_CONF).write_text(base)
    assert "/no/such/o'dir" in logging_collector.collector_problem(config)
    assert not logging_collector.collector_problem(
        replace(config, parameters={"log_directory": "log"})
    )


@pytest.mark.parametrize("first", ['mkdir "$PGDATA"', 'cd "$PGDATA"'])
async def test_a_command_may_create_its_directory_or_expect_it(
    config: ServerConfig, first: str
) -> None:
    clone.make_new_data_dir(config)
    fresh = clone.new_data_dir(config)
    method = ReplicaMethod(
        name="mine", command=("sh", "-c", f'{first} && touch "$PGDATA/PG_VERSION"')
    )
    await replica_method.run(config, method, fresh, {}, output_file="last")
    assert os.listdir(fresh) == ["PG_VERSION"]
