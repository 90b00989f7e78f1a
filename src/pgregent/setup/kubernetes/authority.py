"""Creates a certificate authority in the form of a Secret, and signs with one."""

import os
import re
from collections.abc import Mapping

from pgregent.common.adapters import x509

Files = Mapping[str, bytes]
"""Contents by name, as in a Secret. A CA has tls.crt, tls.key, and its root as ca.crt."""

_POD_DAYS = 3650
_CA_DAYS = 36500


def create(release: str) -> Files:
    """Create a CA, as the files of its Secret."""
    key, certificate = map(str.encode, x509.new_ca(release, _CA_DAYS))
    return {"tls.key": key, "tls.crt": certificate, "ca.crt": certificate}


def sign(ca: Files, request: bytes, extensions: bytes) -> bytes:
    """Return the certificate and its issuer's, as certificates.sh does with these two files of a
    pod. Raises Refused unless the CA's root verifies it."""
    issuer, key, roots = (os.fsdecode(ca[name]) for name in ("tls.crt", "tls.key", "ca.crt"))
    names = re.findall(r"(?:DNS|IP):([^,\s]+)", extensions.decode())
    signed = x509.sign(request.decode(), names, _POD_DAYS, issuer=issuer, key=key, roots=roots)
    return signed.encode() + ca["tls.crt"]


def check(ca: Files) -> None:
    """Raise Refused unless the CA issues valid certificates."""
    _, request = x509.new_request("CN=a")
    sign(ca, request.encode(), b"")
