"""A cluster's own CA and its hosts' certificates."""

import re
import tempfile
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.adapters import openssl
from pgregent.adapters.certificates import expiry_times, fingerprints
from pgregent.adapters.dns import is_address
from pgregent.adapters.openssl import OpensslFailed
from pgregent.core.errors import Refused

CA_DAYS = 20 * 365
HOST_DAYS = 5 * 365
_EXTENSIONS = """
basicConstraints = CA:FALSE
keyUsage = digitalSignature
extendedKeyUsage = {}
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ca:
    """Texts in PEM: one or more certificates, and the key of one of them; empty if it is lost."""

    certificates: str
    key: str = field(repr=False)


def _split(text: str) -> list[str]:
    return re.findall("-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----", text)


def _output(*arguments: str, stdin: str, **files: str) -> str:
    """Return what openssl prints; empty if it fails."""
    with suppress(OpensslFailed):
        return openssl.run(*arguments, stdin=stdin, **files)
    return ""


def is_valid(certificate: str, roots: str) -> bool:
    return bool(_output("verify", "-CAfile", "roots", stdin=certificate, roots=roots))


def new_ca(name: str) -> Ca:
    """Create a CA with its key. Raises Refused."""
    key, certificate = openssl.new_ca(name, CA_DAYS)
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
    with tempfile.NamedTemporaryFile("w", encoding="utf-8") as file, suppress(ValueError):
        file.write(certificates)
        file.flush()
        return max(expiry_times(Path(file.name))) < time.time()
    return False


def find_issuer(ca: Ca, key_file: Path) -> str:
    """Return the certificate of the CA's key, which came from `key_file`. Raises Refused."""
    public = _output("pkey", "-pubout", "-passin", "pass:", stdin=ca.key)
    for one in _split(ca.certificates):
        if public and _output("x509", "-noout", "-pubkey", stdin=one) == public:
            if have_expired(one):
                raise Refused(f"the CA of {key_file} has expired: run `pgregent init --new-ca`")
            return one
    raise Refused(
        f"{key_file} is missing, encrypted, or not the key of ca.crt: restore both from your "
        "backup, or change to a new CA with `pgregent init --new-ca`"
    )


def issue(
    ca: Ca,
    key_file: Path,
    host: str,
    names: Iterable[str],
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
    # ::1 is not in the header, so that the certificates of earlier releases are kept.
    usage = "serverAuth" if is_server_only else "serverAuth,clientAuth"
    extensions = f"subjectAltName = {alternatives},IP:::1{_EXTENSIONS.format(usage)}"
    try:
        # No common name: with authentication, etcd's gateway rejects a client that has one.
        key, request = openssl.new_key(f"/O=pgregent/OU={host}")
        signed = openssl.sign(
            request, extensions, HOST_DAYS, issuer=issuer, key=ca.key, roots=ca.certificates
        )
    except OpensslFailed as error:
        raise Refused(f"could not issue a certificate with {key_file}: {error}") from error
    return header + key + signed


def issuers(ca: Path, certificate: Path) -> set[str]:
    """Return the fingerprints of the CAs in `ca` that can each verify the certificate alone."""
    able = (one for one in _split(ca.read_text()) if is_valid(certificate.read_text(), one))
    return {fingerprint for one in able for fingerprint in fingerprints(one.encode())}


def verify(ca: Path, certificate: Path) -> None:
    """Raise Refused unless the certificate is valid now."""
    try:
        openssl.run("verify", "-CAfile", str(ca.absolute()), str(certificate.absolute()))
    except OpensslFailed as error:
        advice = "check this host's clock, or run `pgregent init --renew`"
        raise Refused(f"{certificate} is not valid: {advice}; {error}") from error
