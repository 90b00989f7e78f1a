"""The backups and the archive of a pgBackRest stanza."""

import asyncio
import json
import re
import shlex
import struct
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pgregent.adapters.postgres.conf import wal_sizes
from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.adapters.postgres.wal.intact_records import crc32c
from pgregent.adapters.postgres.wal.layout import SEGMENT_SIZES
from pgregent.backups.repositories.repository import (
    READ_TIMEOUT_S,
    Backup,
    Tablespace,
    run,
    unreadable,
)
from pgregent.core.errors import Refused
from pgregent.utilities.atomic_files import set_owner, write_file
from pgregent.utilities.wal_names import parse_lsn, segment_name

_SHARED_OPTION = re.compile(r"--(no-)?(stanza|config|repo\d*-|log-path|log-level-file)")
"""The options that all commands accept."""
_QUIET = ("--log-level-console=off", "--log-level-stderr=error")
_ONLY_INTO_THE_NEW_DIRECTORY = (
    "--no-delta",
    "--no-link-all",
    "--reset-link-map",
    "--reset-tablespace-map-all",
    "--reset-db-include",
    "--reset-db-exclude",
    "--archive-mode=preserve",
)
"""Overrides pgBackRest's configuration, which is written for the member's own data directory."""
_ARCHIVED = re.compile(
    r"([0-9A-F]{24}(?:\.partial)?)-[0-9a-f]{40}(?:\.\w+)?|([0-9A-F]{8}\.history)"
)
_TABLESPACE = re.compile(r"pg_tblspc/(\d+)(/.*?)?=(\{.*\})")
_OTHER_ERROR = 99


def split_call(command: str) -> tuple[list[str], list[str]] | None:
    """Split a plain call of pgBackRest: the words up to the program, and its arguments."""
    try:
        words = [] if re.search(r"[;&|`$<>(]", command) else shlex.split(command)
    except ValueError:
        return None
    at = next((n for n, word in enumerate(words) if Path(word).name == "pgbackrest"), None)
    return None if at is None else (words[: at + 1], words[at + 1 :])


def call_in(command: str) -> list[str] | None:
    """Return the program and the shared options of a plain call of pgBackRest, else None."""
    if (words := split_call(command)) is None:
        return None
    call = words[0]
    rest = iter(words[1])
    for word in filter(_SHARED_OPTION.match, rest):
        has_value = "=" in word or word.startswith("--no-")
        call.append(word if has_value else f"{word}={next(rest, '')}")
    return call


def infer_segment_size(backups: Sequence[Any], own_size: int) -> int:
    """Return the size at which the backups' LSNs are in the segments that `info` names. Just after
    each multiple of 4 GB several sizes fit, and the member's own is the likeliest."""
    pairs = [
        (parse_lsn(backup["lsn"][end]), backup["archive"][end][8:])
        for backup in backups
        for end in ("start", "stop")
    ]
    for size in (own_size, wal_sizes.INITDB_DEFAULT, *sorted(SEGMENT_SIZES)):
        # An LSN on a boundary may be counted to either segment.
        if all(
            name in (segment_name(0, at // size, size)[8:] for at in (lsn, lsn - 1))
            for lsn, name in pairs
        ):
            return size
    return own_size


class PgBackRest:
    """`call` is from `call_in`; `stanza` replaces its stanza. See repository.Repository."""

    def __init__(self, config: ServerConfig, scratch: Path, call: list[str], stanza: str) -> None:
        if stanza:
            call = [*(w for w in call if not w.startswith("--stanza=")), f"--stanza={stanza}"]
        self._config = config
        self._scratch = scratch
        self._call = ["env", *call, *_QUIET]
        self._info: Any = {}
        self._stand_in = asyncio.Lock()
        self.description = "pgBackRest"
        self.warnings = list[str]()

    async def backups(self) -> Sequence[Backup]:
        output = await self._read("info", "--output=json")
        try:
            stanzas = await asyncio.to_thread(lambda: json.loads(output.read_bytes()))
            if len(stanzas) != 1:
                names = ", ".join(stanza["name"] for stanza in stanzas) or "none"
                raise Refused(f"choose one of pgBackRest's stanzas with --stanza; it has: {names}")
            self._info = stanzas[0]
            self.description = f"pgBackRest's stanza {self._info['name']}"
            self.warnings = [
                f"repo{repo['key']} is unreadable: {' '.join(repo['status']['message'].split())}"
                for repo in self._info["repo"]
                if repo["status"]["code"] == _OTHER_ERROR
            ]
            if not self._info["backup"]:
                why = "; ".join(self.warnings) or self._info["status"]["message"]
                raise Refused(f"{self.description} cannot be used: {why}; see `pgbackrest info`")
            size = await asyncio.to_thread(wal_sizes.segment_size, self._config)
            return [self._backup(found, size) for found in self._info["backup"] if "lsn" in found]
        except (ValueError, LookupError, TypeError) as error:
            raise unreadable("the output of `pgbackrest info`", error) from error

    def _backup(self, found: Any, own_size: int) -> Backup:
        cluster = self._cluster(found)
        peers = [b for b in self._info["backup"] if "lsn" in b and self._cluster(b) == cluster]
        return Backup(
            label=found["label"],
            system_id=cluster["system-id"],
            major=int(float(cluster["version"])),
            segment_size=infer_segment_size(peers, own_size),
            timeline=int(found["archive"]["stop"][:8], 16),
            start_lsn=parse_lsn(found["lsn"]["start"]),
            end_lsn=parse_lsn(found["lsn"]["stop"]),
            time=datetime.fromtimestamp(found["timestamp"]["stop"], UTC),
            size=found["info"]["size"],
        )

    def _cluster(self, owned: Any) -> Any:
        """Return the entry of the cluster to which a backup or an archive belongs."""
        clusters = {(db["id"], db["repo-key"]): db for db in self._info["db"]}
        return clusters[owned["database"]["id"], owned["database"]["repo-key"]]

    def _repo(self, backup: Backup) -> str:
        found = next(b for b in self._info["backup"] if b["label"] == backup.label)
        return f"--repo={found['database']['repo-key']}"

    async def tablespaces(self, backup: Backup) -> Sequence[Tablespace]:
        manifest = f"backup/{self._info['name']}/{backup.label}/backup.manifest"
        output = await self._read("repo-get", self._repo(backup), manifest)
        return await asyncio.to_thread(_tablespaces, output)

    async def archived(self, backup: Backup) -> frozenset[str]:
        names: set[str] = set()
        for archive in self._info["archive"]:
            if self._cluster(archive)["system-id"] == backup.system_id:
                repo = f"--repo={archive['database']['repo-key']}"
                folder = f"archive/{self._info['name']}/{archive['id']}"
                output = await self._read("repo-ls", repo, "--recurse", folder)
                names |= await asyncio.to_thread(_archived, output)
        return frozenset(names)

    async def fetch(self, backup: Backup, name: str, path: Path) -> None:
        async with self._stand_in:
            place = await self._stand_in_for(backup)
        argv = [*self._call, f"--pg1-path={place}", "--no-archive-async", "archive-get", name, path]
        await run(self._config, argv, f"pgBackRest could not fetch {name}", timeout=READ_TIMEOUT_S)

    async def _stand_in_for(self, backup: Backup) -> Path:
        """Return a directory with a control file that has the backup's system identifier:
        archive-get chooses the archive by it. repo-get needs none, but does not decompress."""
        config = self._config
        place = self._scratch / str(backup.system_id)
        control = place / "global" / "pg_control"
        if control.exists():
            return place
        try:
            same = config.major == backup.major
            model = (config.data_dir / "global" / "pg_control").read_bytes() if same else b""
        except (OSError, ValueError):
            model = b""
        if (content := _with_system_id(model, backup.system_id)) is None:
            await tools.initdb(
                config.bin_dir,
                place,
                superuser="postgres",
                pwfile=None,
                options=("--no-sync", "--locale=C"),
                owner=config.owner,
            )
            content = _with_system_id(control.read_bytes(), backup.system_id) or b""
        for folder in (place, control.parent):
            folder.mkdir(exist_ok=True)
            set_owner(folder, config.owner)
        write_file(control, content, config.owner, durably=False)
        return place

    def restore_command(self, backup: Backup) -> str:
        # Asynchronous fetching would share its spool with the member's own server.
        call = shlex.join([*self._call, "--no-archive-async", "archive-get"])
        return call.replace("%", "%%") + ' %f "%p"'

    async def copy(
        self, backup: Backup, timeline: int, place: Path, spaces: Mapping[str, Path]
    ) -> None:
        # Later versions check that the backup leads to the target timeline, by default the latest.
        along = "current" if timeline == backup.timeline else timeline
        argv = [
            *self._call,
            self._repo(backup),
            f"--set={backup.label}",
            f"--pg1-path={place}",
            f"--target-timeline={along}",
            *_ONLY_INTO_THE_NEW_DIRECTORY,
            *(f"--tablespace-map={oid}={path}" for oid, path in spaces.items()),
            *([] if spaces else ["--reset-tablespace-map"]),
            f"--spool-path={self._scratch}",  # A restore empties it, and the member uses its own.
            "restore",
        ]
        await run(self._config, argv, f"pgBackRest could not restore {backup.label}")

    async def _read(self, command: str, *arguments: str) -> Path:
        output = self._scratch / "output"
        argv = [*self._call, command, *arguments]
        failure = f"`pgbackrest {command}` failed"
        await run(self._config, argv, failure, output=output, timeout=READ_TIMEOUT_S)
        return output


def _archived(listing: Path) -> set[str]:
    with listing.open() as lines:
        found = (_ARCHIVED.fullmatch(line.strip().rpartition("/")[2]) for line in lines)
        return {match[1] or match[2] for match in found if match}


def _tablespaces(manifest: Path) -> list[Tablespace]:
    locations = dict[str, str]()
    sizes = Counter[str]()
    with manifest.open(errors="surrogateescape") as lines:
        for match in filter(None, map(_TABLESPACE.match, lines)):
            entry = json.loads(match[3])
            if match[2]:
                sizes[match[1]] += entry.get("size", 0)
            elif "path" in entry:
                locations[match[1]] = entry["path"]
    return [
        Tablespace(oid=oid, location=location, size=sizes[oid])
        for oid, location in locations.items()
    ]


def _with_system_id(control: bytes, system_id: int) -> bytes | None:
    """Return a control file with another system identifier; None if it has no valid checksum. The
    checksum's offset depends on the version."""
    for end in range(256, min(512, len(control)), 4):
        if struct.pack("=I", crc32c(control[:end])) == control[end : end + 4]:
            content = struct.pack("=Q", system_id) + control[8:end]
            return content + struct.pack("=I", crc32c(content)) + control[end + 4 :]
    return None
