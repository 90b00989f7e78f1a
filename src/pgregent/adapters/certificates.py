"""What agents and gates need to know of a file's certificates, without the library of x509.py."""

import base64
import hashlib
import json
import re
import ssl
import subprocess
import sys
from functools import lru_cache
from pathlib import Path

from pgregent.core.errors import Unavailable

_PEM = re.compile(rb"-----BEGIN (TRUSTED |X509 )?CERTIFICATE-----([^-]*)-----END")
_READ_S = 60.0


def expiry_times(path: Path) -> list[float]:
    """Return each certificate's notAfter, in seconds since 1970. This blocks. Raises OSError,
    ValueError, Unavailable."""
    found = decode_all(path.read_bytes())
    if not found:
        raise ValueError("it contains no PEM certificate")
    times = _ask_child_process("".join(map(ssl.DER_cert_to_PEM_cert, found)))
    if times is None:
        raise ValueError("a certificate is damaged")
    return list(times)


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


@lru_cache(maxsize=32)
def _ask_child_process(certificates: str) -> list[float] | None:
    """Return the expiry times; None if a certificate is damaged. Raises Unavailable."""
    isolation = "-I" if sys.flags.isolated else "-P"
    command = [sys.executable, isolation, "-m", "pgregent.adapters.x509"]
    try:
        done = subprocess.run(
            command, input=certificates, capture_output=True, text=True, timeout=_READ_S, check=True
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise Unavailable("certificates", f"could not read their dates: {error}") from error
    return json.loads(done.stdout)
