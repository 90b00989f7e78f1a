"""A restore from pgBackRest writes nothing through the links of the running member."""

import shutil

import pytest

from tests.operations.backups.restore.restores import ROWS, Site
from tests.rigs.postgresql import pg
from tests.rigs.postgresql.members import SMALL, Members

pytestmark = pytest.mark.needs("pgbackrest")


async def test_link_all_does_not_lead_a_restore_into_the_members_wal(members: Members) -> None:
    root, file = members.root, members.root / "pgbackrest.conf"
    call = [str(shutil.which("pgbackrest")), f"--config={file}", "--stanza=main"]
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
        "repo1-bundle=y\ncompress-type=lz4\nstart-fast=y\nlink-all=y\njob-retry=0\n"
        f"[main]\npg1-path={config.data_dir}\npg1-socket-path={root}\npg1-port={config.port}\n"
        f"pg1-user={pg.SUPERUSER}\n"
    )
    file.chmod(0o644)
    pg.copy_tree(members.template, config.data_dir)
    wal = config.data_dir / "pg_wal"
    wal.symlink_to(wal.rename(root / "wal"))
    await server.start("", "", None, False, members.deadline)
    await server.admit()
    site.sql("CREATE TABLE t (t int)")
    await site.run(*call, "stanza-create")
    await site.run(*call, "backup")
    site.insert(1)
    await site.archive_all()

    done = await site.prepare()
    assert (done.path / "pg_wal").resolve() != wal.resolve()
    assert await site.query(done.path, ROWS) == site.sql(ROWS) == "1"
