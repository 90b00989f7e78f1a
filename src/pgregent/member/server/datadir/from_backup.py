"""Restores and recovers a backup with the operator's commands (bootstrap.method).

Such an archive cannot be listed, so its timelines and its end are found by asking for files.
"""

import asyncio
import contextlib
import logging
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from pgregent.common.ports.replica_methods import BackupBootstrap
from pgregent.common.utilities.atomic_files import list_dir, remove_file
from pgregent.common.utilities.timeline_history import (
    fork_point,
    history_name,
    is_stub,
    live_timeline,
    parse_history,
)
from pgregent.common.utilities.wal_names import format_lsn, timeline_of
from pgregent.core.errors import Refused
from pgregent.core.types.observation import Problem
from pgregent.core.types.problem_kinds import SUBSCRIPTION_DISABLED
from pgregent.core.wal.skipped_timelines import AFTER_RESTORE_ELSEWHERE, last_skipped_by_restore
from pgregent.member.server.archive import lookup, restore_command
from pgregent.member.server.datadir import (
    backup_check,
    clone,
    inherited_archive,
    matching_programs,
    own_files,
    recovery,
    replica_method,
)
from pgregent.member.server.datadir.preflight import check_data_dir
from pgregent.member.server.datadir.recovery import Progress, Recovered, Recovery
from pgregent.member.server.datadir.replica_backup import (
    NO_PRIMARY,
    NoUsableBackup,
    accepting_damaged_pages,
)
from pgregent.member.server.process import long_scripts
from pgregent.member.server.saved import incidents
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import markers
from pgregent.postgres.conf import auto_conf
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.wal import segments, takeovers, timelines
from pgregent.postgres.wal.control_file import backup_start

OUTPUT_FILE = "bootstrap.log"
"""The file in the state directory with the last output of a failed command or recovery."""
LOOK_AHEAD = 4
"""How many files after a missing one are asked for, to tell a gap from the end of the archive."""
LOOK_AHEAD_BYTES = 64 << 20
"""With small segments, more files are asked for, to cover this much WAL."""
TARGETS = tuple(f"recovery_target{kind}" for kind in ("", "_lsn", "_name", "_time", "_xid"))
_KNOWN_TOOL = re.compile(r"archive-get|wal-fetch|wal-archive|barman-(cloud-)?wal-restore")
"""Commands whose exit codes for a missing file are restore_command.NOT_FOUND_CODES."""

log = logging.getLogger("pgregent")


async def restore(config: ServerConfig, restoration: BackupBootstrap) -> ServerConfig:
    """Restore the backup into the existing, empty `new_data_dir`, for a new cluster. Return the
    settings with the programs of the backup's version. Raises Refused, Unavailable."""
    fresh = clone.new_data_dir(config)
    name = f"bootstrap.{restoration.method.name}"
    work_dir = clone.rename_to_unique(fresh)
    reported_at = time.monotonic()

    def progress(text: str) -> None:
        nonlocal reported_at
        if time.monotonic() - reported_at > 30:
            reported_at = time.monotonic()
            log.info("%s: %s", name, text)

    try:
        for warning in await run_command(config, restoration, work_dir):
            log.warning("%s: %s", name, warning)
        config = await matching_programs.config_for_data(config, work_dir)
        check_data_dir(work_dir, config.bin_dir, "")
        settings = await asyncio.to_thread(recovery_settings, restoration, work_dir)
        wanted = await plan_recovery(config, work_dir, settings, cluster_timeline=0)
        done = await recover(config, work_dir, wanted, progress)
        await inherited_archive.leave(config, work_dir)
    except Refused as error:
        raise Refused(f"{name}: could not create the cluster from the backup: {error}") from error
    takeovers.note_takeover(work_dir, done.timeline, time.time(), config.owner)
    last = done.last_commit and f"last completed transaction was at log time {done.last_commit}"
    log.info("%s: %s", name, "; ".join(filter(None, ("recovered the backup", done.stop, last))))
    for text in recovery.subscription_notes(done):
        log.warning("%s: %s", name, text)
        incidents.add(config.state_dir, Problem(kind=SUBSCRIPTION_DISABLED, text=text))
    work_dir.rename(fresh)
    return config


async def run_command(
    config: ServerConfig, restoration: BackupBootstrap, work_dir: Path
) -> tuple[str, ...]:
    """Fill the empty `work_dir` with the method's command, and return any warning about its backup.
    Raises Refused, Unavailable."""
    arguments = {"scope": config.scope, "datadir": str(work_dir)}
    method = restoration.method
    warnings = ()
    try:
        if not any(map(restoration.recovery.get, TARGETS)):
            method = await backup_check.choose_backup(config, method, NO_PRIMARY, work_dir)
    except NoUsableBackup as why:
        warnings = (f"{why}; restoring the newest one, since there is no usable one",)
        method = await accepting_damaged_pages(config, method)
    await replica_method.run(config, method, work_dir, arguments, output_file=OUTPUT_FILE)
    return warnings


def recovery_settings(restoration: BackupBootstrap, work_dir: Path) -> dict[str, str]:
    """Return the method's recovery parameters, and those of its command if they count. Raises
    Refused."""
    found = auto_conf.read_owned_settings(work_dir) if restoration.keep_existing else {}
    left = {name: found[name] for name in found if name.startswith(("recovery_", "restore_"))}
    # A malformed line has no value, and a recovery without its target would replay all WAL.
    if left and (malformed := sorted(left.keys() & auto_conf.malformed_names(work_dir))):
        raise Refused(
            f"the method's command has written a malformed line for {', '.join(malformed)} to "
            "postgresql.auto.conf: have it write NAME = 'VALUE'"
        )
    return {**restoration.recovery, **left}


async def plan_recovery(
    instance: Instance, work_dir: Path, settings: Mapping[str, str], *, cluster_timeline: int
) -> Recovery:
    """Find the timelines of the archive, and choose one. Raises Refused, Unavailable."""
    command = settings.get("restore_command", "")
    archive = await _Archive.open(instance, work_dir, command, is_script=True)
    first = await asyncio.to_thread(_backup_timeline, instance, work_dir)
    # A restored cluster archives the placeholders below its timeline only after some time.
    found = await archive.histories(first, ahead=AFTER_RESTORE_ELSEWHERE + LOOK_AHEAD)
    real = {n: text for n, text in found.items() if not is_stub(text)}
    histories = {**found, **await asyncio.to_thread(timelines.history_files, work_dir), **real}
    match settings.get("recovery_target_timeline", "latest"):
        case "latest":
            at = _zoned_time(settings.get("recovery_target_time", ""))
            timeline = live_timeline(histories, at, first)
        case "current":
            timeline = first
        case number:
            timeline = int(number, 0) if re.fullmatch(r"[1-9]\d*|0x[\da-fA-F]+", number) else 0
    if timeline != first and fork_point(histories.get(timeline, b""), first) is None:
        raise Refused(
            f"the archive has no timeline {timeline} that continues the backup's timeline {first}: "
            "choose another backup or timeline"
        )
    above = await last_used_timeline(
        instance, work_dir, of_cluster=cluster_timeline, in_archive=max((first, *histories))
    )
    # An empty target after the real one would be taken for a second target.
    given = {name: value for name, value in settings.items() if value}
    return Recovery(
        timeline=timeline,
        histories=histories,
        above=above,
        settings=given,
        fetch=command,
        missing=archive.missing,
        is_operators_fetch=True,
    )


async def recover(
    config: ServerConfig, work_dir: Path, wanted: Recovery, progress: Progress
) -> Recovered:
    """Recover, and make sure that no gap ended the recovery. Raises Refused, Unavailable."""
    output_file = config.state_dir / OUTPUT_FILE
    # A backup of the files may have the list of another server's disks.
    await asyncio.to_thread(remove_file, work_dir / markers.LIST_FILE)
    done = await recovery.recover(config, work_dir, wanted, progress, output_file)
    if done.stop:
        return done
    archive = _Archive(config, work_dir, wanted.fetch, wanted.is_operators_fetch, wanted.missing)
    size = segments.segment_size(work_dir)
    history = wanted.histories.get(wanted.timeline, b"")
    last = done.end_lsn // size if done.missed is None else done.missed
    forks = (entry.switch_lsn // size for entry in parse_history(history))

    async def is_archived(number: int) -> bool:
        name = timelines.segment_in_history(history, wanted.timeline, number, size)
        return await archive.read(name) is not None

    ahead = max(LOOK_AHEAD, LOOK_AHEAD_BYTES // size)
    for number in (*range(last + 1, last + 1 + ahead), *(n for n in forks if n > last)):
        if not await is_archived(number):
            continue
        if done.missed is not None and await is_archived(last):
            break  # A running cluster has archived these since.
        name = timelines.segment_in_history(history, wanted.timeline, last, size)
        raise Refused(
            f"recovery ended at {format_lsn(done.end_lsn)}, before the end of the "
            f"archive, because {name} is {'damaged' if done.missed is None else 'missing'}: put "
            "that file back, use a later backup, or set a target before that position"
        )
    return done


async def last_used_timeline(
    instance: Instance,
    place: Path,
    *,
    of_cluster: int,
    in_archive: int,
    is_own_archive: bool = True,
) -> int:
    """Return the number above which the restored `place` begins its timeline, so that no other
    server takes the same; see `last_skipped_by_restore`. Raises Refused or Unavailable."""
    is_own = is_own_archive and own_files.has_same_cluster(instance, place)
    skipped = last_skipped_by_restore(
        of_cluster=of_cluster, in_archive=in_archive, is_own_data=is_own
    )
    return await _newest_written(instance, place, skipped)


async def _newest_written(instance: Instance, place: Path, known: int) -> int:
    """Return the highest timeline from `known` on in the archive that this member writes to, if
    pgregent knows its kind: an earlier attempt may have used it. Raises Refused or Unavailable."""
    command = instance.parameters.get("archive_command", "")
    if directory := lookup.archive_directory(command):
        system_id = instance.control_data(place).system_identifier
        files = await asyncio.to_thread(
            list_dir, Path(directory, str(system_id)), "[0-9A-F]" * 8 + "*"
        )
        return max((known, *(timeline_of(file.name) for file in files)))
    with contextlib.suppress(Refused, OSError):
        fetch = lookup.derive_restore_command(command)
        archive = await _Archive.open(instance, place, fetch, is_script=False)
        return max((known, *await archive.histories(known + 1)))
    return known


def _backup_timeline(instance: Instance, work_dir: Path) -> int:
    if (work_dir / "backup_label").exists():
        return backup_start(work_dir)[1]
    return instance.control_data(work_dir).newest_timeline


def _zoned_time(text: str) -> datetime | None:
    with contextlib.suppress(ValueError):
        found = datetime.fromisoformat(re.sub(r"\s*(UTC|GMT)$", "+00", text))
        return found if found.tzinfo else None
    return None


@dataclass(frozen=True, slots=True)
class _Archive:
    """An archive that is read with `command`, whose exit codes `missing` mean no such file."""

    dirs: Directories
    place: Path
    command: str
    is_script: bool
    missing: tuple[int, ...] = restore_command.NOT_FOUND_CODES

    @staticmethod
    async def open(dirs: Directories, place: Path, command: str, *, is_script: bool) -> _Archive:
        """Learn a script's exit code for a missing file, by asking for one that cannot exist."""
        archive = _Archive(dirs, place, command, is_script)
        try:
            await archive.read(history_name((1 << 32) - 1))
        except tools.CommandFailed as error:
            if _KNOWN_TOOL.search(command) or not 0 < error.exit_code <= 125:
                raise
            return replace(archive, missing=(*archive.missing, error.exit_code))
        return archive

    async def histories(self, first: int, ahead: int = LOOK_AHEAD) -> dict[int, bytes]:
        found: dict[int, bytes] = {}
        number = max(first, 2)
        while number <= max((first, *found)) + ahead:
            if text := await self.read(history_name(number)):
                found[number] = text
            number += 1
        return found

    async def read(self, name: str) -> bytes | None:
        """Return a history file, or nothing of a segment; None if the archive lacks the file."""
        if not self.command:
            return None
        path = self.place / "pg_wal" / "RECOVERYHISTORY"
        given = {"f": name, "p": f"pg_wal/{path.name}", "r": restore_command.NO_RESTART_POINT}
        state_dir = self.dirs.state_dir
        what = f"your restore_command for {name}"
        try:
            with long_scripts.idle_limit(state_dir, what, is_script=self.is_script) as idle:
                await tools.run_command(
                    tools.shell_argv(self.place, self.command, given),
                    tools.data_dir_environment(self.place),
                    self.dirs.owner,
                    output_file=state_dir / "archive_probe.out",
                    timeout=tools.NO_TIMEOUT_S,
                    idle=idle,
                )
            if not path.exists():
                return None
            return path.read_bytes() if name.endswith(".history") else b""
        except tools.CommandFailed as error:
            if error.exit_code in self.missing:
                return None
            text = f"restore_command failed for {name}: {error}"
            raise tools.CommandFailed(text, error.exit_code) from error
        finally:
            path.unlink(missing_ok=True)
