"""A member with a real server prepares restores from pgBackRest's backups and archive."""

import os
import shutil
from collections.abc import Mapping
from dataclasses import replace

import pytest

from pgregent.common.ports.replica_methods import BackupBootstrap, ReplicaMethod
from pgregent.operations.backups.restore import workspace
from tests.operations.backups.restore.restores import ROWS, Site
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.configs import config_with
from tests.rigs.postgresql.members import SMALL, Members

pytestmark = pytest.mark.needs("pgbackrest")


async def test_pgbackrest_restores_and_then_finds_the_new_timeline(members: Members) -> None:
    root, file = members.root, members.root / "pgbackrest.conf"
    call = [str(shutil.which("pgbackrest")), f"--config={file}", "--stanza", "main"]
    parameters = {
        **SMALL,
        "unix_socket_directories": str(root),
        "archive_mode": "on",
        "archive_command": f"{' '.join(call)} archive-push %p",
    }
    hba = ["local all all trust", "host all all 127.0.0.1/32 scram-sha-256"]
    server = await members.add("n1", postgresql={"parameters": parameters, "pg_hba": hba})
    config = server.config
    site = Site(pg.Servers(members.bin_dir, root, members.template, members.owner), config)
    file.write_text(
        f"[global]\nrepo1-path={root}/repo\nlock-path={root}/lock\nlog-level-file=off\n"
        "repo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=secret\nrepo1-bundle=y\n"
        "compress-type=zst\ncompress-level=1\nstart-fast=y\ndelta=y\nlink-all=y\njob-retry=0\n"
        f"[main]\npg1-path={config.data_dir}\npg1-socket-path={root}\npg1-port={config.port}\n"
        f"pg1-user={pg.SUPERUSER}\n"
    )
    file.chmod(0o644)
    await members.start_primary(server)
    await server.admit()
    assert "missing stanza" in str(await site.refusal())
    await site.run("mkdir", root / "space")
    site.sql(f"CREATE TABLESPACE s LOCATION '{root}/space'", "CREATE TABLE t (t int) TABLESPACE s")
    await site.run(*call, "stanza-create")
    site.insert(1)
    await site.run(*call, "backup")
    await site.run(*call, "backup")
    for bundle in root.glob("repo/backup/main/*I/bundle/*"):
        os.truncate(bundle, 100)
    after_2 = site.insert(2)
    after_3 = site.insert(3)
    site.insert(4)
    await site.archive_all()

    # Its timeline is the one that a new cluster from a backup of timeline 1 would take.
    done = await site.prepare(above=47, time=after_2)
    assert len(done.warnings) == 1  # The damaged backup was passed over.
    await site.run(*call, "expire", f"--set={next(root.glob('repo/backup/main/*I')).name}")
    assert site.sql(ROWS) == "1 2 3 4"
    await server.stop(immediate=False)
    site.swap_in(done)
    await server.start("", "", None, False, members.deadline)
    await server.admit()
    site.insert(10)
    await site.archive_all()

    async def has_placeholders() -> bool:
        await server.observe()
        return len(list(root.glob("repo/archive/main/*/*.history"))) == 57

    await pg.eventually("the agent archives the placeholders", has_placeholders)
    side = (f"--pg1-path={root}/side", f"--tablespace-map-all={root}/side-space", "--no-delta")
    await site.run(*call, *side, "restore")
    assert await site.query(root / "side", ROWS) == "1 2 10"

    # A new host has no data, and its configuration names another stanza.
    new = await members.add("new")
    elsewhere = {"archive_command": parameters["archive_command"].replace("main", "other")}
    site.config = replace(new.config, parameters=elsewhere)
    done = await site.prepare(stanza="main", time=after_3)
    assert (done.timeline, await site.query(done.path, ROWS)) == (58 + 57, "1 2 3")
    workspace.discard(site.config)
    assert len([path for path in (root / "space").iterdir() if path.is_dir()]) == 2

    await bootstrap_again(members, site, parameters)


async def bootstrap_again(members: Members, site: Site, parameters: Mapping[str, object]) -> None:
    """A second attempt of bootstrap.method reads an archive that lacks the first one's timeline."""
    copy = ("sh", "-c", f'cp -a {members.template}/. "$PGDATA"')
    method = BackupBootstrap(
        ReplicaMethod(name="copy", command=copy, gets_parameters=False), {}, False
    )
    again = await members.add("again", postgresql={"parameters": parameters})
    again.config = config_with(again.config, restoration=method)
    await again.initdb()
    checkpoint = "SELECT timeline_id FROM pg_control_checkpoint()"
    assert await site.query(again.config.data_dir, checkpoint) == "59"
