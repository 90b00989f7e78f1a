"""Checks that a folder's certificates and those of the running hosts accept each other."""

import ssl
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.setup.hosts import certificates, other_hosts
from pgregent.setup.hosts.other_hosts import AGENT, Server
from pgregent.setup.hosts.services import CA, ETC, HOST_PEM, Manifest, dcs_files

_EXPIRED = 10
"""OpenSSL's X509_V_ERR_CERT_HAS_EXPIRED."""


def check_trust(host: Manifest, folder: Path) -> None:
    """Raise Refused if the folder would cut this host off from a running server. One that does not
    accept the installed files either, as when a certificate has expired, is no reason to refuse."""
    for ca, pem in dict.fromkeys(((folder / CA, folder / HOST_PEM), dcs_files(folder))):
        certificates.verify(ca, pem)
    issuers = certificates.issuers(folder / CA, folder / HOST_PEM)
    is_installed = (ETC / CA).exists() and (ETC / HOST_PEM).exists()

    def problem(server: Server) -> str:
        why = _rejection(server, folder)
        if not why and server.service == AGENT:
            # An agent asks for no client certificate, but its own requests will need to trust ours.
            status = other_hosts.agent_status(server, folder)
            trusted = status.trusted_cas if status else ()
            if trusted and issuers and issuers.isdisjoint(trusted):
                why = "does not trust the folder's CA"
        is_lost = why and (not is_installed or _accepts_installed_files(server))
        return f"{server} {why}" if is_lost else ""

    others = [one for one in other_hosts.find_servers(host, folder) if one.address != host.address]
    others += other_hosts.find_upstream_agents(host)
    if problems := [*filter(None, other_hosts.ask(others, problem).values())]:
        raise Refused(
            f"{folder} would cut {host.name} off: {problems[0]}. A CA changes in three steps, and "
            "all hosts need each step's folders before the next one: go back with `pgregent init "
            "--ca-step N`; see docs/security.md#renew-certificates"
        )


def _rejection(server: Server, folder: Path) -> str:
    """Return why there is no TLS with a server that runs; empty if there is."""
    try:
        with other_hosts.connect(server, folder):
            return ""
    except ssl.SSLCertVerificationError as error:
        if error.verify_code == _EXPIRED:
            return ""
        return f"has a certificate that its ca.crt rejects ({error.verify_message})"
    except ssl.SSLError, ConnectionResetError:
        return "does not accept its host.pem"
    except OSError:
        return ""


def _accepts_installed_files(server: Server) -> bool:
    try:
        with other_hosts.connect(server, ETC):
            return True
    except OSError:
        return False
