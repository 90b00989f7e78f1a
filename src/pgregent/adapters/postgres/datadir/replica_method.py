"""Fills a new data directory by the operator's own command (postgresql.create_replica_methods, or
bootstrap.method).

The command gets what Patroni gives it, but the directory is a new one beside the member's own,
which may be in use. Where the command names the member's own, it gets the new one instead.
"""

import os
import re
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from pgregent.adapters.postgres import conf_format
from pgregent.adapters.postgres.archive import restore_command
from pgregent.adapters.postgres.process import tools
from pgregent.adapters.postgres.process.environment import may_write
from pgregent.adapters.postgres.server_config import ServerConfig
from pgregent.core.errors import Refused
from pgregent.ports.postgres import ReplicaMethod, Upstream

PATIENCE_S = 7 * 86400.0


async def fill(
    config: ServerConfig,
    method: ReplicaMethod,
    fresh: Path,
    source: Upstream,
    login: conf_format.Upstream,
) -> None:
    """Run the command, and give the backup that it restores into `fresh` the WAL since then.
    `login` is how it logs in at `source`. Raises Refused, Unavailable."""
    if any((config.data_dir / "pg_tblspc").glob("*")):
        raise Refused(
            "a command could overwrite this member's tablespaces: only `basebackup` does not"
        )
    told = {"scope": config.scope, "role": "replica", "datadir": str(fresh)}
    told["connstring"] = (
        conf_format.script_conninfo(conf_format.upstream_options(login)) if source.host else ""
    )
    environ = {"PGPASSFILE": str(login.passfile), "PGPASSWORD": ""}  # That would win over the file.
    await run(config, method, fresh, told, environ, last_words="create_replica.log")
    if source.host:  # Else PostgreSQL itself gets all WAL from the archive.
        await restore_command.complete(config, fresh, source)


async def run(
    config: ServerConfig,
    method: ReplicaMethod,
    fresh: Path,
    told: Mapping[str, str],
    environ: Mapping[str, str] | None = None,
    *,
    last_words: str,
) -> None:
    """Run the command, which gets `told` as `--name=value`. If it fails, its last lines are in the
    file `last_words` of the state directory. Raises Refused, Unavailable."""
    own = re.compile(re.escape(str(config.data_dir)) + r"(?![\w.-])")
    words = [own.sub(lambda _: str(fresh), word) for word in method.command]
    if method.told:
        words += [f"--{name}={value}" for name, value in told.items()]
    command = partial(
        tools.run_command,
        words,
        {**(environ or {}), **tools.places(fresh)},
        config.owner,
        last_words=config.state_dir / last_words,
        timeout=PATIENCE_S,
    )
    if not _is_prepared(config.data_dir) and may_write(fresh.parent, config.owner):
        fresh.rmdir()  # As in Patroni, the command creates the directory.
    try:
        await command()
    except tools.CommandFailed:
        if fresh.exists():
            raise
        # It may be written for a release that always created the directory.
        fresh.mkdir(mode=0o700)
        if config.owner is not None:
            os.chown(fresh, config.owner.uid, config.owner.gid, follow_symlinks=False)
        await command()
    if not (fresh / "PG_VERSION").exists():
        raise Refused(
            f"the command has ended with code 0, but restored no data directory into {fresh}, "
            "which its option --datadir and $PGDATA name"
        )
    if fresh.stat().st_mode & 0o027:
        fresh.chmod(0o700)  # PostgreSQL would not start.


def _is_prepared(data_dir: Path) -> bool:
    """Whether the operator has made an empty data directory, on which the command may rely."""
    return data_dir.is_dir() and not any(data_dir.iterdir())
