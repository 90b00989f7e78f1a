"""Finds the API server and the credentials for it."""

import os
import re
import ssl
from pathlib import Path

from pgregent.adapters.dcs.tls import client_context
from pgregent.config.sections.kubernetes import Kubernetes
from pgregent.config.types import HostPort
from pgregent.core.errors import Refused

_TOKEN_BYTES_MAX = 1 << 16


def server_url(section: Kubernetes) -> str:
    """Return the API server's URL, without a slash at the end. Raises Refused."""
    if section.url is not None:
        return section.url
    host = os.environ.get("KUBERNETES_SERVICE_HOST")
    port = os.environ.get("KUBERNETES_SERVICE_PORT", "")
    if not host or not port.isdecimal():
        raise Refused(
            "kubernetes.url: not set, and KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT name "
            "no server; run this in a pod, or set url, token_file and cacert"
        )
    return f"https://{HostPort(host, int(port))}"


def read_token(file: Path) -> str:
    """Return the bearer token. Raises Refused."""
    try:
        with file.open("rb") as opened:
            token = opened.read(_TOKEN_BYTES_MAX).strip()
    except OSError as error:
        raise Refused(
            f"kubernetes.token_file: could not read {file}: {error.strerror}; mount the service "
            "account's token, or specify a file that the agent's user can read"
        ) from None
    if not re.fullmatch(rb"[!-~]+", token):
        raise Refused(f"kubernetes.token_file: {file} has no token; expected one line of text")
    return token.decode()


def tls(section: Kubernetes) -> ssl.SSLContext:
    """Return a TLS context that reloads a changed CA file. Raises Refused."""
    return client_context("kubernetes", section.cacert, None, None)
