"""docs/install.md and docs/operations.md as written: runs their commands on three hosts and checks
the output, while applications write.

The pages mark the blocks that are not run, mainly package installation. The hosts use the programs
installed on this machine instead. A simulated power cut does not stop the kernel, so data that was
written but not synced survives it.
"""

import re
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from itertools import chain
from pathlib import Path

import pytest

from pgregent.drill.history import acknowledged
from tests.cluster.faults import HeldSession
from tests.cluster.processes import command_line, wait_for
from tests.cluster.production import backup
from tests.cluster.production.demo import DATA_DIR, Applications, Demo, agent
from tests.cluster.production.hosts import NEEDS, Host, Hosts, what_is_missing
from tests.cluster.production.page import DOCS, Block, blocks, output_differences

INSTALL, OPERATIONS = DOCS / "install.md", DOCS / "operations.md"
MEMBERS = {"db1": 11, "db2": 12, "db3": 13}
FOURTH = {"db4": 14}
CLIENT = 100
LEASE_S = 5.0
ELSEWHERE = {
    "test_cli.py": (
        *("pgregent edit-config --pg max_connections=250 --force", "pgregent reload --force"),
        *("pgregent restart --pending --force", "pgregent restart --pg-version 15.13 --force"),
        *("pgregent pause --wait", "pgregent resume --wait"),
    ),
    "test_operators.py": ("pgregent failover --candidate db2 --accept-loss",),
}
"""Commands of operations.md that other tests run and compare with the page."""


def manual() -> list[Block]:
    return [*blocks(INSTALL), *blocks(OPERATIONS)]


def test_every_code_block_has_a_marker() -> None:
    assert {block.kind for block in manual()} == {"file", "on", "application", "not run"}
    left_out = [block for block in manual() if block.kind == "not run"]
    others = [b.where for b in left_out if not re.search("pip|apt-get install", b.text)]
    assert others == [
        "operations.md changes the files",
        "it needs an additional member",
        "it copies a file",
        "it needs a second site",
    ]


@pytest.mark.parametrize("above", ["", "<!-- at db1 -->", "<!-- shows -->"])
def test_a_block_without_a_valid_marker_is_rejected(above: str, tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        f"## 1. One\n\n<!-- file a -->\n    date\n\n## Two\n\nThen\n{above}\n    reboot\n"
    )
    with pytest.raises(ValueError, match="line 10: "):
        blocks(page)


def test_what_a_page_shows_is_compared() -> None:
    said = "| db2 | 0/3000A8 |\n| db1 | 0/30 |\n 0.3 s  begun\ndone\n"
    assert not output_differences("| db1 |   0/4C8 |\n| db3 | 0/1F |\n1.2 s  begun\ndone", said)
    assert not output_differences("done\n…", said)
    assert output_differences("gone\n…", said) == ["not said: gone"]
    assert len(output_differences("done", said)) == 3


@pytest.fixture
def demo() -> Iterator[Demo]:
    """The cluster of install.md, and a host for a fourth member."""
    assert what_is_missing() == ""
    with Hosts(MEMBERS | FOURTH, CLIENT) as hosts:
        found = Demo(hosts, manual(), MEMBERS)
        try:
            for step in steps():
                found.follow(step)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{found.logs()}") from None
        yield found


def steps() -> list[str]:
    """Return the numbered sections, each of which is a step of the installation."""
    return [*dict.fromkeys(b.section for b in blocks(INSTALL) if b.section[:1].isdigit())]


@pytest.mark.needs(*NEEDS)
@pytest.mark.timeout(900)
def test_the_pages(demo: Demo) -> None:
    demo.wait_healthy()
    check_hosts(demo)
    applications = Applications(demo)
    with applications.writing():
        for drill in (
            planned_switchover,
            power_of_the_primary_fails,
            power_of_a_standby_fails,
            agent_is_killed,
            primary_is_stopped_cleanly,
            file_has_an_error,
            password_is_changed,
            postgresql_is_patched,
            release_is_changed_and_changed_back,
            member_comes_and_goes,
            disk_is_lost,
            dcs_is_changed,
            postgres_is_killed,
        ):
            began = time.monotonic()
            drill(demo, applications)
            demo.wait_healthy()
            applications.wait_served(time.monotonic())
            print(f"{drill.__name__}: {time.monotonic() - began:.1f} s")
    assert len(acknowledged(applications.history)) > 100
    violations = applications.violations()
    assert not violations, "\n".join(violations[:20])
    assert {block.text.strip() for block in demo.not_run} == {*chain(*ELSEWHERE.values())}


@pytest.mark.needs(*NEEDS, "pgbackrest")
@pytest.mark.timeout(600)
def test_a_backup_from_before_a_failover_is_restored(demo: Demo) -> None:
    demo.wait_healthy()
    backup.back_up(demo)
    backup.insert(demo, 500)
    old = demo.primary()
    old.off()
    demo.wait_another_primary(old)
    boot_and_rejoin(demo, old)
    backup.insert(demo, 500)
    assert backup.restored_rows(demo) == backup.rows(demo) >= 1000


def check_hosts(demo: Demo) -> None:
    """Check that users, permissions and ports are as the page says."""
    user = "ps -o user= -p $(systemctl show -P MainPID %s)"
    for host in demo.hosts.values():
        assert host.sh("systemctl --failed --no-legend") == ""
        assert host.sh("find /etc/pgregent -type f ! -perm 600") == ""
        assert host.sh(user % "haproxy").strip() == "haproxy"
        assert host.sh(user % "pgregent").strip() == "postgres"
        check_firewall(host)
    primary = demo.primary()
    watched = primary.sh("cat /var/log/pgregent-haproxy-watch.log")
    assert f"the primary is {primary.address}:5432" in watched


def check_firewall(host: Host) -> None:
    """Check that a host outside the cluster reaches only HAProxy and the agents."""
    for port in (5435, 5436, 7000, 8008):
        assert reaches(host, port), f"{host.name}:{port}"
    for port in (2181, 3888, 5432):
        assert not reaches(host, port), f"{host.name}:{port}"


def reaches(host: Host, port: int) -> bool:
    """Return whether the client's host can connect; a dropped packet causes a timeout."""
    with closing(socket.socket()) as sock:
        sock.settimeout(0.2)
        return sock.connect_ex((host.address, port)) == 0


def planned_switchover(demo: Demo, _: Applications) -> None:
    old = demo.primary()
    demo.follow("Switch over")
    demo.wait_another_primary(old)


def postgres_is_killed(demo: Demo, _: Applications) -> None:
    old = demo.primary()
    demo.run("Drills", "kill -9")
    assert old.name in demo.run("Drills", "pgregent history")
    demo.wait_another_primary(old)


def power_of_the_primary_fails(demo: Demo, applications: Applications) -> None:
    old, began = demo.primary(), time.monotonic()
    old.off()
    applications.wait_served(time.monotonic())
    print(f"the power of {old.name}: {applications.downtimes(began)} s without an acknowledgement")
    demo.wait_another_primary(old)
    boot_and_rejoin(demo, old)


def power_of_a_standby_fails(demo: Demo, applications: Applications) -> None:
    standby, primary = demo.standby(), demo.primary()
    standby.off()
    applications.wait_served(time.monotonic())
    assert demo.primary() is primary
    boot_and_rejoin(demo, standby)


def boot_and_rejoin(demo: Demo, host: Host) -> None:
    """Boot the host, and check that it rejoins without manual steps."""
    host.on()
    host.wait_booted()
    demo.wait_healthy()
    check_firewall(host)


def agent_is_killed(demo: Demo, applications: Applications) -> None:
    """If the next agent starts in time, clients notice nothing."""
    host, timeline = demo.primary(), demo.timeline()
    server, old = postmaster(host), agent(host)
    with HeldSession(applications.dsn) as session:
        began = time.monotonic()
        demo.run("Drills", "-s KILL --kill-whom")
        wait_for("another agent", lambda: agent(host) not in (0, old), timeout=20)
        wait_for("its answer", lambda: demo.members(host), timeout=20)
        took = time.monotonic() - began
        demo.wait_healthy()
        # If a busy machine starts the agent too slowly, the guard stops the primary.
        if took < LEASE_S - 2:
            assert session.intact()
            assert (postmaster(host), demo.timeline()) == (server, timeline)
        else:
            print(f"another agent after {took:.1f} s: too slow to check that sessions survive")


def primary_is_stopped_cleanly(demo: Demo, _: Applications) -> None:
    old = demo.primary()
    demo.run("Drills", "systemctl stop")
    left = [" ".join(command_line(pid)) for pid in old.processes()]
    assert not [command for command in left if "postgres" in command], left
    demo.wait_another_primary(old)
    demo.run("Drills", "systemctl start", old)


def file_has_an_error(demo: Demo, _: Applications) -> None:
    host = demo.primary()
    old, file = agent(host), "/etc/pgregent/$(hostname).yml"
    host.sh(f"sed -i s/^scope:/scoop:/ {file}")
    assert "Job for pgregent" in host.sh("! systemctl reload pgregent 2>&1")
    host.sh(f"sed -i s/^scoop:/scope:/ {file}")
    host.sh("systemctl reload pgregent")
    assert agent(host) == old


def password_is_changed(demo: Demo, _: Applications) -> None:
    log_in = f"psql 'host={demo.primary().address} user=replicator replication=true' -c 'SHOW port'"
    demo.follow("Change passwords")
    assert "5432" in demo.primary().sh(f"PGPASSWORD=of-this-quarter {log_in}")
    assert "failed" in demo.primary().sh(f"! PGPASSWORD=choose-another {log_in} 2>&1")


def postgresql_is_patched(demo: Demo, _: Applications) -> None:
    """All members run the installed version, so nothing restarts."""
    timeline = demo.timeline()
    demo.run("Patch PostgreSQL", "pgregent upgrade")
    assert demo.timeline() == timeline


def release_is_changed_and_changed_back(demo: Demo, _: Applications) -> None:
    """Downgrade the installed release, and upgrade it again. test_releases.py checks that sessions
    survive and that the releases work together."""
    primary = demo.primary()
    assert release(primary) == "0.2.0"
    demo.run("Upgrade pgregent", "pgregent-0.1.0 /opt/pgregent", primary)
    assert release(primary) == "0.1.0"
    demo.run("Upgrade pgregent", "pgregent-0.2.0 /opt/pgregent", primary)
    assert release(primary) == "0.2.0"
    demo.run("Upgrade pgregent", "restart pgregent-haproxy-watch")


def release(host: Host) -> str:
    """Return the installed release that the agent runs."""
    program = host.sh(f"tr '\\0' ' ' < /proc/{agent(host)}/cmdline").split()[0]
    return program.removeprefix("/opt/pgregent-").partition("/")[0]


def member_comes_and_goes(demo: Demo, _: Applications) -> None:
    new = demo.known["db4"]
    for step in steps()[:3]:
        demo.follow(step, new)
    template = "/etc/pgregent/agent.yml.in"
    new.write(template, demo.primary().sh(f"cat {template}"))
    demo.follow("Add a member")
    demo.follow("Tell HAProxy of changed members")
    demo.hosts["db4"] = new
    demo.wait_healthy()
    del demo.hosts["db4"]
    demo.follow("Remove a member")


def disk_is_lost(demo: Demo, _: Applications) -> None:
    timeline = demo.timeline()
    demo.follow("Replace a host")
    demo.wait_healthy()
    assert demo.timeline() == timeline


def dcs_is_changed(demo: Demo, _: Applications) -> None:
    primary, timeline = demo.primary(), demo.timeline()
    demo.follow("etcd instead of ZooKeeper")
    demo.follow("Move to another DCS")
    for host in demo.hosts.values():
        host.sh("systemctl disable --now zookeeper")
    assert (demo.primary(), demo.timeline()) == (primary, timeline)


def postmaster(host: Host) -> int:
    return int(host.sh(f"head -1 {DATA_DIR}/postmaster.pid"))
