"""Tests that a virtual IP address survives the loss of its host. The cluster has two members and a
witness, and is installed from the wheel.

The hosts have Debian's programs, moved to where PostgreSQL's RPMs put them.
"""

import re
import shlex
import sys
import time
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from deploy import lock
from deploy.interpreter import fetch
from pgregent.operations.drill.verdict import lost_or_repeated
from pgregent.operations.drill.writers import ENTRY, Pace
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.hosts import libraries, privileges, rhel
from tests.rigs.hosts.demo import ENTRY_POINT, WRITER, Demo
from tests.rigs.hosts.hosts import NEEDS, Admin, Host, Hosts
from tests.rigs.hosts.installed import CLIENT, MEMBERS, manual
from tests.rigs.hosts.packages import ROOT
from tests.rigs.waiting import until

ADDRESS = "192.0.2.10"
_INIT = f"""
pgregent init db1=192.0.2.11 db2=192.0.2.12 db3=192.0.2.13 --witness db3 --layout rpm \\
    --virtual-ip {ADDRESS} --pgbouncer --pgbackrest /backup
"""
_WHEEL = f"""
mkdir source
cp -rL {shlex.quote(str(ROOT))}/{{pyproject.toml,README.md,LICENSE,src}} source
{shlex.quote(sys.executable)} {shlex.quote(fetch.__file__)} pgregent
pgregent/bin/python -m compileall -q -j0 --invalidation-mode=unchecked-hash pgregent/lib
{shlex.quote(sys.executable)} -m pip --python pgregent/bin/python install -q --no-deps ./source
sed -i '1s|.*|#!/opt/pgregent/bin/python|' pgregent/bin/pgregent
"""
_FROM_THE_WHEEL = "mv pgregent /opt; ln -s /opt/pgregent/bin/pgregent /usr/local/bin"
_OPEN_POOLER = "sed -i 's/5436 }/5436, 6432 }/' /etc/nftables.conf; nft -f /etc/nftables.conf"
_PGBACKREST = "runuser -u postgres -- pgbackrest --stanza=main"


@pytest.mark.needs(*NEEDS, "keepalived", "logrotate", "pgbackrest", "pgbouncer")
def test_the_address_outlives_its_host(tmp_path: Path) -> None:
    admin = Admin(tmp_path)
    admin.sh(_WHEEL + _INIT)
    copy_libraries(tmp_path / "pgregent")
    with Hosts(MEMBERS, CLIENT) as hosts:
        demo = Demo(hosts, admin, manual(), ("db1", "db2"))
        try:
            install(demo)
            with Writers(
                dsn(demo),
                through_entry=1,
                pace=Pace(rate=20.0, connect_timeout=20.0, query_timeout=30.0),
            ) as writers:
                move_the_address(demo, writers)
            with psycopg.connect(dsn(demo, port=6432)) as conn:
                keys = [key for (key,) in conn.execute(f"SELECT key FROM {TABLE}")]
            assert not list(lost_or_repeated(writers.history, keys))
            demo.primary().sh(f"{_PGBACKREST} check")
            privileges.check_log_rotation(demo.primary(), "/var/lib/pgsql")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{demo.logs()}") from error


def copy_libraries(environment: Path) -> None:
    [site] = environment.glob("lib/*/site-packages")
    libraries.copy(re.findall(r"(?m)^(\S+)==(?!.*win32)", lock.sections()["runtime"]), site)


def dsn(demo: Demo, port: int = 5435) -> str:
    """Return the manual's connection string, with only the virtual address."""
    return make_conninfo(
        demo.block(ENTRY_POINT, "host=").text,
        host=ADDRESS,
        port=port,
        **WRITER,
        sslrootcert=str(demo.folders / "ca.crt"),
    )


def install(demo: Demo) -> None:
    demo.copy_folders()
    for name in ("db3", "db1", "db2"):
        host = demo.known[name]
        host.receive(demo.admin.directory / "pgregent")
        own = rhel.MEMBER if name in demo.hosts else rhel.WITNESS
        host.sh(f"{_FROM_THE_WHEEL}{rhel.EVERY_HOST}{own}pgregent install --force {name}")
    demo.follow("Firewall")
    demo.on_each(lambda host: host.sh(_OPEN_POOLER))
    demo.wait_healthy()
    until("the first backup", lambda: "full backup" in demo.primary().sh(f"{_PGBACKREST} info"))
    assert "nothing to change" in demo.known["db1"].sh("pgregent install db1")
    holder(demo)
    demo.admit_writer()
    with psycopg.connect(dsn(demo), autocommit=True) as conn:
        conn.execute(CREATE.encode())


def holder(demo: Demo) -> Host:
    """Wait until exactly one running host has the address, and return it."""

    def only() -> Host | None:
        running = (host for host in demo.hosts.values() if host.is_on)
        found = [host for host in running if host.sh(f"ip address show to {ADDRESS}")]
        return found[0] if len(found) == 1 else None

    return until("one host has the address", only)


def move_the_address(demo: Demo, writers: Writers) -> None:
    def wait_served() -> None:
        since = time.monotonic()
        until("commits", lambda: writers.acknowledged_since(since, ENTRY) >= 5)

    first = holder(demo)
    if demo.primary() is not first:
        first.sh(f"pgregent switchover --force --candidate {first.name}")
        demo.wait_healthy()
    wait_served()
    first.off()
    wait_served()
    second = holder(demo)
    assert demo.primary() is second

    first.on()
    first.wait_booted()
    demo.wait_healthy()
    assert holder(demo) is second
    second.sh("systemctl kill -s STOP pgregent-haproxy")
    until("the address leaves a hung HAProxy", lambda: holder(demo) is first)
    wait_served()
    second.sh("systemctl kill -s CONT pgregent-haproxy")
