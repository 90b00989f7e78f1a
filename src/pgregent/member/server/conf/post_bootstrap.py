"""Runs bootstrap.post_bootstrap, the operator's command that completes a new cluster, once.

One file in the new data directory marks the command as due, another as started. The cluster is
created only after the command succeeds, so a server whose command failed is never restarted.
"""

from pathlib import Path

from pgregent.common.utilities.atomic_files import remove_file, write_file
from pgregent.core.errors import Refused
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.formats import conf_format
from pgregent.postgres.programs import tools

_DUE = "post_bootstrap.due"
_STARTED = "post_bootstrap.begun"
_OPTIONS = "-c synchronous_commit=local -c statement_timeout=0"
"""The settings of the command's sessions, as in Patroni."""


def set_due(data_dir: Path) -> None:
    """Mark post_bootstrap as not yet run in `data_dir`."""
    write_file(data_dir / _DUE, "")


def check_not_failed(data_dir: Path) -> None:
    """Raise Refused if post_bootstrap was started in `data_dir` and has not succeeded."""
    if (data_dir / _DUE).exists() and (data_dir / _STARTED).exists():
        raise _failure(data_dir, "the command failed or was interrupted")


async def run_if_due(config: ServerConfig) -> None:
    """Run post_bootstrap against the running server, unless it has already succeeded. The command
    gets a connection string as its last argument and the password through PGPASSFILE, and may take
    up to an hour. Raises Refused, Unavailable."""
    due = config.data_dir / _DUE
    started = config.data_dir / _STARTED
    if not due.exists():
        return
    if config.bootstrap.post_bootstrap:
        write_file(started, "")
        await _run(config)
    remove_file(due)
    remove_file(started)


async def _run(config: ServerConfig) -> None:
    host = config.local.host
    port = str(config.local.port)
    superuser = config.superuser
    entry = conf_format.PassEntry(
        host=host, port=port, user=superuser.user, password=superuser.password
    )
    passfile = config.state_dir / "post_bootstrap.pgpass"
    login = {"host": host, "port": port, "user": superuser.user, "dbname": "postgres"}
    target = conf_format.script_conninfo({**login, **superuser.options})
    write_file(passfile, conf_format.pass_file([entry]), config.owner)
    try:
        await tools.run_command(
            (*config.bootstrap.post_bootstrap, target),
            {"PGPASSFILE": str(passfile), "PGPASSWORD": "", "PGOPTIONS": _OPTIONS},
            config.owner,
            output_file=config.state_dir / "post_bootstrap.log",
        )
    except Refused as error:
        raise _failure(config.data_dir, str(error)) from error
    finally:
        remove_file(passfile)


def _failure(data_dir: Path, reason: str) -> Refused:
    return Refused(
        f"bootstrap.post_bootstrap: {reason}; the cluster is not created: correct the command and "
        f"move {data_dir} away, and the agent creates a new data directory"
    )
