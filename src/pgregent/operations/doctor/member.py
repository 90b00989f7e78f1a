"""Examines the agent's own member, for `pgregent doctor` and for the regular checks.

The first use imports the modules that do the work. That reads a dozen files, and therefore happens
in a thread.
"""

import asyncio
import importlib
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

from pgregent.common.periodic.runner import Runner
from pgregent.common.ports.unchecked import Unchecked
from pgregent.core.types.backup_status import BackupStatus
from pgregent.member.agent.dynamic_config import DynamicConfig
from pgregent.member.agent.key_agreement import KeyAgreement
from pgregent.member.agent.loop import Agent
from pgregent.member.agent.reload import Reload
from pgregent.member.agent.unapplied import find_unapplied
from pgregent.member.api.access import Access
from pgregent.member.api.node import Node
from pgregent.member.api.shared import Shared
from pgregent.member.config.load import Loaded
from pgregent.member.config.parse_thread import run_in_parse_thread
from pgregent.member.config.public_texts import with_masked_sentences
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.sections.doctor import Doctor
from pgregent.member.server.local_server import LocalServer
from pgregent.operations.backups.watch import BackupWatch
from pgregent.operations.comparison.member import DescribedMember
from pgregent.operations.doctor.dcs_health import DcsHealth
from pgregent.operations.doctor.facts import Facts
from pgregent.operations.doctor.probe_results import Probes
from pgregent.operations.doctor.probes.rotation import Rotation
from pgregent.operations.standby_cluster.readiness_facts import UpstreamReader

OVERDUE_S = 600.0
"""Seconds by which the probes may be late."""
CHECKS_S = 5.0
"""Seconds for which `pgregent doctor` waits for the member's checks."""
GATES_RETURN_S = 60.0
BACKUPS_EVERY = 5
"""The number of intervals for which a reading of the backup repository serves."""


@dataclass(slots=True, kw_only=True)
class ExaminedMember:
    """The parts of the running agent from which the facts and the probes' results come."""

    agent: Agent
    node: Node
    server: LocalServer
    runner: Runner
    access: Access
    key_agreement: KeyAgreement
    backups: BackupWatch
    config_at_start: AgentConfig
    dcs_health: DcsHealth
    reload: Reload
    dynamic_config: DynamicConfig
    load_config: Callable[[], Loaded]
    what_is_open: Callable[[str, str], str]
    """Says which proxies are open on the host of this scope and member. It blocks."""
    described: DescribedMember
    upstream: UpstreamReader
    latest_probes: Probes | None = None
    """The results of the last regular probes."""
    _probed_at: float = field(default_factory=time.monotonic)
    _test_awaited_since: float | None = None
    _rotation: Rotation = field(default_factory=Rotation)
    _probing: asyncio.Lock = field(default_factory=asyncio.Lock)
    _gathering: Shared[Facts] = field(init=False)

    def __post_init__(self) -> None:
        self._gathering = Shared(self._gather, 0.0)

    @property
    def settings(self) -> Doctor:
        return self.reload.config.pgregent.doctor

    async def current_facts(self) -> Facts:
        """Return the facts, after running the member's checks and reading the backups again."""
        checks = self.server.checks
        facts, backups, unchecked = await asyncio.gather(
            self._gathering.get(), self.backups.refresh(), checks.renew(CHECKS_S)
        )
        found = (*checks.findings(announced=True), *checks.findings(announced=False))
        facts = replace(
            facts,
            work=self.runner.statuses,
            findings=(*facts.findings, *found),
            # Without an answer of the server, the facts already say that it was not checked.
            unchecked=(*facts.unchecked, *(unchecked if facts.server else ())),
        )
        return self._with_backups(facts, backups)

    async def regular_facts(self) -> Facts:
        """Return the facts with the last probes. The backup repository is read only seldom.
        Anyone may read the findings from these facts, so they have no secrets."""
        facts, backups = await asyncio.gather(self._gathering.get(), self._recent_backups())
        unchecked = list(facts.unchecked)
        settings = self.settings
        # The first probes begin at the third turn of the regular checks.
        pause = 3 * settings.interval if self.latest_probes is None else settings.probe_interval
        if time.monotonic() - self._probed_at > pause + OVERDUE_S:
            unchecked.append(Unchecked(what="starts and logins", why="the probes are overdue"))
        facts = replace(
            facts,
            probes=self._shared_probes(),
            findings=(*facts.findings, *self.server.checks.findings(announced=False)),
            unchecked=tuple(unchecked),
        )
        facts = self._with_backups(facts, backups)
        # Thousands of access rules would hold up the event loop.
        return await run_in_parse_thread(with_masked_sentences, facts, self.node.texts.mask)

    def _shared_probes(self) -> Probes | None:
        """Return the last probes, without a read-only primary: its heartbeats tell that, and stop
        doing so at the repair."""
        probes = self.latest_probes
        if probes is None or probes.catalog is None or not self.node.state.is_primary:
            return probes
        kept = tuple(one for one in probes.catalog.read_only if not one.is_in_file)
        return replace(probes, catalog=replace(probes.catalog, read_only=kept))

    def _with_backups(self, facts: Facts, backups: BackupStatus) -> Facts:
        is_scheduled = bool(self.reload.config.pgregent.backup.test)
        if not (is_scheduled and backups.last_backup) or backups.last_test:
            self._test_awaited_since = None
            return replace(facts, backups=backups)
        now = time.monotonic()
        self._test_awaited_since = self._test_awaited_since or now
        return replace(facts, backups=backups, test_awaited_for=now - self._test_awaited_since)

    async def _recent_backups(self) -> BackupStatus:
        """Return the state of the backups, and read it again unless the watch's is recent."""
        if self.node.backups.awaits_backup:
            return await self.backups.refresh()
        interval = self.settings.interval
        if 0 <= time.time() - self.node.backups.at < interval * 0.75:
            return self.node.backups
        return await self.backups.refresh(BACKUPS_EVERY * interval)

    async def _gather(self) -> Facts:
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.doctor.gather")
        from pgregent.operations.doctor.gather import gather_facts

        facts = await gather_facts(
            self.config_at_start,
            self.server.config,
            self.agent.state,
            self.access,
            self.load_config,
            dcs_health=self.dcs_health,
            what_is_open=self.what_is_open,
            describe=self.described.describe,
            read_upstream=self.upstream.read,
        )
        state = self.node.state
        return replace(
            facts,
            old_key=self.key_agreement.obstacle,
            ignored=self.settings.ignore,
            warmup=self.node.warmup,
            stalls=self.node.stalls.summary() if self.node.stalls else None,
            gates=self.node.gates(),
            has_all_gates=state.now - state.started_at > GATES_RETURN_S,
        )

    async def renew_probes(self) -> None:
        """Run the regular probes, which spare the server, and keep their results."""
        self.latest_probes = await self.run_probes(is_regular=True)
        self._probed_at = time.monotonic()

    async def probe_for_command(self) -> Probes:
        """Run all probes. Their results replace the regular ones, so that the agents' verdict
        agrees with what the command has printed."""
        self.latest_probes = probes = await self.run_probes(is_regular=False)
        self.node.last_checks.is_outdated = True
        return probes

    async def run_probes(self, *, is_regular: bool) -> Probes:
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.doctor.probes.run")
        from pgregent.operations.doctor.probes.run import run_probes

        async with self._probing:
            return await run_probes(
                self.reload.config,
                self.dynamic_config.current,
                self.server.config,
                self.agent.state,
                self.load_config,
                post=self.agent.post,
                find_unapplied=partial(find_unapplied, self.reload, self.server, self.agent.state),
                rotation=self._rotation,
                is_regular=is_regular,
            )

    async def probe_logins(self) -> Probes:
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.doctor.probes.run")
        from pgregent.operations.doctor.probes.run import probe_logins

        return await probe_logins(self.server.config, self.agent.state)

    async def probe_restart(self, limit: float) -> Probes:
        """Run the probes that a restart depends on. They do not wait for the regular ones."""
        await asyncio.to_thread(importlib.import_module, "pgregent.operations.doctor.probes.run")
        from pgregent.operations.doctor.probes.run import probe_restart

        return await probe_restart(self.server.config, self.agent.state, limit)
