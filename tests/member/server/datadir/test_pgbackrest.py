"""The real pgBackRest creates a new cluster, as docs/backup.md describes, and replicas."""

import os
import pwd
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from pgregent.member.server.archive import spool
from pgregent.member.server.local_server import LocalServer
from pgregent.postgres.programs import tools
from pgregent.setup.hosts import cluster_file
from pgregent.setup.hosts.services import PGBACKREST
from pgregent.setup.hosts.templates import host_files
from tests.member.server.archive.restore_command_helpers import NO_SLOTS, recycle_wal, rows
from tests.member.server.datadir.from_backup_helpers import documented_bootstraps
from tests.rigs.hosts.page import recipe
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members, run, shown, upstream

PROGRAM = shutil.which("pgbackrest")
MEMBERS_LOGIN = "host all,replication all 127.0.0.0/8 scram-sha-256"

pytestmark = pytest.mark.needs("pgbackrest")


def installed_files() -> dict[str, str]:
    """A member's files, as `pgregent init --pgbackrest /backup` writes them."""
    hosts = tuple(f"db{n}=192.0.2.1{n}" for n in (1, 2, 3))
    request = cluster_file.Request(
        hosts=hosts,
        scope=None,
        dcs=None,
        witness=None,
        pgbouncer=False,
        aliases=(),
        remove=(),
        layout=None,
        pg_version=None,
        pgbackrest="/backup",
        virtual_ip=None,
    )
    return host_files(cluster_file.apply(request, None, Path()), "db1", {})


def wrap_program(root: Path, config: str) -> Path:
    """Return a directory with a `pgbackrest` that reads this file, and notes its calls."""
    (root / "pgbackrest.conf").write_text(config)
    program = root / "bin" / "pgbackrest"
    program.parent.mkdir()
    places = f"--config={root}/pgbackrest.conf --log-level-file=off"
    program.write_text(f'#!/bin/sh\necho "$@" >> {root}/s/calls\nexec {PROGRAM} {places} "$@"\n')
    program.chmod(0o755)
    return program.parent


async def test_a_replica_and_a_new_cluster_come_from_its_backup(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive = recipe("backup.md", "pgBackRest", "archive_command")
    files = installed_files()
    file, installed = files[PGBACKREST], yaml.safe_load(files["agent.yml"])["postgresql"]
    root, sockets = members.root, members.root / "s"
    for folder in (sockets, root / "backup"):
        folder.mkdir()
        folder.chmod(0o777)
    command = re.search("archive_command=(.*)'", archive)
    assert command is not None
    parameters = {
        **SMALL,
        "unix_socket_directories": str(sockets),
        "archive_mode": "on",
        "archive_command": command[1],
        "wal_keep_size": 0,
        "min_wal_size": "32MB",
    }
    assert f"pg1-socket-path={installed['parameters']['unix_socket_directories']}\n" in file
    # The user who runs PostgreSQL here takes the place of `postgres`.
    user = pwd.getpwuid(members.owner.uid if members.owner else os.geteuid()).pw_name
    local = (line for line in installed["pg_hba"] if line.startswith("local "))
    login = [*(line.replace(" postgres ", f' "{user}" ') for line in local), MEMBERS_LOGIN]
    assert "create_replica_methods" not in installed
    own: dict[str, Any] = {
        "recovery_conf": installed["recovery_conf"],
        "parameters": parameters,
        "pg_hba": login,
    }
    method = {"pgbackrest": {"command": "pgbackrest --stanza=main restore", "no_params": True}}
    only_backups: dict[str, Any] = {**own, **method, "create_replica_methods": ["pgbackrest"]}
    n1 = await members.add("n1", postgresql=own, bootstrap=NO_SLOTS)
    n2 = await members.add("n2", postgresql=only_backups, bootstrap=NO_SLOTS)

    # What differs from a host of its own: the places.
    config = re.sub("pg1-path=.*", f"pg1-path={n1.config.data_dir}", file).replace(
        "=/backup", f"={root}/backup"
    )
    config = re.sub("pg1-socket-path=.*", f"pg1-socket-path={sockets}", config)
    config = re.sub("spool-path=.*", f"spool-path={spool.directory(n1.config.data_dir)}", config)
    config = config.replace("[global]\n", f"[global]\nlock-path={sockets}/lock\n")
    config += f"pg1-port={n1.config.port}\n"
    monkeypatch.setenv("PATH", f"{wrap_program(root, config)}:/usr/bin:/bin")

    await members.start_primary(n1)
    await n1.admit()
    await run(n1, f'CREATE ROLE "{user}" SUPERUSER LOGIN')
    await run(n1, "CREATE TABLE public.t (t int)")
    for action in ("stanza-create", "backup"):
        words = ["pgbackrest", "--stanza=main", action]
        await tools.run_command(words, {}, members.owner, output_file=root / "said")
    await recycle_wal(n1)
    await members.start_standby(n2, n1)

    async def there() -> bool:
        return await rows(n2) == [0, 0, 0]

    await pg.eventually("n2 has all", there)
    assert "pgBackRest" in (n2.config.data_dir / "backup_label.old").read_text()

    await useless_backups_are_not_downloaded(members, n1, only_backups)

    ((at,),) = await shown(n1, "SELECT clock_timestamp()")
    await run(n1, "INSERT INTO public.t VALUES (666)")
    ((last,),) = await shown(n1, "SELECT pg_walfile_name(pg_switch_wal())")
    await pg.eventually(
        "pgBackRest has all", lambda: bool(list((root / "backup").rglob(f"{last}-*")))
    )
    created = documented_bootstraps("A new cluster from a backup", {"2026-12-18 16:52:00+00": at})[
        1
    ]
    new = await members.add("new", postgresql=own, bootstrap=created)
    await new.initdb()
    await new.start("", "", None, False, members.deadline)
    assert await rows(new) == [0, 0, 0]
    assert await shown(new, "SELECT timeline_id FROM pg_control_checkpoint()") == [(58,)]


async def useless_backups_are_not_downloaded(
    members: Members, primary: LocalServer, only_backups: dict[str, object]
) -> None:
    """The WAL since the backup is larger than the backup."""
    calls = members.root / "s/calls"
    restores = calls.read_text().count(" restore\n")
    # As `init` of earlier releases has written it.
    earlier = {**only_backups, "create_replica_methods": ["pgbackrest", "basebackup"]}
    n3 = await members.add("n3", postgresql=earlier, bootstrap=NO_SLOTS)
    await members.start_standby(n3, primary)

    other = await members.add("other", postgresql={"pg_hba": only_backups["pg_hba"]})
    await other.initdb()
    await other.start("", "", None, False, members.deadline)
    await other.ensure_roles()
    await other.admit()
    stranger = await members.add("stranger", postgresql=only_backups)
    await stranger.clone(upstream(other))
    assert calls.read_text().count(" restore\n") == restores == 1
