"""Runs systemctl."""

import subprocess

from pgregent.core.errors import Unavailable


def _systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["systemctl", *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


def show(unit: str, name: str) -> str:
    """Return a property of a unit."""
    return _systemctl("show", "--value", f"--property={name}", unit).stdout.strip()


def is_running(unit: str) -> bool:
    """Return whether it runs, or systemd is about to restart it."""
    return show(unit, "ActiveState") not in ("inactive", "failed")


def is_enabled(unit: str) -> bool:
    return show(unit, "UnitFileState") == "enabled"


def reload_units() -> None:
    """Raises Unavailable."""
    done = _systemctl("daemon-reload")
    if done.returncode:
        raise Unavailable("systemd", f"{done.stderr.strip()} Repeat this command")


def change(unit: str, *command: str) -> None:
    """Raises Unavailable."""
    done = _systemctl(*command, unit)
    if done.returncode:
        reason = done.stderr.strip().partition("\n")[0]
        raise Unavailable(unit, f"{reason} See `journalctl -u {unit}`, then repeat this command")
