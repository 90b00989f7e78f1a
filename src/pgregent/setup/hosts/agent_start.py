"""Waits until this host's agent has started.

An agent checks the DCS and its configuration first, which can take many seconds, and systemd
restarts one that then exits. So a process that runs proves nothing. The agent listens only after
its checks, also if the DCS has no majority.
"""

import json
from contextlib import suppress
from pathlib import Path

from pgregent.common.ports.time_limits import time_limit
from pgregent.common.utilities.attempts import attempts
from pgregent.common.utilities.tcp_ports import accepts
from pgregent.core.errors import Unavailable
from pgregent.member.agent import log_copy
from pgregent.member.config.lockfile import WAITING_LOCK, lock_holder
from pgregent.member.config.schema import AgentConfig
from pgregent.setup.hosts import other_hosts, ownership, systemd
from pgregent.setup.hosts.services import SERVICES

UNIT = SERVICES["agent"].unit
_START_S = 120.0
_EXITS_MAX = 1
"""One exit is no loop: the agent may have started before this host's DCS server had joined."""
_NO_PROCESS = "0"


def wait_started(config: AgentConfig, *, may_wait: bool = False) -> None:
    """Raise Unavailable unless the agent starts, and keeps running. `may_wait`: it suffices that
    the agent waits for the conversion of an existing server."""
    exited: list[str] = []
    before = _NO_PROCESS
    for _ in attempts(time_limit(_START_S), every=0.2):
        pid = systemd.show(UNIT, "MainPID")
        if before not in (pid, _NO_PROCESS):
            exited.append(before)
        before = pid
        if len(exited) > _EXITS_MAX or not systemd.is_running(UNIT):
            break
        if _listens(config) or (may_wait and lock_holder(config.state_dir / WAITING_LOCK)):
            with suppress(Unavailable):
                systemd.check_running([UNIT])
                return
    if exited and (error := _last_error(config.state_dir, exited[-1])):
        raise Unavailable(
            UNIT, f"the agent keeps exiting: {error}\nCorrect that, then repeat this command"
        )
    what = "keeps exiting" if exited else f"does not listen on {config.restapi.listen}"
    raise Unavailable(UNIT, f"the agent {what}; see `journalctl -u {UNIT}`")


def _listens(config: AgentConfig) -> bool:
    listen = config.restapi.listen
    return accepts((listen.host.replace("*", "localhost"), listen.port), other_hosts.TIMEOUT_S)


def _last_error(state_dir: Path, pid: str) -> str:
    """Return the error with which this process has exited; empty if the log's copy has none."""
    # The user postgres could make the path lead to a file of root's.
    lines = ownership.as_postgres("tail", "-n", "1000", state_dir / log_copy.FILE).stdout
    error = ""
    for line in lines.splitlines():
        with suppress(ValueError, LookupError, TypeError):
            entry = json.loads(line)
            if entry["level"] == "ERROR" and str(entry["pid"]) == pid:
                text = str(entry["text"])
                # The caller's message says already that the agent exits.
                error = text.partition(": ")[2] if text.startswith("agent exiting") else text
    return "".join(one for one in error if one.isprintable() or one == "\n")
