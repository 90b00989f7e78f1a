"""Limits two settings to the time in which they shorten a failover.

Recovery starts a walreceiver every 20 ms until one streams, which takes much of a CPU and fills the
log. Longer pauses delay no seal or promotion, because every reload ends the current pause.

A walreceiver fills a new timeline's first segment with zeros while commits wait for it. A sparse
file has the same size and contents, but is slower to sync, and reserves no disk space.
"""

from collections.abc import Callable
from dataclasses import replace

from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.postgres import FOLLOWED, Answer, Upstream
from pgregent.common.utilities.asyncio_tasks import now
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Unavailable
from pgregent.core.types.observation import PgState, Postgres
from pgregent.member.server.conf.conf_files import RoleSettings
from pgregent.member.server.control.live_config import LiveConfig
from pgregent.member.server.monitor.observer import Observer
from pgregent.postgres.connections import sql
from pgregent.postgres.connections.probe import probe

FAILOVER_S = 5.0
"""Seconds for which segments are sparse after a change of upstream, and for which a standby retries
quickly after it last had a reason to expect WAL."""
PROBE_EVERY = 0.1
PROBE_ANSWERING_EVERY = 2.0
"""Seconds between probes of an upstream that is away, and of one that answers but sends no WAL."""
REWRITE_AFTER = 1.0
"""Seconds after which a failed change of the settings is tried again."""


class WalreceiverTuning:
    """Sets `retries_slowly`, and ends `sparse_segments`, in the role of a running standby.
    `awaits_promotion` is True while an elected member is still a standby."""

    def __init__(
        self,
        observer: Observer,
        runner: Runner,
        live: LiveConfig,
        awaits_promotion: Callable[[], bool],
    ) -> None:
        self._observer = observer
        self._live = live
        self._awaits_promotion = awaits_promotion
        pauses = Backoff(first=REWRITE_AFTER, limit=REWRITE_AFTER)
        self._rewrite = runner.add(WorkPlan(name="tuning the walreceiver", backoff=pauses))
        self._probe = runner.add(WorkPlan(name="checking whether the upstream is back"))
        self._reset_at = self._progress_at = now()
        self._progress: object = None
        self._was_streaming = self._is_upstream_away = False
        self._unwritten: RoleSettings | None = None

    def reset(self) -> None:
        """Count the time from now, because the server's role or WAL has been changed."""
        self._reset_at = self._progress_at = now()
        self._probe.cancel()

    def cancel(self) -> None:
        self._rewrite.cancel()
        self._probe.cancel()

    def start_due_tasks(self, seen: Postgres) -> None:
        """Start the tasks that are due after this observation."""
        if self._awaits_promotion():
            self.reset()
        progress = self._observer.postmaster, seen.replay_lsn, self._observer.restored_at
        # A walreceiver that the upstream rejects can show as streaming in a single observation.
        if progress != self._progress or (seen.streaming and self._was_streaming):
            self._progress = progress
            self._progress_at = now()
        self._was_streaming = seen.streaming
        role = self._live.role
        is_recovering = seen.state in (PgState.STARTING, PgState.STANDBY)
        if is_recovering and self._needs_rewrite():
            self._rewrite.start(self._apply)
            return
        self._rewrite.withdraw()
        # No commit waits for a standby leader, so it may find its upstream a second later.
        if (
            is_recovering
            and role.retries_slowly
            and role.upstream
            and role.upstream.name != FOLLOWED
        ):
            every = PROBE_EVERY if self._is_upstream_away else PROBE_ANSWERING_EVERY
            if self._probe.is_due(every):
                self._probe.start(self._check_upstream, role.upstream)

    def _due_role(self) -> RoleSettings:
        role = self._live.role
        if role.upstream is None or not role.upstream.host or self._observer.config.nostream:
            return role
        sparse = role.sparse_segments and now() - self._reset_at < FAILOVER_S
        slowly = now() - self._progress_at >= FAILOVER_S
        return replace(role, sparse_segments=sparse, retries_slowly=slowly)

    def _needs_rewrite(self) -> bool:
        return self._live.role is self._unwritten or self._due_role() != self._live.role

    async def _apply(self) -> None:
        # The role is read only now, so that a seal since the observation is not undone.
        if self._observer.postmaster is not None and self._needs_rewrite():
            role = self._due_role()
            self._unwritten = None
            if not await self._live.try_role(role):
                self._unwritten = role
                raise Unavailable("postgres", "could not write or reload its settings")

    async def _check_upstream(self, upstream: Upstream) -> None:
        """Retry quickly again as soon as the upstream is back."""
        server = sql.Server(upstream.host, upstream.port)
        answers = await probe(server, self._observer.config.superuser) is Answer.ANSWERED
        if answers and self._is_upstream_away:
            self._progress_at = now()
            self._rewrite.start(self._apply)
        self._is_upstream_away = not answers
