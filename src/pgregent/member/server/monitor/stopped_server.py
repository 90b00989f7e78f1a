"""Observes a stopped server, from its files."""

from pgregent.common.utilities.atomic_files import exists, file_errors
from pgregent.core.types.observation import PgState, Postgres
from pgregent.postgres.instance import Instance
from pgregent.postgres.wal.control_file import ControlFile
from pgregent.postgres.wal.timelines import newest_history

RAN_AS_PRIMARY = ("in production", "shutting down", "shut down")
"""The pg_controldata states of a primary. A base backup has one too, but also a backup_label."""


@file_errors("could not read", name_file=True)
def observe_stopped(instance: Instance, control_file: ControlFile) -> Postgres:
    """Return what the data directory shows. Blocks. Raises Refused."""
    if not exists(instance.data_dir / "PG_VERSION"):
        return Postgres(PgState.ABSENT)
    control = control_file.read(instance.bin_dir, instance.data_dir)
    return Postgres(
        PgState.STOPPED,
        disk_timeline=control.newest_timeline,
        clean=control.shut_down,
        was_primary=control.state in RAN_AS_PRIMARY
        and not exists(instance.data_dir / "backup_label"),
        # The WAL of a standby that was shut down does not end with the last checkpoint.
        checkpoint_lsn=control.checkpoint_lsn if control.state == "shut down" else 0,
        system_id=str(control.system_identifier),
        newest_history=newest_history(instance.data_dir),
    )
