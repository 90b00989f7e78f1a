"""Tests which files are removed with an old data directory from disks that hold other files too."""

from pathlib import Path

from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.connections import sql


def member(root: Path) -> ServerConfig:
    who = sql.Credentials(user="postgres", password="secret")
    (root / "data").mkdir()
    return ServerConfig(
        name="n1",
        data_dir=root / "data",
        bin_dir=root,
        log_file=root / "log",
        listen_host="127.0.0.1",
        port=1,
        superuser=who,
        replication=who,
        owner=None,
        user=None,
    )


def test_only_wal_is_removed_from_a_directory_that_pgregent_did_not_make(tmp_path: Path) -> None:
    config, disk = member(tmp_path), tmp_path / "disk"
    aside = tmp_path / "data.aside-20260102T030405"
    aside.mkdir()
    of_postgresql = (
        *("000000010000000000000001", "00000002000000000000000A.partial", "00000002.history"),
        *("000000010000000000000002.00000028.backup", "xlogtemp.4711"),
        *("archive_status/000000010000000000000001.done", "summaries/0.summary"),
    )
    of_others = ("other-cluster/000000010000000000000001", "lost+found/1", "runbook.txt")
    for name in (*of_postgresql, *of_others):
        (disk / name).parent.mkdir(parents=True, exist_ok=True)
        (disk / name).touch()
    (aside / "pg_wal").symlink_to(disk)

    tablespaces.remove_old_data_dir(config, aside)

    assert not aside.exists()
    left = {str(path.relative_to(disk)) for path in disk.rglob("*") if path.is_file()}
    assert left == set(of_others)
