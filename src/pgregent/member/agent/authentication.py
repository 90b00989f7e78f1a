"""The cluster's key, and who may use this agent's port."""

from collections.abc import Callable, Iterable

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.adapters.peers.websocket import PATH as CHANNEL
from pgregent.common.messages.signing import SIGNED
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.errors import Refused
from pgregent.member.agent.loop import Agent
from pgregent.member.api.access import Access
from pgregent.member.config.load import Loaded
from pgregent.member.config.schema import AgentConfig


def build_access(config: AgentConfig, agent: Agent, key: Keyring, hosts: list[str]) -> Access:
    without_password = derive_key("", config.scope)

    def unprotected() -> frozenset[str]:
        if without_password in key.accepted():
            return SIGNED | {CHANNEL}
        return frozenset({CHANNEL} if without_password in key.accepted_of_watchers() else ())

    return Access(config.restapi, lambda: _member_hosts(agent, hosts), SIGNED, unprotected)


def read_keys(load_config: Callable[[], Loaded]) -> AgentKeys | None:
    try:
        config = load_config().config
    except Refused:
        return None  # The next reload reports the error in the file.
    keys = derive_keys(config.secrets)
    if config.secret:
        return keys
    # A request that has passed Access must not make this agent accept the public key.
    return None if keys.is_weak else AgentKeys(member=keys.member, watcher=b"")


def _member_hosts(agent: Agent, known: Iterable[str]) -> list[str]:
    """Return the PostgreSQL and agent hosts of all known members."""
    own = agent.state.settings
    hosts = [own.host, *known, *(record.host for record in agent.records().values())]
    urls = {**agent.state.durable.api_urls, agent.state.me.name: own.api_url}
    return hosts + [address[0] for address in map(api_address, urls.values()) if address]
