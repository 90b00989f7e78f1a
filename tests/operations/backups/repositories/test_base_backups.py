"""Small backups in the formats of pg_basebackup are listed, copied and verified. The tests of the
restore have whole backups of real servers."""

import hashlib
import json
import re
import shutil
import struct
import tarfile
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from pgregent.common.utilities.postgresql_versions import MAJORS
from pgregent.core.errors import Refused
from pgregent.operations.backups.decisions.route import Backup
from pgregent.operations.backups.repositories.base_backups import BaseBackups
from pgregent.operations.backups.repositories.repository import DamagedBackup, reading
from pgregent.postgres.pgbackrest.decisions.stanzas import Tablespace
from pgregent.postgres.pgbackrest.programs import run
from tests.operations.backups.restore.files import link, member_in, read, set_system_id, write

pytestmark = pytest.mark.slow
MB = 1 << 20
SEGMENT = "000000010000000000000003"
OID = "16384"
FILES = {"PG_VERSION": "15\n", "backup_label": "label", "base/1/2": "rows"}
COLD = {"PG_15/1/3": "cold rows"}


def write_segment(path: Path, system_id: int = 22, *, magic: int = 0, size: int = MB) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    header = struct.pack("=HHIQI4xQI", magic or MAJORS[15].wal_magic, 2, 1, 0, 0, system_id, size)
    path.write_bytes(header.ljust(MB, b"\0"))


def manifest_of(files: dict[str, str]) -> str:
    """The backup is of a standby, and begins on timeline 1 and ends on timeline 2."""
    entries = [
        {
            "Path": name,
            "Size": len(text),
            "Last-Modified": f"2026-12-18 16:52:{30 if name == 'backup_label' else 10} GMT",
            "Checksum-Algorithm": "SHA256",
            "Checksum": hashlib.sha256(text.encode()).hexdigest(),
        }
        for name, text in files.items()
    ]
    ranges = [
        {"Timeline": 2, "Start-LSN": "0/300100", "End-LSN": "0/300200"},
        {"Timeline": 1, "Start-LSN": "0/300028", "End-LSN": "0/300100"},
    ]
    listed, wal = (",\n".join(map(json.dumps, part)) for part in (entries, ranges))
    text = (
        f'{{ "PostgreSQL-Backup-Manifest-Version": 1,\n"Files": [\n{listed}\n],\n'
        f'"WAL-Ranges": [\n{wal}\n],\n'
    )
    return f'{text}"Manifest-Checksum": "{hashlib.sha256(text.encode()).hexdigest()}"}}\n'


class Site:
    """A member, an empty archive, and a plain backup that has its WAL."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.config = member_in(root / "member")
        self.archive = root / "archive 100%"
        self.archive.mkdir()
        self.backup = write(root / "backups/monday", FILES)
        self.restored = root / "restored"
        self.cold = root / "restored-cold"
        (self.backup / "pg_tblspc").mkdir()
        write_segment(self.backup / "pg_wal" / SEGMENT)
        write(self.backup, {"pg_wal/00000001.history": "is no segment"})
        self.listed = dict(FILES)
        self.add({})

    def add(self, files: dict[str, str]) -> None:
        self.listed |= files
        write(self.backup, {**files, "backup_manifest": manifest_of(self.listed)})

    def add_tablespace(self) -> None:
        link(self.backup / "pg_tblspc" / OID, self.root / "cold")
        self.add({f"pg_tblspc/{OID}/{name}": text for name, text in COLD.items()})

    def pack(self) -> None:
        """Turn the backup into the tar format."""
        parts = {"pg_wal": (self.backup / "pg_wal").rename(self.root / "wal")}
        (self.backup / "pg_wal").mkdir()
        if (space := self.backup / "pg_tblspc" / OID).exists():
            parts[OID] = space.resolve()
            space.unlink()
            self.add({"tablespace_map": f"{OID} /mnt/a\\\\b c\n"})
        parts["base"] = self.backup.rename(self.root / "base")
        self.backup.mkdir()
        (parts["base"] / "backup_manifest").rename(self.backup / "backup_manifest")
        for name, folder in parts.items():
            if any(folder.iterdir()):
                with tarfile.open(self.backup / f"{name}.tar", "w") as archive:
                    for path in sorted(folder.iterdir()):
                        archive.add(path, path.name)
        (self.backup / "base.tar.sha256").touch()

    async def open(self, *folders: Path) -> tuple[BaseBackups, Backup]:
        names = [str(folder) for folder in folders or [self.backup]]
        source = BaseBackups(self.config, self.root, names, str(self.archive))
        [backup] = await source.backups()
        return source, backup

    async def restore(self) -> None:
        source, backup = await self.open()
        for folder in (self.restored, self.cold):
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
        spaces = {space.oid: self.cold for space in await source.tablespaces(backup)}
        with reading(backup):
            await source.copy(backup, 2, self.restored, spaces)


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


@pytest.mark.parametrize("is_tar", [False, True], ids=["plain", "tar"])
async def test_a_backup_is_described_by_its_manifest_and_its_wal(site: Site, is_tar: bool) -> None:
    if is_tar:
        site.pack()
    else:
        write_segment(site.backup / "pg_wal/000000020000000000000004", magic=1)  # Not yet written.
    source, backup = await site.open(site.backup.parent)
    assert backup == Backup(
        label=str(site.backup),
        system_id=22,
        major=15,
        segment_size=MB,
        timeline=2,
        start_lsn=0x300028,
        end_lsn=0x300200,
        time=datetime(2026, 12, 18, 16, 52, 30, tzinfo=UTC),
        size=12,
        has_wal=True,
    )
    assert not await source.tablespaces(backup)
    assert ["ONLY THE SIZES" in warning for warning in source.warnings] == [True]


async def test_an_unusable_backup_is_a_warning_unless_its_folder_has_no_other(site: Site) -> None:
    others = site.root / "others"
    others.mkdir()
    with pytest.raises(Refused, match="give a finished backup"):
        await site.open(site.backup, others)
    write(others / "a", {"backup_manifest": manifest_of({"base/1/INCREMENTAL.2": ""})})
    write(others / "b", {"backup_manifest": "is cut off"})
    with pytest.raises(Refused, match="pg_combinebackup"):
        await site.open(site.backup, others)
    site.backup.rename(others / "c")
    source, _ = await site.open(others)
    assert "pg_combinebackup" in source.warnings[1] and "could not parse" in source.warnings[2]


@pytest.mark.parametrize("damage", [{"magic": 1}, {"size": 12345}], ids=["version", "size"])
async def test_a_backup_with_unknown_wal_is_refused(site: Site, damage: dict[str, int]) -> None:
    write_segment(site.backup / "pg_wal" / SEGMENT, **damage)
    with pytest.raises(Refused, match="is damaged, or not of"):
        await site.open()


async def test_a_backup_in_which_a_server_has_run_is_refused(site: Site) -> None:
    (site.backup / "backup_label").unlink()
    with pytest.raises(Refused, match="no backup_label"):
        await site.open()


async def test_a_backup_must_not_link_to_the_members_own_tablespace(site: Site) -> None:
    site.add_tablespace()
    site.backup = site.backup.rename(site.config.data_dir.with_name("data.backup"))
    link(site.config.data_dir / "pg_wal", site.root / "own-wal")
    await site.open()
    link(site.config.data_dir / "pg_tblspc" / OID, site.root / "cold")
    with pytest.raises(Refused, match="uses for its own data"):
        await site.open()


async def test_a_tar_backup_needs_the_file_of_each_tablespace(site: Site) -> None:
    site.add_tablespace()
    site.pack()
    source, backup = await site.open()
    (site.backup / f"{OID}.tar").unlink()
    site.restored.mkdir()
    with pytest.raises(Refused, match=f"lacks {OID}.tar"):
        await source.copy(backup, 2, site.restored, {OID: site.cold})
    with pytest.raises(Refused, match=f"lacks {OID}.tar"):
        await site.open()


@pytest.mark.parametrize("is_tar", [False, True], ids=["plain", "tar"])
async def test_a_backup_without_wal_finds_its_cluster_in_the_archive(
    site: Site, is_tar: bool
) -> None:
    shutil.rmtree(site.backup / "pg_wal")
    (site.backup / "pg_wal").mkdir()
    set_system_id(site.backup, 22)
    if is_tar:
        site.pack()
    with pytest.raises(Refused, match="0 clusters"):
        await site.open()
    for folder in ("22", "copy of 22"):
        write_segment(site.archive / folder / SEGMENT)
    # With larger segments, the backup would begin in this one.
    write_segment(site.archive / "22/000000010000000000000001")
    _, backup = await site.open()
    assert (backup.system_id, backup.segment_size, backup.has_wal) == (22, MB, False)
    await site.restore()

    write_segment(site.archive / "33" / SEGMENT, 33)
    if is_tar:
        with pytest.raises(Refused, match="2 clusters"):
            await site.open()
    else:
        assert (await site.open())[1] == backup


async def test_archived_wal_is_listed_and_fetched(site: Site) -> None:
    source, backup = await site.open()
    with pytest.raises(Refused, match="mount the archive"):
        await source.archived(backup)
    (write(site.archive / "22", {SEGMENT: "wal"}) / SEGMENT).chmod(0o440)
    assert SEGMENT in await source.archived(backup)
    await source.fetch(backup, SEGMENT, fetched := site.root / "fetched")
    assert (fetched.read_text(), fetched.stat().st_mode & 0o777) == ("wal", 0o600)
    values = {"%f": SEGMENT, "%p": f"{site.root}/for recovery", "%%": "%"}
    command = re.sub("%.", lambda found: values[found[0]], source.restore_command(backup))
    await run(site.config, ["sh", "-c", command], "restore_command failed")
    assert (site.root / "for recovery").read_text() == "wal"


@pytest.mark.parametrize("form", ["plain", "with linked WAL", "tar"])
async def test_a_copy_has_all_files_and_no_link_to_the_backup(site: Site, form: str) -> None:
    site.add_tablespace()
    write(site.backup, {"pg_tblspc/notes": ""})
    (site.backup / "PG_VERSION").chmod(0o640 if form == "tar" else 0o600)
    if form == "tar":
        site.pack()
    elif form == "with linked WAL":
        link(site.backup / "pg_wal", (site.backup / "pg_wal").rename(site.root / "wal"))
    source, backup = await site.open()
    location = "/mnt/a\\b c" if form == "tar" else ""
    assert await source.tablespaces(backup) == [Tablespace(oid=OID, location=location, size=9)]

    await site.restore()
    files = read(site.restored)
    assert FILES.items() <= files.items() and f"pg_wal/{SEGMENT}" in files
    assert not {"tablespace_map", "backup_manifest"} & set(files)
    assert not (site.restored / "pg_wal").is_symlink()
    assert (site.restored / "pg_tblspc" / OID).resolve() == site.cold and read(site.cold) == COLD
    assert site.restored.stat().st_mode & 0o777 == (0o750 if form == "tar" else 0o700)


async def test_a_missing_or_shortened_file_spoils_the_backup(site: Site) -> None:
    site.add({"postgresql.auto.conf": ""})
    write(site.backup, {"postgresql.auto.conf": "primary_conninfo = 'of pg_basebackup -R'"})
    await site.restore()
    write(site.backup, {"base/1/2": "row"})
    with pytest.raises(DamagedBackup, match="base/1/2"):
        await site.restore()
    (site.backup / "base/1/2").unlink()
    with pytest.raises(DamagedBackup, match="base/1/2"):
        await site.restore()


async def test_changed_contents_spoil_the_backup_but_the_operators_notes_do_not(
    site: Site, bin_dir: Path
) -> None:
    site.config = replace(site.config, bin_dir=bin_dir)
    write(site.backup, {"notes": "taken before the release"})
    await site.restore()
    write(site.backup, {"base/1/2": "ROWS"})
    with pytest.raises(DamagedBackup, match="differs from its manifest"):
        await site.restore()
