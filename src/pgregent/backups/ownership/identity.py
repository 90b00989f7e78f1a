"""The random value that tells a cluster from its copies. It must never be saved on a member's disk,
with which it would be copied."""

import secrets
from contextlib import suppress

from pgregent.core.errors import Unavailable
from pgregent.ports.dcs import Dcs


async def fetch_identity(dcs: Dcs, dcs_path: str) -> str:
    """Return the identity, and create it if the DCS has none; empty if the DCS is unreachable."""
    key = f"{dcs_path}/pgregent-identity"
    with suppress(Unavailable):
        if key not in (found := await dcs.read(key)):
            await dcs.cas(key, 0, secrets.token_hex(16).encode())
            found = await dcs.read(key)
        if key in found:
            return found[key].value.decode(errors="replace")
    return ""
