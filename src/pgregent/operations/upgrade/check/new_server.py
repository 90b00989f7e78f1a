"""Tries the new programs with what this member needs: its configuration, and on an empty cluster
its extensions, plugins, libraries and pgBackRest."""

from collections.abc import Sequence
from pathlib import Path

from pgregent.member.server.conf import dry_run
from pgregent.member.server.datadir import preflight
from pgregent.member.server.pgbackrest import calls as pgbackrest
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.check import obstacles
from pgregent.operations.upgrade.check.report import Blocker, Note, Remark
from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Programs
from pgregent.postgres.connections import sql
from pgregent.postgres.formats import conf_format


async def try_configuration(config: ServerConfig, bin_dir: Path, major: int) -> list[Remark]:
    found: list[Remark] = []
    new = config.with_bin_dir(bin_dir)
    if unknown := await preflight.unknown_parameters(new):
        text = (
            f"PostgreSQL {major} does not know {', '.join(sorted(unknown))}: these parameters "
            "will have no effect; remove them afterwards"
        )
        found.append(Note(text))
    if error := await dry_run.find_start_error(preflight.without_parameters(new, unknown)):
        file = config.custom_conf_path or config.conf_dir / conf_format.BASE_CONF
        text = (
            f"PostgreSQL {major} would not start: {error}; correct the parameters, {file} "
            "or ALTER SYSTEM's settings"
        )
        found.append(Blocker(text))
    return found


async def try_extensions(
    conn: sql.Connection, databases: Sequence[facts.Database], version: str
) -> list[Remark]:
    """Check the libraries and extensions on the temporary server of `conn`, of `version`."""
    found: list[Remark] = []
    for library in sorted({library for d in databases for library in d.libraries}):
        if error := await facts.load_error(conn, library):
            found.append(Blocker(f"{error}: install it for PostgreSQL {version}"))
    query = "SELECT jsonb_object_agg(name, default_version) FROM pg_available_extensions"
    (available,) = await facts.rows(conn, query)
    return [*found, *obstacles.of_extensions(databases, available, version)]


async def try_pgbackrest(programs: Programs, data_dir: Path, major: int) -> list[Remark]:
    """Let the archive's pgBackRest, if there is one, read the stopped cluster in `data_dir`."""
    command = programs.cluster.settings["archive_command"]
    argv = pgbackrest.support_check_argv(command, data_dir=data_dir, work_dir=programs.work_dir)
    if not argv or not (ended := await programs.run(Path("env"), *argv)).code:
        return []
    text = (
        f"pgBackRest could not archive for PostgreSQL {major} ({ended.output_tail}): install a "
        "newer pgBackRest, also on the repository's host"
    )
    return [Blocker(text)]
