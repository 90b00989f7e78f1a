"""Creates CAs, and issues and reads certificates, for hosts and for pods. All texts are in PEM.

Only an agent that has certificates imports this module, in a thread, because its library is large.
"""

import ipaddress
import os
import ssl
import warnings
from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import cast

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.asymmetric.types import (
    CertificateIssuerPrivateKeyTypes as PrivateKey,
)
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes as PublicKey
from cryptography.utils import CryptographyDeprecationWarning
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, PublicKeyAlgorithmOID

from pgregent.common.adapters.certificates import decode_all
from pgregent.core.errors import Refused

_MAX_COMMON_NAME = 64
_VALID_BEFORE_ISSUE = timedelta(days=1)
"""A peer's clock may be behind the issuer's, by as much as a wrong time zone. Even on one host,
OpenSSL's clock can still be in the previous second."""
_PEM = serialization.Encoding.PEM
_UNUSABLE = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)
"""What the library raises for a key or a certificate that it cannot use."""


def new_ca(name: str, days: int) -> tuple[str, str]:
    """Return a new key, and its certificate as the CA of the cluster `name`."""
    key = _new_key()
    common_name = f"pgregent CA of {name}"[-_MAX_COMMON_NAME:]
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    certificate = (
        _builder(subject, key.public_key(), days, is_ca=True)
        .issuer_name(subject)
        .sign(key, hashes.SHA256())
    )
    return _text_of(key), certificate.public_bytes(_PEM).decode()


def new_request(subject: str) -> tuple[str, str]:
    """Return a new key, and a request to sign it. `subject` is in the form of RFC 4514."""
    key = _new_key()
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string(subject))
    return _text_of(key), builder.sign(key, hashes.SHA256()).public_bytes(_PEM).decode()


def sign(
    request: str,
    names: Sequence[str],
    days: int,
    *,
    issuer: str,
    key: str,
    roots: str,
    is_server_only: bool = False,
) -> str:
    """Return a certificate for these host names and addresses, after checking that a peer which
    trusts `roots` accepts it. `issuer` has the certificate of `key`, and those between it and its
    root. Raises Refused."""
    require_readable(issuer, "the CA's certificate")
    if not is_key_of(issuer, key):
        raise Refused("the CA's key is missing, encrypted, or not that of its certificate")
    usages = [ExtendedKeyUsageOID.SERVER_AUTH]
    if not is_server_only:
        usages.append(ExtendedKeyUsageOID.CLIENT_AUTH)

    def signed_for(subject: x509.Name, public_key: PublicKey) -> str:
        builder = _builder(subject, public_key, days, is_ca=False)
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        if names:
            alternatives = x509.SubjectAlternativeName(map(_alternative_name, names))
            builder = builder.add_extension(alternatives, critical=False)
        return _signed(builder, _certificates(issuer)[0], _private_key(key))

    # The check needs a private key, which stays with the request's author. So it uses a twin.
    twin_key = _new_key()
    try:
        asked = x509.load_pem_x509_csr(request.encode())
        certificate = signed_for(asked.subject, asked.public_key())
        twin = signed_for(asked.subject, twin_key.public_key())
    except (*_UNUSABLE, x509.DuplicateExtension) as error:
        raise Refused(f"could not sign the certificate: {error}") from None
    if why := why_rejected(_text_of(twin_key) + twin + issuer, roots):
        raise Refused(f"peers would reject the certificate: {why}")
    return certificate


def require_readable(ca: str, name: str) -> None:
    """Raise Refused if the library cannot read the CA. It is stricter than OpenSSL."""
    try:
        _certificates(ca)
    except _UNUSABLE as error:
        raise Refused(
            f"{name} is damaged, or not in strict DER ({error}): restore it from your backup, or "
            "change to another CA"
        ) from None


def is_key_of(certificate: str, key: str) -> bool:
    """Whether `key` can be read, and belongs to the text's first certificate."""
    with suppress(*_UNUSABLE, IndexError):
        return _certificates(certificate)[0].public_key() == _private_key(key).public_key()
    return False


def why_rejected(pem: str, roots: str) -> str:
    """Return why a client that trusts `roots` would reject a server with this key and chain now;
    empty if it would not. Host names are not compared.

    This is a handshake in memory. The library's own verifier has the rules of the web, and so would
    reject CAs that the peers accept, such as those with an Ed25519 key."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    client_context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client_context.check_hostname = False
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    try:
        with _as_file(pem) as chain, _as_file(pem) as key:
            server_context.load_cert_chain(chain, key, password="")
        trusted = b"".join(decode_all(roots.encode(errors="replace")))
        client_context.load_verify_locations(cadata=trusted)
        client = client_context.wrap_bio(to_client, to_server)
        server = server_context.wrap_bio(to_server, to_client, server_side=True)
        while True:
            with suppress(ssl.SSLWantReadError):
                client.do_handshake()
                return ""
            with suppress(ssl.SSLWantReadError):
                server.do_handshake()
    except ssl.SSLCertVerificationError as error:
        return error.verify_message
    except (ssl.SSLError, BlockingIOError, ValueError) as error:
        return f"a key or a certificate is missing or unusable ({error})"


def expiry_times(pem: str) -> list[float]:
    """Return each certificate's notAfter, in seconds since 1970. Raises ValueError."""
    try:
        return [one.not_valid_after_utc.timestamp() for one in _certificates(pem)]
    except _UNUSABLE:
        raise ValueError("a certificate is damaged, or not in strict DER") from None


def read_expiry_times(path: Path) -> list[float]:
    """Return `expiry_times` of a file. This blocks. Raises OSError, ValueError."""
    if not (times := expiry_times(path.read_text(errors="replace"))):
        raise ValueError("it contains no PEM certificate")
    return times


def _certificates(pem: str) -> list[x509.Certificate]:
    # Some public roots have the serial number 0.
    with warnings.catch_warnings(action="ignore", category=CryptographyDeprecationWarning):
        return list(map(x509.load_der_x509_certificate, decode_all(pem.encode(errors="replace"))))


def _private_key(pem: str) -> PrivateKey:
    """Read a key that has no passphrase, or an empty one."""
    # The library takes no empty passphrase. PBKDF2 pads with zeros, so one zero is the same.
    password = b"\0" if "BEGIN ENCRYPTED PRIVATE KEY" in pem else None
    key = serialization.load_pem_private_key(pem.encode(errors="replace"), password)
    return cast(PrivateKey, key)


def _new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def _text_of(key: ec.EllipticCurvePrivateKey) -> str:
    form = serialization.PrivateFormat.PKCS8
    return key.private_bytes(_PEM, form, serialization.NoEncryption()).decode()


def _alternative_name(name: str) -> x509.GeneralName:
    with suppress(ValueError):
        return x509.IPAddress(ipaddress.ip_address(name))
    return x509.DNSName(name)


def _builder(
    subject: x509.Name, key: PublicKey, days: int, *, is_ca: bool
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    usage = x509.KeyUsage(
        digital_signature=not is_ca,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _VALID_BEFORE_ISSUE)
        .not_valid_after(now + timedelta(days=days))
        .add_extension(x509.BasicConstraints(is_ca, 0 if is_ca else None), critical=is_ca)
        .add_extension(usage, critical=is_ca)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _signed(builder: x509.CertificateBuilder, issuer: x509.Certificate, key: PrivateKey) -> str:
    try:
        named = issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except x509.ExtensionNotFound:
        named = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(named)
    builder = builder.issuer_name(issuer.subject).add_extension(identifier, critical=False)
    # RSA, ECDSA and DSA have a size. The other kinds of key come with a hash of their own.
    needs_hash = hasattr(key, "key_size")
    digest = hashes.SHA256()
    pss = padding.PSS(padding.MGF1(digest), padding.PSS.DIGEST_LENGTH)
    needs_pss = issuer.public_key_algorithm_oid == PublicKeyAlgorithmOID.RSASSA_PSS
    signed = builder.sign(
        key, digest if needs_hash else None, rsa_padding=pss if needs_pss else None
    )
    return signed.public_bytes(_PEM).decode()


@contextmanager
def _as_file(text: str) -> Generator[str]:
    """Yield a path from which the text can be read once: `ssl` takes keys only from files, and they
    must not reach a disk. Raises BlockingIOError if the text does not fit into a pipe."""
    read_end, write_end = os.pipe()
    try:
        os.set_blocking(write_end, False)
        with open(write_end, "w", encoding="ascii", errors="replace") as pipe:
            pipe.write(text)
        yield f"/dev/fd/{read_end}"
    finally:
        os.close(read_end)
