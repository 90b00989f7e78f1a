"""Finds the cluster that a command acts on, from a directory of `up` or a configuration file."""

import asyncio
import base64
import json
import os
import ssl
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.client.client import ANSWER_S, TIMEOUT_S, Client, Results, collect
from pgregent.common.client.replies import UNAUTHORIZED, Reply
from pgregent.common.client.statuses import (
    FORECAST_S,
    Statuses,
    fetch_statuses,
    with_checked_dcs,
)
from pgregent.common.messages.request import Request
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.errors import Refused, Unavailable
from pgregent.operations.client.cluster_dir import ClusterDir, open_cluster, resolve_dir
from pgregent.operations.client.patroni_routes import ROUTE_S, call_patroni_route
from pgregent.operations.client.variables import CONFIG_VARIABLE, PATRONICTL_VARIABLE
lazy from pgregent.common.ports.dcs import Dcs
lazy from pgregent.core.codec import decode
lazy from pgregent.core.types.record import Record
lazy from pgregent.member.agent.open_dcs import keys, open_dcs
lazy from pgregent.member.api.tls import anonymous_context, client_context
lazy from pgregent.member.config.client import load_client
lazy from pgregent.member.config.environment import apply_environment
lazy from pgregent.member.config.files import read_document
lazy from pgregent.member.config.load import load
lazy from pgregent.member.config.schema import AgentConfig

INSTALLED_FILE = "/etc/pgregent/agent.yml"
Agents = Mapping[str, tuple[str, int]]
"""Each member's REST address by its name."""


@dataclass(frozen=True, slots=True)
class Source:
    """The options before patronictl's command. Without `path`, only the environment is read."""

    path: Path | None
    dcs_url: str | None = None
    insecure: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """How commands reach a cluster. `directory` is None if `up` did not create the cluster."""

    scope: str
    origin: Path | str
    """The directory or file that names the cluster."""
    agents: Agents
    key: Callable[[], Key]
    """Returns the keys that sign requests."""
    directory: ClusterDir | None = None
    tls: ssl.SSLContext | None = None
    """The context for connections to the agents; None if they do not use TLS."""
    has_secret: bool = True
    """False for a file without the secret. Commands then use Patroni's routes."""
    login: Callable[[], Mapping[str, str]] = dict[str, str]
    """Returns the header with the credentials for Patroni's routes; empty without any."""
    unconverted_host: str = ""
    """The host of the existing server, until that has become the cluster's first member."""

    @property
    def no_answer_message(self) -> str:
        return f"no agent answers; {self.hint}"

    @property
    def hint(self) -> str:
        """A question or an explanation for the user when no agent answers."""
        if self.unconverted_host:
            return (
                f"the agents answer only once the server on {self.unconverted_host} has been "
                "converted: when all hosts are installed, run `pgregent install` on any of them"
            )
        return "is `pgregent up` running?" if self.directory else "are the agents running?"

    def ask[A](self, name: str, request: Request[A], limit: float = ANSWER_S) -> A:
        """Send a request to the agent of a member, and return its answer within `limit` seconds.
        Without the cluster's secret, use Patroni's route if there is one. Raises like `Client`."""
        return asyncio.run(self._ask(name, request, limit))

    def ask_all[A](
        self, names: Iterable[str], request: Request[A], limit: float = ANSWER_S
    ) -> Results[A]:
        """Like `ask`, for all these members at the same time."""
        return asyncio.run(collect({n: self._ask(n, request, limit) for n in dict.fromkeys(names)}))

    def call(
        self, name: str, verb: str, path: str, payload: object = None, *, limit: float = ROUTE_S
    ) -> Reply:
        """Call one of Patroni's routes, and return its successful reply. Raises like `Client`."""
        return asyncio.run(self._send(name, verb, path, payload, limit=limit)).expect_success()

    async def _ask[A](self, name: str, request: Request[A], limit: float) -> A:
        if not self.has_secret:
            reply = await call_patroni_route(partial(self._send, name), name, request, limit)
            if reply is not None:
                return reply.answer_to(request)
        at = self._address(name)
        try:
            return await Client(self.key(), self.tls).ask(name, at, request, limit)
        except Refused as refused:
            if self.has_secret or refused.code != UNAUTHORIZED:
                raise
        raise Refused(
            f"{self.origin}: this request must be signed; add the members' `pgregent.key`, or if "
            "they have none, the superuser's and replication passwords in "
            "`postgresql.authentication`",
            "no_key",
        )

    async def _send(
        self, name: str, verb: str, path: str, payload: object = None, *, limit: float = ROUTE_S
    ) -> Reply:
        body = b"" if payload is None else json.dumps(payload).encode()
        return await Client(tls=self.tls).send(
            name, self._address(name), verb, path, limit, body=body, headers=self.login()
        )

    def _address(self, name: str) -> tuple[str, int]:
        if name not in self.agents:
            raise Unavailable(
                f"agent {name}", "neither the DCS nor another agent knows its address; start it"
            )
        return self.agents[name]


def find_target(directory: str | None, config_file: str | None, named: str | None = None) -> Target:
    """Return the cluster that -d, -c or the environment selects. `named` is the command's first
    argument, which names the cluster if the file does not. Raises Refused."""
    if directory and config_file:
        raise Refused(
            f"-d {directory} and -c {config_file} both select a cluster; use only one",
            "two_clusters",
        )
    chosen = config_file or (None if directory else file_from_environment())
    if chosen:
        path = Path(chosen).absolute()
        return target_from(Source(path), None if _has_scope(path) else named)
    cluster = open_cluster(resolve_dir(None, directory))
    return Target(
        scope=cluster.scope,
        origin=cluster.path,
        agents=cluster.agents,
        key=cluster.keys,
        directory=cluster,
        login=lambda: _login_of_up(cluster),
    )


def file_from_environment() -> str | None:
    """Return the configuration file of a command without -c and -d, if there is one. The fallbacks
    must not redirect a command that is meant for a cluster of `up`."""
    is_for_up = os.environ.get("PGREGENT_DIR") or resolve_dir(None, None).exists()
    installed = INSTALLED_FILE if os.path.exists(INSTALLED_FILE) else None
    fallback = None if is_for_up else os.environ.get(PATRONICTL_VARIABLE) or installed
    return os.environ.get(CONFIG_VARIABLE) or fallback


def _has_scope(path: Path) -> bool:
    document = read_document(path)
    apply_environment(document, os.environ)
    return document.at(("scope",)) is not None


def target_from(source: Source, cluster: str | None, *, reads_dcs: bool = False) -> Target:
    """Return the cluster of this name, or else the one that the source names. A command that
    examines or changes the DCS itself `reads_dcs`, because the member's agent may still use another
    one. Raises Refused."""
    client = load_client(source.path, os.environ, cluster, source.dcs_url)
    config = client.config
    peers = {name: (address.host, address.port) for name, address in config.pgregent.peers.items()}
    own: Agents = {}
    tls = None
    if client.is_member:
        own = {config.name: (config.restapi.address.host, config.restapi.address.port)}
        tls = _tls_context(config, source.insecure) if config.restapi.certfile else None
    own_status = asyncio.run(fetch_statuses(own, tls))
    unconverted_host = ""
    try:
        urls = {} if reads_dcs else _urls_read_by(own_status, config.scope)
        urls = urls or asyncio.run(read_urls_from_dcs(config))
        if not urls:
            unconverted_host = asyncio.run(_unconverted_host(config))
    except Unavailable:
        if not (peers or own):
            raise
        urls = {}
    if not client.is_member and _uses_tls(config, urls):
        tls = _tls_context(config, source.insecure)
    listed = peers | {name: at for name, url in urls.items() if (at := api_address(url))}
    others = {name: address for name, address in listed.items() if name not in own}
    # An unreachable or wiped DCS lists no members, but the agents that answer know the others.
    known = {**known_agents(asyncio.run(fetch_statuses(others, tls))), **known_agents(own_status)}
    return Target(
        scope=config.scope,
        origin=source.path or "the environment",
        agents={**known, **listed, **own},
        key=lambda: derive_keys(config.secrets),
        tls=tls,
        has_secret=client.is_member or bool(config.secret),
        login=lambda: _login_header(config),
        unconverted_host=unconverted_host,
    )


def _urls_read_by(agent: Statuses, scope: str) -> dict[str, str]:
    """Return the members' REST URLs according to an agent that follows this cluster's keys in the
    DCS; else nothing. Loading a client for the DCS would take a quarter of a command's time."""
    status = agent.best
    if status is None or status.scope != scope:
        return {}
    if not status.dcs.ok or status.dcs.lost:
        return {}
    return {member.name: member.api_url for member in status.members}


def _uses_tls(config: AgentConfig, urls: Mapping[str, str]) -> bool:
    """Whether the agents use TLS, for a file that is not a member's."""
    if urls:
        return any(url.startswith("https:") for url in urls.values())
    return config.restapi.certfile is not None


async def _unconverted_host(config: AgentConfig) -> str:
    """Return the host of the server that is yet to be converted; else "". Raises Unavailable."""
    existing = config.bootstrap.existing_server
    if existing is None or config.bootstrap.method is not None:
        return ""
    async with opened_dcs(config) as dcs:
        values = await dcs.read(keys(config).prefix)
    return "" if keys(config).register in values else existing.host


def _tls_context(config: AgentConfig, insecure: bool) -> ssl.SSLContext | None:
    ctl = config.ctl.model_copy(update={"insecure": insecure or config.ctl.insecure})
    certfile = config.restapi.certfile or ctl.certfile
    if certfile is not None:
        return client_context(config.restapi.model_copy(update={"certfile": certfile}), ctl)
    has_ca = ctl.cacert or config.restapi.cafile
    return anonymous_context(config.restapi, ctl, system_cas=not has_ca)


def _login_of_up(cluster: ClusterDir) -> dict[str, str]:
    """Return the header of the first readable agent.yml, in which the user may have changed it."""
    for node in cluster.nodes:
        with suppress(Refused):
            return _login_header(load(cluster.agent_file(node.name), os.environ).config)
    return {}


def _login_header(config: AgentConfig) -> dict[str, str]:
    login = config.ctl.authentication or config.restapi.authentication
    if login is None:
        return {}
    pair = f"{login.username}:{login.password.get_secret_value()}"
    return {"Authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"}


@asynccontextmanager
async def opened_dcs(config: AgentConfig, client: str = "") -> AsyncGenerator[Dcs]:
    """Open the DCS for the block, by default under a name of this process. Raises Refused."""
    dcs = await open_dcs(config, client or f"cli-{os.getpid()}")
    try:
        yield dcs
    finally:
        await dcs.close()


async def read_urls_from_dcs(config: AgentConfig) -> dict[str, str]:
    """Return the REST URL of each member that has a key in the DCS. Raises Unavailable."""
    async with opened_dcs(config) as dcs:
        values = await dcs.read(keys(config).members)
    records = (decode(Record, value.value, f"the DCS key {key}") for key, value in values.items())
    return {record.incarnation.name: record.api_url for record in records}


def known_agents(statuses: Statuses) -> Agents:
    """Return the agents that those who answered know of."""
    members = (m for s in statuses.by_node.values() if s for m in s.members)
    return {m.name: at for m in members if (at := api_address(m.api_url))}


def poll_agents(target: Target, *, renew: bool = False) -> Statuses:
    """Fetch the status of all agents in parallel. By default, it takes at most a second. With
    `renew`, the agents then repeat their checks if those are old.

    Raises Refused if an agent is too old. It could ignore an option, and no command may take it for
    one that is down."""
    statuses = asyncio.run(fetch_statuses(target.agents, target.tls, renew=renew))
    if statuses.unsupported:
        raise Refused("; ".join(statuses.unsupported.values()), "old_release")
    return statuses


def poll_agents_or_fail(target: Target, *, renew: bool = False) -> Statuses:
    """Like `poll_agents`, but raises Unavailable if no agent answers."""
    if not target.agents:
        why = f"{target.scope} has no members in the DCS; check the name and `namespace`"
        raise Unavailable("agents", why)
    statuses = poll_agents(target, renew=renew)
    if statuses.best is None:
        names = ", ".join(f"{n} at {host}:{port}" for n, (host, port) in target.agents.items())
        limit = time_limit(TIMEOUT_S)
        raise Unavailable("agents", f"no answer within {limit:g} s from {names}; {target.hint}")
    return statuses


def check_dcs(target: Target, statuses: Statuses, seconds: float = FORECAST_S) -> Statuses:
    """Return `statuses` with forecasts that count the DCS's servers that are down, if an agent
    finds them within `seconds`."""
    return asyncio.run(with_checked_dcs(statuses, target.agents, target.tls, seconds))
