"""Simulates hosts as directories. Each host sees its own tablespace at the same path."""

import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.rigs.cluster.command import clean_environment
from tests.rigs.cluster.configured import PASSWORD
from tests.rigs.cluster.plain import as_servers_user, own

_BIND = 'mount --bind "$1" "$2" && shift 2 && exec "$@"'


def directory(path: Path) -> Path:
    """Create a directory of PostgreSQL's user, unless it exists."""
    path.mkdir(mode=0o700, exist_ok=True)
    own(path)
    return path


@dataclass(slots=True)
class Machine:
    """Runs commands on the simulated hosts. `base` holds all files except those of the members."""

    base: Path
    bin_dir: Path
    tablespace: Path
    """The tablespace's location, as every host sees it. It has to be short: pg_basebackup allows
    99 characters, and a clone adds 23."""
    segment_size: int = 16 << 20
    unmounted: set[Path] = field(default_factory=set[Path])
    """The hosts that see only an empty mount point at the tablespace's location."""

    def on(self, host: Path) -> list[str]:
        """Return the prefix that runs a command in a mount namespace with this host's
        tablespace."""
        shown = "mount-point" if host in self.unmounted else "tablespace"
        source = directory(directory(host) / shown)
        return ["unshare", "-m", "sh", "-c", _BIND, "sh", str(source), str(self.tablespace)]

    def spawn(
        self, host: Path, command: Sequence[object], variables: Mapping[str, str] | None = None
    ) -> subprocess.Popen[bytes]:
        """Start a command as PostgreSQL's user. Its output goes to the host's tools.log."""
        words = [*self.on(host), *as_servers_user(), *map(str, command)]
        with (host / "tools.log").open("ab") as log:
            return subprocess.Popen(
                words,
                cwd=host,
                env=clean_environment(PGPASSWORD=PASSWORD, HOME=str(host), **(variables or {})),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def run(
        self, host: Path, command: Sequence[object], variables: Mapping[str, str] | None = None
    ) -> None:
        """Run a command as `spawn` does, wait for it, and assert that it succeeds."""
        code = self.spawn(host, command, variables).wait(180)
        assert code == 0, f"{command[0]} failed:\n{last_lines(host / 'tools.log')}"


def last_lines(log: Path, count: int = 6) -> str:
    return "\n".join(log.read_text(errors="replace").splitlines()[-count:])
