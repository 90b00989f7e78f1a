"""Runs systemctl."""

import os
import subprocess
import time
from collections.abc import Collection
from pathlib import Path

from pgregent.core.errors import Refused, Unavailable

_SETTLE_S = 2.0
_RUNTIME = Path("/run/systemd/system")


def _systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["systemctl", *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


def has_control() -> bool:
    """Return whether this process can change services."""
    return os.geteuid() == 0 and _RUNTIME.is_dir()


def require_control(container_page: str) -> None:
    """Raise Refused unless this process can install services."""
    if os.geteuid() != 0:
        raise Refused("only root can install a host: use sudo")
    if not _RUNTIME.is_dir():
        raise Refused(f"systemd is not running on this host; for containers, see {container_page}")


def show(unit: str, name: str) -> str:
    """Return a property of a unit, which need not exist. Raises Unavailable."""
    done = _systemctl("show", "--value", f"--property={name}", unit)
    if done.returncode:
        raise Unavailable("systemd", f"could not ask for {unit}: {done.stderr.strip()}")
    return done.stdout.strip()


def is_running(unit: str) -> bool:
    """Return whether it runs, or systemd is about to restart it."""
    return show(unit, "ActiveState") not in ("inactive", "failed")


def is_enabled(unit: str) -> bool:
    return show(unit, "UnitFileState") == "enabled"


def reload_units() -> None:
    """Have systemd read the unit files again. Raises Unavailable."""
    done = _systemctl("daemon-reload")
    if done.returncode:
        raise Unavailable("systemd", f"{done.stderr.strip()} Repeat this command")


def change(unit: str, *command: str) -> None:
    """Apply a command of systemctl to the unit. Raises Unavailable."""
    done = _systemctl(*command, unit)
    if done.returncode:
        reason = done.stderr.strip().partition("\n")[0]
        raise Unavailable(unit, f"{reason} See `journalctl -u {unit}`, then repeat this command")


def check_running(units: Collection[str]) -> None:
    """Raise Unavailable for a service that exits at once: systemd would only keep restarting it."""
    before = {unit: show(unit, "MainPID") for unit in units}
    time.sleep(_SETTLE_S)
    for unit, pid in before.items():
        if pid == "0" or pid != show(unit, "MainPID"):
            raise Unavailable(unit, f"it is installed, but exits; see `journalctl -u {unit}`")
