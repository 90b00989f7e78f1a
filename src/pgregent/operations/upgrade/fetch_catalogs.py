"""A standby's request for the new catalogs, during a major upgrade."""

from pgregent.common.client.client import PEER, Client
from pgregent.operations.upgrade.messages import FetchCatalogs


async def fetch_bundle(client: Client, api_url: str, upgrade_id: int, offset: int) -> bytes | None:
    """See upgrade.steps.upgrader.FetchBundle. Raises Unavailable."""
    request = FetchCatalogs(id=upgrade_id, offset=offset)
    reply = await client.post(PEER, api_url, request)
    if reply.is_pending:
        return None
    return reply.signed_data(request.signed_context, "the new catalogs from the primary")
