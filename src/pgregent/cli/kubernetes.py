"""`pgregent kubernetes`: the programs that the Helm chart runs beside the members."""

import json
import tempfile
from pathlib import Path

import click

from pgregent.cli.help_text import Group
from pgregent.cli.values import HOLD_TIMEOUT, VOLUME_SIZE, duration
from pgregent.core.errors import Refused
from pgregent.setup.kubernetes.credentials import Credentials
lazy from pgregent.cli.backup import take_backup, test_backup
lazy from pgregent.cli.edit_config import read_mapping
lazy from pgregent.setup.kubernetes import access, protection, volumes
lazy from pgregent.setup.kubernetes.api_server import ApiServer
lazy from pgregent.setup.kubernetes.chart_values import parse_image_change, read_values
lazy from pgregent.setup.kubernetes.gate import run_gate
lazy from pgregent.setup.kubernetes.image_check.check import require_fitting_image
lazy from pgregent.setup.kubernetes.node_site import read_site, save_site
lazy from pgregent.setup.kubernetes.release import Members, Release, check_user
lazy from pgregent.setup.kubernetes.stateful_set import keep_immutable_fields
lazy from pgregent.setup.kubernetes.update import update_release

_CREDENTIALS = "/etc/pgregent-client"
_WAIT_S = 300.0
_API_WAIT_S = 60.0
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_release = click.argument("release", help="The name of the Helm release.")
_credentials = click.option(
    "--credentials",
    "directory",
    metavar="DIR",
    type=click.Path(path_type=Path),
    default=_CREDENTIALS,
    show_default=True,
    help="Directory with the members' CA (ca.crt) and the agents' key (key).",
)


@click.group("kubernetes", cls=Group)
def command() -> None:
    """The programs that the Helm chart runs. They work only in a pod."""


@command.command(
    "gate",
    examples={"Run a gate of the release pg.": "pgregent kubernetes gate pg --hold-timeout 1min"},
)
@_release
@_credentials
@click.option(
    "--hold-timeout",
    type=HOLD_TIMEOUT,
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
    own_site = read_site(site_file) if site_file else ""
    run_gate(release, Credentials(directory), hold_timeout, own_site)


@command.command(
    "site",
    examples={
        "Write the zone of the node worker-1 to a file.": (
            "pgregent kubernetes site --node worker-1 \\\n"
            "    --label topology.kubernetes.io/zone /site/site.yml"
        )
    },
)
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path), help="The file to write.")
@click.option("--node", metavar="NAME", required=True, help="The node that runs this pod.")
@click.option("--label", metavar="KEY", required=True, help="The node's label that names its site.")
@click.option(
    "--value",
    default="",
    metavar="VALUE",
    help="The label's value, so that the node need not be read.",
)
def site(file: Path, node: str, label: str, value: str) -> None:
    """Write a node's label to FILE, as an agent's `site`.

    An existing FILE is kept, so that a pod can start again without the API server.
    """
    click.echo(f"the site is {save_site(file, node, label, value)}")


@command.command(
    "update",
    examples={
        "Update the members, and allow each step half an hour.": (
            "pgregent kubernetes update pg --timeout 30min \\\n"
            "    --dynamic-config dynamic.yml --values values.json"
        )
    },
)
@_release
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
    required=True,
    help="A file with the chart's other values.",
)
# The chart passes this option where the Job of release 0.7 would do harm.
@click.option("--needs-a-newer-image-than-0-7", is_flag=True, hidden=True, expose_value=False)
@click.option("--backups", is_flag=True, help="Also prepare and check pgBackRest's repository.")
@click.option(
    "--timeout",
    type=duration(may_be_zero=False),
    default="1h",
    show_default=True,
    help="How long each step may take.",
)
def update(
    release: str, *, dynamic_config: Path, values: Path, backups: bool, timeout: float
) -> None:
    """Bring the members of the Helm release RELEASE up to date.

    The command enlarges the claims, introduces a new CA, removes members beyond the StatefulSet's
    replicas, stores the dynamic configuration, replaces outdated pods, changes passwords, and
    restarts PostgreSQL where a parameter needs that. It replaces one pod at a time, and only while
    all other members are healthy. The primary comes last, after one switchover. Settings that need
    the new pods are stored after those. The command can be repeated; exit code 0 means that nothing
    is outdated.
    """
    check_user()
    wanted = read_mapping(str(dynamic_config))
    with tempfile.TemporaryDirectory() as directory:
        found = Release(release, Credentials(Path(directory)), timeout)
        update_release(found, wanted, read_values(values), has_backups=backups)
    click.echo(f"{release} is up to date")


@command.command(
    "check-image",
    examples={
        "Check the change that the chart has described as JSON.": (
            'pgregent kubernetes check-image pg --change "$CHANGE"'
        )
    },
)
@_release
@click.option(
    "--change",
    metavar="JSON",
    required=True,
    help="The new image and the values that concern it, as the chart writes them.",
)
def check_image(release: str, change: str) -> None:
    """Check that this pod's image can run the cluster of the Helm release RELEASE.

    The command compares the image's major versions, libraries and collations with those that the
    running members use, and changes nothing. If no member runs, it succeeds with a warning.
    """
    wanted = parse_image_change(change)
    check_user()
    require_fitting_image(Release(release, Credentials(Path(_CREDENTIALS)), _API_WAIT_S), wanted)


@command.command(
    "prepare",
    examples={
        "Protect the claims and Secrets of the release pg.": "pgregent kubernetes prepare pg"
    },
)
@_release
@click.option(
    "--stateful-set",
    metavar="JSON",
    help="The spec of a StatefulSet without pods, for a manifest that omits the claims' template.",
)
@click.option(
    "--question",
    metavar="TEXT",
    default="",
    help="Refuse with this text if the cluster exists, and its proxies have not been closed.",
)
def prepare(release: str, stateful_set: str | None, question: str) -> None:
    """Protect the claims and Secrets of the Helm release RELEASE from Argo CD's pruning."""
    try:
        spec = dict(json.loads(stateful_set or "{}"))
    except TypeError, ValueError:
        raise Refused("--stateful-set: expected the JSON object that the chart writes") from None
    found = Release(release, Credentials(Path(_CREDENTIALS)), _WAIT_S)
    found.retry(lambda: protection.protect_claims(found.api, release))
    found.retry(lambda: protection.protect_secrets(found.api, release))
    found.retry(lambda: access.require_answer(found, question))
    if spec:
        found.retry(lambda: keep_immutable_fields(found.api, release, spec))


@command.command(
    "grow", examples={"Request 50 GB for each member.": "pgregent kubernetes grow pg --size 50Gi"}
)
@_release
@click.option(
    "--size",
    required=True,
    type=VOLUME_SIZE,
    help="The least size of a member's claim, such as 20Gi or 20GB.",
)
@click.option("--member", metavar="NAME", help="Enlarge only this member's claim.")
def grow(release: str, size: str, member: str | None) -> None:
    """Enlarge the claims of the Helm release RELEASE.

    The command only requests the size: `kubectl get pvc` shows when the volumes have grown.
    """
    api = ApiServer()
    if member:
        members = [member]
    else:
        replicas = (api.stateful_set(release) or {}).get("spec", {}).get("replicas", 0)
        members = [f"{release}-{ordinal}" for ordinal in range(replicas)]
    for note in volumes.grow(api, release, members, size):
        click.echo(note)


@command.command(
    "backup", examples={"Take a differential backup.": "pgregent kubernetes backup pg --type diff"}
)
@_release
@_credentials
@click.option(
    "--type",
    "kind",
    type=click.Choice(("full", "diff", "incr", "test")),
    default="full",
    show_default=True,
    help="pgBackRest's type of backup, or `test`.",
)
def backup(release: str, directory: Path, kind: str) -> None:
    """Have the agents of the Helm release RELEASE take or test a backup."""

    def with_primary(members: Members) -> Members:
        members.leader_status()
        return members

    members = Release(release, Credentials(directory), _WAIT_S).wait_for(with_primary)
    if kind == "test":
        test_backup(members.target, members.leader if len(members.pods) == 1 else None)
    else:
        take_backup(members.target, kind)
