"""Reads an etcd member's metrics. maintenance/status has no quota before 3.6, and may need the role
root."""

import re
import ssl

import aiohttp

from pgregent.common.adapters import http
from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S

QUOTA = "etcd_server_quota_backend_bytes"
ERRORS = (aiohttp.ClientError, OSError, ValueError)


async def read(url: str, tls: ssl.SSLContext | None) -> str:
    """Fetch a server's metrics. Raises one of ERRORS."""
    async with (
        http.session(tls, CALL_TIMEOUT_S) as session,
        session.get(f"{url}/metrics", allow_redirects=False) as response,
    ):
        return await response.text()


def value(text: str, name: str) -> int:
    """Return the value of the metric `name`. Raises ValueError."""
    found = re.search(rf"^{name} (\S+)$", text, re.MULTILINE)
    if found is None:
        raise ValueError(f"/metrics lacks {name}")
    return int(float(found[1]))
