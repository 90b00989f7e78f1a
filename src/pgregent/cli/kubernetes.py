"""`pgregent kubernetes`: the programs that the Helm chart runs beside the members."""

import tempfile
from pathlib import Path

import click

from pgregent.kubernetes.credentials import Credentials

_CREDENTIALS = "/etc/pgregent-client"
_GROW_S = 300.0
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_release = click.argument("release")
_credentials = click.option(
    "--credentials",
    "directory",
    metavar="DIR",
    type=click.Path(path_type=Path),
    default=_CREDENTIALS,
    show_default=True,
    help="Directory with the members' CA (ca.crt) and the agents' key (key).",
)


@click.group("kubernetes")
def command() -> None:
    """The programs that the Helm chart runs. They work only in a pod."""


@command.command("gate")
@_release
@_credentials
@click.option(
    "--hold-timeout",
    metavar="SECONDS",
    type=click.FloatRange(0, 600),
    help="How long a new connection waits for a primary [default: the agents' "
    "pgregent.hold_timeout].",
)
@click.option(
    "--site-file",
    metavar="FILE",
    type=_FILE,
    help="A file from `pgregent kubernetes site`. Port 5433 prefers the standbys in that site.",
)
def gate(release: str, directory: Path, hold_timeout: float | None, site_file: Path | None) -> None:
    """Run a gate (proxy) of the Helm release RELEASE.

    Port 5432 leads to the primary, and port 5433 to the standbys. The ports open when the first
    agent has answered. A change of primary closes all sessions on the old primary.
    """
    from pgregent.kubernetes.gate import run_gate
    from pgregent.kubernetes.node_site import read_site

    own_site = read_site(site_file) if site_file else ""
    run_gate(release, Credentials(directory), hold_timeout, own_site)


@command.command("site")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.option("--node", metavar="NAME", required=True, help="The node that runs this pod.")
@click.option("--label", metavar="KEY", required=True, help="The node's label that names its site.")
@click.option("--value", default="", help="The label's value, so that the node need not be read.")
def site(file: Path, node: str, label: str, value: str) -> None:
    """Write a node's label to FILE, as an agent's `site`.

    An existing FILE is kept, so that a pod can start again without the API server.
    """
    from pgregent.kubernetes.node_site import save_site

    click.echo(f"the site is {save_site(file, node, label, value)}")


@command.command("update")
@_release
@_credentials
@click.option(
    "--dynamic-config",
    metavar="FILE",
    type=_FILE,
    required=True,
    help="Replaces the dynamic configuration, except for `pause` and `standby_cluster`.",
)
@click.option(
    "--values",
    metavar="FILE",
    type=_FILE,
    envvar="CHART_VALUES",
    help="The chart's other values. The credentials then come from the release's Secrets.",
)
@click.option("--backups", is_flag=True, help="Also prepare and check pgBackRest's repository.")
@click.option(
    "--timeout",
    metavar="SECONDS",
    type=click.FloatRange(min=0, min_open=True),
    default=3600,
    show_default=True,
    help="How long each step may take.",
)
def update(
    release: str,
    directory: Path,
    *,
    dynamic_config: Path,
    values: Path | None,
    backups: bool,
    timeout: float,
) -> None:
    """Bring the members of the Helm release RELEASE up to date.

    The command introduces a new CA, removes members beyond the StatefulSet's replicas, stores the
    dynamic configuration, replaces outdated pods, changes passwords, and restarts PostgreSQL where
    a parameter needs that. It replaces one pod at a time, and only while all other members are
    healthy. The primary comes last, after one switchover. Settings that need the new pods' sites
    are stored after that. The command can be repeated; exit code 0 means that nothing is outdated.
    """
    from pgregent.cli.edit_config import read_mapping
    from pgregent.kubernetes import backup
    from pgregent.kubernetes.chart_values import read_values
    from pgregent.kubernetes.release import Release
    from pgregent.kubernetes.update import check_user, update_members

    check_user()
    wanted = read_mapping(str(dynamic_config))
    if values:
        own = click.get_current_context().with_resource(tempfile.TemporaryDirectory())
        directory = Path(own)
    found = Release(release, Credentials(directory), timeout)
    update_members(found, wanted, read_values(values) if values else None)
    if backups:
        backup.prepare_repository(found)
    click.echo(f"{release} is up to date")


@command.command("grow")
@_release
@click.option("--size", required=True, help="The new size of each member's claim, such as 20Gi.")
def grow(release: str, size: str) -> None:
    """Enlarge the claims of the Helm release RELEASE.

    If the StatefulSet has a smaller size, the command then deletes it, so that it can be created
    with the new one. Its pods keep running. The command only requests the size: `kubectl get pvc`
    shows when the volumes have grown.
    """
    from pgregent.kubernetes import volumes
    from pgregent.kubernetes.release import Release

    volumes.grow(Release(release, Credentials(Path(_CREDENTIALS)), _GROW_S), size)


@command.command("backup")
@_release
@_credentials
@click.option(
    "--type",
    "kind",
    type=click.Choice(("full", "diff", "incr", "late", "test")),
    default="full",
    show_default=True,
    help="pgBackRest's type of backup; `late` makes up for a missed one, and `test` tests one.",
)
@click.option(
    "--schedule",
    type=(str, str),
    metavar="TYPE CRON",
    multiple=True,
    help="When a type of backup is due, for `late`. Repeatable.",
)
def backup(release: str, directory: Path, kind: str, schedule: tuple[tuple[str, str], ...]) -> None:
    """Back up the Helm release RELEASE with pgBackRest, in the primary's pod."""
    from pgregent.kubernetes.backup import FIND_PRIMARY_S, run_job
    from pgregent.kubernetes.release import Release

    run_job(Release(release, Credentials(directory), FIND_PRIMARY_S), kind, dict(schedule))
