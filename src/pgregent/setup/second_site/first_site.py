"""Prepares a first site for the second one, through its agents."""

import asyncio
import json
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property, partial
from typing import Any

from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.core.errors import Refused, Unavailable
from pgregent.member.agent.dynamic_config import merge_patch
from pgregent.member.api.tls import client_context
from pgregent.member.config.dynamic import Dcs, document
from pgregent.member.config.load import parse_stored
from pgregent.member.config.schema import AgentConfig
from pgregent.member.server.server_config import COPY_PREFIX, member_slot_name
from pgregent.operations.client.added_hba import require_hba_addable
from pgregent.operations.client.dynamic_config import (
    find_unapplied,
    format_unapplied,
    read_stored,
    store_config,
)
from pgregent.operations.client.output import say, warn
from pgregent.operations.client.target import Agents, Target
from pgregent.postgres.queries.archive import ARCHIVE_SLOT
from pgregent.setup.conversion.settings import SLOT_LIMIT
from pgregent.setup.hosts import hba_lines
from pgregent.setup.hosts.services import REST_PORT
from pgregent.setup.hosts.step import Step
from pgregent.setup.hosts.templates import SLOT_LIMIT as DEFAULT_LIMIT
from pgregent.setup.second_site import documents, upstream
from pgregent.setup.second_site.documents import Document
from pgregent.setup.second_site.upstream import Facts, Site

_EDIT_S = 30.0


def target_of(config: AgentConfig, agents: Agents) -> Target:
    """Reach these agents as the member would. Both sites have the same CA and key."""
    return Target(
        scope=config.scope,
        origin="the folder",
        agents=agents,
        key=lambda: derive_keys(config.secrets),
        tls=client_context(config.restapi, config.ctl),
    )


def edit(target: Target, change: Callable[[Document], Document]) -> None:
    """Change the dynamic configuration, and wait until the members have applied it. The other
    hosts' installations may make the same change meanwhile."""
    stored = read_stored(target)
    while (changed := change(stored.config)) != stored.config:
        version = stored.version
        try:
            store_config(target, stored, changed, _EDIT_S)
            break
        except Refused:
            if (stored := read_stored(target)).version == version:
                raise
    for one, members in find_unapplied(target, stored.answering, dynamic=True).items():
        if one.setting in ("", "pg_hba"):
            warn(format_unapplied(one, members))


class FirstSite:
    """All methods raise Refused, and Unavailable."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._slot = site.upstream.slot
        agents = {name: (address, REST_PORT) for name, address in site.upstream.hosts.items()}
        self._target = target_of(site.config, agents)

    def steps(self) -> Iterator[Step]:
        """Yield what the first site needs. If it admits this host already, check the host now."""
        site = self._site
        config = read_stored(self._target).config
        if site.is_new and config.get("standby_cluster"):
            raise Refused("the first site is a standby cluster: promote it, or follow its upstream")
        names = ", ".join(site.config.pgregent.peers)
        is_admitted = self._admitting(config) == config
        if not is_admitted:
            text = f"on the first site, admit the agents of {names} in pg_hba"
            yield Step(text, partial(edit, self._target, self._admitting))
        follow = partial(documents.following, addresses=site.addresses)
        if follow(config) != config:
            yield Step(f"let the first site follow {names}", partial(edit, self._target, follow))
        if site.is_new:
            if is_admitted:
                self._check()
            yield Step(
                f"on the first site, keep WAL in the slot {self._slot}, up to {SLOT_LIMIT}, which "
                f"becomes {DEFAULT_LIMIT} if there is no limit",
                self._keep_wal,
            )

    def _admitting(self, config: Document) -> Document:
        require_hba_addable(self._target, config)
        roles = self._site.config.postgresql.authentication
        logins = hba_lines.of_agents(roles.superuser.username, roles.replication.username)
        lines = hba_lines.admit(self._site.addresses, *logins)
        return documents.admitting(config, self._slot, lines)

    @cached_property
    def _facts(self) -> Facts:
        # Another host may just have admitted this one.
        edit(self._target, self._admitting)
        say("Checking this host against the first site's primary")
        try:
            return upstream.read_facts(self._site)
        except Unavailable as error:
            remedy = "run `pgregent doctor` there, then repeat this command"
            raise Unavailable("the first site", f"{error.reason}; {remedy}") from None

    def _check(self) -> None:
        site = self._site
        members = (member_slot_name(name, is_plain=True) for name in site.upstream.hosts)
        own = {self._slot, ARCHIVE_SLOT, *members}
        names = (slot["name"] for slot in self._facts.slots)
        others = [name for name in names if name not in own and not name.startswith(COPY_PREFIX)]
        changes = upstream.new_limit(self._facts, others) if site.is_new else ()
        lacks = upstream.lacks(site, self._facts, self._facts.setup.settings)
        upstream.require_no_obstacle(site, (*changes, *lacks))

    def _keep_wal(self) -> None:
        self._check()
        if not self._facts.has_limit:
            limit = {"postgresql": {"parameters": {SLOT_LIMIT: DEFAULT_LIMIT}}}
            edit(self._target, lambda config: merge_patch(config, limit))
            if not asyncio.run(upstream.has_limit(self._site)):
                raise Refused(
                    f"ALTER SYSTEM or a member's file sets {SLOT_LIMIT} to -1 on the first site, "
                    "so its disk could fill while this site is down: set a limit there"
                )
        edit(self._target, partial(documents.with_slot, slot=self._slot))

    def copy(self) -> Mapping[str, Any]:
        """Return the keys of agent.yml that give a new cluster the first site's configuration. Its
        data directory brings the rest, such as the settings of ALTER SYSTEM."""
        self._check()
        stored = json.dumps(read_stored(self._target).config)
        first = parse_stored(stored, "the first site's dynamic configuration").dcs
        logical = documents.logical_slots(self._facts.slots, first.ignore_slots)
        own = self._site.config.bootstrap.dcs
        dcs = documents.of_second_site(_as_dict(first), _as_dict(own), self._slot, logical)
        return {"bootstrap": {"dcs": dcs}}


def _as_dict(dcs: Dcs) -> Document:
    return json.loads(document(dcs))
