"""Derives the directory of a second site from its upstream, for `pgregent init`.

The first site's CA signs the certificates of the second site's PostgreSQL and agents, so that
applications and gates keep their ca.crt. These are for servers only, because the first site's DCS
admits every client certificate of that CA. The second site's DCS has a CA of its own. The first
CA's key stays in its directory, which every later `init` of the second site reads.
"""

import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from psycopg.sql import as_string

from pgregent.common.adapters.dns import is_address
from pgregent.common.utilities.atomic_files import write_file
from pgregent.core.errors import Refused
from pgregent.member.config.types import HostPort, parse_host_port
from pgregent.postgres.queries.roles import offline_verifier
from pgregent.setup.hosts import authority, certificates, cluster_file, hba_lines
from pgregent.setup.hosts.authority import CA_KEY, Authority
from pgregent.setup.hosts.cluster_file import Cluster, Request
from pgregent.setup.hosts.merge import BASES, read_text
from pgregent.setup.hosts.services import CA, HOST_PEM, POSTGRESQL_PORT, SERVER_CA

ROLES_FILE = "server-roles.sql"
HBA_FILE = "server-hba.conf"
_SECOND_SITES = ".second-sites"
"""In the first site's directory: the relative path of each second site's, one on a line."""
_INHERITED = {
    *("scope", "passwords", "own_roles", "dcs", "layout", "pg_version", "pgbouncer"),
    *("closed_proxies", "pgbackrest", "backup_schedule"),
}
_OF_FIRST_SITE = ("bootstrap", "etcd3", "zookeeper", "site")
"""The keys under `agent` that are not inherited. `install` copies the present configuration."""


def derive(request: Request, before: Cluster | None, directory: Path) -> dict[str, Any]:
    """Return the keys of cluster.yml that follow from the upstream. Raises Refused."""
    if request.standby_of and request.standby_of_server:
        raise Refused("--standby-of and --standby-of-server exclude each other; omit one")
    known = before.standby_of if before else None
    if request.server_ca and not (request.standby_of_server or (known and known.is_plain_server)):
        raise Refused("--server-ca applies only with --standby-of-server; omit it")
    if before is not None:
        _require_same_upstream(request, before, directory)
        if (first := _first_site(directory, before)) is None or known is None:
            return {}
        return {"standby_of": known.model_dump() | _present_state(first[1])}
    if request.standby_of:
        return _of_first_site(request, Path(request.standby_of), directory)
    if request.standby_of_server:
        if not request.server_ca:
            raise Refused(
                "--standby-of-server needs --server-ca FILE, with which the members verify the "
                "server: copy its CA's certificate here, or its own if that is self-signed, as "
                "Debian's /etc/ssl/certs/ssl-cert-snakeoil.pem is"
            )
        upstream = _plain_server(request.standby_of_server) | {"slot": _slot_name(directory)}
        return {"own_roles": True, "standby_of": upstream}
    return {}


def _require_same_upstream(request: Request, before: Cluster, directory: Path) -> None:
    known = before.standby_of.model_dump() if before.standby_of else {}
    given: dict[str, Any] = {}
    if request.standby_of:
        given = {"directory": _relative(Path(request.standby_of), directory)}
    elif request.standby_of_server:
        given = _plain_server(request.standby_of_server)
    if any(known.get(key) != value for key, value in given.items()):
        raise Refused(
            f"{directory} has a cluster that does not follow this upstream: choose a new directory "
            "for the second site, as in `-o second-site`",
            "cluster_mismatch",
        )


def _relative(other: Path, directory: Path) -> str:
    return os.path.relpath(other.resolve(), directory.resolve())


def _beside(directory: Path, relative: str) -> Path:
    """Return the other site's directory. `directory` need not exist yet."""
    return Path(os.path.relpath(os.path.normpath(directory.resolve() / relative)))


def _slot_name(directory: Path) -> str:
    """Name the slot after the directory, so that several second sites differ. Names that begin with
    pgregent are the agents' own."""
    name = re.sub("[^a-z0-9]+", "_", directory.resolve().name.lower())[:50]
    return name if "site" in name and not name.startswith("pgregent") else f"site_{name}"


def _plain_server(text: str) -> dict[str, Any]:
    try:
        server = HostPort(text, POSTGRESQL_PORT) if is_address(text) else parse_host_port(text)
    except ValueError:
        server = None
    if server is None or not is_address(server.host):
        raise Refused(
            f"--standby-of-server: found {text!r}, expected an IP address, as in 192.0.2.11 or "
            "192.0.2.11:5432"
        )
    return {"hosts": {"upstream": server.host}, "port": server.port}


def _present_state(first: Cluster) -> dict[str, Any]:
    return {"hosts": first.members, "failover_timeout": first.failover_timeout}


def _of_first_site(request: Request, path: Path, directory: Path) -> dict[str, Any]:
    first = _read_first(path, "--standby-of: name the directory in which `init` created it")
    file = path / cluster_file.NAME
    if request.scope not in (None, first.scope):
        raise Refused(f"--scope: both sites have the scope {first.scope} of {file}; omit it")
    if first.has_dcs_ca:
        raise Refused(f"--standby-of: {path} is a second site: name its first site's directory")
    if not first.dynamic_pg_hba:
        raise Refused(
            f"{file}: dynamic_pg_hba: `install` could not admit the second site: set this key to "
            "true, run `pgregent init`, and install the first site's folders"
        )
    restapi: dict[str, Any] = first.agent.get("restapi") or {}
    if restapi.get("verify_client", "none") != "none":
        raise Refused(
            f"{file}: agent.restapi.verify_client: a second site gets no client certificates, "
            "because they would control the first site's DCS: remove that key, and install the "
            "first site's folders"
        )
    if taken := [one for one in request.hosts if _is_host_of(one, first)]:
        raise Refused(f"{taken[0]}: {file} has that name or address: each host needs its own")
    slot = _slot_name(directory)
    for other, second in _second_sites(path):
        if second.standby_of and second.standby_of.slot == slot:
            raise Refused(f"--output: {other} has the slot {slot} too: choose another name")
    values = first.model_dump(include=_INHERITED)
    chosen = {"dcs": request.dcs, "layout": request.layout}
    repository = first.pgbackrest.get("repo1-path")
    return {
        **values,
        **{key: value for key, value in chosen.items() if value is not None},
        "aliases": [one for one in first.aliases if one not in first.hosts.values()],
        "agent": {key: one for key, one in first.agent.items() if key not in _OF_FIRST_SITE},
        "standby_of": {
            **_present_state(first),
            "directory": _relative(path, directory),
            "slot": slot,
            "shares_archive": bool(first.pgbackrest) and request.pgbackrest in (None, repository),
        },
    }


def _is_host_of(argument: str, cluster: Cluster) -> bool:
    name, _, address = argument.partition("@")[0].partition("=")
    return name in cluster.hosts or address in cluster.hosts.values()


def _read_first(path: Path, remedy: str) -> Cluster:
    if read_text(path / cluster_file.NAME) is None or (first := cluster_file.read(path)) is None:
        raise Refused(
            f"{path} has no {cluster_file.NAME} of the first site; {remedy}", "missing_file"
        )
    return first


def _first_site(directory: Path, cluster: Cluster) -> tuple[Path, Cluster] | None:
    if cluster.standby_of is None or cluster.standby_of.directory is None:
        return None
    path = _beside(directory, cluster.standby_of.directory)
    remedy = f"restore it, or correct standby_of.directory in {directory / cluster_file.NAME}"
    return path, _read_first(path, f"its CA signs this site's certificates: {remedy}")


def _second_sites(directory: Path) -> Iterator[tuple[Path, Cluster]]:
    """Yield the second sites whose directories still exist."""
    for line in (read_text(directory / _SECOND_SITES) or "").splitlines():
        path = _beside(directory, line)
        if (path / cluster_file.NAME).exists() and (second := cluster_file.read(path)):
            yield path, second


def first_authority(directory: Path, cluster: Cluster) -> Authority | None:
    """Return the first site's CA, if the cluster is a second site. Raises Refused."""
    if (found := _first_site(directory, cluster)) is None:
        return None
    path, first = found
    in_use = authority.last_generated(path, first.hosts)
    ca = Authority.plan(path, first.id, in_use, begin=False, step=0)
    if not (directory / BASES).exists():
        certificates.find_issuer(ca.issuer, path / CA_KEY)
    return ca


def require_same_step(directory: Path, cluster: Cluster, planned: Authority) -> None:
    """Raise Refused if the CA's next step would leave a second site's folders two steps behind."""
    own = authority.last_generated(directory, cluster.hosts, HOST_PEM)
    for path, second in _second_sites(directory):
        trusted = authority.last_generated(path, second.hosts)
        pem = authority.last_generated(path, second.hosts, HOST_PEM)
        is_cut_off = not (
            certificates.is_valid(pem, planned.files.certificates)
            and certificates.have_common(trusted, planned.issuer.certificates)
        )
        # With an expired CA, the sites are cut off already.
        if is_cut_off and certificates.is_valid(own, trusted):
            raise Refused(
                f"the second site in {path} lacks the CA's last step, and would be cut off: run "
                f"`pgregent init -o {path}`, and install its folders first"
            )


def read_server_ca(file: Path) -> str:
    """Return the certificates in the file. Raises Refused."""
    text = certificates.only_certificates(read_text(file) or "")
    if not certificates.have_common(text, text):
        raise Refused(
            f"{file} is missing, or has no certificate in PEM: name the CA of the upstream server "
            "with --server-ca"
        )
    return text


def write_files(directory: Path, cluster: Cluster, server_ca: str) -> None:
    """Note the second site in the first one's directory, or write what a plain server needs."""
    if cluster.standby_of is None:
        return
    if cluster.standby_of.directory is not None:
        first = _beside(directory, cluster.standby_of.directory)
        known = (read_text(first / _SECOND_SITES) or "").splitlines()
        if (line := _relative(directory, first)) not in known:
            write_file(first / _SECOND_SITES, "".join(f"{one}\n" for one in (*known, line)))
        return
    roles = (
        (cluster.superuser, t"SUPERUSER", cluster.passwords.superuser),
        (cluster.replicator, t"REPLICATION", cluster.passwords.replication),
    )
    statements = (
        t"CREATE ROLE {name:i} LOGIN {privilege:q} PASSWORD {offline_verifier(password):l};\n"
        for name, privilege, password in roles
    )
    logins = hba_lines.of_agents(cluster.superuser, cluster.replicator)
    lines = hba_lines.admit(cluster.members.values(), *logins)
    write_file(directory / SERVER_CA, server_ca)
    write_file(directory / ROLES_FILE, "".join(map(as_string, statements)))
    write_file(directory / HBA_FILE, "".join(f"{line}\n" for line in lines))


def gate_command(scope: str, addresses: Iterable[str]) -> str:
    agents = " ".join(f"--agent {one}" for one in addresses)
    return f"pgregent gate --install --cacert {CA} --scope {scope} {agents}"


def next_steps(directory: Path, cluster: Cluster, before: Cluster | None) -> Iterator[str]:
    """Say what the other site and the gates need, after the folders have changed."""
    for path, _ in _second_sites(directory):
        yield f"The second site may need new folders too: run `pgregent init -o {path}`."
    upstream = cluster.standby_of
    has_same_members = before is not None and before.members == cluster.members
    if upstream is None or (before and has_same_members and before.standby_of == upstream):
        return
    if upstream.is_plain_server:
        if before is None:
            yield f"Before you install, run {directory / ROLES_FILE} on the upstream server."
        yield f"The server's pg_hba.conf must begin with the lines of {directory / HBA_FILE}."
        return
    yield "Each site's firewall must admit the other's members to the ports 5432 and 8008."
    if upstream.shares_archive and before is None:
        yield "The members share the first site's pgBackRest repository, and must all reach it."
    addresses = (*upstream.hosts.values(), *cluster.members.values())
    yield "When all hosts are installed, run this on each application's host, with your options:"
    yield f"  {gate_command(cluster.scope, addresses)}"


def warnings(directory: Path, cluster: Cluster) -> Iterator[str]:
    """Warn if the sites' passwords differ, as they do in the middle of a change."""
    for path, other in (
        *filter(None, [_first_site(directory, cluster)]),
        *_second_sites(directory),
    ):
        if other.passwords != cluster.passwords:
            yield (
                f"{path / cluster_file.NAME} has other passwords, but both sites need the same: "
                "change them there too"
            )
