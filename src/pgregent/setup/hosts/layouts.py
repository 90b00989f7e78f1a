"""Where a family of Linux distributions keeps PostgreSQL."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

LayoutName = Literal["debian", "rpm"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    home: str
    """Of the user postgres."""
    bin_dir: str
    """With {} for the major version."""
    installer: str
    packages: Mapping[str, str]
    """Those that have another name than in Debian."""
    programs: Mapping[str, str]
    """The files that have another path than in Debian."""

    @property
    def data_dir(self) -> str:
        """The data directory. It is not the packages' own, which purging one would delete."""
        return f"{self.home}/pgregent/main"


LAYOUTS: dict[LayoutName, Layout] = {
    "debian": Layout(
        home="/var/lib/postgresql",
        bin_dir="/usr/lib/postgresql/{}/bin",
        installer="apt-get install",
        packages={},
        programs={},
    ),
    "rpm": Layout(
        home="/var/lib/pgsql",
        bin_dir="/usr/pgsql-{}/bin",
        installer="dnf install",
        packages={"etcd-server": "etcd"},
        programs={"/usr/sbin/pgbouncer": "/usr/bin/pgbouncer"},
    ),
}
