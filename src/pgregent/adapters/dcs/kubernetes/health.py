"""Asks the API server whether it serves, on a connection of its own."""

from pgregent.adapters.dcs.kubernetes import options
from pgregent.adapters.dcs.kubernetes.connection import Link
from pgregent.config.sections.kubernetes import Kubernetes
from pgregent.core.doctor.facts import DcsFacts, DcsServer
from pgregent.core.errors import Unavailable


async def health(section: Kubernetes, scope: str) -> DcsFacts:
    """Return whether the cluster's ConfigMaps can be read. Raises Refused for unusable files."""
    link = Link(options.server_url(section), tls=options.tls(section), section=section, scope=scope)
    why = ""
    try:
        await link.connect()
    except Unavailable as error:
        why = error.reason.removeprefix(f"{link.name}: ")
    finally:
        await link.close()
    return DcsFacts("kubernetes", (DcsServer(link.name, why),))
