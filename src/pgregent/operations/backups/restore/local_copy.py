"""Recovers a backup into a directory of the operator's choice, and starts it for local reading.

The copy has its own configuration and keeps its tablespaces inside that directory, so it shares
nothing with the cluster, whoever starts it. Functions raise Refused or Unavailable.
"""

import asyncio
import contextlib
import os
import re
import shutil
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, make_dir, write_file
from pgregent.common.utilities.background_workers import NO_WORKERS
from pgregent.core.errors import Refused
from pgregent.member.server.datadir.recovery import Progress
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage.tablespaces import all_links
from pgregent.operations.backups.decisions.target import format_time
from pgregent.operations.backups.restore import placement, prepare
from pgregent.operations.backups.restore.messages import RestorePlan
from pgregent.operations.backups.restore.plan import config_for, plan
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.postgres.conf.setting_lines import format_settings, parse_settings
from pgregent.postgres.formats import conf_format
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.pgbackrest.programs import run, scratch_dir
from pgregent.postgres.system.postmaster import postmaster_of

_MARKER = "pgregent.copy"
_CONTENTS = ("unfinished*", "data", "tablespace-*", "postgresql.log", ".s.PGSQL.*", _MARKER)
"""What a copy consists of, in the order of its removal. Other files are the operator's."""
_PORT = 5432
"""It only names the socket's file."""
_PATH_BYTES = 107 - len(f"/.s.PGSQL.{_PORT}")
_INHERITED = (
    "shared_preload_libraries",
    "dynamic_library_path",
    "max_connections",
    "max_locks_per_transaction",
    "max_prepared_transactions",
)
"""The parameters that may be needed to replay or to read the data."""
_ISOLATED = {
    **NO_WORKERS,
    "archive_mode": "off",
    "autovacuum": "off",
    "default_transaction_read_only": "on",
    "huge_pages": "off",
    "listen_addresses": "",
    "port": str(_PORT),
    "unix_socket_permissions": "0700",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalCopy:
    directory: Path
    bin_dir: Path
    user: str
    backup: str
    damaged: tuple[str, ...]
    """The newer backups that were passed over."""
    end_lsn: int
    last_commit: str | None
    warnings: tuple[str, ...]
    port: int = _PORT

    @property
    def data_dir(self) -> Path:
        return self.directory / "data"

    @property
    def socket_dir(self) -> Path:
        return self.directory


async def check(
    config: ServerConfig, request: RestoreRequest, directory: Path, progress: Progress
) -> RestorePlan:
    """Return what `make` would do with the absolute path `directory`, and change nothing."""
    if request.method:
        raise Refused("--copy does not work with --method, whose command could write anywhere")
    with file_errors("--copy: could not access", name_file=True):
        _check_directory(config, directory)
    failure = f"--copy: PostgreSQL's user cannot enter {directory.parent}; choose another directory"
    await run(config, ["ls", "-d", f"{directory.parent}/."], failure)
    return await plan(config, request, progress, copy_dir=directory)


async def make(
    config: ServerConfig, wanted: RestoreRequest | RestorePlan, directory: Path, progress: Progress
) -> LocalCopy:
    """Recover into `directory`, which is absent or empty. A failure leaves no files there."""
    if isinstance(wanted, RestoreRequest):
        wanted = await check(config, wanted, directory, progress)

    async def attempt(planned: RestorePlan) -> LocalCopy:
        _check_directory(config, directory)
        if is_new := not os.path.exists(directory):
            make_dir(directory, config.owner)
        make_dir(directory / _MARKER, config.owner)  # Fails for the second of two commands.
        try:
            return await _recover(config, planned, directory, progress)
        except BaseException:
            await asyncio.to_thread(_delete, directory, itself=is_new)
            raise

    with file_errors("--copy: could not access", name_file=True):
        work = prepare.with_intact_backup(config, wanted, attempt, progress, directory)
        return await placement.watching_space(work, [directory], is_copy=True)


async def start(dirs: Directories, copy: LocalCopy) -> None:
    """Start the copy's server, which outlives this process."""
    log = copy.directory / "postgresql.log"
    argv = [copy.bin_dir / "pg_ctl", "start", "-st", "3600", "-D", copy.data_dir, "-l", log]
    await run(dirs, argv, f"could not start the copy; see {log}")


async def remove(instance: Instance, directory: Path) -> None:
    """Stop the copy's server, and delete the copy, also an unfinished one."""
    with file_errors("could not remove", name_file=True):
        if not os.path.exists(directory):
            return
        if os.listdir(directory) and not (directory / _MARKER).exists():
            raise Refused(f"{directory} is not a copy that pgregent has made: move it away")
        if postmaster_of(data := directory / "data") is not None:
            argv = [instance.bin_dir / "pg_ctl", "stop", "-m", "immediate", "-D", data]
            await run(instance, argv, f"could not stop the copy in {directory}")
        await asyncio.to_thread(_delete, directory, itself=True)


def _delete(directory: Path, *, itself: bool) -> None:
    for path in [path for pattern in _CONTENTS for path in directory.glob(pattern)]:
        (shutil.rmtree if path.is_dir() and not path.is_symlink() else os.unlink)(path)
    if itself:
        with contextlib.suppress(OSError):  # It may be a mount point.
            directory.rmdir()


def _check_directory(dirs: Directories, directory: Path) -> None:
    real = directory.resolve()
    uid = dirs.owner.uid if dirs.owner else os.geteuid()
    used = [path.resolve() for path in (dirs.data_dir, *all_links(dirs))]
    used += [parent for parent in real.parents if (parent / "PG_VERSION").exists()]
    if any(real.is_relative_to(path) for path in used) or used[0].is_relative_to(real):
        why = "overlaps a data directory, its WAL or a tablespace"
    elif any(
        (at / "archive.info").exists() or (at / "backup.info").exists() for at in real.parents
    ):
        why = "is in a stanza of pgBackRest"
    elif directory.exists() and any(directory.iterdir()):
        why = "is not empty"
    elif directory.exists() and directory.stat().st_uid != uid:
        why = "does not belong to PostgreSQL's user"
    elif len(bytes(directory)) > _PATH_BYTES or re.search(r'[,"$`\\\n]', str(directory)):
        why = f"has special characters or more than {_PATH_BYTES} bytes, so it cannot hold a socket"
    else:
        return
    raise Refused(f"--copy: {directory} {why}: name a new directory", "bad_copy_directory")


async def _recover(
    config: ServerConfig, planned: RestorePlan, directory: Path, progress: Progress
) -> LocalCopy:
    config = await config_for(config, planned)
    place = directory / "unfinished"
    owner = config.owner
    own = ServerConfig(
        name="copy",
        data_dir=place,
        bin_dir=config.bin_dir,
        log_file=directory / "postgresql.log",
        listen_host="",
        port=_PORT,
        superuser=config.superuser,
        replication=config.replication,
        owner=owner,
        user=config.user,
    )
    make_dir(own.state_dir, owner)
    async with scratch_dir(own) as scratch:
        source = await prepare.Source.open(config, planned, scratch, progress)
        found = await source.repository.tablespaces(source.backup)
        spaces = {space.oid: directory / f"tablespace-{space.oid}" for space in found}
        for folder in (place, *spaces.values()):
            make_dir(folder, owner)
        await source.copy(place, spaces)
        for link in (place / "pg_wal", *place.glob("pg_tblspc/*")):
            if not link.resolve().is_relative_to(os.path.realpath(directory)):
                raise Refused(f"the backup has a link to {link.resolve()}: use another backup")
        await run(own, ["mkdir", "-p", place / "pg_wal/archive_status"], "could not set up pg_wal")
        own = replace(own, parameters=_take_configuration(config, place))
        logs = config.state_dir if os.access(config.state_dir, os.W_OK) else tempfile.gettempdir()
        output_file = Path(logs, "restore-copy.log")
        done, warnings = await source.recover(own, place, 0, output_file, is_copy=True)
    settings = {**own.parameters, **_ISOLATED, "unix_socket_directories": f'"{directory}"'}
    write_file(place / conf_format.POSTGRESQL_CONF, format_settings(settings), owner)
    write_file(place / conf_format.HBA_CONF, "local all all trust\n", owner)
    for name in (conf_format.IDENT_CONF, conf_format.AUTO_CONF):
        write_file(place / name, "", owner)
    shutil.rmtree(own.state_dir)
    place.rename(directory / "data")
    last = format_time(done.last_commit) if done.last_commit else None
    user = config.superuser.user
    damaged = tuple(planned.damaged)
    return LocalCopy(
        directory=directory,
        bin_dir=config.bin_dir,
        user=user,
        backup=planned.backup,
        damaged=damaged,
        end_lsn=done.end_lsn,
        last_commit=last,
        warnings=warnings,
    )


def _take_configuration(instance: Instance, place: Path) -> dict[str, str]:
    """Remove the backup's configuration, and return the parameters that the copy needs."""
    found: dict[str, str] = {}
    for kind in (".base", ".custom", "", ".auto"):
        with contextlib.suppress(FileNotFoundError):
            file = place / f"postgresql{kind}.conf"
            found |= parse_settings(file.read_text(errors="replace"))
            file.unlink()
    found |= instance.parameters
    for name, minimum in instance.control_data(place).standby_minimums.items():
        given = str(found.get(name, ""))
        found[name] = str(max(minimum, int(given) if given.isdigit() else 0))
    return {name: found[name] for name in _INHERITED if name in found}
