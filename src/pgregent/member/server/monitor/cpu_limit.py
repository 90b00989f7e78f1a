"""Notices that the server's control group has used up its CPU quota, as in a pod with a limit.

The kernel does not count throttled processes as runnable, so the machine looks idle.
"""

import contextlib
import os
import time
from pathlib import Path

from pgregent.common.utilities import control_groups
from pgregent.common.utilities.small_files import read_small_file
from pgregent.postgres.system.postmaster import children_titled

SAMPLE_EVERY = 1.0
UNLIMITED_SAMPLE_EVERY = 5.0
"""Seconds between the routine samples while none of the groups has ever had a quota."""
SATURATED = 0.5
"""The part of the scheduler's periods in which a saturated group is throttled."""
SATURATED_FOR = 5.0
"""Seconds for which a group still counts as saturated."""
SERVER_NICENESS = 10
"""By how much PostgreSQL is nicer than an agent that shares a CPU limit with it. This sufficed for
half a core and 80 busy sessions. It also favours other programs under the limit, such as backups.
"""


class CpuLimit:
    """Watches the control groups, of version 1 or 2, that contain a process."""

    def __init__(
        self, *, proc: Path = Path("/proc"), cgroups: Path = Path("/sys/fs/cgroup")
    ) -> None:
        self._proc = proc
        self._cgroups = cgroups
        self._counters: dict[str, tuple[int, int]] = {}
        self._sampled_at = self._saturated_at = float("-inf")
        self._is_limited: bool = False

    @property
    def is_saturated(self) -> bool:
        """True if a quota has held the process back in most periods. Only a sample ends that: an
        agent in the same group may not run for seconds."""
        return self._sampled_at < self._saturated_at + SATURATED_FOR

    @property
    def message(self) -> str:
        """The warning about a saturated limit; empty if there is none."""
        text = "PostgreSQL has used up its CPU limit, which delays clients; raise or remove it"
        return text if self.is_saturated else ""

    def sample_routinely(self, pid: int | None) -> None:
        """Like `sample`, but seldom if there is no quota."""
        has_quota = any(periods for periods, _ in self._counters.values())
        if has_quota or time.monotonic() - self._sampled_at >= UNLIMITED_SAMPLE_EVERY:
            self.sample(pid)

    def sample(self, pid: int | None) -> None:
        """Read the counters of the process's groups, if that is due."""
        now = time.monotonic()
        if pid is not None and now - self._sampled_at >= SAMPLE_EVERY:
            before = self._counters
            self._counters = self._read(pid)
            self._sampled_at = now
            self._is_limited = False
            for group, (periods, throttled) in self._counters.items():
                periods_before, throttled_before = before.get(group, (periods, throttled))
                # The kernel counts periods only for a group that has a quota.
                self._is_limited |= periods > periods_before
                if throttled - throttled_before > SATURATED * (periods - periods_before):
                    self._saturated_at = now

    def competes_with_agent(self, postmaster: int) -> bool:
        """True if the server has this agent's priority, and both are under one quota."""
        try:
            is_equal = self._is_limited and os.getpriority(os.PRIO_PROCESS, postmaster) < _nicer()
        except OSError:
            return False
        return is_equal and self._groups(postmaster) == self._groups(os.getpid())

    def _read(self, pid: int) -> dict[str, tuple[int, int]]:
        """Return the number of all periods, and of the throttled ones, for each group."""
        found: dict[str, tuple[int, int]] = {}
        for group in self._groups(pid):
            with contextlib.suppress(OSError, KeyError, ValueError):
                words = read_small_file(f"{group}/cpu.stat").decode().split()
                stat = dict(zip(words[::2], words[1::2], strict=True))
                found[group] = int(stat["nr_periods"]), int(stat["nr_throttled"])
        return found

    def _groups(self, pid: int) -> tuple[str, ...]:
        try:
            membership = read_small_file(f"{self._proc}/{pid}/cgroup")
            return control_groups.directories(self._cgroups, membership, "cpu")
        except OSError:
            return ()


def make_server_nicer(postmaster: int) -> None:
    """Lower the priority of all the server's processes; new sessions inherit it. Among many equals,
    the agent would get too little time for its heartbeats, and could not even do this in time once
    the limit is saturated. A priority counts only within the control group. Blocks."""
    _make_nicer(postmaster)
    for pid in children_titled(postmaster, b""):
        _make_nicer(pid)


def _make_nicer(pid: int) -> None:
    with contextlib.suppress(OSError):
        if os.getpriority(os.PRIO_PROCESS, pid) < _nicer():
            os.setpriority(os.PRIO_PROCESS, pid, _nicer())


def _nicer() -> int:
    return min(19, os.getpriority(os.PRIO_PROCESS, 0) + SERVER_NICENESS)
