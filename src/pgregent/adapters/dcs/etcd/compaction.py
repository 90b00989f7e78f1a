"""Keeps an etcd without automatic compaction from filling up with old versions of keys.

Compaction discards the history of all keys, also those of etcd's other users. So it is a last
resort: only near the quota, only of the older half of the revisions, and never of recent ones. etcd
reuses the freed space. Its file is not defragmented, which would block the member.
"""

import logging
import time
from dataclasses import dataclass

from pgregent.adapters.dcs.etcd import metrics
from pgregent.adapters.dcs.etcd.connection import Link
from pgregent.adapters.dcs.etcd.options import EtcdOptions
from pgregent.adapters.dcs.network import CALL_TIMEOUT_S, OutcomeUnknown
from pgregent.core.errors import Unavailable
from pgregent.periodic.runner import Runner
from pgregent.periodic.work import Plan
from pgregent.ports.time_limits import time_limit

CHECK_EVERY_S = 60.0
KEEP_S = 300.0
"""The history of this many seconds is always kept, as Kubernetes does."""
FULL = 0.7
"""The share of the quota from which etcd is compacted; `doctor` warns at 0.8."""
_IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes"
_REVISION, _COMPACTED = (f"etcd_debugging_mvcc_{n}_revision" for n in ("current", "compact"))

log = logging.getLogger("pgregent")


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """What the member at `url` reported, and when. `compacted`: the last compaction's revision."""

    url: str
    at: float
    share: float
    revision: int
    compacted: int


class Compactor:
    """Every agent has one. All of them wait for KEEP_S again after anybody's compaction."""

    def __init__(self, options: EtcdOptions) -> None:
        self._options = options
        self._first: Usage | None = None
        """The first report of a full database since the last compaction."""
        self._compacted = 0
        """A revision that is known to be compacted. After a restart, etcd may report none."""
        self._warning = ""

    def start(self, runner: Runner) -> None:
        plan = Plan(name="compacting a full etcd", interval=CHECK_EVERY_S, delay=CHECK_EVERY_S)
        runner.repeat(plan, self.check)

    async def check(self) -> None:
        """Compact if that is due, and log what was done or refused."""
        usage = await self._read_usage()
        first = self._first
        if usage is None:
            return
        if usage.share < FULL:
            self._first = None
            self._compacted = 0
            self._warning = ""
        elif first is None or usage.compacted != first.compacted or usage.revision < first.revision:
            self._first = usage
        elif usage.at - first.at >= KEEP_S:
            self._first = None
            await self._compact(usage, first.revision)

    async def _read_usage(self) -> Usage | None:
        """Ask the first member that answers: all have the same keys."""
        why = ""
        for url in self._options.urls:
            try:
                text = await metrics.read(url, self._options.tls)
            except metrics.ERRORS:
                continue  # The agent reports an unreachable DCS.
            try:
                names = (_IN_USE, metrics.QUOTA, _REVISION, _COMPACTED)
                used, quota, revision, compacted = (metrics.value(text, name) for name in names)
            except ValueError as error:
                why = f"{url}: {error}"
                continue
            return Usage(
                url=url,
                at=time.monotonic(),
                share=used / quota if quota > 0 else 0,
                revision=revision,
                compacted=compacted,
            )
        if why:
            self._warn(f"cannot tell whether etcd fills up ({why})")
        return None

    async def _compact(self, usage: Usage, newest: int) -> None:
        oldest = max(usage.compacted, self._compacted)
        revision = min(newest, (oldest + usage.revision) // 2)
        if revision <= oldest:
            self._compacted = 0
            self._warn(f"etcd uses over {FULL:.0%} of its quota, and has no history to compact")
            return
        try:
            await self._request(usage.url, revision)
        except (OutcomeUnknown, Unavailable) as error:
            if "has been compacted" in str(error):
                self._compacted = revision
            else:
                self._warn(
                    f"etcd uses over {FULL:.0%} of its quota, and was not compacted: {error}"
                )
            return
        self._compacted = revision
        log.warning(
            "etcd used %.0f%% of its quota: compacted the history of all its keys up to revision "
            "%d of %d; turn on its automatic compaction",
            100 * usage.share,
            revision,
            usage.revision,
        )

    async def _request(self, url: str, revision: int) -> None:
        """Use a connection of its own, which an error may end."""
        link = Link(url, self._options)
        try:
            await link.connect()
            deadline = time.monotonic() + time_limit(CALL_TIMEOUT_S)
            await link.request("kv/compaction", {"revision": str(revision)}, deadline)
        finally:
            await link.close()

    def _warn(self, text: str) -> None:
        if text != self._warning:
            self._warning = text
            log.warning("%s; see docs/troubleshooting.md#the-dcs-refuses-writes", text)
