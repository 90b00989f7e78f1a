"""Applies a changed configuration to a running agent, and names what has not taken effect."""

import asyncio
import contextlib
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Protocol

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.asyncio_tasks import wait_at_most
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable
from pgregent.core.timing import leader_replaced_after
from pgregent.member.agent.log import log_config_warnings
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import Loaded, parse_stored
from pgregent.member.config.schema import AgentConfig
from pgregent.member.config.timers import member_timing
from pgregent.member.config.unapplied import unapplied_changes
from pgregent.member.history.decisions.changes import name_changes

log = logging.getLogger("pgregent")

PENDING_S = 10.0
"""Seconds between checks for parameters that need a restart of PostgreSQL."""
APPLY_TIMEOUT_S = 20.0
"""Seconds for which a request waits until this agent has applied the stored configuration."""
START_TIMEOUT_MIN = 5.0
"""Seconds that a server gets to respond even if primary_start_timeout is shorter: an agent that
takes over a running server has to query it first."""
_NOT_APPLIED = "the agent has not applied the changed configuration; see its log"

Pending = Mapping[str, tuple[str, str]]
Reconfigure = Callable[[], Awaitable[None]]


class Member(Protocol):
    """The parts of the agent that a reload changes."""

    async def prepare(self, config: AgentConfig, dynamic: Dcs, *, files: bool) -> Reconfigure:
        """Return a function that applies the configuration to PostgreSQL; with `files`, also read
        the files that it names. Raises Refused if PostgreSQL would not start with it."""
        ...

    def apply(self, config: AgentConfig, dynamic: Dcs) -> None:
        """Pass the configuration to the core and the API."""

    def withdraw_promotion(self) -> None:
        """Keep the core from promoting a standby cluster, until the next `apply`."""

    async def pending_restart(self) -> Pending:
        """Find the parameters that need a restart of PostgreSQL, and have the API show them.
        Raises Unavailable."""
        ...


class Reload:
    """Holds the current configuration. `reload_file` and `apply_dynamic` may be called any time."""

    def __init__(
        self,
        config: AgentConfig,
        dynamic: Dcs,
        load: Callable[[], Loaded],
        member: Member,
        on_reloaded: Callable[[AgentConfig, AgentConfig], None] = lambda _before, _after: None,
    ) -> None:
        self._on_reloaded = on_reloaded
        self.config = config
        self.dynamic = dynamic
        self.failure: tuple[Dcs, str] | None = None
        """The newest dynamic configuration and the error, if it could not be applied."""
        self.file_is_rejected = False
        self._started = config
        self._newest = dynamic
        self._load = load
        self._member = member
        self._one_at_a_time = asyncio.Condition()
        self._check_now = asyncio.Event()
        self._requested = asyncio.Event()

    def request(self) -> None:
        """Request a reload of the file, for SIGHUP and POST /reload."""
        self._requested.set()

    def start(self, runner: Runner, *, is_server_down: Callable[[], bool]) -> None:
        """Reload on request, and check for parameters that need a restart."""
        runner.keep_running("reloading the configuration on request", self._reload_on_request)
        plan = WorkPlan(
            name="checking for a pending restart",
            backoff=Backoff(first=1.0, limit=PENDING_S),
            is_excused=is_server_down,
        )
        runner.repeat(plan, self._check_pending_restart, self._wait_for_next_check)

    async def _reload_on_request(self) -> None:
        while True:
            await self._requested.wait()
            self._requested.clear()
            with contextlib.suppress(Refused, Unavailable):  # `doctor` reports what is not applied.
                await self.reload_file()

    async def reload_file(self) -> tuple[str, ...]:
        """Reload the file, and log and return its warnings and what has not taken effect.
        Raises Refused, with nothing changed, if the file is invalid, and Unavailable."""
        before = self.config
        try:
            async with self._one_at_a_time:
                self._one_at_a_time.notify_all()
                self.file_is_rejected = True
                loaded = await asyncio.to_thread(self._load)
                changes = unapplied_changes(self._started, self.config, loaded.config)
                await self._apply(loaded.config, self.dynamic, files=True)
                self.file_is_rejected = False
        except (Refused, Unavailable) as error:
            what = "could not reload the configuration, keeping the previous one"
            if self.config is not before:
                what = "could not apply the changed configuration to PostgreSQL"
            log.error("%s: %s", what, error)
            raise
        warnings = (*changes, *await self._pending_parameters(), *loaded.warnings)
        log_config_warnings(warnings, loaded.harmless)
        log.info("reloaded the configuration")
        return warnings

    async def _pending_parameters(self) -> list[str]:
        try:
            pending = await self._member.pending_restart()
        except (Refused, Unavailable) as error:
            return [f"could not check which parameters need a restart of PostgreSQL: {error}"]
        remedy = "run `pgregent restart --pending` to apply it"
        return [f"the parameter {name} has changed; {remedy}" for name in sorted(pending)]

    async def apply_dynamic(self, dynamic: Dcs) -> None:
        """Apply a changed dynamic configuration. Raises Refused if PostgreSQL would not start with
        it."""
        self._newest = dynamic
        self._withdraw_outdated_promotion()
        async with self._one_at_a_time:
            self._one_at_a_time.notify_all()
            self.failure = None
            keys = name_changes(self.dynamic.model_dump(), dynamic.model_dump())
            try:
                await self._apply(self.config, dynamic, files=False)
                log.info(
                    "applied the changed dynamic configuration (%s); failover timeout: %.1f s",
                    keys or "no key with an effect",
                    leader_replaced_after(member_timing(self.config, dynamic)),
                )
            except (Refused, Unavailable) as error:
                self.failure = dynamic, str(error)
                if isinstance(error, Refused):
                    raise
                log.error("could not apply the changed configuration to PostgreSQL: %s", error)

    async def _apply(self, config: AgentConfig, dynamic: Dcs, *, files: bool) -> None:
        reconfigure = await self._member.prepare(config, dynamic, files=files)
        self._member.apply(config, dynamic)
        if files:
            self._on_reloaded(self.config, config)
        self.config = config
        self.dynamic = dynamic
        self._withdraw_outdated_promotion()
        await reconfigure()
        if self._has_failed(dynamic):
            self.failure = None
        self._check_now.set()

    def _withdraw_outdated_promotion(self) -> None:
        """A promoted cluster's configuration keeps asking for the promotion. A member that cannot
        apply a later demotion would undo that as soon as it leads."""
        if self.dynamic.ends_standby_cluster and not self._newest.ends_standby_cluster:
            self._member.withdraw_promotion()

    def _has_failed(self, dynamic: Dcs | None) -> bool:
        return self.failure is not None and self.failure[0] == dynamic

    async def wait_for_change(self, stored: Mapping[str, Any] | None) -> bool:
        """Wait for the end of requested reloads, and of the attempt to apply this dynamic
        configuration, if any. Return whether the agent uses it. Raises Refused."""
        wanted = None
        if stored is not None:
            text = json.dumps(stored)
            wanted = (await asyncio.to_thread(parse_stored, text, "the dynamic configuration")).dcs

        def has_ended() -> bool:
            is_tried = wanted in (None, self.dynamic) or self._has_failed(wanted)
            return is_tried and not self._requested.is_set()

        try:
            async with asyncio.timeout(time_limit(APPLY_TIMEOUT_S)), self._one_at_a_time:
                await self._one_at_a_time.wait_for(has_ended)
        except TimeoutError:
            raise Refused(_NOT_APPLIED, "not_applied") from None
        return wanted == self.dynamic

    async def wait_for_pending_restart(self, stored: Mapping[str, Any]) -> Pending:
        """Wait until this dynamic configuration is applied, and return the parameters that need a
        restart. Raises Refused, Unavailable."""
        if not await self.wait_for_change(stored):
            raise Refused(_NOT_APPLIED, "not_applied")
        return await self._member.pending_restart()

    async def _check_pending_restart(self) -> None:
        self._check_now.clear()
        await self._member.pending_restart()

    async def _wait_for_next_check(self) -> None:
        await wait_at_most(self._check_now, PENDING_S)
