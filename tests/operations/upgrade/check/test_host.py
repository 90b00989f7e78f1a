"""What a host's programs, disks and Debian clusters mean for a major upgrade."""

import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pgregent.member.health.findings import Finding
from pgregent.operations.upgrade.check import host
from pgregent.postgres.datadir import debian_clusters
from tests.operations.upgrade.check.examples import cluster, config, database, expect

MB = 1 << 20
PROGRAMS = "pg_upgrade pg_ctl pg_resetwal pg_dump pg_dumpall pg_restore psql"


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for folder in ("data/pg_wal", "data/pg_xact", "data/pg_tblspc", "bin"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "data/PG_VERSION").write_text("15")
    (tmp_path / "data/pg_xact/0000").write_bytes(bytes(MB))
    for name in PROGRAMS.split():
        (tmp_path / "bin" / name).touch(0o755)
    monkeypatch.setattr(debian_clusters, "ROOT", tmp_path / "etc")
    leave_free(monkeypatch, wal=1000, data=1000)
    return tmp_path


def leave_free(monkeypatch: pytest.MonkeyPatch, *, wal: int, data: int) -> None:
    def disk_usage(path: Path) -> SimpleNamespace:
        return SimpleNamespace(free=MB * (wal if path.name == "pg_wal" else data))

    monkeypatch.setattr(shutil, "disk_usage", disk_usage)


def remarks(place: Path) -> list[Finding]:
    databases = [database(catalog_size=7 * MB)]
    return host.remarks(config(data_dir=place / "data"), place / "bin", 18, cluster(), databases)


def test_a_missing_client_and_a_taken_directory_stop_the_upgrade(place: Path) -> None:
    expect(remarks(place))
    (place / "bin/pg_dump").unlink()
    (place / "data.upgrade-new").mkdir()
    expect(remarks(place), blockers=["lacks pg_dump:", "data.upgrade-new"])


def test_each_disk_needs_room(place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    leave_free(monkeypatch, wal=32, data=220)
    expect(remarks(place))
    leave_free(monkeypatch, wal=31, data=219)
    expect(remarks(place), blockers=["needs 32 MB", "needs 220 MB"])


def test_each_debian_cluster_whose_purge_would_delete_the_data_is_an_obstacle(place: Path) -> None:
    files = {
        "15/naming": f"data_directory = '{place}/data/'\t\t# use data in another directory",
        "14/older": f"data_directory = '{place}/link'",
        "18/target": f"data_directory = '{place}/data'",
        "15/other": f"#data_directory = '{place}/data'\ndata_directory = '{place}/data2'",
    }
    for folder in (*files, "15/linked", "15/broken"):
        (place / "etc" / folder).mkdir(parents=True)
    for folder, text in files.items():
        (place / "etc" / folder / "postgresql.conf").write_text(text)
    (place / "data/postgresql.conf").touch()
    (place / "link").symlink_to(place / "data")
    (place / "etc/15/linked/postgresql.conf").symlink_to(place / "data/postgresql.conf")
    (place / "etc/15/broken/postgresql.conf").mkdir()
    (place / "etc/15/whole").symlink_to(place / "data")
    link = f"remove the link {place}/etc/15/whole"
    for name in ("data", "link"):
        found = host.remarks(config(data_dir=place / name), place / "bin", 18, cluster(), ())
        expect(found, blockers=["15/linked", "15/naming", "14/older", link])


def test_a_debian_directory_that_the_member_uses_is_copied_and_not_moved(place: Path) -> None:
    folder = place / "etc/15/main"
    folder.mkdir(parents=True)
    (folder / "postgresql.conf").write_text(f"data_directory = '{place}/data'")
    member = config(data_dir=place / "data")
    for changed, remedy in (
        (member, "rename that file"),
        (replace(member, config_dir=folder), "change config_dir to the copy"),
        (replace(member, custom_conf_path=folder / "postgresql.conf"), "change custom_conf"),
    ):
        expect(host.remarks(changed, place / "bin", 18, cluster(), ()), blockers=[remedy])
    (folder / "postgresql.conf").rename(folder / "postgresql.conf.unused")
    expect(remarks(place))
