"""Keeps an etcd without automatic compaction from filling up with old versions of keys.

Compaction discards the history of all keys, also those of etcd's other users. So it is a last
resort: only near the quota, only of the older half of the revisions, and never of recent ones. etcd
reuses the freed space. Its file is not defragmented, which would block the member.

A failure is no finding of its own. It does no harm while etcd has room, and `dcs_quota` says when
it has little.
"""

import logging
import time
from dataclasses import dataclass

from pgregent.common.adapters.dcs.etcd import metrics
from pgregent.common.adapters.dcs.etcd.connection import Link, Rejected
from pgregent.common.adapters.dcs.etcd.options import EtcdOptions
from pgregent.common.adapters.dcs.network import CALL_TIMEOUT_S, OutcomeUnknown
from pgregent.common.periodic.runner import Runner
from pgregent.common.periodic.work import WorkPlan
from pgregent.common.ports.time_limits import time_limit
from pgregent.core.backoff import Backoff
from pgregent.core.errors import Refused, Unavailable

CHECK_EVERY_S = 60.0
KEEP_S = 300.0
"""The history of this many seconds is always kept, as Kubernetes does."""
FULL = 0.7
"""The share of the quota from which etcd is compacted; `doctor` warns at 0.8."""
_IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes"
_REVISION, _COMPACTED = (f"etcd_debugging_mvcc_{n}_revision" for n in ("current", "compact"))
_NEEDS_ROOT = (
    "was not compacted: it allows that only to the role root; turn on its automatic compaction, "
    "as in docs/troubleshooting.md#the-dcs-refuses-writes"
)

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
        self._refusal = ""
        """Why the last attempt has failed, as long as etcd is full and nobody has compacted it."""

    def start(self, runner: Runner) -> None:
        plan = WorkPlan(
            name="compacting a full etcd",
            interval=CHECK_EVERY_S,
            delay=CHECK_EVERY_S,
            backoff=Backoff(first=CHECK_EVERY_S, limit=CHECK_EVERY_S),
            has_own_finding=True,
        )
        runner.repeat(plan, self.check)

    async def check(self) -> None:
        """Compact if that is due. Raises Refused, also between two attempts, and Unavailable."""
        usage = await self._read_usage()
        first = self._first
        if usage.share < FULL:
            self._first = None
            self._compacted = 0
            self._refusal = ""
        elif first is None:
            self._first = usage
        elif usage.compacted != first.compacted or usage.revision < first.revision:
            self._first = usage
            self._refusal = ""
        elif usage.at - first.at >= KEEP_S:
            self._first = None
            self._refusal = await self._compact(usage, first.revision)
        if self._refusal:
            raise Refused(f"etcd uses over {FULL:.0%} of its quota, and {self._refusal}")

    async def _read_usage(self) -> Usage:
        """Ask the first member that answers: all have the same keys. Raises Unavailable."""
        why = "no member has sent its metrics"
        for url in self._options.urls:
            try:
                text = await metrics.read(url, self._options.tls)
            except metrics.ERRORS:
                continue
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
        raise Unavailable("dcs", f"cannot tell whether etcd fills up ({why})")

    async def _compact(self, usage: Usage, newest: int) -> str:
        """Return why etcd is not compacted; empty if it is."""
        oldest = max(usage.compacted, self._compacted)
        revision = min(newest, (oldest + usage.revision) // 2)
        if revision <= oldest:
            self._compacted = 0
            return "has no history to compact"
        try:
            await self._request(usage.url, revision)
        except (OutcomeUnknown, Unavailable) as error:
            if isinstance(error, Rejected) and error.lacks_permission:
                return _NEEDS_ROOT
            if "has been compacted" not in str(error):
                return f"was not compacted: {error}"
            self._compacted = revision
            return ""
        self._compacted = revision
        log.warning(
            "etcd used %.0f%% of its quota: compacted the history of all its keys up to revision "
            "%d of %d; turn on its automatic compaction",
            100 * usage.share,
            revision,
            usage.revision,
        )
        return ""

    async def _request(self, url: str, revision: int) -> None:
        """Use a connection of its own, which an error may end."""
        link = Link(url, self._options)
        try:
            await link.connect()
            deadline = time.monotonic() + time_limit(CALL_TIMEOUT_S)
            await link.request("kv/compaction", {"revision": str(revision)}, deadline)
        finally:
            await link.close()
