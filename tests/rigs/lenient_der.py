"""Makes a certificate that OpenSSL reads, and `cryptography` does not."""

import ssl

_BASIC_CONSTRAINTS = b"\x06\x03\x55\x1d\x13"
_TRUE = b"\x01\x01\xff"
_FALSE = b"\x01\x01\x00"


def with_a_default_written_out(ca: str) -> str:
    """Return the CA with `critical FALSE`, which DER leaves out. Its signature no longer fits."""
    der = ssl.PEM_cert_to_DER_cert(ca)
    changed = der.replace(_BASIC_CONSTRAINTS + _TRUE, _BASIC_CONSTRAINTS + _FALSE)
    assert changed != der
    return ssl.DER_cert_to_PEM_cert(changed)
