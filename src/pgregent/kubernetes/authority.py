"""Creates a certificate authority, and signs with one, using the image's openssl."""

import secrets
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from pgregent.core.errors import Refused

Files = Mapping[str, bytes]
"""Contents by name, as in a Secret. A CA has tls.crt, tls.key, and its root as ca.crt."""

_NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
_VALID = ("-days", "3650")
_CA_VALID = ("-days", "36500")


def create(release: str) -> Files:
    """Raises Refused."""
    subject = ("-subj", f"/CN=pgregent CA of {release}")
    usage = ("-addext", "keyUsage=critical,keyCertSign,cRLSign")
    output = ("-keyout", "tls.key", "-out", "tls.crt")
    made = _openssl({}, "req", "-x509", *_NEW_KEY, *_CA_VALID, *subject, *usage, *output)
    return {**made, "ca.crt": made["tls.crt"]}


def sign(ca: Files, request: bytes, extensions: bytes) -> bytes:
    """Return the certificate and its issuer's, as certificates.sh does. Raises Refused unless
    the CA's root verifies it."""
    files = _openssl(
        {**ca, "request.csr": request, "extensions": extensions},
        "x509",
        "-req",
        "-in",
        "request.csr",
        "-CA",
        "tls.crt",
        "-CAkey",
        "tls.key",
        *_VALID,
        "-set_serial",
        f"0x{secrets.token_hex(16)}",
        "-extfile",
        "extensions",
        "-out",
        "own.crt",
    )
    _openssl(files, "verify", "-CAfile", "ca.crt", "-untrusted", "tls.crt", "own.crt")
    return files["own.crt"] + ca["tls.crt"]


def check(ca: Files) -> None:
    """Raise Refused unless the CA issues valid certificates."""
    made = _openssl({}, "req", "-new", *_NEW_KEY, "-subj", "/CN=a", "-keyout", "key", "-out", "csr")
    sign(ca, made["csr"], b"extendedKeyUsage=serverAuth,clientAuth\n")


def _openssl(files: Files, *arguments: str) -> Files:
    """Run openssl in a private directory with these files, and return the files afterwards."""
    with tempfile.TemporaryDirectory() as directory:
        for name, content in files.items():
            Path(directory, name).write_bytes(content)
        argv = ("openssl", *arguments)
        done = subprocess.run(
            argv, cwd=directory, input="", capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise Refused(f"openssl {arguments[0]}: {' '.join(done.stderr.split())}")
        return {file.name: file.read_bytes() for file in Path(directory).iterdir()}
