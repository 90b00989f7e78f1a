"""Tests how a member's configuration becomes a real server's files and connection options."""

import os
import pwd
import re
import signal
import subprocess
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, LiteralString

import pytest

from pgregent.common.utilities.atomic_files import Owner
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.reload import Reload
from pgregent.member.agent.settings import build_server_config, load_custom_conf
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import Loaded
from pgregent.member.config.schema import AgentConfig, Credentials
from pgregent.member.server.datadir.preflight import check_configuration, check_files
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.upgrade.steps import directories
from pgregent.postgres.conf import agent_files
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import installation
from tests.rigs.certificates import Authority
from tests.rigs.ports import free_port
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.alone import server_alone
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import NOBODY, SMALL, Members, run, shown, streams, upstream
from tests.rigs.postgresql.trio import label
from tests.rigs.refusals import refused

HBA = ["host all all 127.0.0.1/32 scram-sha-256", "host replication all all scram-sha-256"]
ME = pwd.getpwuid(os.geteuid()).pw_name


async def values(server: LocalServer) -> dict[str, str]:
    """All of its parameters."""
    query: LiteralString = "SELECT name, current_setting(name) FROM pg_settings"
    return {str(name): str(value) for name, value in await shown(server, query)}


async def test_pg_ident_maps_users(members: Members) -> None:
    """A member's own lines override the cluster-wide ones."""
    sockets = members.root / "s"
    sockets.mkdir()
    sockets.chmod(0o777)
    server = await members.add(
        "n1",
        postgresql={
            "parameters": {**SMALL, "unix_socket_directories": str(sockets)},
            "pg_hba": ["local all all peer map=staff", *HBA],
            "pg_ident": [f"staff {ME} own"],
        },
        bootstrap={"dcs": {"postgresql": {"pg_ident": [f"staff {ME} common"]}}},
    )
    await members.start_primary(server)
    await run(server, "CREATE ROLE own LOGIN; CREATE ROLE common LOGIN")

    async def gets_in(role: str) -> bool:
        address = sql.Server(str(sockets), server.config.port)
        try:
            await sql.close(
                await sql.connect(address, sql.Credentials(user=role, password=""), timeout=5)
            )
        except Unavailable as error:
            assert "Peer authentication failed" in error.reason or "pg_hba.conf" in error.reason
            return False
        return True

    assert not await gets_in("own"), "a primary that is still closed accepts the connection"
    await server.admit()
    assert await gets_in("own") and not await gets_in("common")
    await server.reconfigure(config_with(server.config, pg_ident=(f"staff {ME} common",)))

    async def others() -> bool:
        return await gets_in("common")

    await pg.eventually("the other lines count", others)
    assert not await gets_in("own")


HOSTILE: Mapping[str, str] = {
    "cluster_name": "theirs",
    "fsync": "off",
    "full_page_writes": "off",
    "hba_file": "/nowhere/pg_hba.conf",
    "hot_standby": "off",
    "ident_file": "/nowhere/pg_ident.conf",
    "listen_addresses": "",
    "max_connections": "33",
    "max_wal_senders": "0",
    "port": "1",
    "primary_conninfo": "host=nowhere",
    "primary_slot_name": "theirs",
    "recovery_end_command": "false",
    "recovery_target": "immediate",
    "recovery_target_timeline": "current",
    "restart_after_crash": "on",
    "restore_command": "false",
    "synchronous_commit": "off",
    "synchronous_standby_names": "nobody",
    "track_commit_timestamp": "on",
    "wal_level": "minimal",
    "wal_log_hints": "off",
    "wal_retrieve_retry_interval": "60s",
}
TRIGGER_FILE = {"promote_trigger_file": "/tmp"}


async def test_custom_conf_replaces_the_base_file(members: Members) -> None:
    """Precedence, lowest first: pgregent's defaults, custom_conf, parameters, managed settings."""
    old = (members.template / "PG_VERSION").read_text().strip() < "16"
    hostile = {**HOSTILE, **(TRIGGER_FILE if old else {})}
    custom = members.root / "custom.conf"
    custom.write_text(
        "wal_sender_timeout = 33s\nwork_mem = 7MB\ntemp_buffers = 9MB\nInclude 'more.conf' # more\n"
        + "".join(f"{name} = '{value}'\n" for name, value in hostile.items())
    )
    (members.root / "more.conf").write_text("maintenance_work_mem = 70MB\n")
    parameters = {"shared_buffers": "16MB", "temp_buffers": "8MB"}
    section: dict[str, object] = {"custom_conf": str(custom), "parameters": parameters}
    n1 = await members.add("n1", postgresql=section)
    n2 = await members.add("n2", postgresql=section)
    await check_configuration(n1.config)
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    for server in (n1, n2):
        found = await values(server)
        assert {name: found[name] for name in hostile if found[name] == hostile[name]} == {}
        assert (found["wal_sender_timeout"], found["work_mem"]) == ("33s", "7MB")
        assert (found["temp_buffers"], found["maintenance_work_mem"]) == ("8MB", "70MB")


async def test_a_start_applies_only_a_valid_edit_of_custom_conf(members: Members) -> None:
    custom = members.root / "own.conf"
    custom.write_text("work_mem = 5MB\n")
    server = await members.add("n1", postgresql={"custom_conf": str(custom), "parameters": {}})
    await members.start_primary(server)
    for text in ("work_mem = 7MB\n", "work_mem = 8 MB\n"):
        custom.write_text(text)
        await server.stop(immediate=False)
        await server.start("", "", None, False, members.deadline)
        assert await shown(server, "SHOW work_mem") == [("7MB",)]


async def test_a_changed_custom_conf_is_parsed_before_it_is_applied(members: Members) -> None:
    custom = members.root / "custom.conf"
    custom.write_text("work_mem = 7MB\n")
    server = await members.add("n1", postgresql={"custom_conf": str(custom)})
    await members.start_primary(server)
    elsewhere = members.root / "elsewhere"
    for line, complaint in (
        ("work_mem = = 1MB", "syntax error line 2"),
        ("work_memory = 8MB", 'unrecognized configuration parameter "work_memory" line 2'),
        ("include 'nothing.conf'", "could not open configuration file"),
        (f"data_directory = '{elsewhere}'", f"found data_directory {elsewhere}, expected none"),
    ):
        custom.write_text(f"work_mem = 8MB\n{line}\n")
        changed = replace(server.config, custom_conf=agent_files.read_custom_conf(custom))
        with pytest.raises(Refused, match=r"postgresql\.custom_conf: ") as caught:
            await check_files(changed)
        assert complaint in str(caught.value)
    # A start also uses the last valid version.
    await server.stop(immediate=True)
    await server.start("", "", None, False, members.deadline)
    assert (await values(server))["work_mem"] == "7MB"
    custom.write_text(f"work_mem = 8MB\ndata_directory = '{server.config.data_dir}'\n")
    changed = replace(server.config, custom_conf=agent_files.read_custom_conf(custom))
    await check_files(changed)
    await server.reconfigure(changed)

    async def taken() -> bool:
        return (await values(server))["work_mem"] == "8MB"

    await pg.eventually("it is taken", taken)
    with refused("", "custom_conf", "nothing"):
        agent_files.read_custom_conf(members.root / "nothing")


async def test_config_dir_has_postgresqls_files(members: Members) -> None:
    """Also for what pg_rewind starts: n1 crashed."""
    with pytest.raises(Refused, match=r"config_dir .*nowhere: no such directory"):
        nowhere = members.root / "nowhere"
        await check_files((await members.add("n0", postgresql={"config_dir": str(nowhere)})).config)
    n1, n2 = [await with_config_dir(members, name) for name in ("n1", "n2")]
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    for server in (n1, n2):
        folder, found = str(server.config.config_dir), await values(server)
        files = {found[name] for name in ("config_file", "hba_file", "ident_file")}
        assert {os.path.dirname(file) for file in files} == {folder}
        assert (found["work_mem"], found["temp_buffers"]) == ("7MB", "9MB")
        assert not (server.config.data_dir / conf_format.ROLE_CONF).exists()
    await n2.seal(1, NOBODY)
    await n2.promote(2, "", ("n1",))
    await n1.stop(immediate=True)
    await n2.checkpoint()
    (n1.config.data_dir / "postgresql.conf").unlink()
    if installation.postgres_version(members.bin_dir).major < 15:
        return  # Its pg_rewind has no option for the file's location.
    await n1.rewind(upstream(n2))
    await n1.start(label("n1"), NOBODY, upstream(n2), True, members.deadline)
    await streams(n1)


async def test_config_dir_applies_at_the_next_start(members: Members) -> None:
    """Until then it reads its files where they were when it was started."""
    server = await members.add("n1")
    await members.start_primary(server)
    later = (await with_config_dir(members, "n2")).config.config_dir
    await server.close()
    successor = server_alone(replace(server.config, config_dir=later))
    members.made.append(successor)
    await successor.open(lambda why, **_: None)
    await successor.admit()
    await successor.apply_names("n9", checkpoint=False)
    assert os.path.dirname((await values(successor))["config_file"]) == str(server.config.data_dir)
    await successor.stop(immediate=True)
    await successor.start("", "", None, False, members.deadline)
    assert os.path.dirname((await values(successor))["config_file"]) == str(later)


async def test_listen_applies_at_the_next_start(members: Members) -> None:
    """Until then the agent reaches the server where it was started."""
    server = await members.add("n1")
    await members.start_primary(server)
    await server.close()
    before, addresses = server.config, list[sql.Server | None]()
    later = replace(before, listen_host="127.0.0.2,127.0.0.1", port=free_port())
    successor = server_alone(later, on_address=addresses.append)
    members.made.append(successor)
    await successor.open(lambda why, **_: None)

    async def answers() -> bool:
        return (await successor.observe()).position is not None

    await pg.eventually("it is seen", answers)
    await successor.admit()
    await successor.reconfigure(later)
    await successor.checkpoint()
    assert addresses == [sql.Server("127.0.0.1", before.port)]
    await successor.stop(immediate=True)
    await successor.start("", "", None, False, members.deadline)
    assert successor.config.local == sql.Server("127.0.0.2", later.port)
    assert (await values(successor))["port"] == str(later.port)
    assert addresses[1:] == [None]


async def with_config_dir(members: Members, name: str) -> LocalServer:
    """A member whose original postgresql.conf is elsewhere, like a Debian package's."""
    folder = members.root / f"{name}.conf"
    folder.mkdir()
    if members.owner is not None:
        os.chown(folder, members.owner.uid, members.owner.gid)
    (folder / "postgresql.conf").write_text("work_mem = 7MB\ntemp_buffers = 8MB\n")
    parameters = {**SMALL, "temp_buffers": "9MB"}
    section: dict[str, object] = {"config_dir": str(folder), "parameters": parameters}
    return await members.add(name, postgresql=section)


def process_of(owner: Owner | None) -> subprocess.Popen[bytes]:
    """Some other process of PostgreSQL's user."""
    return subprocess.Popen(["sleep", "600"], user=owner.uid if owner is not None else None)


async def test_use_unix_socket_is_how_the_agent_connects(members: Members) -> None:
    """Once the server was started with it."""
    by_tcp = {"pg_hba": HBA, "parameters": {**SMALL, "unix_socket_directories": "."}}
    server = await members.add("n1", postgresql={**by_tcp})
    await members.start_primary(server)
    assert await clients(server) == {"127.0.0.1"}
    config = replace(server.config, use_unix_socket=True)
    with refused("hba_rejects", "local all admin"):
        await check_files(config)
    for line in ("local all admin reject", "local replication all trust"):
        with refused("hba_rejects", "local all admin"):
            await check_files(config_with(config, pg_hba=(line, *HBA)))
    config = config_with(config, pg_hba=("local all admin scram-sha-256", *HBA))
    await check_files(config)
    await server.close()
    (server.config.socket_dir / f".s.PGSQL.{config.port}").rename(members.root / "away")
    successor = server_alone(config)
    members.made.append(successor)
    await successor.open(lambda why, **_: None)

    async def answers() -> bool:
        return (await successor.observe()).position is not None

    await pg.eventually("it is seen by TCP", answers)
    assert await clients(successor) == {"127.0.0.1"}
    await successor.stop(immediate=False)
    # As after a power cut: the process that has the number now is another one.
    left = server.config.socket_dir / f".s.PGSQL.{config.port}.lock"
    with process_of(config.owner) as another:
        try:
            lines = (another.pid, config.data_dir, 1, config.port, left.parent, "")
            left.write_text("".join(f"{line}\n" for line in lines))
            await successor.start("", "", None, False, members.deadline)
        finally:
            another.kill()
    await successor.admit()
    await successor.checkpoint()
    assert await clients(successor) == {None}


async def clients(server: LocalServer) -> set[object]:
    """Return the addresses from which the agent is connected."""
    rows = await shown(
        server,
        "SELECT host(client_addr) FROM pg_stat_activity"
        " WHERE application_name = 'pgregent' AND pid <> pg_backend_pid()",
    )
    return {row[0] for row in rows}


async def test_basebackup_options_are_pg_basebackups(members: Members) -> None:
    """A member's own options override the cluster-wide ones."""
    common: dict[str, object] = {"label": "common", "max-rate": "100M"}
    dcs: dict[str, object] = {"dcs": {"postgresql": {"basebackup": common}}}
    n1 = await members.add("n1")
    await members.start_primary(n1)
    n2 = await members.add("n2", bootstrap=dcs)
    own: dict[str, object] = {"basebackup": ["no-manifest", {"label": "of its own"}]}
    n3 = await members.add("n3", postgresql=own, bootstrap=dcs)
    for server, label_, manifest in ((n2, "common", True), (n3, "of its own", False)):
        await server.clone(upstream(n1))
        found = (server.config.data_dir / "backup_label").read_text()
        assert f"LABEL: {label_}\n" in found
        assert (server.config.data_dir / "backup_manifest").exists() == manifest


@pytest.mark.postgresql(16)
async def test_an_empty_member_changes_to_the_version_of_its_source(
    members: Members, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    n1 = await members.add("n1")
    await members.start_primary(n1)
    n2 = await members.add("n2")
    monkeypatch.setattr(installation, "SYSTEM_ROOT", tmp_path)
    newest = installation.find_bin_dir()
    for configured, remedy in ((newest, "correct postgresql.bin_dir"), (None, "install Postg")):
        n2.config = replace(n2.config, bin_dir=newest, configured_bin_dir=configured)
        with refused("wrong_major_version", "PostgreSQL 16", remedy):
            await n2.clone(upstream(n1))
        assert not list(n2.config.data_dir.parent.glob("*.new*"))
    monkeypatch.setattr(installation, "_system_bin_dirs", lambda: [newest, members.bin_dir])
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    assert await shown(n2, "SHOW server_version") == await shown(n1, "SHOW server_version")


async def test_waldir_is_used_by_each_clone_and_survives_a_rewind(members: Members) -> None:
    n1 = await members.add("n1")
    await members.start_primary(n1)
    disk = members.root / "wal"
    n2 = await members.add("n2", postgresql={"basebackup": [{"waldir": str(disk)}]})
    wal = n2.config.data_dir / "pg_wal"
    await n2.clone(upstream(n1))
    first, segments = wal.resolve(), sorted(os.listdir(wal))
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)  # It clones again.
    (aside,) = wal.parent.parent.glob("*.aside-*")
    assert ((aside / "pg_wal").resolve(), sorted(os.listdir(first))) == (first, segments)
    second = wal.resolve()
    assert (first.parent, second.parent) == (disk, disk)
    await n2.seal(1, "")
    await n2.promote(2, "")
    await shown(n2, "SELECT pg_logical_emit_message(true, 'a', 'diverged')")
    await n2.stop(immediate=False)
    await shown(n1, "SELECT pg_switch_wal()")
    await n2.rewind(upstream(n1))
    assert (wal.parent / "backup_label").exists()
    assert wal.resolve() == second
    plan = directories.begin(n2.config, 1, 18)
    assert Path(plan.wal_dir).parent == disk
    assert len(list(disk.iterdir())) == 3


async def test_a_clean_stop_is_cut_short_after_pg_ctl_timeout(members: Members) -> None:
    """It waits for a standby that does not confirm the last WAL."""
    parameters = {**SMALL, "wal_sender_timeout": 0}
    n1 = await members.add("n1", postgresql={"parameters": parameters, "pg_ctl_timeout": 1.5})
    n2 = await members.add("n2", bootstrap={"dcs": {"postgresql": {"pg_ctl_timeout": 20}}})
    assert n2.config.limits.stop_timeout == 20
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    ((receiver,),) = await shown(n2, "SELECT pid FROM pg_stat_wal_receiver")
    assert isinstance(receiver, int)
    os.kill(receiver, signal.SIGSTOP)
    try:
        began = time.monotonic()
        await n1.stop(immediate=False)
        assert time.monotonic() - began >= 1.5, "it was killed before its timeout"
    finally:
        os.kill(receiver, signal.SIGCONT)


class Tls:
    """Servers that require TLS and a client certificate."""

    def __init__(self, members: Members) -> None:
        self._members = members
        self.authority = Authority(members.root)
        self.server = self.certificate("server", "DNS:elsewhere")
        users = {"superuser": pg.SUPERUSER, "replication": "replicator", "rewind": "rewinder"}
        self.roles = {role: self._role(user) for role, user in users.items()}

    def certificate(self, name: str, names: str) -> dict[str, str]:
        """Its file and its key's, for PostgreSQL's user to read."""
        files = self.authority.issue(name, names)
        for file in files:
            file.chmod(0o600)
            if self._members.owner is not None:
                os.chown(file, self._members.owner.uid, self._members.owner.gid)
        return {"sslcert": str(files[0]), "sslkey": str(files[1])}

    def _role(self, user: str) -> dict[str, str]:
        named = {"username": user, "password": pg.PASSWORD}
        checks = {"sslmode": "verify-ca", "sslrootcert": str(self.authority.file)}
        return {**named, **checks, **self.certificate(user, f"DNS:{user}")}

    async def add(self, name: str) -> LocalServer:
        """A member."""
        client = "all all scram-sha-256 clientcert=verify-full"
        section: dict[str, object] = {
            "authentication": self.roles,
            "pg_hba": [
                *(f"hostssl all {client}", f"hostssl replication {client}"),
                "hostnossl template1 all all scram-sha-256",
            ],
            "parameters": {
                **SMALL,
                "log_connections": True,
                "ssl": True,
                "ssl_ca_file": str(self.authority.file),
                "ssl_cert_file": self.server["sslcert"],
                "ssl_key_file": self.server["sslkey"],
            },
        }
        return await self._members.add(name, postgresql=section)


@pytest.mark.needs("openssl")
async def test_each_role_connects_with_its_own_options(members: Members) -> None:
    """The agent, pg_basebackup, the standby and pg_rewind, each with its own certificate."""
    tls = Tls(members)
    n1, n2 = [await tls.add(name) for name in ("n1", "n2")]
    await members.start_primary(n1)
    await n1.keep_slots(("n2",))
    await members.start_standby(n2, n1)
    await n2.seal(1, NOBODY)
    await n2.promote(2, "")
    await n1.stop(immediate=True)
    await n1.rewind(upstream(n2))
    assert "user=replicator application_name=pgregent_basebackup SSL" in logged(n1)
    assert "user=rewinder database=postgres application_name=pgregent_rewind SSL" in logged(n2)


def logged(server: LocalServer) -> str:
    return re.sub(" +", " ", server.config.log_file.read_text())


@pytest.mark.needs("openssl")
async def test_connection_options_take_effect(members: Members) -> None:
    tls = Tls(members)
    server = await tls.add("n1")
    await members.start_primary(server)
    revoked, folder = tls.authority.revoke(Path(tls.server["sslcert"]))
    for options, complaint in (
        ({"sslmode": "disable"}, "no encryption"),
        ({"sslmode": "verify-full"}, "does not match host name"),
        ({"sslrootcert": tls.server["sslcert"]}, "certificate verify failed"),
        (tls.server, "authentication failed"),
        ({"sslcrl": str(revoked)}, "certificate verify failed"),
        ({"sslcrldir": str(folder)}, "certificate verify failed"),
        ({"gssencmode": "require"}, "GSSAPI"),
    ):
        assert complaint in await connection_error(server, {**tls.roles["superuser"], **options}), (
            options
        )
    bound = {"sslmode": "disable", "channel_binding": "require"}
    said = await connection_error(server, {**tls.roles["superuser"], **bound}, "template1")
    assert "channel binding required" in said


async def connection_error(
    server: LocalServer, role: Mapping[str, str], dbname: str = "postgres"
) -> str:
    """Return why the superuser cannot connect with these options."""
    options = Credentials.model_validate(role).connection
    with pytest.raises(Unavailable) as caught:
        superuser = replace(server.config.superuser, options=options)
        await sql.connect(server.config.local, superuser, timeout=5, dbname=dbname)
    return caught.value.reason


async def test_a_reload_applies_only_a_valid_configuration(members: Members) -> None:
    """A reload also reports the changes that need an agent restart."""
    custom = members.root / "custom.conf"
    custom.write_text("work_mem = 7MB\n")
    section: dict[str, object] = {"custom_conf": str(custom), "parameters": {}}
    server = await members.add("n1", postgresql=section)
    await members.start_primary(server)
    changed = members.configs["n1"]

    async def reloaded(**keys: object) -> tuple[str, ...]:
        nonlocal changed
        postgresql = changed.postgresql.model_copy(update=keys)
        changed = changed.model_copy(update={"postgresql": postgresql})
        return await reload.reload_file()

    async def prepare(
        config: AgentConfig, dynamic: Dcs, *, files: bool
    ) -> Callable[[], Awaitable[None]]:
        wanted = build_server_config(config, dynamic, members.bin_dir, load_custom_conf(config))
        await check_configuration(wanted)
        return partial(server.reconfigure, wanted)

    def ignore(*_: object) -> None:
        pass

    member: Any = SimpleNamespace(
        prepare=prepare, apply=ignore, pending_restart=server.pending_restart
    )
    reload = Reload(
        changed,
        changed.bootstrap.dcs,
        lambda: Loaded(config=changed, warnings=(), variables=()),
        member,
    )
    custom.write_text("work_memory = 8MB\n")
    with refused("would_not_start", "postgresql.custom_conf"):
        await reloaded()
    custom.write_text("work_mem = 8MB\n")
    with refused("hba_rejects", "local all admin"):
        await reloaded(use_unix_socket=True, pg_hba=tuple(HBA))
    lines = ("local all all scram-sha-256", *HBA)
    said = await reloaded(pg_hba=lines, pg_ctl_timeout=5.0, basebackup=("no-manifest",))
    assert said[:2] == (
        "postgresql.basebackup has changed; it applies to the next clone",
        "postgresql.use_unix_socket has changed; restart the agent to apply it",
    )
    assert (server.config.limits.stop_timeout, server.config.cloning.basebackup) == (
        5,
        ("--no-manifest",),
    )

    async def taken() -> bool:
        return (await values(server))["work_mem"] == "8MB"

    await pg.eventually("custom_conf is taken", taken)
