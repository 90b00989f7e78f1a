"""A member's server without the rest of its agent."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from pgregent.common.periodic.runner import Runner
from pgregent.core.errors import Unavailable
from pgregent.member.server.control.hooks import ServerHooks
from pgregent.member.server.local_server import LocalServer
from pgregent.member.server.server_config import ServerConfig


async def _no(*_: object) -> Any:
    return False


async def _no_peers(*_: object) -> Any:
    raise Unavailable("peer", "this server has no agent")


def _nothing(*_: object) -> Any:
    return None


async def same_programs(bin_dir: Path) -> None:
    """For a `Replacement` whose data is always of the member's own version."""
    raise AssertionError(f"the programs were changed to {bin_dir}")


class _NoAgent:
    """An `AgentView` with nothing to tell."""

    def problems(self) -> tuple[()]:
        return ()

    def _never(self, *_: object) -> bool:
        return False

    awaits_promotion = awaits_former_archiver = has_other_libraries = holds_as_replaced = _never


def server_alone(config: ServerConfig, **hooks: Any) -> LocalServer:
    """The hooks that are not given do nothing."""
    idle = ServerHooks(
        on_address=_nothing,
        on_set_aside=_nothing,
        on_kill=_nothing,
        before_start=_no,
        must_hold_wal=_no,
        fetch_wal=_no_peers,
        cut_over=_nothing,
        restored_bin_dir=lambda config: config.bin_dir,
        request_restart=_nothing,
        restart_agent=_nothing,
        find_password_obstacle=_no_peers,
    )
    return LocalServer(config, _NoAgent(), replace(idle, **hooks), Runner())


def replace_hooks(server: LocalServer, **hooks: Any) -> None:
    """Only for the hooks that the server calls itself, not for those that it passes on."""
    server._hooks = replace(server._hooks, **hooks)
