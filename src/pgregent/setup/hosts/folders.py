"""Writes the directory of `init`: cluster.yml, the CA, and a folder for each host."""

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, write_file
from pgregent.core.errors import Refused
from pgregent.setup.hosts import authority, certificates, cluster_file, pgbackrest, second_site
from pgregent.setup.hosts.authority import CA_KEY, Authority
from pgregent.setup.hosts.cluster_file import Cluster
from pgregent.setup.hosts.merge import BASES, Update, plan_update, read_text
from pgregent.setup.hosts.running_cluster import edit_config_advice
from pgregent.setup.hosts.services import CA, DCS_CA, DCS_PEM, HOST_PEM, PGBACKREST, SERVER_CA
from pgregent.setup.hosts.templates import host_files

_DCS_CA_DIRECTORY = "dcs_ca"
_AGENT = "agent.yml"


def write(
    directory: Path,
    cluster: Cluster,
    before: Cluster | None,
    keep: Collection[Path],
    *,
    renew: bool,
    new_ca: bool,
    ca_step: int,
    server_ca: str = "",
) -> tuple[dict[str, list[str]], str]:
    """Bring the directory up to date. Return each host's changed files, and what else the operator
    has to do after a change of the sites, the timeout or the CA. `server_ca` is the new CA of a
    plain upstream. Raises Refused; for a conflict, before anything is written."""
    first_ca = second_site.first_authority(directory, cluster)
    ca_directory = directory / _DCS_CA_DIRECTORY if cluster.has_dcs_ca else directory
    if before is None:
        if new_ca or ca_step:
            raise Refused(
                f"{directory} has no cluster whose CA could change: name its directory with -o"
            )
        _create(directory, cluster, ca_directory)
    ca_file = DCS_CA if cluster.has_dcs_ca else CA
    in_use = authority.last_generated(directory, (before or cluster).hosts, ca_file)
    ca = Authority.plan(
        ca_directory, cluster.id, in_use, begin=new_ca, step=ca_step, is_of_dcs=cluster.has_dcs_ca
    )
    if new_ca or ca_step:
        second_site.require_same_step(directory, cluster, ca)
    issuers = {HOST_PEM: first_ca, DCS_PEM: ca} if first_ca else {HOST_PEM: ca}
    trusted = {CA: issuers[HOST_PEM].files.certificates, DCS_CA: ca.files.certificates}
    if cluster.standby_of and cluster.standby_of.is_plain_server:
        server_ca = server_ca or second_site.read_server_ca(directory / SERVER_CA)
        trusted[SERVER_CA] = trusted[CA] + server_ca
    updates = {
        name: _plan(
            directory,
            cluster,
            name,
            trusted | _issue(directory, cluster, name, issuers, renew),
            keep,
        )
        for name in cluster.hosts
    }
    advice = _dynamic_config_advice(files[_AGENT] for files in updates.values() if _AGENT in files)
    ca.write()
    second_site.write_files(directory, cluster, server_ca)
    if before is not None and before != cluster:
        write_file(directory / cluster_file.NAME, cluster.text())
    for name, files in updates.items():
        for update in files.values():
            with file_errors(f"could not create {update.path.parent}"):
                (directory / name).mkdir(0o700, exist_ok=True)
                update.path.parent.mkdir(0o700, exist_ok=True)
            update.write()
            update.record()
    changed = {name: [f for f, one in files.items() if one.verb] for name, files in updates.items()}
    return changed, "\n".join(filter(None, (advice, ca.advice)))


def _dynamic_config_advice(agents: Iterable[Update]) -> str:
    """Say how to apply the dynamic settings that have changed since the last generated file."""
    for agent in agents:
        if (previous := read_text(agent.base)) is not None:
            return edit_config_advice(previous, agent.generated)
    return ""


def _create(directory: Path, cluster: Cluster, ca_directory: Path) -> None:
    ca = certificates.new_ca(cluster.id)
    with file_errors(f"could not create {directory}"):
        directory.mkdir(parents=True, exist_ok=True)
        directory.chmod(0o700)
        ca_directory.mkdir(0o700, exist_ok=True)
    write_file(directory / ".gitignore", "*\n")
    authority.create(ca_directory, ca)
    write_file(directory / cluster_file.NAME, cluster.text())


def _issue(
    directory: Path, cluster: Cluster, name: str, issuers: Mapping[str, Authority], renew: bool
) -> dict[str, str]:
    """Return the text of each of the host's certificates."""
    # Through any host's HAProxy, a client can reach any member.
    names = (
        *cluster.hosts,
        *cluster.hosts.values(),
        *cluster.entry_names,
        "localhost",
        "127.0.0.1",
    )
    return {
        file: certificates.issue(
            ca.issuer,
            ca.directory / CA_KEY,
            name,
            names,
            "" if renew else read_text(directory / BASES / name / file) or "",
            # The first site's DCS trusts this CA.
            is_server_only=cluster.has_dcs_ca and file == HOST_PEM,
        )
        for file, ca in issuers.items()
    }


def _plan(
    directory: Path, cluster: Cluster, name: str, tls: Mapping[str, str], keep: Collection[Path]
) -> dict[str, Update]:
    folder = directory / name
    bases = directory / BASES / name
    texts = host_files(cluster, name, tls)
    if PGBACKREST in texts:
        texts[PGBACKREST] = pgbackrest.yield_to_edits(
            texts[PGBACKREST], path=folder / PGBACKREST, base=bases / PGBACKREST
        )
    return {
        file: plan_update(folder / file, bases / file, text, keep) for file, text in texts.items()
    }
