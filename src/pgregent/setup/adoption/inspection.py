"""Inspects a data directory that is to be adopted, and its server if one runs."""

import contextlib
from dataclasses import dataclass

from psycopg import ProgrammingError
from psycopg.conninfo import conninfo_to_dict

from pgregent.common.utilities.timeline_history import parse_history
from pgregent.member.server.control.unmanaged import foreign_postmaster, session
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Directories, Instance
from pgregent.postgres.programs import tools
from pgregent.postgres.queries import slots as slot_queries
from pgregent.postgres.queries import status as status_queries
from pgregent.postgres.wal.timelines import read_history
from pgregent.setup.adoption.decisions.adoption import DataDir, EndedTimeline

_STANDBYS = (
    "SELECT pid FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn IS NOT NULL"
)
"""Excludes pg_receivewal, which replays nothing."""
POSTGRES_TIMEOUT_S = 10.0


@dataclass(frozen=True, slots=True)
class Inspection:
    """A data directory, and the standbys that stream through slots which pgregent would keep."""

    data: DataDir
    standbys: tuple[str, ...] = ()


async def inspect(config: ServerConfig) -> Inspection:
    """Inspect the data directory: query its server if one runs, else read its files. Raises
    Refused, and Unavailable if the agent could not log in to the server."""
    if foreign_postmaster(config.data_dir, config.state_dir) is None:
        return Inspection(_inspect_files(config))
    async with session(config) as conn:
        status = await status_queries.observe(conn)
        users = await slot_queries.slot_users(conn)
        has_standbys = bool(await sql.fetch(conn, _STANDBYS))
    data = DataDir(
        system_id=str(status.system_identifier),
        timeline=status.timeline,
        is_standby=status.in_recovery,
        wal_end=status.flush_lsn,
        lineage=_lineage(config, status.timeline),
        followed=has_standbys,
    )
    standbys = tuple(name for slot, name in users.items() if slot == config.slot_of(name))
    return Inspection(data, standbys)


async def read_application_name(instance: Instance) -> str:
    """Return the application_name in this standby's primary_conninfo, or an empty string. Patroni
    sets it to the member's name."""
    conninfo = await read_parameter(instance, "primary_conninfo")
    with contextlib.suppress(ProgrammingError):
        return str(conninfo_to_dict(conninfo or "").get("application_name", ""))
    return ""


async def read_parameter(instance: Instance, name: str) -> str | None:
    """Return the value that the server's present files give a parameter, as in pg_settings; None if
    PostgreSQL cannot read them."""
    # A line of the log would be taken for a value that is empty.
    quiet = () if name == "log_min_messages" else ("--log_min_messages=fatal",)
    arguments = ("-C", name, *instance.path_arguments, *quiet)
    code, output = await tools.run_postgres(
        instance.bin_dir, arguments, instance.owner, timeout=POSTGRES_TIMEOUT_S
    )
    return None if code else "".join(output[-1:])


def _inspect_files(instance: Instance) -> DataDir:
    control = instance.control_data()
    signals = ("standby.signal", "recovery.signal")
    standby = "recovery" in control.state or any((instance.data_dir / s).exists() for s in signals)
    timeline = control.newest_timeline
    return DataDir(
        system_id=str(control.system_identifier),
        timeline=timeline,
        is_standby=standby,
        wal_end=control.checkpoint_lsn if control.state == "shut down" else 0,
        lineage=_lineage(instance, timeline),
    )


def _lineage(dirs: Directories, timeline: int) -> tuple[EndedTimeline, ...]:
    history = read_history(dirs.data_dir, timeline)
    return tuple(
        EndedTimeline(timeline=e.timeline, at_lsn=e.switch_lsn) for e in parse_history(history)
    )
