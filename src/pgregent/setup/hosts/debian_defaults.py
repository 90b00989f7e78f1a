"""The servers that Debian's packages start by themselves, on ports that a member needs.

Debian's etcd listens only on localhost, and its HAProxy nowhere, so they can stay as they are.
"""

import hashlib
import re
import subprocess
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from pgregent.core.errors import Refused
from pgregent.setup.hosts import systemd
from pgregent.setup.hosts.services import POOLER_PORT, POSTGRESQL_PORT

_FIRST_USER_OID = 16384
_POOLER_INI = Path("/etc/pgbouncer/pgbouncer.ini")


@dataclass(frozen=True, slots=True, kw_only=True)
class Unused:
    """A service that nobody has set up or stored anything in."""

    unit: str
    port: int
    what: str


def unused_services(ports: Collection[int]) -> Iterator[Unused]:
    """Yield those that take one of the ports, now or after a reboot. Raises Refused for one that
    is in use."""
    if POSTGRESQL_PORT in ports:
        yield from _clusters()
    if POOLER_PORT in ports and (
        systemd.is_enabled("pgbouncer") or systemd.is_running("pgbouncer")
    ):
        text = _POOLER_INI.read_bytes() if _POOLER_INI.exists() else b""
        packaged = _output(
            "dpkg-query", "--show", "--showformat=${Conffiles}", "pgbouncer", may_fail=True
        )
        if hashlib.md5(text, usedforsecurity=False).hexdigest() in packaged:
            yield Unused(unit="pgbouncer", port=POOLER_PORT, what="Debian's unconfigured PgBouncer")
        elif re.search(rb"(?m)^\s*listen_port\s*=\s*(?!6432\b)\d", text) is None:
            raise Refused(
                f"your PgBouncer ({_POOLER_INI}) uses port {POOLER_PORT}: give it another port, "
                "or run `systemctl disable --now pgbouncer`"
            )


def _output(*command: str, may_fail: bool = False) -> str:
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        return ""
    if done.returncode and not may_fail:
        raise Refused(f"{command[0]} failed: {done.stderr.strip()}; repair that first")
    return done.stdout


def _clusters() -> Iterator[Unused]:
    for line in _output("pg_lsclusters", "--no-header").splitlines():
        version, name, port, status, _, data_dir, *_ = line.split()
        unit = f"postgresql@{version}-{name}"
        start = Path("/etc/postgresql", version, name, "start.conf")
        is_manual = start.exists() and re.search("(?m)^(manual|disabled)", start.read_text())
        stays_down = is_manual or systemd.show(unit, "LoadState") == "masked"
        if port != str(POSTGRESQL_PORT) or (stays_down and not status.startswith("online")):
            continue
        if not _is_empty(Path(data_dir)):
            raise Refused(
                f"your PostgreSQL cluster {version}/{name} in {data_dir} uses port {port}: give it "
                f"another port, or run `systemctl mask --now {unit}`. To make the cluster of it, "
                "begin again with `pgregent init --existing-server`: see docs/existing-server.md"
            )
        yield Unused(unit=unit, port=POSTGRESQL_PORT, what="Debian's empty PostgreSQL cluster")


def _is_empty(data_dir: Path) -> bool:
    """Return whether it has no database, table or tablespace but those of initdb."""
    patterns = ("base/*", "base/*/*", "pg_tblspc/*")
    names = [path.name for pattern in patterns for path in data_dir.glob(pattern)]
    return bool(names) and not any(n.isdecimal() and int(n) >= _FIRST_USER_OID for n in names)
