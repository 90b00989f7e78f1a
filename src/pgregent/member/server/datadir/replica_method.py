"""Fills a new data directory with a configured command (postgresql.create_replica_methods or
bootstrap.method).

The command gets the same arguments as in Patroni, but the directory is a new one next to the
member's own, which may be in use. If the command names the member's own, the new one is
substituted.
"""

import re
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from pgregent.common.ports.postgres import Upstream
from pgregent.common.ports.replica_methods import ReplicaMethod
from pgregent.common.utilities.atomic_files import make_dir
from pgregent.core.errors import Refused
from pgregent.member.server.archive import restore_command
from pgregent.member.server.datadir import backup_check, own_files
from pgregent.member.server.datadir.replica_backup import spare_restore_command
from pgregent.member.server.process import long_scripts
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.storage import tablespaces
from pgregent.postgres.formats import conf_format
from pgregent.postgres.instance import Directories
from pgregent.postgres.pgbackrest.command_line import is_restore
from pgregent.postgres.programs import tools
from pgregent.postgres.programs.environment import may_write

_OUTPUT_FILE = "create_replica.log"


async def create_replica(
    config: ServerConfig,
    method: ReplicaMethod,
    fresh: Path,
    source: Upstream,
    login: conf_format.Upstream,
) -> None:
    """Run the command, then add the WAL since the backup that it restored into `fresh`. `login` is
    how the command connects to `source`. Raises Refused, Unavailable."""
    if user := tablespaces.user_of_tablespaces(config):
        raise Refused(
            f"cannot run a custom command: it could overwrite the tablespaces of {user}; use "
            "`basebackup`"
        )
    method = await backup_check.choose_backup(config, method, source, fresh)
    arguments, environ = _parameters(config.scope, fresh, login)
    await run(config, method, fresh, arguments, environ, output_file=_OUTPUT_FILE)
    await own_files.replace_in_clone(config, fresh, source)
    if source.host:  # Otherwise PostgreSQL itself restores all WAL from the archive.
        spare = spare_restore_command(config, method)
        await restore_command.complete_backup(config, fresh, source, spare)


async def update_replica(
    config: ServerConfig, method: ReplicaMethod, place: Path, login: conf_format.Upstream, lock: int
) -> None:
    """Run the command on the existing files in `place`. It inherits the descriptor `lock`. Raises
    Refused, Unavailable."""
    arguments, environ = _parameters(config.scope, place, login)
    await _call(
        config, method, place, arguments, environ, output_file=_OUTPUT_FILE, pass_fds=(lock,)
    )


def _parameters(
    scope: str, place: Path, login: conf_format.Upstream
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the arguments and the variables that Patroni gives a replica method."""
    target = conf_format.script_conninfo(conf_format.upstream_options(login)) if login.host else ""
    arguments = {
        "scope": scope,
        "role": "replica",
        "datadir": str(place),
        "connstring": target,
    }
    environ = {"PGPASSFILE": str(login.passfile), "PGPASSWORD": ""}  # It would override the file.
    return arguments, environ


async def _call(
    dirs: Directories,
    method: ReplicaMethod,
    place: Path,
    arguments: Mapping[str, str],
    environ: Mapping[str, str],
    *,
    output_file: str,
    pass_fds: Sequence[int] = (),
) -> None:
    own = re.compile(re.escape(str(dirs.data_dir)) + r"(?![\w.-])")
    argv = [own.sub(lambda _: str(place), word) for word in method.command]
    if method.gets_parameters:
        argv += [f"--{name}={value}" for name, value in arguments.items()]
    name = f"the command of the method {method.name}"
    is_script = not is_restore(method.command)
    with long_scripts.idle_limit(dirs.state_dir, name, is_script=is_script) as idle:
        await tools.run_command(
            argv,
            {**environ, **tools.data_dir_environment(place)},
            dirs.owner,
            output_file=dirs.state_dir / output_file,
            timeout=tools.NO_TIMEOUT_S,
            idle=idle,
            pass_fds=pass_fds,
        )


async def run(
    dirs: Directories,
    method: ReplicaMethod,
    fresh: Path,
    arguments: Mapping[str, str],
    environ: Mapping[str, str] | None = None,
    *,
    output_file: str,
) -> None:
    """Run the command, passing `arguments` as `--name=value`. If it fails, its last lines are in
    `output_file` in the state directory. Raises Refused, Unavailable."""
    command = partial(_call, dirs, method, fresh, arguments, environ or {}, output_file=output_file)
    if not _is_empty_dir(dirs.data_dir) and may_write(fresh.parent, dirs.owner):
        fresh.rmdir()  # As in Patroni, the command creates the directory.
    try:
        await command()
    except tools.CommandFailed:
        if fresh.exists():
            raise
        # The command may have been written for a release that always created the directory.
        make_dir(fresh, dirs.owner)
        await command()
    if not (fresh / "PG_VERSION").exists():
        raise Refused(
            f"the command exited with code 0, but did not restore a data directory into {fresh}, "
            "the path given in --datadir and $PGDATA",
            "nothing_restored",
        )
    if fresh.stat().st_mode & 0o027:
        fresh.chmod(0o700)  # PostgreSQL would not start.


def _is_empty_dir(data_dir: Path) -> bool:
    """True if the operator has created an empty data directory, on which the command may rely."""
    return data_dir.is_dir() and not any(data_dir.iterdir())
