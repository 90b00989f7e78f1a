"""A cluster's own CA and its hosts' certificates, made by the program openssl."""

import subprocess
from collections.abc import Iterable
from pathlib import Path

from pgregent.adapters.dns import is_address
from pgregent.core.errors import Refused

CA_DAYS, HOST_DAYS = 20 * 365, 5 * 365
_NEW = "req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout -"
_CERTIFICATE = "-----BEGIN CERTIFICATE-----"


def _openssl(failure: str, *arguments: str | Path, text: str = "") -> str:
    try:
        done = subprocess.run(
            ["openssl", *arguments], input=text, capture_output=True, text=True, check=False
        )
    except FileNotFoundError:
        raise Refused("the program openssl is not installed: apt-get install openssl") from None
    if done.returncode:
        lines = [line for line in done.stderr.splitlines() if line.strip("-.+* ")]
        raise Refused(f"{failure}; openssl says: {'; '.join(lines[:2])}")
    return done.stdout


def new_ca(name: str) -> tuple[str, str]:
    """Return the key and the certificate of a new CA. Raises Refused."""
    text = _openssl(
        "could not create a CA, which needs OpenSSL 3",
        *(*_NEW.split(), "-days", str(CA_DAYS), "-subj", f"/O=pgregent/CN={name}"),
        *("-addext", "basicConstraints=critical,CA:TRUE,pathlen:0"),
        *("-addext", "keyUsage=critical,keyCertSign,cRLSign"),
    )
    key, _, certificate = text.partition(_CERTIFICATE)
    return key, _CERTIFICATE + certificate


def issue(ca: Path, ca_key: Path, host: str, names: Iterable[str], previous: str) -> str:
    """Return a host's key and certificate, for servers and clients, in one text: so they are
    replaced together. That is `previous` if it was issued for the same names. Raises Refused."""
    alternatives = ",".join(f"{'IP' if is_address(name) else 'DNS'}:{name}" for name in names)
    header = f"# {alternatives}\n"
    if previous.startswith(header):
        return previous
    # No common name: with authentication, etcd's gateway rejects a client that has one.
    return header + _openssl(
        f"could not issue a certificate with {ca} and {ca_key}: restore them from your backup",
        *(*_NEW.split(), "-days", str(HOST_DAYS), "-subj", f"/O=pgregent/OU={host}"),
        *("-CA", ca.absolute(), "-CAkey", ca_key.absolute()),
        *("-addext", f"subjectAltName={alternatives}"),
        *("-addext", "basicConstraints=CA:FALSE", "-addext", "keyUsage=digitalSignature"),
        *("-addext", "extendedKeyUsage=serverAuth,clientAuth"),
    )


def verify(ca: Path, certificate: Path) -> None:
    """Raise Refused unless the certificate is valid now."""
    _openssl(
        f"{certificate} is not valid: check this host's clock, or run `pgregent init --renew`",
        *("verify", "-CAfile", ca.absolute(), certificate.absolute()),
    )
