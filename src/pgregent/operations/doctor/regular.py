"""Runs the checks of `pgregent doctor` regularly in an agent, for the metrics and the verdict.

Every agent examines the whole cluster, so no finding depends on one agent or on the primary. All
agents of a cluster begin at the same time of day, and so share each member's facts. Each agent
probes only its own member, and passes the results on with its facts. While somebody looks at
the verdict, or a new cluster awaits its first backup, the checks are repeated early.
"""

import asyncio
import importlib
import ssl
import time
import zlib
from contextlib import suppress
from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.keyring import Key
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.api_urls import api_address
from pgregent.core.types.check_results import CheckResults
from pgregent.member.api.last_checks import RENEW_AFTER_S
from pgregent.member.api.node import Node
from pgregent.member.config.parse_thread import run_in_parse_thread
from pgregent.operations.doctor.facts import Cluster
from pgregent.operations.doctor.member import ExaminedMember
from pgregent.operations.doctor.probe_results import Probes

FIRST_AFTER_S = 15.0
"""An agent that has just started has more urgent work, and has not yet heard from its peers."""
EARLIEST_S = 3.0
"""Seconds after its start from which an agent runs the checks for somebody who looks."""
FIRST_PROBES_AFTER_TURNS = 2
"""A member that has just started is still busy with recovery, and its start needs no trial."""
FIRST_BACKUP_TURNS = 5
"""For this many intervals after its start, an agent looks out for the first backup."""
CHECKS_S = 30.0
"""More seconds than the time limits of one examination add up to."""
PROBES_S = 1800.0
"""Seconds after which the probes count as hanging."""


class RegularChecks:
    """Keeps `Node.checks` up to date, and starts the member's probes when they are due."""

    def __init__(
        self,
        runner: Runner,
        member: ExaminedMember,
        node: Node,
        key: Key,
        tls: ssl.SSLContext | None,
    ) -> None:
        self._member = member
        self._node = node
        self._key = key
        self._tls = tls
        self._known: dict[str, Probes] = {}
        """Each member's last probes. They outlast the loss and the restart of its agent."""
        self._runner = runner
        self._probing = runner.add(WorkPlan(name="probing this member", time_limit=PROBES_S))
        self._probed_term = -1
        self._probed_at = float("-inf")
        self._has_begun = False
        self._awaits_backup = False
        self._repeats = 0
        """How many probes in a row have followed one that had findings."""

    def start(self) -> None:
        delay = min(EARLIEST_S, self._member.settings.interval)
        plan = WorkPlan(name="checking the cluster", delay=delay, time_limit=4 * CHECKS_S)
        self._runner.repeat(plan, self._check, self._wait_for_next_turn)
        self._runner.at_end(self._probing.cancel)

    async def _wait_for_next_turn(self) -> None:
        """Sleep until the next turn, shifted by the scope to spread the load on a shared DCS."""
        interval = self._member.settings.interval
        shift = zlib.crc32(self._node.scope.encode())
        pause = (shift - time.time()) % interval
        if pause <= interval / 4:
            pause += interval
        state = self._node.state
        if self._awaits_backup and state.now - state.started_at < FIRST_BACKUP_TURNS * interval:
            pause = min(pause, RENEW_AFTER_S)
        await self._sleep_unless_wanted(pause)

    async def _sleep_unless_wanted(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._node.last_checks.wanted.wait()

    async def _check(self) -> None:
        if not self._has_begun:
            first_after = min(FIRST_AFTER_S, self._member.settings.interval)
            await self._sleep_unless_wanted(first_after - EARLIEST_S)
            self._has_begun = True
        # This reads dozens of files, so it happens neither at the start nor on the event loop.
        for module in ("examine", "public"):
            await asyncio.to_thread(importlib.import_module, f"pgregent.operations.doctor.{module}")
        from pgregent.operations.doctor.examine import examine_regularly
        from pgregent.operations.doctor.public import public_checks, public_labels

        node = self._node
        last = node.last_checks
        last.is_outdated = False
        agents = {n: at for n, r in node.records.items() if (at := api_address(r.api_url))}
        findings, cluster = await examine_regularly(agents, self._key, self._tls, self._known)
        settings = self._member.settings
        node.checks = CheckResults(
            findings=public_labels(findings, settings.ignore),
            valid_until=node.clock() + 2 * settings.interval + time_limit(CHECKS_S),
        )
        last.wanted.clear()
        last.ended_at = node.clock()
        last.result = public_checks(findings, cluster, round(time.time(), 1)) if cluster else None
        if cluster is not None:
            self._known = dict(cluster.probes)
            self._awaits_backup = any(one.backups.awaits_backup for one in cluster.facts.values())
            await self._start_due_probes(cluster)

    async def _start_due_probes(self, cluster: Cluster) -> None:
        await asyncio.to_thread(
            importlib.import_module, "pgregent.operations.doctor.probe_schedule"
        )
        from pgregent.operations.doctor import probe_schedule

        state = self._node.state
        settings = self._member.settings
        is_new = state.now - state.started_at < FIRST_PROBES_AFTER_TURNS * settings.interval
        if self._probing.is_running or is_new:
            return
        name = state.me.name
        if (own := self._member.latest_probes) is not None:
            cluster = replace(cluster, probes={**cluster.probes, name: own})
        has_findings = await run_in_parse_thread(
            probe_schedule.has_probe_findings, cluster, name, settings.ignore
        )
        if not probe_schedule.may_probe(self._node.state, cluster):
            return
        pause = settings.probe_interval
        if has_findings:
            turns = probe_schedule.turns_until_repeat(self._repeats)
            pause = min(pause, turns * settings.interval)
        # Some probes are the primary's job, so they are due after a failover.
        term = cluster.status.term
        waited = self._node.clock() - self._probed_at + settings.interval / 2
        if waited >= pause or term != self._probed_term:
            self._repeats = self._repeats + 1 if has_findings else 0
            self._probed_term = term
            self._probed_at = self._node.clock()
            self._probing.start(self._member.renew_probes)
