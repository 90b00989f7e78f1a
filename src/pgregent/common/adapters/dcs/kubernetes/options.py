"""Finds the API server and the credentials for it."""

import os
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.core.errors import Refused

_TOKEN_BYTES_MAX = 1 << 16


@dataclass(frozen=True, slots=True, kw_only=True)
class KubernetesOptions:
    """The section `kubernetes`. `url` has no slash at the end."""

    namespace: str
    labels: Mapping[str, str]
    scope_label: str
    url: str
    token_file: Path
    tls: ssl.SSLContext | None


def pod_server_url() -> str:
    """Return the URL of this pod's API server. Raises Refused."""
    host = os.environ.get("KUBERNETES_SERVICE_HOST")
    port = os.environ.get("KUBERNETES_SERVICE_PORT", "")
    if not host or not port.isdecimal():
        raise Refused(
            "kubernetes.url: not set, and KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT name "
            "no server; run this in a pod, or set url, token_file and cacert",
            "not_in_a_pod",
        )
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


def read_token(file: Path) -> str:
    """Return the bearer token. Raises Refused."""
    try:
        with file.open("rb") as opened:
            token = opened.read(_TOKEN_BYTES_MAX).strip()
    except OSError as error:
        raise Refused(
            f"kubernetes.token_file: could not read {file}: {error.strerror}; mount the service "
            "account's token, or specify a file that the agent's user can read",
            "unreadable_file",
        ) from None
    if not re.fullmatch(rb"[!-~]+", token):
        raise Refused(
            f"kubernetes.token_file: {file} has no token; expected one line of text",
            "invalid_token",
        )
    return token.decode()
