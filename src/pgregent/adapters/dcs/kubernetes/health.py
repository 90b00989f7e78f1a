"""Asks the API server whether it serves, on a connection of its own."""

from pgregent.adapters.dcs.kubernetes.connection import Link
from pgregent.adapters.dcs.kubernetes.options import (
    KubernetesOptions,
    server_url,
    tls_context,
)
from pgregent.core.doctor.facts import DcsFacts, DcsServer
from pgregent.core.errors import Unavailable


async def health(options: KubernetesOptions, scope: str) -> DcsFacts:
    """Return whether the cluster's ConfigMaps can be read. Raises Refused for unusable files."""
    link = Link(server_url(options), tls=tls_context(options), options=options, scope=scope)
    why = ""
    try:
        await link.connect()
    except Unavailable as error:
        why = error.reason.removeprefix(f"{link.name}: ")
    finally:
        await link.close()
    return DcsFacts("kubernetes", (DcsServer(link.name, why),))
