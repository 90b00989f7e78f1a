"""The versions of the Python and of the copies of OpenSSL that this process runs with."""

import ctypes
import platform
import ssl
import sys

from cryptography.hazmat.backends.openssl import backend
from psycopg import pq

_VERSION_STRING = 6
"""OPENSSL_VERSION_STRING: only the number."""


def runtime_versions() -> dict[str, str]:
    """Return each version by its program's name. Two wheels bring their own OpenSSL."""
    return {
        "Python": platform.python_version(),
        "OpenSSL": ssl.OPENSSL_VERSION.split()[1],
        "cryptography's OpenSSL": backend.openssl_version_text().split()[1],
        "psycopg's OpenSSL": _openssl_of_libpq(),
    }


def _openssl_of_libpq() -> str:
    """The look-up in an extension module includes the libraries that it is linked to."""
    module = sys.modules[pq.PGconn.__module__]
    prototype = ctypes.CFUNCTYPE(ctypes.c_char_p, ctypes.c_int)
    try:
        version = prototype(("OpenSSL_version", ctypes.CDLL(module.__file__)))
    except AttributeError, OSError:
        return "unknown"
    return version(_VERSION_STRING).decode()
