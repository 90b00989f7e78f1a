"""Fault injection for `pgregent drill`, the benchmarks and the tests."""

import os
import signal
import subprocess
import time
from collections.abc import Generator, Iterable
from contextlib import contextmanager, suppress

from pgregent.common.adapters.processes import descendants
from pgregent.common.messages.status import ProcessIds
from pgregent.common.utilities.process_stat import process_stat

# `read` returns when this process closes the pipe or dies.
_HEAL = 'read -r _; kill -CONT "$@"'
_FREEZE = 'kill -STOP "$@"; sleep "$0"; kill -CONT "$@"'


def victims(what: str, processes: ProcessIds) -> list[int]:
    """Return the pids that a fault affects, parents first. `what` is "agent", "postgres" or
    "node"."""
    agent = processes.agent
    postmaster = processes.postmaster
    whole_node = [agent, processes.guard, postmaster]
    roots = {"agent": [agent], "postgres": [postmaster]}.get(what, whole_node)
    living = [pid for pid in roots if pid is not None]
    below = [] if what == "agent" else [pid for root in living for pid in descendants(root)]
    return list(dict.fromkeys([*living, *below]))


def kill_at_once(pids: Iterable[int]) -> float:
    """Kill the processes, and return the moment before the first signal. They are frozen first, so
    that, as in a power cut, none reacts to the end of another. This process must not be one."""
    pids = list(pids)
    moment = time.monotonic()
    _send(pids, signal.SIGSTOP)
    _send(pids, signal.SIGKILL)
    return moment


@contextmanager
def frozen(pids: Iterable[int]) -> Generator[float]:
    """SIGSTOP the processes in this order, and SIGCONT them at the end; yields the moment before.

    A shell sends SIGCONT if this process is killed meanwhile.
    """
    pids = _not_stopped(pids)
    moment = time.monotonic()
    try:
        _send(pids, signal.SIGSTOP)
        with subprocess.Popen(
            ["/bin/sh", "-c", _HEAL, "sh", *map(str, pids)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ):
            yield moment
    finally:
        _send(pids, signal.SIGCONT)


def freeze(pids: Iterable[int], seconds: float) -> None:
    """Have a shell freeze the processes for a while. This process may be one of them."""
    subprocess.Popen(
        ["/bin/sh", "-c", _FREEZE, str(seconds), *map(str, _not_stopped(pids))],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )


def _not_stopped(pids: Iterable[int]) -> list[int]:
    """Leave out what the guard has suspended, so that the end of a freeze does not resume it."""
    return [pid for pid in pids if (process := process_stat(pid)) and process.state != "T"]


def _send(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
