"""Tests the newest backup of each repository on a recovered copy.

Functions block, and raise Refused, Unavailable.
"""

import os
import time
from dataclasses import replace
from functools import partial

from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.member.server.archive.own_history import own_history
from pgregent.member.server.datadir.recovery import Progress
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.messages import BackupTest
from pgregent.operations.backups.restore import local_copy
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.backups.restore.workspace import directory_of_test
from pgregent.postgres.connections import sql
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.decisions.usable import is_in_history
from pgregent.postgres.pgbackrest.stanza import read_own_stanza
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.environment import server_environment
from pgregent.postgres.programs.progress import family_counters
from pgregent.postgres.queries import databases
from pgregent.postgres.system.own_thread import program_niceness
from pgregent.postgres.system.postmaster import postmaster_of

_LOWEST_PRIORITY = 19
_SESSION = f"{sql.libpq_options()} -c session_replication_role=replica"
"""Lets pg_amcheck install its extension, whatever settings and event triggers a database has."""
_ANSWER_S = 60.0


async def remove_copy(instance: Instance) -> None:
    await local_copy.remove(instance, directory_of_test(instance))


async def verify_backup(
    config: ServerConfig, system_id: str, needed_lsn: int, progress: Progress
) -> BackupTest:
    """Restore and check the newest backup of each repository. The recovery must pass `needed_lsn`,
    after which the primary has archived a commit."""
    program_niceness.set(_LOWEST_PRIORITY)
    if not os.access(config.bin_dir / "pg_amcheck", os.X_OK):
        raise Refused(f"{config.bin_dir} lacks pg_amcheck: install PostgreSQL's contrib package")
    stanza = await read_own_stanza(config, system_id)
    own = await own_history(config, system_id, is_primary=False)
    newest = {b.repository: b.stored for b in stanza.listed if is_in_history(b, own)}
    if not newest:
        raise Refused("this cluster has no backup: take one with `pgregent backup run`")
    for backup in newest.values():
        if backup.has_checksum_errors:
            raise Refused(
                f"the backup {backup.label} has damaged pages: "
                f"`pgbackrest info --set={backup.label}` names their files"
            )
    tests = [await _verify(config, system_id, needed_lsn, key, progress) for key in sorted(newest)]
    return replace(tests[0], finished_at=time.time())


async def _verify(
    config: ServerConfig, system_id: str, needed_lsn: int, repository: int, progress: Progress
) -> BackupTest:
    await remove_copy(config)
    try:
        began = time.monotonic()
        request = RestoreRequest(repository=repository)
        copy = await local_copy.make(config, request, directory_of_test(config), progress)
        if copy.damaged:
            raise Refused(f"the backup {copy.damaged[0]} is damaged: take a new full backup")
        if copy.end_lsn <= needed_lsn:
            raise Refused(
                f"the archive ends at {format_lsn(copy.end_lsn)}, but the primary has archived "
                f"beyond {format_lsn(needed_lsn)}: check that all members use the same repository"
            )
        await local_copy.start(config, copy)
        seconds = round(time.monotonic() - began, 1)
        await check_copy(config, copy, progress)
    finally:
        progress("removing the copy")
        await remove_copy(config)
    last = copy.last_commit
    return BackupTest(
        system_id=system_id,
        member=config.name,
        finished_at=time.time(),
        failure="",
        backup=copy.backup,
        last_commit=last,
        restore_seconds=seconds,
    )


async def check_copy(instance: Instance, copy: local_copy.LocalCopy, progress: Progress) -> None:
    """Check the tables and indexes of a running copy, which must be disposable."""
    await _drop_amcheck(copy, progress)
    await _run_amcheck(instance, copy, progress)


async def _drop_amcheck(copy: local_copy.LocalCopy, progress: Progress) -> None:
    """Have pg_amcheck install its extension into pg_catalog. In the schema where a database has it,
    a user may have added a function of the same name, which pg_amcheck would call instead."""
    server = sql.Server(str(copy.socket_dir), copy.port)
    login = sql.Credentials(user=copy.user, password="")
    local = {"synchronous_commit": "off"}
    session = partial(sql.session, server, login, timeout=_ANSWER_S, settings=local, superuser=True)
    async with session() as conn:
        for one in await databases.open_databases(conn, _ANSWER_S):
            if not one.has_readable_name:
                name = f"database {one.oid}"
                query = t"UPDATE pg_database SET datname = {name} WHERE oid = {one.oid}"
                await sql.fetch(conn, query, timeout=_ANSWER_S)
        listed = await databases.open_databases(conn, _ANSWER_S)

    async def drop(conn: sql.Connection, _: databases.Database) -> None:
        await sql.fetch(conn, "DROP EXTENSION IF EXISTS amcheck CASCADE", timeout=_ANSWER_S)

    count = 0
    async for _, result in databases.visit(listed, lambda one: session(dbname=one.name), drop):
        databases.required(result)
        if count % 20 == 0:
            progress(f"preparing each database for pg_amcheck: {count} of {len(listed)}")
        count += 1


async def _run_amcheck(instance: Instance, copy: local_copy.LocalCopy, progress: Progress) -> None:
    messages: list[str] = []

    def on_line(line: str) -> None:
        if line.endswith("%)"):
            progress(f"pg_amcheck has checked {' '.join(line.split())}")
        elif len(messages) < 6 or "skipping database" in line:
            messages.append(line)

    progress("checking the tables and indexes with pg_amcheck")
    argv = [
        str(instance.bin_dir / "pg_amcheck"),
        "--all",
        "--install-missing",
        "--progress",
        f"--host={copy.socket_dir}",
        f"--port={copy.port}",
        f"--username={copy.user}",
        "-w",
    ]
    env = {**server_environment(instance.owner), "LC_ALL": "C", "PGOPTIONS": _SESSION}
    postmaster = postmaster_of(copy.data_dir)
    ended = await tools.run(
        argv,
        owner=instance.owner,
        timeout=tools.LONG_TIMEOUT_S,
        idle=tools.IDLE_TIMEOUT_S,
        activity=lambda own: family_counters(postmaster or own),  # The server does the work.
        env=env,
        on_line=on_line,
    )
    if ended.code or any("skipping database" in line for line in messages):
        output = " ".join(messages) or f"exit code {ended.code}"
        raise Refused(f"pg_amcheck failed on the copy of {copy.backup}: {output}")
