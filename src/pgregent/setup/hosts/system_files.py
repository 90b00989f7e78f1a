"""The units and logrotate's file. Without the Debian package or the RPM, `install` writes them."""

import shutil
import sysconfig
from collections.abc import Collection
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.setup.hosts import ownership
from pgregent.setup.hosts.services import Service

SOURCE = Path(__file__).with_name("system")
_PACKAGE_BIN = "/usr/lib/pgregent/current/bin"
_PACKAGE_UNIT = Path("/usr/lib/systemd/system/pgregent.service")
_SEARCHED = "/usr/sbin:/usr/bin:/usr/local/sbin:/usr/local/bin"


def find_program(file: str) -> str | None:
    """Return where a program of the usual path `file` is, for the units of this host."""
    if Path(file).exists():
        return file
    return None if _PACKAGE_UNIT.exists() else shutil.which(Path(file).name, path=_SEARCHED)


def missing_from_package(services: Collection[Service]) -> dict[Path, str]:
    """Return the files that `install` has to write. Raises Refused."""
    if _PACKAGE_UNIT.exists():
        return {}
    scripts = Path(sysconfig.get_path("scripts"))
    files: dict[Path, str] = {}
    for service in services:
        text = (SOURCE / f"{service.unit}.service").read_text().replace(_PACKAGE_BIN, str(scripts))
        for file in service.programs:
            text = text.replace(file, find_program(file) or file)
        files[Path(f"/etc/systemd/system/{service.unit}.service")] = text
    if any(service.user == "postgres" for service in services):
        _check_environment(scripts)
        files[Path("/etc/logrotate.d/pgregent")] = (SOURCE / "logrotate.conf").read_text()
    return files


def _check_environment(scripts: Path) -> None:
    command = scripts / "pgregent"
    for path in (command, Path(__file__)):
        ownership.require_protected(path)
    # The watchers' units hide home directories.
    is_hidden = command.resolve().parts[1] in ("home", "root")
    if is_hidden or ownership.as_postgres(command, "--version").returncode:
        raise Refused(
            f"services of the user postgres cannot run {command}: install the wheel in "
            "/opt/pgregent, with umask 022"
        )
