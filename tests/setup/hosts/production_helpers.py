"""Helpers that test_production.py shares with other tests."""

import socket
import time
from contextlib import closing

from pgregent.operations.drill.history import acknowledged
from tests.rigs.cluster.faults import HeldSession
from tests.rigs.cluster.processes import command_line
from tests.rigs.hosts import packages, privileges, refusals
from tests.rigs.hosts.demo import Applications, Demo, agent, postmaster
from tests.rigs.hosts.hosts import Host
from tests.rigs.waiting import LIMIT_S, until

FOURTH = {"db4": 14}
CHANGE = "Change the hosts' files"


def follow_the_pages(demo: Demo) -> None:
    demo.wait_healthy()
    check_hosts(demo)
    check_security(demo)
    refusals.check_after_installation(demo, demo.primary())
    packages.check_completion(demo.primary())
    privileges.check(demo.standby())
    privileges.check_log_rotation(demo.standby(), "/var/lib/postgresql")
    applications = Applications(demo)
    with applications.writing():
        for drill in (
            planned_switchover,
            power_of_a_standby_fails,
            agent_is_killed,
            primary_is_stopped_cleanly,
            file_has_an_error,
            postgresql_is_patched,
            packages.release_is_changed_and_changed_back,
            packages.package_is_removed,
            packages.installation_by_hand_is_upgraded,
            member_comes_and_goes,
            power_of_the_primary_fails,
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


def check_security(demo: Demo) -> None:
    """Nothing works without TLS, and nothing changes without a secret."""
    host = demo.primary()
    assert "[no_backup]" in host.sh("! pgregent doctor")
    doctor = host.sh("pgregent doctor --ignore no_backup")
    assert doctor.startswith("OK: main: 1 note") and "[no_archive]" in doctor, doctor
    plain = host.sh(". /etc/pgregent/env; ! PGSSLMODE=disable psql -c SELECT")
    assert "no encryption" in plain
    curl = "curl -s --http1.1 -o /dev/null -w '%{http_code}' --cacert /etc/pgregent/ca.crt"
    assert host.sh(f"{curl} -X POST https://{host.address}:8008/reload") == "401"
    for port in (2379, 2380):
        url = f"https://{host.address}:{port}/version"
        assert host.sh(f"! {curl} {url}") == "000"
        assert host.sh(f"{curl} --cert /etc/pgregent/host.pem {url}") == "200"
    secrets = "\n".join(map(demo.password, ("superuser", "replication", "restapi", "key")))
    host.sh("! grep -rqFf - /var/log /proc/[0-9]*/cmdline", secrets)


def check_hosts(demo: Demo) -> None:
    """Check that users, permissions and ports are as the page says."""
    user = "ps -o user= -p $(systemctl show -P MainPID %s)"
    for host in demo.hosts.values():
        assert host.sh("systemctl --failed --no-legend") == ""
        shared = host.sh("find /etc/pgregent -type f ! -perm 600 -printf '%f:%u:%m\\n' | sort")
        assert shared.split() == [
            *("agent.yml:root:640", "ca.crt:root:644", "env:root:640", "host.json:root:644")
        ]
        assert host.sh(user % "pgregent-haproxy").strip() == "haproxy"
        assert host.sh(user % "pgregent").strip() == "postgres"
        check_firewall(host)
    primary = demo.primary()
    watched = primary.sh("cat /var/log/pgregent-haproxy-watch.log")
    assert f"the primary is {primary.address}:5432" in watched


def check_firewall(host: Host) -> None:
    """Check that a host outside the cluster reaches only HAProxy and the agents."""
    for port in (5435, 5436, 8008):
        assert reaches(host, port, LIMIT_S), f"{host.name}:{port}"
    for port in (2379, 2380, 5432, 7000):
        assert not reaches(host, port, 0.2), f"{host.name}:{port}"


def reaches(host: Host, port: int, timeout: float) -> bool:
    """Return whether the client's host can connect; a dropped packet causes a timeout."""
    with closing(socket.socket()) as sock:
        sock.settimeout(timeout)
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
    """The next agent starts within the lease, so clients notice nothing."""
    host, timeline = demo.primary(), demo.timeline()
    server, old = postmaster(host), agent(host)
    with HeldSession(applications.dsn) as session:
        demo.run("Drills", "-s KILL --kill-who")
        demo.wait_another_agent(host, old)
        demo.wait_healthy()
        assert session.intact()
    assert (postmaster(host), demo.timeline()) == (server, timeline)


def primary_is_stopped_cleanly(demo: Demo, _: Applications) -> None:
    old = demo.primary()
    demo.run("Drills", "systemctl stop")
    left = [" ".join(command_line(pid)) for pid in old.processes()]
    assert not [command for command in left if "postgres" in command], left
    demo.wait_another_primary(old)
    demo.run("Drills", "systemctl start", old)


def file_has_an_error(demo: Demo, _: Applications) -> None:
    host = demo.primary()
    old, file = agent(host), "/etc/pgregent/agent.yml"
    host.sh(f"sed -i s/^scope:/scoop:/ {file}")
    assert "Job for pgregent" in host.sh("! systemctl reload pgregent 2>&1")
    host.sh(f"sed -i s/^scoop:/scope:/ {file}")
    host.sh("systemctl reload pgregent")
    assert agent(host) == old


def postgresql_is_patched(demo: Demo, _: Applications) -> None:
    """All members run the installed version, so nothing restarts."""
    timeline = demo.timeline()
    demo.run("Patch PostgreSQL", "pgregent upgrade")
    assert demo.timeline() == timeline


def member_comes_and_goes(demo: Demo, applications: Applications) -> None:
    new, primary = demo.known["db4"], demo.primary()
    primary.sh("sed -i 's/^tags: {}/tags: {rack: mine}/' /etc/pgregent/agent.yml")
    with HeldSession(applications.dsn) as session:
        demo.follow("Add a member")
        demo.run(CHANGE, "pgregent install")
        assert session.intact()
    primary.sh("grep 'rack: mine' /etc/pgregent/agent.yml")
    # Every server presents its new certificate, which is the first to name the new host.
    connect = "openssl s_client -CAfile /etc/pgregent/ca.crt -cert /etc/pgregent/host.pem"
    for server in ("2379", "2380", "8008", "5432 -starttls postgres"):
        verify = f"-verify_return_error -verify_ip {new.address}"
        primary.sh(f"{connect} {verify} -connect {primary.address}:{server}")

    refusals.check_before_installation(demo, new)
    demo.follow("2. Install", new)
    demo.hosts["db4"] = new
    demo.wait_healthy()
    packages.check_patroni_names(new)
    del demo.hosts["db4"]
    demo.follow("Remove a member")
    demo.run(CHANGE, "pgregent install")
    primary.sh("! grep -w db4 /etc/pgregent/{haproxy.cfg,agent.yml,members/*.yml}")
    packages.check_purge(new)


def disk_is_lost(demo: Demo, _: Applications) -> None:
    timeline = demo.timeline()
    demo.run("Replace a host", "rm -rf")
    demo.wait_healthy()
    assert demo.timeline() == timeline


def dcs_is_changed(demo: Demo, _: Applications) -> None:
    primary, timeline = demo.primary(), demo.timeline()
    section = "Move to another DCS"
    demo.run(section, "pause")
    demo.admin.sh("sed -i 's/^dcs: etcd/dcs: zookeeper/' pgregent-hosts/cluster.yml")
    demo.follow(CHANGE)
    demo.run(section, "srvr")
    demo.run(section, "USR1")
    until("no line mentions the DCS", lambda: "DCS" not in primary.sh("pgregent list"))
    demo.run(section, "resume")
    demo.run(section, "disable")
    assert (demo.primary(), demo.timeline()) == (primary, timeline)
    anonymous = f"printf srvr | openssl s_client -quiet {primary.address}:2181 || true"
    assert "Mode" not in primary.sh(anonymous)
