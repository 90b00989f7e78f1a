"""Installs, upgrades and removes the RPM with Debian's rpm, on hosts with RHEL's paths.

rpm's database is empty there, so it cannot check what the package requires. The workflow does that.
"""

import re
import time
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from deploy.packages import build, files, tree
from pgregent import __version__
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.hosts import packages, rhel, second_month
from tests.rigs.hosts.demo import Applications, Demo
from tests.rigs.hosts.hosts import NEEDS, Admin, Host, Hosts
from tests.rigs.hosts.installed import CLIENT, MEMBERS, manual

pytestmark = [pytest.mark.needs(*NEEDS, "logrotate", "pgbouncer", "rpm"), pytest.mark.timeout(1800)]

_INIT = """
pgregent init db1=192.0.2.11 db2=192.0.2.12 db3=192.0.2.13 --witness db3 --layout rpm --pgbouncer
"""
_RPM = "HOME=/root rpm --nodeps"
_HOME = Path("/", files.HOME)
_DATA_DIR = "/var/lib/pgsql/pgregent/main"
_LATER = "99-later"


def build_two_versions(folder: Path) -> tuple[Path, Path]:
    """Both have the Debian package's program, but only the first has the file `obsolete`."""
    Admin(folder).sh(f"dpkg-deb --extract {packages.build(folder).program.name} deb")
    program = folder / "deb" / files.HOME / "package"
    [release] = re.findall(f"^#!{_HOME}/([^/]+)/", (program / "bin/pgregent").read_text())
    (program / "obsolete").touch()
    values = build.template_values(__version__, release)
    [first] = build.build_rpm(folder / "first", program, values, folder)
    (program / "obsolete").unlink()
    tree.add_commands(program, _HOME / _LATER)
    values = build.template_values("99", _LATER)
    [later] = build.build_rpm(folder / "later", program, values, folder)
    return first, later


def server(host: Host) -> str:
    return host.sh(f"head -1 {_DATA_DIR}/postmaster.pid")


def change_to(demo: Demo, applications: Applications, rpm: Path) -> str:
    """Return the release that the primary's agent then runs."""
    host = demo.primary()
    before = server(host)
    with HeldSession(applications.dsn_through(host)) as session:
        host.sh(f"{_RPM} --upgrade --oldpackage {rpm.name}")
        packages.restart_agent(demo, host)
        packages.restart_watchers(demo, applications)
        assert session.intact() and server(host) == before
    return packages.running_release(host)


def remove(demo: Demo, applications: Applications, rpm: Path) -> None:
    """A running member outlasts the removal. On a stopped one, only the user's files stay."""
    host = demo.primary()
    with HeldSession(applications.dsn) as session:
        assert "DOES NOT START AT BOOT" in host.sh(f"{_RPM} --erase pgregent")
        packages.restart_agent(demo, host)
        assert session.intact()
    host.sh(f"{_RPM} --install {rpm.name}; systemctl stop pgregent 'pgregent-*'")
    demo.wait_another_primary(host)
    applications.wait_served(time.monotonic())
    host.sh(f"""
        {_RPM} --erase pgregent
        test ! -e {_HOME} -a ! -L /usr/bin/pgregent -a ! -e /usr/lib/systemd/system/pgregent.service
        test -s {_DATA_DIR}/global/pg_control -a -s /etc/pgregent/agent.yml
        {_RPM} --install {rpm.name}
        pgregent install --force {host.name}""")


def test_the_rpm_is_installed_upgraded_and_removed(tmp_path: Path) -> None:
    first, later = build_two_versions(tmp_path)
    admin = Admin(tmp_path)
    admin.sh(_INIT)

    def install(host: Host, role: str = rhel.MEMBER) -> None:
        host.receive(first)
        host.receive(later)
        host.sh(f"{rhel.EVERY_HOST}{role}{_RPM} --install {first.name}")
        host.sh(f"pgregent install --force {host.name}")
        host.sh("logrotate --debug /etc/logrotate.d/pgregent; id postgres")
        host.sh(f"{_RPM} --verify pgregent")

    with Hosts(MEMBERS, CLIENT) as hosts:
        demo = Demo(hosts, admin, manual(), ("db1", "db2"))
        try:
            demo.copy_folders()
            install(demo.known["db3"], rhel.WITNESS)
            demo.on_each(install)
            with second_month.checked_writes(demo) as applications:
                host = demo.primary()
                with psycopg.connect(make_conninfo(applications.dsn_through(host), port=6432)):
                    pass
                release = packages.running_release(host)
                assert change_to(demo, applications, later) == str(_HOME / _LATER)
                host.sh(f"test -e {release}/obsolete -a ! -e {_HOME}/current/obsolete")
                assert change_to(demo, applications, first) == release
                remove(demo, applications, first)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{demo.logs()}") from error
