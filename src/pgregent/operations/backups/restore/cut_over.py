"""Sets aside the data from before a restore, and moves the prepared directory into its place.

The functions block, and can be repeated after an interruption.
"""

from datetime import UTC, datetime
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, fsync_dir, remove_file, write_file
from pgregent.core.errors import Refused
from pgregent.core.types.register import Restore
from pgregent.member.server.archive import saved_state
from pgregent.member.server.archive.admission import Admission, save_admission
from pgregent.member.server.conf import access_files, own_archive, tls_files
from pgregent.member.server.datadir import dynamic_copy, matching_programs
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.saved import slot_files
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.operations.backups.restore import ownership
from pgregent.operations.backups.restore.workspace import Prepared, prepared
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.wal import takeovers


def old_data_dir(dirs: Directories, restore: Restore) -> Path:
    """Return where this member keeps its data from before the restore, if it had any."""
    data = tablespaces.real_data_dir(dirs)
    at = datetime.fromtimestamp(restore.old_until, UTC)
    return data.with_name(f"{data.name}{tablespaces.BEFORE_RESTORE}{at:%Y%m%dT%H%M%SZ}")


def undo_warnings(old: Path) -> list[str]:
    """Warn if the recovery of the set-aside directory `old` would empty unlogged tables."""
    forks = (*old.glob("base/*/*_init"), *old.glob("pg_tblspc/*/*/*/*_init"))
    # The initialization fork of a table is empty, unlike that of an index or a sequence.
    tables = (f.with_name(f.name.removesuffix("_init")) for f in forks if not f.stat().st_size)
    if not any(table.exists() and table.stat().st_size for table in tables):
        return []
    return [
        f"THE UNDO EMPTIES THE UNLOGGED TABLES in {old}, and no other member has their rows: to "
        "keep them, first copy that directory with its tablespaces"
    ]


def restored_bin_dir(config: ServerConfig) -> Path:
    """Return the programs for the prepared directory, or else the member's. Raises Refused."""
    new = prepared(config)
    major = matching_programs.major_of(new.path) if new is not None else None
    return matching_programs.bin_dir_for(config, major, "the restored data")


def set_aside(config: ServerConfig, restore: Restore, install: bool) -> Path | None:
    """See core.effects.SetAside. Return where the old data was moved. Raises Refused."""
    data = tablespaces.real_data_dir(config)
    aside = None
    new = prepared(config) if install else None
    if new is not None and new.timeline != restore.term:
        new = None
    if new is not None:
        _complete(config, restore, new)
    _forget_old_cluster(config, keeps_slots=install)
    tls_files.save(config)
    with file_errors("could not rename", name_file=True):
        if data.exists() and any(data.iterdir()):
            aside = old_data_dir(config, restore)
            while aside.exists():
                aside = aside.with_name(f"{aside.name}+")
            data.rename(aside)
        if new is not None and prepared(config) == new:
            _remember_programs(config)
            new.path.rename(data)
        fsync_dir(data.parent)
    return aside


def record_cut_over(instance: Instance, epoch: float) -> None:
    """Note in the prepared directory's history file when it replaces the cluster's data. Call this
    before the directory is moved; a later call replaces the note."""
    if (found := prepared(instance)) is None:
        raise Refused(f"{instance.name} has no prepared data directory: repeat the restore")
    takeovers.note_takeover(found.path, found.timeline, epoch, instance.owner)


def _remember_programs(config: ServerConfig) -> None:
    """Call this while there is no data directory, so that a crash leaves none with the programs of
    another version. After a failed attempt, `config` has the new programs already."""
    bin_dir = restored_bin_dir(config)
    saved = upgraded_bin_dir.read(config.data_dir)
    if bin_dir != config.bin_dir or (saved is not None and Path(saved.bin_dir) != bin_dir):
        fsync_dir(tablespaces.real_data_dir(config).parent)
        upgraded_bin_dir.save(config.configured_bin_dir, config.data_dir, bin_dir)


def _complete(config: ServerConfig, restore: Restore, new: Prepared) -> None:
    record_cut_over(config, restore.at)
    access_files.append_bootstrap_hba(config)
    if new.own_archive_lines is not None:
        own_archive.write_own_lines(config, new.path, new.own_archive_lines)
    if new.original_is_gone:
        save_admission(config.state_dir, Admission(original_is_gone=True))
    is_other = new.system_id != restore.old_system_id
    if new.dynamic_config is not None and (is_other or new.original_is_gone):
        text = ownership.inherited(
            new.dynamic_config, archive=new.original_is_gone, others=is_other
        )
        write_file(new.path / dynamic_copy.DUE_FILE, text, config.owner)


def _forget_old_cluster(dirs: Directories, *, keeps_slots: bool) -> None:
    """Remove the files about the old cluster. The new primary keeps its list of logical slots, so
    that it reports those that are lost."""
    names = [saved_state.FILE, slot_files.PROMOTION_FILE]
    for name in names if keeps_slots else (*names, slot_files.TRACKED_FILE):
        remove_file(dirs.state_dir / name)
