"""What a member's server needs from the other parts of its agent, which it must not import."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from pgregent.core.types.observation import Problem
from pgregent.core.types.register import Restore
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.connections.sql import Server
from pgregent.postgres.instance import Instance


class AgentView(Protocol):
    """What the server reads of the rest of its agent. No method changes anything, or waits."""

    def problems(self) -> tuple[Problem, ...]:
        """Return what the agent's other parts report with each observation."""
        ...

    def awaits_promotion(self) -> bool:
        """True while an elected member is still a standby, however long that takes."""
        ...

    def awaits_former_archiver(self) -> bool:
        """True while a new primary must leave the WAL of earlier timelines to the former one."""
        ...

    def has_other_libraries(self) -> bool:
        """True while another member has other collation versions than this one."""
        ...

    def holds_as_replaced(self, instance: Instance) -> bool:
        """True if the WAL has to be held, because a standby cluster has replaced this cluster."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerHooks:
    """What the server has other parts do. No hook has a default, because a forgotten one would drop
    a protection in silence."""

    on_address: Callable[[Server | None], None]
    """Called with `Instance.running_address` when a server is started or found running."""
    on_set_aside: Callable[[Path, int], None]
    """Called with a directory of data or WAL that was kept, and its size."""
    on_kill: Callable[[str, float | None], None]
    """Called with the reason for a kill that the core has not requested. The Unix time is given for
    an earlier kill, which the previous agent may have reported."""
    before_start: Callable[[bool], Awaitable[None]]
    """Called before each start, with True for a standby's. It may change the configuration."""
    must_hold_wal: Callable[[Instance], Awaitable[bool]]
    """Decides `ServerConfig.holds_wal` before each start and reload."""
    fetch_wal: Callable[[str, int, int, int], Awaitable[tuple[int, bytes]]]
    """Fetches WAL from another agent, given its URL, a segment number, and a byte range."""
    cut_over: Callable[[ServerConfig, Restore, bool], Path | None]
    """Moves the directories for the effect SetAside, and returns where the old data is."""
    restored_bin_dir: Callable[[ServerConfig], Path]
    """Returns the programs for the data that `cut_over` will move into place."""
    request_restart: Callable[[str], None]
    """Called with the reason when the running standby needs a restart."""
    restart_agent: Callable[[], None]
    """Called if a disk was mounted over the state directory, which the next agent has to use."""
    find_password_obstacle: Callable[[str, str], Awaitable[str]]
    """Returns why this role cannot get this password yet; empty if it can."""
