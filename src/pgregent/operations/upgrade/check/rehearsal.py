"""Runs the real pg_upgrade on a copy of the schema. Its time depends little on the rows."""

import re
import time
from collections.abc import Callable, Sequence

from pgregent.common.ports.postgres import Upstream
from pgregent.core.errors import Refused
from pgregent.member.server.conf.passfile import prepare_tools_login
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.upgrade.check import logins
from pgregent.operations.upgrade.check.report import Report
from pgregent.operations.upgrade.steps import buffercache, role_settings
from pgregent.operations.upgrade.steps.facts import Database
from pgregent.operations.upgrade.steps.programs import PORT, Installed, Programs
from pgregent.postgres.formats import conf_format

_UNKNOWN_OPTION = re.compile(r'unrecognized parameter "')
_DISPOSABLE = "-c fsync=off -c full_page_writes=off -c synchronous_commit=off -c autovacuum=off"


async def rehearse(
    config: ServerConfig,
    programs: Programs,
    old: Installed,
    new: Installed,
    *,
    databases: Sequence[Database],
    drops_buffercache: bool,
    report: Report,
    on_step: Callable[[str], None],
) -> None:
    """Copy the schema to `old`, which does not exist yet, and upgrade it into the empty cluster
    `new`. Raises Refused, Unavailable."""
    dump = programs.work_dir / "schema.sql"
    on_step("copying the schema for a rehearsal")
    source = Upstream(name=config.name, host=config.local.host, port=config.local.port)
    login = await prepare_tools_login(
        config, source, config.superuser, programs.work_dir / "pgpass"
    )
    await programs.check(
        old.bin_dir / "pg_dumpall",
        "--schema-only",
        "--no-tablespaces",
        "--no-role-passwords",
        "--no-password",
        f"--dbname={conf_format.upstream_conninfo(login)}",
        f"--file={dump}",
    )
    on_step(f"loading the copy of the schema, with {sum(d.tables for d in databases)} tables")
    await programs.initdb(old, config.major)
    async with programs.server(old, _DISPOSABLE):
        # Without ON_ERROR_STOP, because the first superuser exists already.
        await programs.check(
            old.bin_dir / "psql",
            "--no-psqlrc",
            "--quiet",
            f"--host={programs.sockets}",
            f"--port={PORT}",
            f"--username={programs.cluster.install_user}",
            "--dbname=postgres",
            f"--file={dump}",
            "--output=/dev/null",
        )
        exists = f'role "{programs.cluster.install_user}" already exists'
        errors = [error for error in programs.server_errors() if error != exists]
        if drops_buffercache:
            async with programs.session(buffercache.DATABASE) as conn:
                await buffercache.drop(conn)
    if errors:
        raise Refused(
            f"pg_upgrade could not restore the schema: {'; '.join(errors[:5])}; correct or "
            "drop these objects, and note that a restore runs with an empty search_path"
        )
    on_step("rehearsing pg_upgrade on the copy of the schema")
    began = time.monotonic()
    conf_file = old.data_dir / conf_format.POSTGRESQL_CONF
    try:
        report.notes += await programs.pg_upgrade(
            old, new, conf_file, databases, lambda step: on_step(f"rehearsal: {step}")
        )
    except Refused as error:
        if not _UNKNOWN_OPTION.search(str(error)):
            raise
        raise Refused(
            f"PostgreSQL {report.version} does not know an option in the schema of "
            f"{report.running}, and is probably the older minor release: install its "
            f"newest one ({error})"
        ) from None
    report.seconds = time.monotonic() - began
    await role_settings.restore(programs, new)
    on_step("logging in to the upgraded copy of the schema")
    async with programs.server(new, _DISPOSABLE):
        report.blockers += await logins.failed_logins(programs)
