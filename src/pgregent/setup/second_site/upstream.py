"""Asks the upstream's primary over SQL, and checks that this host can hold a copy of it."""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import LiteralString

from pgregent.member.agent.settings import credentials
from pgregent.member.config.schema import AgentConfig
from pgregent.member.health.findings import Finding
from pgregent.member.server.conf import remote_files
from pgregent.member.server.process import upgraded_bin_dir
from pgregent.operations.client.output import warn
from pgregent.postgres.conf.plain_files import Setup
from pgregent.postgres.connections import sql
from pgregent.postgres.needs.settings import for_copy
from pgregent.postgres.needs.this_host import lacks_for_copy
from pgregent.setup.conversion.catalog import Catalog, read_catalog
from pgregent.setup.conversion.changes import change, lacking, refuse_obstacles
from pgregent.setup.conversion.settings import SLOT_LIMIT
from pgregent.setup.hosts.cluster_file import Upstream
from pgregent.setup.hosts.services import CA, ETC
from pgregent.setup.hosts.templates import SLOT_LIMIT as DEFAULT_LIMIT

TIMEOUT_S = 10.0
_SLOTS: LiteralString = """
SELECT slot_name::text AS name, slot_type AS type, database::text, plugin::text
FROM pg_replication_slots WHERE NOT temporary ORDER BY 1
"""
_HAS_LIMIT: LiteralString = "SELECT current_setting('max_slot_wal_keep_size') <> '-1'"


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """A member of the second site, and its upstream."""

    upstream: Upstream
    config: AgentConfig
    """The folder's agent.yml, with the folder's certificates."""
    parameters: Mapping[str, str]
    """The member's own parameters in that file, as they will be installed."""
    member: AgentConfig
    """The installed agent.yml, with the changes that the operator has made on this host."""
    accepted: Collection[str]
    is_new: bool
    """The standby cluster does not exist yet."""
    is_installed: bool

    @property
    def addresses(self) -> list[str]:
        """The addresses of the second site's members."""
        return [at.host for at in self.config.pgregent.peers.values()]

    @property
    def server(self) -> sql.Server:
        return sql.Server(",".join(self.upstream.hosts.values()), self.upstream.port)

    def connect(self, database: str = "") -> AbstractAsyncContextManager[sql.Connection]:
        login = credentials(self.config.postgresql.authentication.superuser)
        return sql.session(self.server, login, timeout=TIMEOUT_S, dbname=database, superuser=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    setup: Setup
    catalog: Catalog
    slots: Sequence[Mapping[str, str]]
    has_limit: bool
    is_standby: bool


def read_facts(site: Site) -> Facts:
    """Log in as both of the agents' roles, and read the upstream. Print a warning about the
    databases that cannot be read. Raises Refused, Unavailable."""

    async def read() -> Facts:
        login = credentials(site.config.postgresql.authentication.replication).for_replication()
        await sql.close(await sql.connect(site.server, login, timeout=TIMEOUT_S))
        catalog = await read_catalog(site.connect, [])
        for text in catalog.warnings():
            warn(f"warning: {text}")
        async with site.connect() as conn:
            return Facts(
                setup=await remote_files.read_setup(conn),
                catalog=catalog,
                slots=await sql.fetch(conn, _SLOTS, timeout=TIMEOUT_S),
                has_limit=await sql.value(conn, _HAS_LIMIT, timeout=TIMEOUT_S),
                is_standby=await sql.value(conn, "SELECT pg_is_in_recovery()", timeout=TIMEOUT_S),
            )

    return asyncio.run(read())


async def has_limit(site: Site) -> bool:
    async with site.connect() as conn:
        return await sql.value(conn, _HAS_LIMIT, timeout=TIMEOUT_S)


def new_limit(facts: Facts, of_consumers: Collection[str]) -> Iterator[Finding]:
    """Yield the limit that the upstream needs. It also applies to the slots `of_consumers`."""
    if facts.has_limit:
        return
    text = f"the upstream's {SLOT_LIMIT} becomes {DEFAULT_LIMIT}, unless you set a limit first"
    if of_consumers:
        text += f", so that these slots are lost if they lag more: {', '.join(of_consumers)}"
    yield change(text, name=SLOT_LIMIT if of_consumers else "")


def lacks(site: Site, facts: Facts, settings: Mapping[str, str]) -> list[Finding]:
    """Return what this host lacks for a copy with these settings, unless it was checked before."""
    if site.is_installed:
        return []
    postgresql = site.member.postgresql
    shared = {name: value for name, value in settings.items() if name not in site.parameters}
    if shared.get("ssl_ca_file") == str(ETC / CA):
        del shared["ssl_ca_file"]  # The installation brings it.
    data_dir = postgresql.data_dir
    found = lacks_for_copy(
        for_copy(facts.catalog.needs, {**shared, "ssl": "on"}, data_dir),
        bin_dir=upgraded_bin_dir.find(postgresql.bin_dir, data_dir),
        # The installation creates the parent.
        data_dir=data_dir if data_dir.parent.exists() else data_dir.parent,
    )
    return lacking(found)


def require_no_obstacle(site: Site, found: Iterable[Finding]) -> None:
    """Raise Refused if one of the findings prevents the installation."""
    refuse_obstacles("this host was not installed, because:", found, site.accepted)
