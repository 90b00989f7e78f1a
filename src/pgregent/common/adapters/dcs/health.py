"""Asks a server of a DCS that speaks HTTP about its health, on a connection of its own."""

from collections.abc import Awaitable, Callable

from pgregent.common.adapters.dcs.http_link import HttpLink
from pgregent.common.ports.health import DcsFacts, DcsServer
from pgregent.core.errors import Unavailable


async def examine[L: HttpLink](
    kind: str, link: L, ask: Callable[[L], Awaitable[DcsFacts]] | None = None
) -> DcsFacts:
    """Return what `ask` learns on the link, or only whether it connects. Closes the link."""
    try:
        await link.connect()
        return await ask(link) if ask else DcsFacts(kind, (DcsServer(name=link.name),))
    except Unavailable:
        return DcsFacts(kind, (DcsServer(name=link.name, error=link.reason),))
    finally:
        await link.close()
