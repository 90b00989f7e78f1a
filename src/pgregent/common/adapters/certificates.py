"""Finds the certificates in a PEM text, without the library of x509.py, which gates do not load."""

import base64
import hashlib
import re

_PEM = re.compile(rb"-----BEGIN (TRUSTED |X509 )?CERTIFICATE-----([^-]*)-----END")


def fingerprints(pem: bytes) -> tuple[str, ...]:
    """Return each certificate's SHA-256, in hexadecimal. Raises ValueError."""
    return tuple(hashlib.sha256(base64.b64decode(one)).hexdigest() for _, one in _PEM.findall(pem))


def decode_all(pem: bytes) -> list[bytes]:
    """Return each certificate in DER. Raises ValueError."""
    found: list[bytes] = []
    for label, text in _PEM.findall(pem):
        der = base64.b64decode(text)
        if label == b"TRUSTED ":
            # OpenSSL's trust settings follow the certificate, whose header has its length.
            der = der[: 4 + int.from_bytes(der[2:4])]
        found.append(der)
    return found
