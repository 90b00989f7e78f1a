"""`pgregent promote-cluster` and `demote-cluster`: whether this cluster follows another one."""

import re
import time
from typing import Any

import click

from pgregent.cli.edit_config import read_stored, store_config
from pgregent.cli.operate import find_member
from pgregent.cli.options import confirm, force_option
from pgregent.cli.problems import warnings
from pgregent.cli.target import Target, ask, cluster_argument, target_options
from pgregent.core.errors import Refused, Unavailable

KEY = "standby_cluster"
_WAIT_S = 60.0
_POLL_S = 0.2


@click.command("promote-cluster")
@target_options
@cluster_argument
@force_option
def promote_cluster(target: Target, force: bool) -> None:
    """Let a standby cluster write, independently of the cluster that it follows.

    Its leader becomes the primary. First demote the other cluster or stop it: what is committed
    there from then on is not here.
    """
    statuses = ask(target)
    if statuses.standby_leader is None:
        raise Refused(f"{target.scope} is no standby cluster")
    for line in warnings(statuses):
        click.echo(line, err=True)
    confirm(f"Promote {target.scope}, so that it accepts writes?", force)
    _change(target, {})
    _wait(target, "primary")


@click.command("demote-cluster")
@target_options
@cluster_argument
@click.option("--host", help="The other cluster's primary, or all of its members: db1,db2.")
@click.option("--port", help="The port of its PostgreSQL, or one for each host [5432].")
@click.option("--restore-command", help="Gets WAL from the other cluster's archive.")
@click.option(
    "--primary-slot-name", help="A physical slot that the other cluster keeps for this cluster."
)
@force_option
def demote_cluster(target: Target, force: bool, **options: object) -> None:
    """Make this a standby cluster, which only reads, and follows another cluster.

    The primary shuts down in good order, and leads the standby cluster. Commits that the other
    cluster lacks are set aside.
    """
    given = {name: value for name, value in options.items() if value is not None}
    if not given.keys() & {"host", "restore_command"}:
        raise Refused("which cluster is to be followed? Give --host or --restore-command")
    if re.search(r"(^|,)[^:,]+:[0-9]+(,|$)", str(given.get("host", "")).replace(" ", "")):
        raise Refused(
            f"--host: found {given['host']}, expected hosts without ports, as in --host db1,db2 "
            "--port 5432,5433"
        )
    if read_stored(target).config.get(KEY):
        raise Refused(f"{target.scope} is a standby cluster already: see `pgregent edit-config`")
    confirm(f"Demote {target.scope}, so that it accepts no writes?", force)
    _change(target, given)
    _wait(target, "standby_leader")


def _change(target: Target, section: dict[str, Any]) -> None:

    stored = read_stored(target)
    store_config(target, stored, {**stored.config, KEY: section})


def _wait(target: Target, role: str) -> None:
    """Wait until a member has the role, and say which. Raises Unavailable."""
    until, told = time.monotonic() + _WAIT_S, ""
    while time.monotonic() < until:
        best = ask(target).best or {}
        name, why = best.get(role), str(best.get("why") or "")
        runs = find_member(best, name or "").get("state") in ("running", "streaming")
        if name and runs and (best.get("serving") or role != "primary"):
            register: dict[str, Any] = best.get("register") or {}
            click.echo(register.get("why", ""))
            click.echo(f"{name} is the {role.replace('_', ' ')} of {target.scope}")
            return
        if why != told:
            told = why
            click.echo(why)
        time.sleep(_POLL_S)
    raise Unavailable(
        "members", f"not done within {_WAIT_S:g} s, and going on: see `pgregent list`"
    )
