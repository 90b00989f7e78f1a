"""Checks that an agent's name and scope are not in use, before the agent changes anything."""

import ssl
from typing import Any

from pgregent.common.client.client import Client
from pgregent.core.cluster.view import is_foreign_register
from pgregent.core.codec import Keys, decode
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.types.durable import Durable
from pgregent.core.types.record import Record
from pgregent.core.types.register import Register
from pgregent.member.agent.open_dcs import keys
from pgregent.member.agent.patroni_keys.reader import Entries
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.server_config import member_slot_name
from pgregent.setup.adoption.decisions.adoption import PatroniState, why_superseded

TIMEOUT_S = 2.0


async def check_name_unused(
    name: str,
    scope: str,
    dcs_keys: Keys,
    entries: Entries,
    tls: ssl.SSLContext | None,
    *,
    skip_dns: bool = False,
    saved_url: str = "",
) -> None:
    """Raise Refused if an agent responds at the address in this member's key in the DCS.

    This agent is not listening yet, so that is another one, from a copied configuration file or
    host. If none responds, this is the same member again, or it replaces one whose host is dead.
    With `skip_dns`, do not wait for a slow name service. `saved_url` is the address in the state
    file, which counts if there is no key: a copied host would otherwise dial the original's peers.
    """
    try:
        url = decode(Record, entries[dcs_keys.member(name)].value, dcs_keys.member(name)).api_url
    except KeyError, Refused:
        url = saved_url
    if not url:
        return
    client = Client(tls=tls, waits_for_names=not skip_dns)
    try:
        other: Any = (await client.get(name, url, "/patroni", TIMEOUT_S)).get("patroni")
    except Refused, Unavailable:
        return
    if isinstance(other, dict) and {"scope": scope, "name": name}.items() <= other.items():
        raise Refused(
            f"there is already a node named {name!r} running, at {url}; give this member another "
            "`name` and its own data_dir, or stop the other one first",
            "name_in_use",
        )


def check_slot_name_unused(
    name: str, dcs_keys: Keys, entries: Entries, stored: Register | None
) -> None:
    """Raise Refused if a new member would get the same replication slot name as another member."""
    if dcs_keys.member(name) in entries:
        return
    is_plain = stored is None or stored.plain_slots
    slot = member_slot_name(name, is_plain=is_plain)
    folder = dcs_keys.member("")
    for other in (key.removeprefix(folder) for key in entries if key.startswith(folder)):
        if member_slot_name(other, is_plain=is_plain) == slot:
            raise Refused(
                f"name: {name!r} would share the replication slot {slot} with "
                f"member {other!r}; choose another name, or if that member will never return, run "
                f"`pgregent remove {other}`",
                "slot_name_in_use",
            )


def check_scope(
    config: AgentConfig, durable: Durable, stored: Register | None, patroni: PatroniState
) -> None:
    """Raise Refused if another cluster or Patroni uses this scope.

    `stored` is the register in the DCS.
    """
    dcs_keys = keys(config)
    known = stored or durable.register
    if stored is not None:
        check_system_id(config.name, dcs_keys, durable.register, stored)
    if stored is not None and stored.is_released_to_patroni:
        raise Refused(
            f"the DCS key {dcs_keys.register}: {stored.why}; "
            "run `pgregent adopt` to take the cluster over",
            "released_to_patroni",
        )
    if known is not None and (why := why_superseded(known, patroni, durable.promoted)):
        raise Refused(f"the DCS keys under {config.dcs_path}: {why}", "superseded")


def check_system_id(name: str, dcs_keys: Keys, own: Register | None, stored: Register) -> None:
    """Raise Refused if the register in the DCS belongs to another cluster."""
    if own is not None and is_foreign_register(own, stored):
        raise Refused(
            f"the DCS key {dcs_keys.register}: system ID mismatch, node {name} belongs to a "
            f"different cluster: {own.system_id} != {stored.system_id}; correct the scope or the "
            "DCS's address",
            "system_id_mismatch",
        )
