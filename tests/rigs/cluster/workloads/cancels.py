"""Inserts keys with clients that send cancel requests when a commit takes long."""

from dataclasses import replace

from tests.rigs.cluster.workloads.inserts import Inserts
from tests.rigs.cluster.workloads.session import Session
from tests.rigs.cluster.workloads.workload import DIRECT, TIMEOUTS

_CANCEL_S = 0.9
"""pgregent's window is 0.3 s. The rest is for a busy machine."""
_CANCELLED_WAIT = "canceling wait for synchronous replication"


class Cancels(Inserts):
    """Also checks that no cancel request has ended a commit's wait for a standby. The server then
    reports success with a warning, which most drivers ignore."""

    entry_timeouts = tuple(replace(timeouts, cancel_s=_CANCEL_S) for timeouts in TIMEOUTS)
    direct_timeouts = replace(DIRECT, answer_s=5.0, cancel_s=_CANCEL_S)

    async def verdict(self, session: Session) -> list[str]:
        return await super().verdict(session) + [
            f"a cancel request turned the commit of key {attempt.key} into a success, "
            f"after {attempt.end - attempt.start:.1f} s on the path {attempt.path}"
            for attempt in self.attempts
            if attempt.detail.startswith(_CANCELLED_WAIT)
        ]
