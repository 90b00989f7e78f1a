"""Says beforehand what the agent and a failover do to the server's subscriptions."""

from pgregent.member.server.control import unmanaged
from pgregent.member.server.server_config import ServerConfig
from pgregent.member.server.subscriptions.catalog import read_subscriptions
from pgregent.member.server.subscriptions.durability import must_be_raised
from pgregent.member.server.subscriptions.origins import warnings_about
from pgregent.postgres.instance import Instance
from pgregent.postgres.queries.origins import read_origins

_PRICE = (
    "such a subscription loses no rows in a failover, but commits at most once per round trip to a "
    "standby, and if it falls behind, it fills its publisher's disk; the dynamic setting "
    "asynchronous_subscriptions exempts it: see docs/operations.md#subscribe-to-another-server"
)


async def describe_changes(server: ServerConfig) -> tuple[str, ...]:
    """Return a line for each subscription that will change, and one with the price. The catalog of
    a stopped server is unknown. Raises Refused, Unavailable."""
    if not server.subscriptions.is_synchronous:
        return ()
    if unmanaged.foreign_postmaster(server.data_dir, server.state_dir) is None:
        return "if the server has subscriptions, their synchronous_commit is raised to on", _PRICE
    async with unmanaged.session(server) as conn:
        subscriptions = await read_subscriptions(conn)
    lines = [
        f"synchronous_commit of {one} is raised from {one.synchronous_commit} to on"
        for one in subscriptions
        if must_be_raised(one, server.subscriptions.asynchronous_subscriptions)
    ]
    return (*lines, _PRICE) if lines else ()


async def describe_risks(server: Instance) -> tuple[str, ...]:
    """Return a warning for each kind of subscription whose rows a failover can lose. `doctor`
    gives them later for a server that is stopped now. Raises Refused, Unavailable."""
    if unmanaged.foreign_postmaster(server.data_dir, server.state_dir) is None:
        return ()
    async with unmanaged.session(server) as conn:
        origins = await read_origins(conn)
    reference = "see docs/operations.md#subscribe-with-pglogical"
    return tuple(f"{text}; {reference}" for text in warnings_about(origins))
