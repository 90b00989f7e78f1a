"""`pgregent restore --copy`: recover a backup on this host, beside the cluster."""

import asyncio
import os
import shlex
import signal
from contextlib import suppress
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors
from pgregent.common.utilities.wal_names import format_lsn
from pgregent.core.errors import Refused
from pgregent.member.agent.settings import build_server_config
from pgregent.member.config.load import load, parse_stored
from pgregent.member.server.datadir.dynamic_copy import COPY_FILE
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.member.server.server_config import ServerConfig
from pgregent.operations.backups.restore import local_copy
from pgregent.operations.backups.restore.client import Restore
from pgregent.operations.backups.restore.request import RestoreRequest
from pgregent.operations.client.output import Steps, say, warn
from pgregent.operations.client.target import Target, poll_agents
from pgregent.postgres.instance import Instance


def run(
    target: Target, request: RestoreRequest, directory: str, *, member: str | None, check: bool
) -> None:
    """Make and start the copy, and say how to use it. No agent has to run."""
    config = local_server(target, member)
    place = Path(os.path.realpath(directory))
    data = config.data_dir.resolve()
    for suffix in (".new", ".pgregent", "-backup-test"):
        if place.is_relative_to(reserved := f"{data}{suffix}"):
            raise Refused(f"--copy: the agent uses {reserved}: name another directory")
    Restore(target, poll_agents(target), request, (), False).archive_old_wal()
    try:
        asyncio.run(_make(config, request, place, check))
    except KeyboardInterrupt, asyncio.CancelledError:
        warn("\nCancelled; the cluster is unchanged.")
        raise SystemExit(1) from None


def local_server(target: Target, member: str | None) -> ServerConfig:
    """Return the settings of this host's member. Raises Refused."""
    if (cluster := target.directory) is not None:
        node = cluster.node(member) if member else cluster.nodes[0]
        config = load(cluster.agent_file(node.name), {}).config
    else:
        config = load(target.origin if isinstance(target.origin, Path) else None, os.environ).config
    if member not in (None, config.name):
        raise Refused(f"--member: this host has {config.name}; run the command on {member}'s host")
    data = config.postgresql.data_dir
    dynamic = config.bootstrap.dcs
    with file_errors(f"could not read {data} as this user"), suppress(FileNotFoundError):
        dynamic = parse_stored((data / COPY_FILE).read_text(), str(data / COPY_FILE)).dcs
    bin_dir = upgraded_bin_dir.find(config.postgresql.bin_dir, data)
    return build_server_config(config, dynamic, bin_dir, None)


async def _make(config: ServerConfig, request: RestoreRequest, place: Path, check: bool) -> None:
    steps = Steps()
    task = asyncio.current_task()
    for number in (signal.SIGTERM, signal.SIGHUP):
        if task is not None and signal.getsignal(number) != signal.SIG_IGN:  # As under nohup.
            asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    plan = await local_copy.check(config, request, place, steps.show)
    until = str(request.target)
    say(
        f"The copy in {place} {'would use' if check else 'uses'} the backup {plan.backup} of "
        f"{plan.backup_time}, recovered to {until}"
    )
    for warning in plan.warnings:
        say(f"  - {warning}")
    if check:
        return
    copy = await local_copy.make(config, plan, place, steps.show)
    await local_copy.start(config, copy)
    _print_result(config, copy)


def _print_result(instance: Instance, copy: local_copy.LocalCopy) -> None:
    def call(program: str, *arguments: object) -> str:
        return shlex.join(map(str, (copy.bin_dir / program, *arguments)))

    login = ("-h", copy.socket_dir, "-p", copy.port, "-U", copy.user)
    switch = f"runuser -u {instance.user} -- " if instance.user else ""
    stop = switch + call("pg_ctl", "-D", copy.data_dir, "stop")
    last = copy.last_commit or "none since the backup began"
    say(
        "The copy is running, for reading on this host. The cluster is unchanged.\n"
        f"Last recovered commit: {last} (WAL ends at {format_lsn(copy.end_lsn)})\n"
        f"Connect:\n    {call('psql', *login, 'postgres')}\n"
        f"Dump a table:\n    {call('pg_dump', *login, '-t', 'TABLE', 'DATABASE')} > table.sql\n"
        f"Remove the copy:\n    {stop} && rm -r {shlex.quote(str(copy.directory))}"
    )
    for warning in copy.warnings:
        warn(f"warning: {warning}")
