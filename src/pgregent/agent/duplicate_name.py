"""Checks that an agent's name and scope are not in use, before the agent changes anything."""

import ssl
from typing import Any

from pgregent.adapters import dns, http
from pgregent.adapters.postgres.server_config import plain_slot
from pgregent.agent.open_dcs import keys
from pgregent.agent.patroni_keys.reader import Entries
from pgregent.api.ask_members import get_json
from pgregent.config.schema import AgentConfig
from pgregent.core.cluster_view import is_anothers
from pgregent.core.codec import Keys, api_address, decode
from pgregent.core.errors import Refused
from pgregent.core.migration.adoption import PatronisWord, overtaken
from pgregent.core.types import Durable, Record, Register

ANSWERS_WITHIN_S = 2.0


async def refuse_namesake(
    name: str,
    scope: str,
    place: Keys,
    entries: Entries,
    tls: ssl.SSLContext | None,
    *,
    hurry: bool = False,
) -> None:
    """Raise Refused if an agent responds at the address in this member's key in the DCS.

    This agent is not listening yet, so that is another one, from a copied configuration file or
    host. If none responds, this is the same member again, or it replaces one whose host is dead.
    With `skip_dns`, do not wait for a slow name service.
    """
    entry = entries.get(place.member(name))
    if entry is None:
        return
    try:
        url = decode(Record, entry.value, place.member(name)).api_url
    except Refused:
        return
    if not hurry and (address := api_address(url)) is not None:
        await dns.learn([address[0]])
    async with http.session(tls, ANSWERS_WITHIN_S) as session:
        other: Any = (await get_json(session, url)).get("patroni") if url else None
    if isinstance(other, dict) and {"scope": scope, "name": name}.items() <= other.items():
        raise Refused(
            f"there is already a node named {name!r} running, at {url}; give this member another "
            "`name` and its own data_dir, or stop the other one first"
        )


def refuse_shared_slot(name: str, place: Keys, entries: Entries, shown: Register | None) -> None:
    """Raise Refused if a new member would get the same replication slot name as another member."""
    if place.member(name) in entries or (shown is not None and not shown.plain_slots):
        return
    folder = place.member("")
    for other in (key.removeprefix(folder) for key in entries if key.startswith(folder)):
        if plain_slot(other) == plain_slot(name):
            raise Refused(
                f"name: {name!r} would share the replication slot {plain_slot(name)} with member "
                f"{other!r}; choose another name, or run `pgregent remove {other}`"
            )


def refuse_scope(
    config: AgentConfig, durable: Durable, shown: Register | None, told: PatronisWord
) -> None:
    """Raise Refused if another cluster or Patroni uses this scope.

    `stored` is the register in the DCS.
    """
    place, known = keys(config), shown or durable.register
    if shown is not None:
        refuse_other_cluster(config.name, place, durable.register, shown)
    if shown is not None and shown.given_back:
        raise Refused(
            f"the DCS key {place.register}: {shown.why}; "
            "run `pgregent adopt` to take the cluster over"
        )
    if known is not None and (why := overtaken(known, told, durable.promoted)):
        raise Refused(f"the DCS keys under {config.namespace}/{config.scope}: {why}")


def refuse_other_cluster(name: str, place: Keys, own: Register | None, shown: Register) -> None:
    """Raise Refused if the register in the DCS belongs to another cluster."""
    if own is not None and is_anothers(own, shown):
        raise Refused(
            f"the DCS key {place.register}: system ID mismatch, node {name} belongs to a different "
            f"cluster: {own.system_id} != {shown.system_id}; correct the scope or the DCS's address"
        )
