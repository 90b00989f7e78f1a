"""Tries the new programs with what this member needs: its configuration, and on an empty cluster
its extensions, plugins, libraries and pgBackRest."""

from pathlib import Path

from pgregent.member.health.findings import Finding
from pgregent.member.health.obstacles import note
from pgregent.member.server.conf import dry_run
from pgregent.member.server.datadir import preflight
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.check import obstacles
from pgregent.operations.upgrade.policy import blocker
from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Programs
from pgregent.postgres.conf import validation
from pgregent.postgres.formats import conf_format
from pgregent.postgres.needs.lacks import NOT_LOADED, find_lacks, trial_server
from pgregent.postgres.needs.model import Kind, Needs, Source
from pgregent.postgres.needs.settings import ARCHIVER, LIBRARY_PATH
from pgregent.postgres.pgbackrest import calls as pgbackrest


async def try_configuration(config: ServerConfig, bin_dir: Path, major: int) -> list[Finding]:
    found: list[Finding] = []
    new = config.with_bin_dir(bin_dir)
    if unknown := await validation.unknown_parameters(new):
        text = (
            f"PostgreSQL {major} does not know {', '.join(sorted(unknown))}: these parameters "
            "will have no effect; remove them afterwards"
        )
        found.append(note(text))
    if error := await dry_run.find_start_error(preflight.without_parameters(new, unknown)):
        file = config.custom_conf_path or config.conf_dir / conf_format.BASE_CONF
        text = (
            f"PostgreSQL {major} would not start: {error}; correct the parameters, {file} "
            "or ALTER SYSTEM's settings"
        )
        found.append(blocker(text))
    return found


async def try_needs(programs: Programs, needs: Needs, version: str) -> list[Finding]:
    """Check the extensions, and the libraries of functions and of the archiver, on the running
    temporary server of `version`. The trials of a start, of logins and of slots cover the rest."""
    libraries = [one for one in needs.items if one.kind is Kind.LIBRARY]
    async with trial_server(programs.session) as test:
        lacks = await find_lacks((one for one in libraries if one.source is Source.DATA), test)
    errors = list(lacks.values())
    if programs.cluster.settings["archive_mode"] != "off":
        path = {LIBRARY_PATH: needs.library_path}
        async with trial_server(lambda: programs.session(settings=path)) as test:
            lacks = await find_lacks((one for one in libraries if one.user == ARCHIVER), test)
        errors += filter(NOT_LOADED.search, lacks.values())
    async with programs.session() as conn:
        query = "SELECT jsonb_object_agg(name, default_version) FROM pg_available_extensions"
        (available,) = await facts.rows(conn, query)
    return [
        *(blocker(f"{error}: install it for PostgreSQL {version}") for error in errors),
        *obstacles.of_extensions(needs.items, available, version),
    ]


async def try_pgbackrest(programs: Programs, data_dir: Path, major: int) -> list[Finding]:
    """Let the archive's pgBackRest, if there is one, read the stopped cluster in `data_dir`."""
    command = programs.cluster.settings["archive_command"]
    argv = pgbackrest.support_check_argv(command, data_dir=data_dir, work_dir=programs.work_dir)
    if not argv or not (ended := await programs.run(Path("env"), *argv)).code:
        return []
    text = (
        f"pgBackRest could not archive for PostgreSQL {major} ({ended.output_tail}): install a "
        "newer pgBackRest, also on the repository's host"
    )
    return [blocker(text)]
