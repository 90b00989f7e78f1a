"""A standby's request for the new catalogs, during a major upgrade."""

from pgregent.common.client.client import PEER, Client
from pgregent.core.errors import Unavailable
from pgregent.operations.upgrade.messages import FetchCatalogs


async def fetch_bundle(client: Client, api_url: str, upgrade_id: int, offset: int) -> bytes | None:
    """See upgrade.steps.upgrader.FetchBundle. Raises Unavailable."""
    request = FetchCatalogs(id=upgrade_id, offset=offset)
    reply = await client.post(PEER, api_url, request)
    if reply.status == 202:
        return None
    if reply.has_signed_data(request.signed_context):
        return reply.body
    why = "the response has a wrong signature" if reply.status == 200 else reply
    raise Unavailable("peer", f"could not fetch the new catalogs from the primary: {why}")
