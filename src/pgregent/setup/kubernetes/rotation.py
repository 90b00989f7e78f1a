"""Introduces a new CA and new passwords into running pods. Each function can be interrupted and
repeated, and raises Refused or Unavailable."""

import socket
import ssl
import struct
from collections.abc import Mapping
from functools import partial

from pgregent.common.adapters.tls_reload import new_context
from pgregent.common.messages.configuration import ReloadFile
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.errors import Refused, Unavailable
from pgregent.setup.kubernetes import authority
from pgregent.setup.kubernetes.authority import Files
from pgregent.setup.kubernetes.credentials import AGENT_PORT
from pgregent.setup.kubernetes.release import Members, Pod, Release
from pgregent.setup.kubernetes.secret_store import UNFINISHED, SecretStore

_MOUNTED = "/run/pgregent/passwords"
_TLS = "/run/pgregent/tls"
_INSTALL = f'cd {_TLS} && printf %s "$1" >new.crt && mv new.crt tls.crt'
_LOG_IN = f"""
export PGHOST=localhost PGSSLMODE=require PGCONNECT_TIMEOUT=10
certificate="sslcert={_TLS}/tls.crt sslkey={_TLS}/tls.key"
log_in() {{
    export PGPASSWORD="$(cat {_MOUNTED}/$1)"
    psql -Xwc "$2" "$3" || psql -Xwc "$2" "$3 $certificate"
}}
log_in superuser "" user=postgres
log_in replication IDENTIFY_SYSTEM "user=replicator replication=on"
"""
_POSTGRES_PORT = 5432
_SSL_REQUEST = struct.pack("!II", 8, 80877103)
_CONNECT_S = 5.0
_RELOAD_S = 30.0
_NOT_YET = "kubelet has not updated its Secrets yet"


def change_ca(release: Release, store: SecretStore, ca: Files, revision: str) -> None:
    """Trust both CAs, issue new certificates, and then trust only the new CA. This needs no answer
    from an agent, so it also works after the old CA has expired."""
    if not store.differs(ca):
        return
    try:
        authority.check(ca)
    except Refused as refused:
        raise Refused(
            "the members' new CA cannot issue a valid certificate, so they keep the previous one: "
            f"{refused}"
        ) from None
    # Until the last step, the roots differ from the wanted ones, even if only the issuer changes.
    added = b"\n" + ca["ca.crt"]
    both = store.active["ca.crt"].removesuffix(added) + added
    release.steps.show("trusting the previous and the new CA")
    release.retry(lambda: store.activate({"ca.crt": both}))
    release.retry(partial(_require_trust, release, both))
    release.retry(lambda: store.activate({**ca, "ca.crt": both}))
    release.retry(partial(_issue_certificates, release, ca, both, revision))
    release.steps.show("trusting only the new CA")
    release.retry(lambda: store.activate(ca))


def _require_trust(release: Release, roots: bytes) -> None:
    for name, pod in release.pods("member").items():
        if pod.running:
            _require_files(release, name, {"ca.crt": roots})
    for name, pod in release.pods("gate").items():
        if pod.running and not pod.deleted and _roots_of_gate(name, pod) != roots:
            raise Unavailable(f"pod {name}", _NOT_YET)


def _require_files(release: Release, name: str, files: Files) -> None:
    found = release.api.read_files(name, [f"{_MOUNTED}/{file}" for file in files])
    if found != b"".join(files.values()):
        raise Unavailable(f"pod {name}", _NOT_YET)


def _roots_of_gate(name: str, pod: Pod) -> bytes:
    try:
        with (
            socket.create_connection(
                (pod.address, AGENT_PORT), time_limit(_CONNECT_S)
            ) as connection,
            connection.makefile("rb") as answer,
        ):
            return answer.read()
    except OSError as error:
        raise Unavailable(f"pod {name}", f"no answer on port {AGENT_PORT}: {error}") from None


def _issue_certificates(release: Release, ca: Files, roots: bytes, revision: str) -> None:
    # An outdated pod that does not run is replaced later.
    pods = {n: p for n, p in release.pods("member").items() if p.running or p.revision == revision}
    for name, pod in pods.items():
        if not pod.running:
            raise Unavailable(f"pod {name}", f"does not run; see `kubectl describe pod {name}`")
        # A pod that starts again issues its own certificate, from these files.
        _require_files(release, name, {"ca.crt": roots, "issuer.crt": ca["tls.crt"]})
        if not release.api.read_files(name, [f"{_TLS}/tls.crt"]).endswith(ca["tls.crt"]):
            request = release.api.read_files(name, [f"{_TLS}/request.csr"])
            extensions = release.api.read_files(name, [f"{_TLS}/extensions"])
            chain = authority.sign(ca, request, extensions).decode()
            release.api.output(name, ("sh", "-c", _INSTALL, "sh", chain))
            release.steps.show(f"issued a new certificate for {name}")
    _require_new_certificates(pods, ca["ca.crt"], AGENT_PORT)


def require_clients_ca(release: Release, store: SecretStore) -> None:
    """Raise Unavailable until the pods have followed a change of tls.existingSecret."""
    if store.clients_ca:
        roots = store.clients_ca["ca.crt"]
        _require_new_certificates(release.pods("member"), roots, _POSTGRES_PORT)


def _require_new_certificates(pods: Mapping[str, Pod], roots: bytes, port: int) -> None:
    """Raise Unavailable unless a client with these roots accepts each running server."""
    context = new_context()
    context.verify_flags &= ~ssl.VERIFY_X509_PARTIAL_CHAIN  # libpq needs the root.
    context.load_verify_locations(cadata=roots.decode("ascii", "ignore"))
    for name, pod in pods.items():
        try:
            with socket.create_connection(
                (pod.address, port), time_limit(_CONNECT_S)
            ) as connection:
                if port == _POSTGRES_PORT:
                    connection.sendall(_SSL_REQUEST)
                    connection.recv(1)
                context.wrap_socket(connection, server_hostname=pod.address).close()
        except ConnectionRefusedError:
            continue  # It reads the new certificate when it starts.
        except OSError as error:
            why = f"port {port} does not present its new certificate yet: {error}"
            raise Unavailable(f"pod {name}", why) from None


def change_passwords(release: Release, store: SecretStore) -> None:
    """Give the passwords to all agents. The primary's then alters the roles."""
    wanted = store.passwords
    if not (store.differs(wanted) or store.active[UNFINISHED]):
        return
    release.steps.show("changing the passwords")
    release.retry(lambda: store.activate({**wanted, UNFINISHED: b"yes"}))
    release.wait_for(partial(_reload_agents, release, wanted))
    release.wait_for(partial(_require_logins, release))
    release.retry(lambda: store.activate({UNFINISHED: b""}))


def _reload_agents(release: Release, wanted: Files, members: Members) -> None:
    for name in members.pods:
        _require_files(release, name, wanted)
    for name in members.pods:
        members.target.ask(name, ReloadFile(), _RELOAD_S)


def _require_logins(release: Release, members: Members) -> None:
    for name in members.pods:
        try:
            release.api.output(name, ("sh", "-ec", _LOG_IN))
        except Unavailable:
            why = "PostgreSQL does not accept the new passwords yet; see the primary's log"
            raise Unavailable(f"pod {name}", why) from None
