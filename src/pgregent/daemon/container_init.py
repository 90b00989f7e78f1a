"""Process 1 of a container. Its exit kills PostgreSQL, so it must not be the agent itself.

It forwards signals to the agent, reaps orphaned processes, and starts the next agent. In the
chart's pods, it also forwards PostgreSQL's log.
"""

import os
import signal
import sys
import time
from pathlib import Path

from pgregent.daemon import container_output

_STOPPING = {signal.SIGTERM, signal.SIGINT}
_AWAITED = {*_STOPPING, signal.SIGHUP, signal.SIGUSR1, signal.SIGCHLD}
_RESTART_EVERY_S = 1.0
_POLL_S = 0.05


def fork_agents() -> None:
    """Return in each new child process, which becomes the agent. This process exits with the
    agent's exit code when told to stop, or when the agent exits and leaves nothing running."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _AWAITED)
    # The thread must inherit the blocked signals.
    if copy := os.environ.get(container_output.VARIABLE):
        container_output.Forwarder(Path(copy)).start()
    restarted = False
    while agent := os.fork():
        started = time.monotonic()
        if restarted:
            _wait_for_handlers(agent)
        code, stopping = _wait_for(agent)
        restarted = True
        if stopping or (code >= 0 and not _has_children()):
            sys.exit(code if code >= 0 else 128 - code)
        ended = f"exited with code {code}" if code >= 0 else f"was ended by signal {-code}"
        print(f"pgregent: the agent {ended}; starting the next one", file=sys.stderr, flush=True)
        # A request to stop stays pending meanwhile.
        time.sleep(max(0.0, started + _RESTART_EVERY_S - time.monotonic()))
    signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _wait_for_handlers(agent: int) -> None:
    """Wait until the agent handles signals, or has exited. Until then SIGTERM would kill it, and
    PostgreSQL would end without a switchover or shutdown."""
    while os.waitid(os.P_PID, agent, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
        caught = Path(f"/proc/{agent}/status").read_text().partition("SigCgt:")[2].split()[0]
        if int(caught, 16) >> (signal.SIGUSR1 - 1) & 1:
            return
        time.sleep(_POLL_S)


def _wait_for(agent: int) -> tuple[int, bool]:
    """Return the agent's exit code, and whether it was told to stop."""
    stopping = False
    while True:
        number = signal.sigwait(_AWAITED)
        if number != signal.SIGCHLD:
            stopping = stopping or number in _STOPPING
            os.kill(agent, number)
            continue
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == agent:
                return os.waitstatus_to_exitcode(ended[1]), stopping


def _has_children() -> bool:
    """Whether a process has outlived the agent, as the guard does when PostgreSQL keeps running."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True
