"""A cluster's own CA and its hosts' certificates, made by the program openssl."""

import re
import subprocess
import tempfile
import time
from collections.abc import Generator, Iterable
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from pgregent.adapters.certificates import expiry_times, fingerprints
from pgregent.adapters.dns import is_address
from pgregent.core.errors import Refused

CA_DAYS = 20 * 365
HOST_DAYS = 5 * 365
_NEW = "req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout -"
_CERTIFICATE = "-----BEGIN CERTIFICATE-----"


@dataclass(frozen=True, slots=True, kw_only=True)
class Ca:
    """Texts in PEM: one or more certificates, and the key of one of them; empty if it is lost."""

    certificates: str
    key: str = field(repr=False)


def _run(*arguments: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(
            ["openssl", *arguments], input=text, capture_output=True, text=True, check=False
        )
    except FileNotFoundError:
        raise Refused("the program openssl is not installed: apt-get install openssl") from None


def _openssl(failure: str, *arguments: str | Path, text: str = "") -> str:
    done = _run(*arguments, text=text)
    if done.returncode:
        lines = [line for line in done.stderr.splitlines() if line.strip("-.+* ")]
        raise Refused(f"{failure}; openssl says: {'; '.join(lines[:2])}")
    return done.stdout


@contextmanager
def _as_file(public_text: str) -> Generator[str]:
    with tempfile.NamedTemporaryFile("w", encoding="utf-8") as file:
        file.write(public_text)
        file.flush()
        yield file.name


def _split(text: str) -> list[str]:
    return re.findall(f"{_CERTIFICATE}[^-]*-----END CERTIFICATE-----", text)


def new_ca(name: str) -> Ca:
    """Raises Refused."""
    text = _openssl(
        "could not create a CA, which needs OpenSSL 3",
        *_NEW.split(),
        "-days",
        str(CA_DAYS),
        "-subj",
        f"/O=pgregent/CN={name[-64:]}",
        "-addext",
        "basicConstraints=critical,CA:TRUE,pathlen:0",
        "-addext",
        "keyUsage=critical,keyCertSign,cRLSign",
    )
    key, _, certificate = text.partition(_CERTIFICATE)
    return Ca(certificates=_CERTIFICATE + certificate, key=key)


def have_common(one: str, other: str) -> bool:
    """True if a certificate is in both texts."""
    with suppress(ValueError):
        return bool({*fingerprints(one.encode())} & {*fingerprints(other.encode())})
    return False


def have_expired(certificates: str) -> bool:
    """True if all of them have."""
    with _as_file(certificates) as file, suppress(ValueError):
        return max(expiry_times(Path(file))) < time.time()
    return False


def find_issuer(ca: Ca, key_file: Path) -> str:
    """Return the certificate of the CA's key, which came from `key_file`. Raises Refused."""
    public = _run("pkey", "-pubout", "-passin", "pass:", text=ca.key).stdout
    for one in _split(ca.certificates):
        if public and _run("x509", "-noout", "-pubkey", text=one).stdout == public:
            if have_expired(one):
                raise Refused(f"the CA of {key_file} has expired: run `pgregent init --new-ca`")
            return one
    raise Refused(
        f"{key_file} is missing, encrypted, or not the key of ca.crt: restore both from your "
        "backup, or change to a new CA with `pgregent init --new-ca`"
    )


def issue(ca: Ca, key_file: Path, host: str, names: Iterable[str], previous: str) -> str:
    """Return a host's key and certificate, for servers and clients, in one text: so they are
    replaced together. That is `previous` if it is valid, by this CA and for the same names. Raises
    Refused."""
    alternatives = ",".join(f"{'IP' if is_address(name) else 'DNS'}:{name}" for name in names)
    header = f"# {alternatives}\n"
    if previous.startswith(header):
        with _as_file(ca.certificates) as file:
            if not _run("verify", "-CAfile", file, text=previous).returncode:
                return previous
    with _as_file(find_issuer(ca, key_file)) as file:
        # No common name: with authentication, etcd's gateway rejects a client that has one.
        return header + _openssl(
            f"could not issue a certificate with {key_file}",
            *_NEW.split(),
            "-days",
            str(HOST_DAYS),
            "-subj",
            f"/O=pgregent/OU={host}",
            "-CA",
            file,
            "-CAkey",
            "/dev/stdin",
            # ::1 is not in the header, so that the certificates of earlier releases are kept.
            "-addext",
            f"subjectAltName={alternatives},IP:::1",
            "-addext",
            "basicConstraints=CA:FALSE",
            "-addext",
            "keyUsage=digitalSignature",
            "-addext",
            "extendedKeyUsage=serverAuth,clientAuth",
            text=ca.key,
        )


def issuers(ca: Path, certificate: Path) -> set[str]:
    """Return the fingerprints of the CAs in `ca` that can each verify the certificate alone."""
    found: set[str] = set()
    for one in _split(ca.read_text()):
        with _as_file(one) as file:
            if not _run("verify", "-CAfile", file, certificate.absolute()).returncode:
                found.update(fingerprints(one.encode()))
    return found


def verify(ca: Path, certificate: Path) -> None:
    """Raise Refused unless the certificate is valid now."""
    _openssl(
        f"{certificate} is not valid: check this host's clock, or run `pgregent init --renew`",
        "verify",
        "-CAfile",
        ca.absolute(),
        certificate.absolute(),
    )
