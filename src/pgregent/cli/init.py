"""`pgregent init`: write the files of a cluster's hosts, one folder for each."""

from pathlib import Path
from typing import Any

import click

from pgregent.cli.help_text import Command
from pgregent.cli.options import failover_timeout_option, keep_option, wal_segment_size_option
lazy from pgregent.setup.hosts import cluster_checks, cluster_file, folders, second_site, sites


@click.command(
    "init",
    cls=Command,
    examples={
        "Write the folders for three hosts.": (
            "pgregent init db1=192.0.2.11 db2=192.0.2.12 db3=192.0.2.13"
        ),
        "Make a cluster of the server that already runs on db1.": (
            "pgregent init --existing-server db1 \\\n"
            "    db1=192.0.2.11 db2=192.0.2.12 db3=192.0.2.13"
        ),
        "Add a host to the cluster.": "pgregent init db4=192.0.2.14",
    },
)
@click.argument(
    "hosts",
    metavar="[NAME=ADDRESS[@SITE]]...",
    nargs=-1,
    help="A host's name and IP address, and optionally its site.",
)
@click.option(
    "-o",
    "--output",
    metavar="DIR",
    default="pgregent-hosts",
    show_default=True,
    help="Directory for the folders, the passwords and the CA.",
)
@click.option(
    "--existing-server",
    metavar="NAME",
    help="Make the cluster of the PostgreSQL server that runs on this host, with its data, "
    "settings and access rules.",
)
@click.option(
    "--standby-of",
    metavar="DIR",
    help="Make a second site: a standby cluster of the cluster in this directory of `init`.",
)
@click.option(
    "--standby-of-server",
    metavar="ADDRESS[:PORT]",
    help="Make a standby cluster of this plain PostgreSQL server, with its settings and access "
    "rules.",
)
@click.option(
    "--server-ca",
    metavar="FILE",
    help="With --standby-of-server: the CA of that server's certificate, or the certificate "
    "itself if it is self-signed.",
)
@click.option("--scope", metavar="NAME", help="The cluster's name [default: main].")
@click.option(
    "--dcs",
    type=click.Choice(["etcd", "zookeeper"]),
    help="The distributed configuration store that the first three hosts run [default: etcd].",
)
@click.option(
    "--witness",
    metavar="NAME",
    help="Run only a DCS server on this host, without PostgreSQL or HAProxy. Use it for the "
    "third host of a cluster with two members.",
)
@click.option(
    "--local-reads",
    is_flag=True,
    help="Each host's read-only port prefers the standbys in that host's site.",
)
@click.option(
    "--pgbouncer",
    is_flag=True,
    help="Run PgBouncer in front of each HAProxy, so that planned changes fail no transaction.",
)
@click.option(
    "--virtual-ip",
    metavar="ADDRESS",
    help="Give clients this one address, which must be unused. keepalived moves it to a "
    "member whose HAProxy runs.",
)
@click.option(
    "--pgbackrest",
    metavar="REPO_PATH",
    help="Archive WAL, take daily backups and test them weekly, with pgBackRest; all members mount "
    "its repository here.",
)
@click.option(
    "--pg-version",
    metavar="MAJOR",
    type=int,
    help="PostgreSQL's major version [default: the newest installed one].",
)
@wal_segment_size_option
@failover_timeout_option("6s")
@click.option(
    "--layout",
    type=click.Choice(["debian", "rpm"]),
    help="Whose paths the hosts have: Debian's, or those of PostgreSQL's RPMs [default: debian].",
)
@click.option(
    "--alias",
    "aliases",
    metavar="NAME",
    multiple=True,
    help="Another DNS name or IP address that clients use, for the certificates. Repeatable.",
)
@click.option(
    "--remove",
    metavar="NAME",
    multiple=True,
    help="Remove this host from the cluster's files. Repeatable.",
)
@click.option(
    "--renew",
    is_flag=True,
    help="Issue new certificates for all hosts, as before the present ones expire.",
)
@click.option(
    "--new-ca",
    is_flag=True,
    help="Begin to replace the CA. This is step 1 of 3; --ca-step takes the others.",
)
@click.option(
    "--ca-step",
    metavar="N",
    type=click.IntRange(1, 3),
    help="Go on to this step of the CA's replacement, or back to it. Install the folders on "
    "all hosts after each step, and give clients the new ca.crt before step 2.",
)
@keep_option
def command(
    output: str,
    *,
    renew: bool,
    new_ca: bool,
    ca_step: int | None,
    keep: tuple[str, ...],
    **given: Any,
) -> None:
    """Write a folder for each host of a new cluster, for `pgregent install`.

    Name at least three hosts with their IP addresses: db1=192.0.2.11 db2=192.0.2.12 db3=192.0.2.13.
    Each runs PostgreSQL with its agent, and HAProxy; the first three also run the DCS. Passwords
    and certificates are generated, and all connections use TLS. No host is contacted.

    If one host runs your PostgreSQL server already, name it with --existing-server. Otherwise the
    cluster starts empty, or as a copy of the upstream that --standby-of or --standby-of-server
    names.

    \b
    For such a second site, see docs/second-site.md

    For several sites, such as availability zones, give every host one, also the witness:
    db1=192.0.2.11@a. The DCS servers are then spread over the sites, and commits wait for a standby
    in another site while there is one.

    Run it again to add a host, to give the hosts sites (db1@a), or after you have edited
    DIR/cluster.yml. It keeps the passwords, the CA, the DCS servers, and your changes in the
    folders.
    """
    directory = Path(output)
    request = cluster_file.Request(**given)
    before = cluster_file.read(directory)
    derived = second_site.derive(request, before, directory)
    cluster = cluster_file.apply(request, before, directory / cluster_file.NAME, derived)
    server_ca = second_site.read_server_ca(Path(request.server_ca)) if request.server_ca else ""
    warnings = cluster_checks.check_input(directory, cluster) if before else []
    kept = [Path(file) for file in keep]
    changes, advice = folders.write(
        directory,
        cluster,
        before,
        kept,
        renew=renew,
        new_ca=new_ca,
        ca_step=ca_step or 0,
        server_ca=server_ca,
    )
    for name, address in cluster.hosts.items():
        services = ", ".join(cluster.services(name))
        changed = "new" if before is None or name not in before.hosts else ", ".join(changes[name])
        click.echo(f"{directory / name}: {address} runs {services} ({changed or 'unchanged'})")
    for name in request.remove:
        click.echo(f"{directory / name} is no longer used: delete it")
    for line in sites.layout(cluster):
        click.echo(line)
    if request.pgbackrest:
        jobs = ", ".join(f"{job} at '{when}'" for job, when in cluster.backup_schedule if when)
        click.echo(
            f"Scheduled backups (UTC): {jobs or 'none'}; see backup_schedule in cluster.yml."
        )
        if cluster.backup_schedule.test:
            click.echo("A test needs room for a second copy of the data on a standby's disk.")
    if any(changes.values()):
        click.echo("Copy each folder to its host, and run `pgregent install FOLDER` there.")
    if advice:
        click.echo(advice)
    if before is None:
        click.echo(f"Keep {directory} safe: it has the passwords and the CA's key.")
        if host := cluster.existing_server:
            click.echo(f"The server on {host} runs as before until the last host is installed.")
        elif cluster.standby_of is None:
            click.echo("Then give each application's host a gate: see `pgregent gate --help`.")
    if any(changes.values()):
        for line in second_site.next_steps(directory, cluster, before):
            click.echo(line)
    warnings += second_site.warnings(directory, cluster)
    warnings += cluster_checks.check_folders(directory, cluster)
    for warning in (*warnings, *sites.warnings(cluster)):
        click.echo(f"warning: {warning}", err=True)
