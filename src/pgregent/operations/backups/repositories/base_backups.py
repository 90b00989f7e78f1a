"""Backups of pg_basebackup, in plain or tar format, with the archive of `pgregent wal-archive`."""

import asyncio
import json
import os
import re
import shlex
import tarfile
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from io import BytesIO
from pathlib import Path

from pgregent.common.utilities.postgresql_versions import MAJORS, SUPPORTED
from pgregent.common.utilities.wal_names import SEGMENT_NAME, parse_lsn, segment_name
from pgregent.core.errors import Refused
from pgregent.member.server.storage.tablespaces import all_links
from pgregent.member.server.storage.users import links_of
from pgregent.operations.backups.decisions.route import Backup
from pgregent.operations.backups.repositories.repository import DamagedBackup, unreadable
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.decisions.archived_names import ArchivedNames
from pgregent.postgres.pgbackrest.decisions.stanzas import Tablespace
from pgregent.postgres.pgbackrest.listing import read_names
from pgregent.postgres.pgbackrest.programs import READ_TIMEOUT_S, run
from pgregent.postgres.wal import layout
from pgregent.postgres.wal.control_file import read_system_id
from pgregent.postgres.wal.segments import file_names

MANIFEST = "backup_manifest"
_FILE = re.compile(r'Path": "(?:pg_tblspc/(\d+)/)?.*"Size": (\d+), "Last-Modified": "(.{19}) GMT"')
_PLAIN_FILE = re.compile(r'"Path": "([^"\\]+)", "Size": (\d+)')
_REWRITTEN = ("postgresql.auto.conf", "standby.signal", "recovery.signal", "pg_wal")
"""What pg_basebackup may change after the server has written the manifest."""
_MAJOR_BY_WAL_MAGIC = {major.wal_magic: number for number, major in MAJORS.items()}
_DECOMPRESS = {".tar": (), ".gz": ("--gzip",), ".lz4": ("-I", "lz4"), ".zst": ("-I", "zstd")}


class BaseBackups:
    """A backup's label is its directory. See repository.Repository."""

    def __init__(
        self, instance: Instance, scratch: Path, folders: Sequence[str], archive: str
    ) -> None:
        self._instance = instance
        self._scratch = scratch
        self._archive = Path(archive)
        self._folders = [Path(folder) for folder in folders]
        self._sizes: dict[str, Counter[str]] = {}
        self.description = f"{', '.join(folders)} with the archive {archive}"
        self.warnings: list[str] = []
        self._verifier: Path | None = None

    async def backups(self) -> Sequence[Backup]:
        program = self._instance.bin_dir / "pg_verifybackup"
        try:
            # That of the embedded PostgreSQL 18.4 crashes at its start.
            await run(self._instance, [program, "--version"], f"{program} does not work")
            self._verifier = program
        except Refused as error:
            self.warnings.append(f"ONLY THE SIZES of the backup's files are verified: {error}")
        return await asyncio.to_thread(self._backups)

    def _backups(self) -> list[Backup]:
        found: list[Backup] = []
        for folder in self._folders:
            inside = [folder / name for name in sorted(file_names(folder))]
            problems = list[str]()
            before = len(found)
            for place in (folder, *inside):
                try:
                    found += [self._describe(place)] if os.path.exists(place / MANIFEST) else []
                except (Refused, OSError) as error:
                    problems.append(str(error))
                    self.warnings.append(f"a backup is ignored: {error}")
            if len(found) == before:
                raise Refused(
                    problems[0]
                    if problems
                    else f"--backup: neither {folder} nor a directory in it has a {MANIFEST}: "
                    "give a finished backup of pg_basebackup, or use a bootstrap method"
                )
        return found

    def _describe(self, place: Path) -> Backup:
        sizes = Counter[str]()
        newest = ""
        ranges = list[tuple[int, int, int]]()
        try:
            # PostgreSQL writes one entry per line. The whole file can be too large to parse.
            with (place / MANIFEST).open(errors="replace") as lines:
                for line in lines:
                    if "/INCREMENTAL." in line:
                        raise Refused(f"{place} is incremental: run pg_combinebackup first")
                    if file := _FILE.search(line):
                        sizes[file[1] or ""] += int(file[2])
                        newest = max(newest, file[3])
                    elif '"Start-LSN"' in line:
                        wal = json.loads(line.strip().rstrip(","))
                        start = parse_lsn(wal["Start-LSN"])
                        end = parse_lsn(wal["End-LSN"])
                        ranges.append((wal["Timeline"], start, end))
            first, start, _ = min(ranges)
            timeline, _, end = max(ranges)
            time = datetime.fromisoformat(newest).replace(tzinfo=UTC)
            self._check_parts(place, set(sizes) - {""})
            own = _own_header(place)
        except (ValueError, LookupError, EOFError, tarfile.TarError) as error:
            raise unreadable(f"the backup {place}", error) from error
        head = own or self._archived_header(place, first, start)
        header = layout.page_header(BytesIO(head), 0)
        major = _MAJOR_BY_WAL_MAGIC.get(memoryview(head).cast("H")[0])
        if major is None or header.segment_size not in layout.SEGMENT_SIZES:
            raise Refused(f"the WAL of {place} is damaged, or not of {SUPPORTED}")
        self._sizes[str(place)] = sizes
        return Backup(
            label=str(place),
            system_id=header.system_id,
            major=major,
            segment_size=header.segment_size,
            timeline=timeline,
            start_lsn=start,
            end_lsn=end,
            time=time,
            size=sizes.total(),
            has_wal=bool(own),
        )

    def _check_parts(self, place: Path, oids: set[str]) -> None:
        """Raise Refused if PostgreSQL would recover wrong data from `place` without an error."""
        if _tar(place, "base") is not None:
            if lacking := sorted(oid for oid in oids if _tar(place, oid) is None):
                raise Refused(f"{place} lacks {lacking[0]}.tar, a tablespace: use another backup")
            return
        if not (place / "backup_label").exists():
            raise Refused(f"{place} has no backup_label, so a server has run in it: use a backup")
        links = (at for at in all_links(self._instance) if not at.is_relative_to(place))
        used = [link.resolve() for link in links]
        for link in (place / "pg_wal", *links_of(place)):
            if any(path.is_relative_to(link.resolve()) for path in used):
                raise Refused(
                    f"{link} leads to {link.resolve()}, which {self._instance.name} uses for its "
                    "own data: point that link at the backup's copy"
                )

    def _archived_header(self, place: Path, timeline: int, start: int) -> bytes:
        """Return the header of the segment in which a backup without WAL starts."""
        folders = [self._archive / name for name in file_names(self._archive) if name.isdigit()]
        if (control := place / "global" / "pg_control").exists():
            folders = [self._archive / str(read_system_id(control))]
        paths = (
            (folder / segment_name(timeline, start // size, size), size)
            for folder in folders
            for size in layout.SEGMENT_SIZES
        )
        found = [path for path, size in paths if path.exists() and path.stat().st_size == size]
        if len(found) != 1:
            raise Refused(
                f"{place} contains no WAL, and {len(found)} clusters in {self._archive} have its "
                "first segment, expected one: check --archive"
            )
        return _head(found[0])

    async def tablespaces(self, backup: Backup) -> Sequence[Tablespace]:
        place = Path(backup.label)
        sizes = self._sizes[backup.label]
        if (base := _tar(place, "base")) is None:
            # The links of a plain backup lead to its own copies.
            return [
                Tablespace(oid=link.name, location="", size=sizes[link.name])
                for link in links_of(place)
            ]
        if not any(place.glob("[0-9]*.tar*")):
            return []
        output = self._scratch / "output"
        argv = [*_extract(base), "--to-stdout", "--occurrence=1", "tablespace_map"]
        await run(self._instance, argv, f"could not read {base}", output=output)
        entries = (line.split(" ", 1) for line in output.read_text().splitlines())
        return [
            Tablespace(oid=oid, location=re.sub(r"\\(.)", r"\1", at), size=sizes[oid])
            for oid, at in entries
        ]

    async def archived(self, backup: Backup) -> ArchivedNames:
        folder = self._archive / str(backup.system_id)
        if not await asyncio.to_thread(folder.exists):
            raise Refused(
                f"{folder} does not exist, so {self._archive} has no WAL for {backup.label}: "
                "mount the archive, or check --archive"
            )
        return await read_names(folder)

    async def fetch(self, backup: Backup, name: str, path: Path) -> None:
        argv = ["cp", self._archive / str(backup.system_id) / name, path]
        await run(self._instance, argv, f"could not fetch {name}", timeout=READ_TIMEOUT_S)
        path.chmod(0o600)

    def restore_command(self, backup: Backup) -> str:
        folder = shlex.quote(str(self._archive / str(backup.system_id)))
        return f'cat {folder.replace("%", "%%")}/%f > "%p"'

    async def copy(
        self, backup: Backup, timeline: int, place: Path, spaces: Mapping[str, Path]
    ) -> None:
        source = Path(backup.label)

        async def call(*argv: str | Path) -> None:
            await run(self._instance, argv, f"could not copy the backup {source}")

        if _tar(source, "base") is not None:
            for name, into in {"base": place, "pg_wal": place / "pg_wal", **spaces}.items():
                if (archive := _tar(source, name)) is not None:
                    await call(*_extract(archive), "--preserve-permissions", "-C", into)
                elif name != "pg_wal":
                    raise Refused(f"{source} lacks {name}.tar, a tablespace: use another backup")
        else:
            await call("cp", "-Rp", f"{source}/.", place)
            linked = {source / "pg_tblspc" / oid: into for oid, into in spaces.items()}
            if (place / "pg_wal").is_symlink():
                (place / "pg_wal").unlink()
                linked[source / "pg_wal"] = place / "pg_wal"
            for link, into in linked.items():
                await call("cp", "-Rp", f"{link}/.", into)
        for oid, into in spaces.items():
            await call("ln", "-sfn", into, place / "pg_tblspc" / oid)
        await self._verify(place, source / MANIFEST)
        # With this file, PostgreSQL would link the tablespaces to their former locations.
        for name in ("tablespace_map", MANIFEST):
            (place / name).unlink(missing_ok=True)
        place.chmod(0o750 if (place / "PG_VERSION").stat().st_mode & 0o040 else 0o700)

    async def _verify(self, place: Path, manifest: Path) -> None:
        """Verify the copy, which has the same form for every format. Recovery checks the WAL."""
        listed = await asyncio.to_thread(_check_sizes, place, manifest)
        if self._verifier is None:
            return
        added = set(file_names(place)) - listed  # Such as the operator's notes.
        options = ("--no-parse-wal", "--exit-on-error", f"--manifest-path={manifest}")
        argv = [self._verifier, *options, *(f"--ignore={name}" for name in added), place]
        await run(self._instance, argv, "it differs from its manifest")


def _check_sizes(place: Path, manifest: Path) -> set[str]:
    """Return the names in `place` itself that the manifest lists. Raises DamagedBackup."""
    listed: set[str] = set()
    with manifest.open(errors="surrogateescape") as lines:
        for name, size in (match.groups() for match in map(_PLAIN_FILE.search, lines) if match):
            listed.add(top := name.partition("/")[0])
            file = place / name
            if top not in _REWRITTEN and not (file.exists() and file.stat().st_size == int(size)):
                why = f"{name} is missing, or has another size than in the manifest"
                raise DamagedBackup(str(manifest.parent), why)
    return listed


def _tar(place: Path, name: str) -> Path | None:
    return next((path for path in place.glob(f"{name}.tar*") if path.suffix in _DECOMPRESS), None)


def _extract(archive: Path) -> list[str | Path]:
    return ["tar", "--extract", *_DECOMPRESS[archive.suffix], "--file", archive]


def _own_header(place: Path) -> bytes:
    """Return the header of a segment that the backup contains; empty if it has none."""
    if (archive := _tar(place, "pg_wal")) is None:
        paths = (path for path in place.glob("pg_wal/*") if SEGMENT_NAME.fullmatch(path.name))
        return _head(first) if (first := min(paths, default=None)) else b""
    with tarfile.open(archive) as members:
        for member in members:
            if SEGMENT_NAME.fullmatch(member.name) and (file := members.extractfile(member)):
                return file.read(layout.LONG_HEADER).ljust(layout.LONG_HEADER, b"\0")
    return b""


def _head(segment: Path) -> bytes:
    with segment.open("rb") as file:
        return file.read(layout.LONG_HEADER).ljust(layout.LONG_HEADER, b"\0")
