"""Upgrades the hosts from Debian 12 to 13, and PostgreSQL from 15 to 17, as docs/upgrade.md
says."""

import time

from tests.rigs.hosts.debian import Debian
from tests.rigs.hosts.demo import Applications, Demo, retry, type_lines
from tests.rigs.hosts.page import recipe

_ENV = ". /etc/pgregent/env\n"
# PostgreSQL records the C library's version for every locale that is not named C.
_LOCALE = "cp -rT /usr/lib/locale/C.utf8 /usr/lib/locale/en_US.utf8"
_SYSTEM = "Upgrade the operating system"


def upgrade_hosts(demo: Demo, applications: Applications, new: Debian) -> None:
    demo.on_each(lambda host: host.sh(_LOCALE))
    primary = demo.primary()
    primary.sh(f"{_ENV}createdb -T template0 -l en_US.utf8 sorted")
    for host in sorted(demo.hosts.values(), key=lambda host: host is primary):
        host.sh(recipe("upgrade.md", _SYSTEM, "disable"))
        host.reboot_into(new)
        host.sh("rm /usr/bin/python3*")
        host.sh(recipe("upgrade.md", _SYSTEM, "pgregent install"), "y\n")
        demo.wait_healthy()
        applications.wait_served(time.monotonic())
        host.sh("systemctl is-enabled pgregent; systemctl is-active pgregent-haproxy-watch")
    assert primary.sh(f"{_ENV}etcdctl endpoint status").count(", 3.5.") == len(demo.hosts)
    assert "[collation_mismatch]" in primary.sh("! pgregent doctor")
    primary.sh(recipe("upgrade.md", _SYSTEM, "reindexdb"))
    retry("doctor finds nothing", lambda: primary.sh("pgregent doctor --ignore no_backup"))


def upgrade_postgresql(demo: Demo, applications: Applications) -> None:
    """Upgrade to PostgreSQL 17, roll that back, and then upgrade again and finish."""
    host = demo.hosts["db1"]

    def version_after(commands: str) -> int:
        type_lines(host, host.debian.adapted(commands), "y")
        return int(host.sh(f"{_ENV}psql -Atc 'SHOW server_version_num'")) // 10_000

    if demo.primary().name == "db3":
        host.sh("pgregent switchover --force")
        demo.wait_healthy()
    since = time.monotonic()
    assert version_after(recipe("upgrade.md", "The way back", "--keep")) == 17
    assert version_after(recipe("upgrade.md", "The way back", "--rollback")) == 15
    applications.given_up = since, time.monotonic()
    demo.wait_healthy()
    assert version_after(recipe("upgrade.md", "", "--finish")) == 17
