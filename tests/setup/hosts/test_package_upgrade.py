"""Upgrades hosts from the package of release 0.7, which runs on Debian's Python, and back."""

import shlex
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from deploy.packages.tree import INTERPRETER
from tests.rigs import releases
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.hosts import packages, second_month
from tests.rigs.hosts.demo import Demo, agent, postmaster
from tests.rigs.hosts.hosts import NEEDS, Admin, Host, Hosts
from tests.rigs.hosts.installed import CLIENT, MEMBERS, manual
from tests.rigs.hosts.page import recipe

pytestmark = [pytest.mark.needs(*NEEDS, "git"), pytest.mark.timeout(1800)]

_DEBIANS_PYTHON = "python3.11"
_OWN_PYTHON = Path(INTERPRETER).name


def build_old_package(admin: Admin) -> Path:
    """Build it as that release's `make deb` does, and leave its checkout in the folder `old`."""
    admin.sh(f"""
        mkdir old
        git -C {shlex.quote(str(packages.ROOT))} archive {releases.RELEASES["0.7"]} | tar -x -C old
        {shlex.quote(sys.executable)} old/deploy/debian/build.py old""")
    [package] = admin.directory.glob("old/pgregent_*.deb")
    return package


def guard(host: Host) -> int:
    return int(host.sh(f"ps -o ppid= -p {postmaster(host)}"))


def interpreter(host: Host, pid: int) -> str:
    """Return its name, which ends in "(deleted)" if a package has removed the file."""
    return Path(host.sh(f"readlink /proc/{pid}/exe").strip()).name


def change_to(demo: Demo, package: Path, python: str) -> None:
    """Take the manual's steps, and check that only the agents and the watchers are replaced."""

    def servers() -> dict[str, tuple[int, int, str]]:
        return {
            name: (postmaster(host), guard(host), interpreter(host, guard(host)))
            for name, host in demo.hosts.items()
        }

    for host in demo.hosts.values():
        host.sh("rm pgregent_*.deb")
        host.receive(package)
    before = servers(), demo.timeline()
    with second_month.checked_writes(demo) as applications, ExitStack() as stack:
        dsns = map(applications.dsn_through, demo.hosts.values())
        sessions = [stack.enter_context(HeldSession(dsn)) for dsn in dsns]
        demo.run("Upgrade pgregent", "apt-get install")
        packages.restart_watchers(demo, applications)
        assert all(session.intact() for session in sessions)
        assert (servers(), demo.timeline()) == before
    assert {interpreter(host, agent(host)) for host in demo.hosts.values()} == {python}


def test_sessions_and_guards_outlast_the_upgrade_and_the_way_back(tmp_path: Path) -> None:
    admin = Admin(tmp_path)
    old, new = build_old_package(admin), packages.build(tmp_path).program
    admin.sh(f"PYTHONPATH=old/src {recipe('install.md', '1. Prepare', 'pgregent init')}")
    with Hosts(MEMBERS, CLIENT) as hosts:
        demo = Demo(hosts, admin, manual(), MEMBERS)
        try:
            demo.copy_folders()
            demo.on_each(lambda host: host.receive(old))
            demo.follow("2. Install")
            demo.wait_healthy()

            change_to(demo, new, _OWN_PYTHON)
            demo.on_each(
                lambda host: host.sh(f"pgregent install --force --keep-proxies-open {host.name}")
            )
            # The way back begins with guards of both releases, the primary's a new one.
            standby = demo.standby()
            standby.sh("systemctl restart pgregent")
            demo.wait_healthy()
            standby.sh(f"pgregent switchover --force --candidate {standby.name}")
            demo.wait_healthy()
            assert interpreter(standby, guard(standby)) == _OWN_PYTHON

            change_to(demo, old, _DEBIANS_PYTHON)
            with second_month.checked_writes(demo):
                second_month.fail_over(demo)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{demo.logs()}") from error
