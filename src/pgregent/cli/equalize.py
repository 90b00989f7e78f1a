"""`pgregent equalize`: give the standbys the primary's settings."""

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import target_options
from pgregent.operations.client.output import listed
from pgregent.operations.client.target import Target
lazy from pgregent.operations.comparison.equalize import carry_out, make_plan, report_rest


@click.command(
    "equalize",
    cls=Command,
    examples={
        "Remove the differences that a failover would bring to light.": "pgregent equalize",
        "Give this host's standby the primary's access rules.": (
            "pgregent equalize pg_hba -c /etc/pgregent/agent.yml"
        ),
    },
)
@target_options
@click.argument(
    "settings",
    nargs=-1,
    metavar="[SETTING]...",
    help="A PostgreSQL parameter, pg_hba or pg_ident [default: all that differ, except tuning].",
)
@click.option(
    "--upstream",
    is_flag=True,
    help="In a standby cluster, give all members what they lack of the upstream's settings.",
)
@force_option
def command(target: Target, settings: tuple[str, ...], upstream: bool, force: bool) -> None:
    """Give the standbys the primary's parameters and access rules.

    SETTING is a PostgreSQL parameter, pg_hba or pg_ident. Without any, the command takes all that
    differ, except tuning. It shows its plan and asks first, and never changes the primary's values.

    A value goes into the dynamic configuration, unless it may be a secret. For such a value, for
    access rules, and for a value that a standby overrides in its file or by ALTER SYSTEM, run the
    command on that standby's host, with its own file as -c. It then changes that member's files,
    keeps copies of them, and reloads them. In a pg_hba.conf that you manage, a surplus line becomes
    a comment. The command stops if the primary's records would keep another member out.

    With --upstream, the members keep their own access rules too, and the upstream's go into the
    dynamic configuration where that is enough. The upstream is only read.

    Exit code 1 if a difference remains; the command prints the next step for each.
    """
    names = [name.lower() for name in settings]
    plan = make_plan(target, names, of_upstream=upstream)
    if plan.steps:
        click.echo(listed("Plan:", plan.steps))
        confirm("Apply these changes?", force)
        carry_out(target, plan)
    if not report_rest(target, names, of_upstream=upstream):
        raise SystemExit(1)
