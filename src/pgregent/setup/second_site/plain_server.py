"""Prepares a plain server for its standby cluster, and places its settings as a conversion does.

A conversion leaves secrets in the data directory, which every member clones. Here that directory
comes from the server, so each member gets them in its agent.yml.
"""

import asyncio
import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, LiteralString

from pgregent.common.utilities.parameter_names import ARCHIVER, NOT_ALTERED
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.health.findings import Finding
from pgregent.member.server.conf.remote_files import RemoteFiles
from pgregent.member.server.server_config import cluster_defaults
from pgregent.operations.client.output import listed, say
from pgregent.postgres.conf.setting_lines import parse_settings
from pgregent.postgres.connections import sql
from pgregent.postgres.formats.conf_format import AUTO_CONF
from pgregent.setup.conversion import access
from pgregent.setup.conversion.changes import change, unsuited
from pgregent.setup.conversion.settings import SLOT_LIMIT, Carried, carry_settings
from pgregent.setup.hosts import upstream_keys
from pgregent.setup.hosts.second_site import HBA_FILE, ROLES_FILE
from pgregent.setup.hosts.step import Step
from pgregent.setup.hosts.templates import SLOT_LIMIT as DEFAULT_LIMIT
from pgregent.setup.second_site import documents, upstream
from pgregent.setup.second_site.upstream import TIMEOUT_S, Facts, Site

_ONE_AT_A_TIME: LiteralString = "SELECT pg_advisory_lock(hashtextextended('pgregent install', 0))"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Plan:
    facts: Facts
    carried: Carried
    changes: tuple[Finding, ...]


class PlainServer:
    """All methods raise Refused, and Unavailable."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._slot = site.upstream.slot

    def steps(self) -> Iterator[Step]:
        """Check the server and this host, and yield what the server needs."""
        if not self._site.is_new:
            return
        plan = self._plan
        say(listed("The cluster differs from the server:", (one.text for one in plan.changes)))
        if not plan.facts.has_limit:
            text = f"on the server, set {SLOT_LIMIT} to {DEFAULT_LIMIT} with ALTER SYSTEM"
            yield Step(text, lambda: asyncio.run(self._set_limit()))
        if self._slot not in plan.facts.catalog.physical_slots:
            text = f"on the server, create the slot {self._slot}"
            yield Step(text, lambda: asyncio.run(self._create_slot()))

    @cached_property
    def _plan(self) -> _Plan:
        site = self._site
        try:
            facts = upstream.read_facts(site)
        except Unavailable as error:
            raise Unavailable(
                "the upstream server",
                f"{error.reason}; it needs the roles of {ROLES_FILE} and the lines of {HBA_FILE} "
                "from the directory of `init`, and TLS with a certificate of --server-ca",
            ) from None
        limit = {} if facts.has_limit else {SLOT_LIMIT: DEFAULT_LIMIT}
        carried = carry_settings(
            {**facts.catalog.from_environment, **facts.setup.settings, **limit},
            shared=site.config.bootstrap.dcs.postgresql.parameters,
            own=site.parameters,
            defaults=cluster_defaults(facts.catalog.needs.major),
            usage=facts.catalog.usage,
        )
        others = [slot["name"] for slot in facts.slots if slot["name"] != self._slot]
        changes = (
            *carried.changes,
            *access.opened_by_proxies(facts.setup.hba, site.addresses),
            *(
                change(f"{name} gets the value that is waiting for a restart", name=name)
                for name in facts.catalog.pending_restart
            ),
            change("the members' certificates come from the cluster's CA, in ca.crt"),
        )
        asked = (*changes, *upstream.new_limit(facts, others)) if site.is_new else ()
        upstream.require_no_obstacle(
            site,
            (
                *asked,
                *unsuited(self._obstacles(facts) if site.is_new else ()),
                *upstream.lacks(site, facts, {**carried.in_file, **carried.dynamic}),
            ),
        )
        return _Plan(facts=facts, carried=carried, changes=changes)

    def _obstacles(self, facts: Facts) -> Iterator[str]:
        """A clone has the server's postgresql.auto.conf, and any other file of its directory."""
        if facts.is_standby:
            yield "the server is a standby: name its primary"
        config = self._site.config
        data_dir = facts.setup.settings["data_directory"]
        own = {*config.postgresql.parameters} - NOT_ALTERED
        if config.bootstrap.dcs.postgresql.parameters.keys() & ARCHIVER:
            own |= {*ARCHIVER, "archive_mode"}
        altered = parse_settings(asyncio.run(self._read(posixpath.join(data_dir, AUTO_CONF))))
        for name in sorted(own & altered.keys()):
            yield (
                f"ALTER SYSTEM has set {name} on the server, which would override the members' "
                "value: move it into the server's postgresql.conf"
            )
        main = facts.setup.files[0]
        included = facts.setup.files[: facts.setup.files.index(facts.setup.settings["hba_file"])]
        for file in included if main.startswith(f"{data_dir}/") else ():
            if not file.startswith(f"{data_dir}/"):
                yield f"{main} includes {file}, which no clone has: move it into {data_dir}"

    async def _read(self, path: str) -> str:
        async with self._site.connect() as conn:
            return await RemoteFiles(conn).read(path) or ""

    async def _set_limit(self) -> None:
        statement = t"ALTER SYSTEM SET max_slot_wal_keep_size = {DEFAULT_LIMIT:l}"
        async with self._site.connect() as conn:
            await sql.fetch(conn, statement, timeout=TIMEOUT_S)
            await sql.fetch(conn, "SELECT pg_reload_conf()", timeout=TIMEOUT_S)
            query = t"SELECT source FROM pg_settings WHERE name = {SLOT_LIMIT}"
            if await sql.value(conn, query, timeout=TIMEOUT_S) == "command line":
                raise Refused(f"the server's command line sets {SLOT_LIMIT} to -1: set a limit")

    async def _create_slot(self) -> None:
        async with self._site.connect() as conn:
            await sql.fetch(conn, _ONE_AT_A_TIME, timeout=TIMEOUT_S)
            query = t"""
                SELECT pg_create_physical_replication_slot(name, true)
                FROM (SELECT {self._slot}::name AS name) slot
                WHERE name NOT IN (SELECT slot_name FROM pg_replication_slots)
            """
            await sql.fetch(conn, query, timeout=TIMEOUT_S)

    def copy(self) -> Mapping[str, Any]:
        """Return the keys of agent.yml that give the cluster the server's settings and rules."""
        facts = self._plan.facts
        carried = self._plan.carried
        shared: dict[str, Any] = {"parameters": carried.as_stored}
        own: dict[str, Any] = {"postgresql": {"parameters": dict(carried.in_file)}}
        if access.separate_secrets(facts.setup.hba)[1]:
            own[upstream_keys.RULES] = list(facts.setup.hba)
        else:
            shared["pg_hba"] = list(facts.setup.hba)
        if facts.setup.ident:
            shared["pg_ident"] = list(facts.setup.ident)
        physical = (name for name in facts.catalog.physical_slots if name != self._slot)
        slots = {name: {"type": "physical"} for name in physical}
        slots |= documents.logical_slots(facts.slots, self._site.config.bootstrap.dcs.ignore_slots)
        dcs = {"postgresql": shared, **({"slots": slots} if slots else {})}
        return {"bootstrap": {"dcs": dcs}, **own}
