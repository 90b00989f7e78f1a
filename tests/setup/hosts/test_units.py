"""Tests that systemd's own verification accepts the unit files in deploy/systemd."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.rigs.waiting import LIMIT_S

pytestmark = pytest.mark.needs("systemd")

UNITS = Path(__file__).resolve().parents[3] / "deploy" / "systemd"


def verify(unit: Path) -> str:
    """What systemd says of a unit; "" where nothing is wrong with it."""
    done = subprocess.run(
        # A unit that is named in After= need not be installed, and no manual page either.
        ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", str(unit)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
    output = done.stdout + done.stderr
    assert not (done.returncode and not output), f"exit code {done.returncode}"
    return output


def installed(unit: Path, folder: Path) -> Path:
    """Return a copy of the unit whose programs exist."""
    copy = folder / unit.name
    copy.write_text(re.sub(r"(?m)^(Exec\w+=)/usr/\S+", r"\1/bin/true", unit.read_text()))
    return copy


@pytest.mark.parametrize("name", sorted(path.name for path in UNITS.glob("*.service")))
def test_a_unit_is_verified(name: str, tmp_path: Path) -> None:
    assert verify(installed(UNITS / name, tmp_path)) == ""


def test_an_error_in_a_unit_is_found(tmp_path: Path) -> None:
    unit = installed(UNITS / "pgregent.service", tmp_path)
    unit.write_text(unit.read_text().replace("KillMode=process", "KillModus=process"))
    assert "KillModus" in verify(unit)
