"""A cluster's own CA and its hosts' certificates."""

import re
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.common.adapters import x509
from pgregent.common.adapters.certificates import fingerprints
from pgregent.common.adapters.dns import is_address
from pgregent.core.errors import Refused
from pgregent.setup.hosts.merge import read_text

CA_DAYS = 20 * 365
HOST_DAYS = 5 * 365


@dataclass(frozen=True, slots=True, kw_only=True)
class Ca:
    """Texts in PEM: one or more certificates, and the key of one of them; empty if it is lost."""

    certificates: str
    key: str = field(repr=False)


def _split(text: str) -> list[str]:
    return re.findall("-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----", text)


def is_valid(pem: str, roots: str) -> bool:
    """Whether a peer that trusts `roots` accepts a host with this key and certificate."""
    return not x509.why_rejected(pem, roots)


def new_ca(name: str) -> Ca:
    """Create a CA with its key."""
    key, certificate = x509.new_ca(name, CA_DAYS)
    return Ca(certificates=certificate, key=key)


def only_certificates(text: str) -> str:
    """Return the text's certificates, without a key that it may also have."""
    return "".join(f"{one}\n" for one in _split(text))


def have_common(one: str, other: str) -> bool:
    """True if a certificate is in both texts."""
    with suppress(ValueError):
        return bool({*fingerprints(one.encode())} & {*fingerprints(other.encode())})
    return False


def have_expired(certificates: str) -> bool:
    """True if all of them have."""
    with suppress(ValueError):
        return max(x509.expiry_times(certificates)) < time.time()
    return False


def find_issuer(ca: Ca, key_file: Path) -> str:
    """Return the certificate of the CA's key, which came from `key_file`. Raises Refused."""
    for one in _split(ca.certificates):
        if x509.is_key_of(one, ca.key):
            if have_expired(one):
                raise Refused(f"the CA of {key_file} has expired: run `pgregent init --new-ca`")
            return one
    x509.require_readable(ca.certificates, f"the certificate of {key_file}")
    raise Refused(
        f"{key_file} is missing, encrypted, or not the key of ca.crt: restore both from your "
        "backup, or change to a new CA with `pgregent init --new-ca`"
    )


def issue(
    ca: Ca,
    key_file: Path,
    host: str,
    names: Sequence[str],
    previous: str,
    *,
    is_server_only: bool = False,
) -> str:
    """Return a host's key and certificate in one text: so they are replaced together. That is
    `previous` if it is valid, by this CA and for the same names. A DCS that trusts the CA admits
    the certificate as a client's, unless it `is_server_only`. Raises Refused."""
    alternatives = ",".join(f"{'IP' if is_address(name) else 'DNS'}:{name}" for name in names)
    header = f"# {alternatives}\n"
    if previous.startswith(header) and is_valid(previous, ca.certificates):
        return previous
    issuer = find_issuer(ca, key_file)
    # No common name: with authentication, etcd's gateway rejects a client that has one.
    key, request = x509.new_request(f"OU={host},O=pgregent")
    try:
        signed = x509.sign(
            request,
            # ::1 is not in the header, so that the certificates of earlier releases are kept.
            (*names, "::1"),
            HOST_DAYS,
            issuer=issuer,
            key=ca.key,
            roots=ca.certificates,
            is_server_only=is_server_only,
        )
    except Refused as error:
        raise Refused(f"could not issue a certificate with {key_file}: {error}") from error
    return header + key + signed


def issuers(ca: Path, certificate: Path) -> set[str]:
    """Return the fingerprints of the CAs in `ca` that can each verify the certificate alone."""
    able = (one for one in _split(ca.read_text()) if is_valid(certificate.read_text(), one))
    return {fingerprint for one in able for fingerprint in fingerprints(one.encode())}


def verify(ca: Path, certificate: Path) -> None:
    """Raise Refused unless the certificate is valid now."""
    if why := x509.why_rejected(read_text(certificate) or "", read_text(ca) or ""):
        advice = "check this host's clock, or run `pgregent init --renew`"
        raise Refused(f"{certificate} is not valid: {advice}; {why}")
