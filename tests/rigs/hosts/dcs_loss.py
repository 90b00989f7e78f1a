"""Recovers from the loss of most DCS servers, with the commands of docs/troubleshooting.md."""

import time

from tests.rigs.hosts.demo import Applications, Demo, type_lines
from tests.rigs.hosts.page import recipe


def dcs_is_rebuilt(demo: Demo, applications: Applications) -> None:
    """Rebuild etcd from one server, which has missed a change of the configuration and a
    switchover."""
    rebuild = recipe("troubleshooting.md", "The DCS has lost its majority", "rebuild")
    rejoin = recipe("troubleshooting.md", "The DCS has lost its majority", "rejoin")
    survivor = demo.standby()
    lost = [host for host in demo.hosts.values() if host is not survivor]
    survivor.sh("systemctl stop pgregent-etcd")
    assert "has a majority" in survivor.sh("! pgregent dcs rebuild --force")
    survivor.sh("pgregent edit-config --pg work_mem=5MB --force; pgregent switchover --force")
    demo.wait_healthy()
    primary, timeline = demo.primary(), demo.timeline()
    for host in lost:
        host.sh("systemctl disable --now pgregent-etcd")
    lost[0].sh("rm -r /var/lib/pgregent-etcd")
    survivor.sh("systemctl start pgregent-etcd")

    type_lines(survivor, rebuild, "y")
    applications.wait_served(time.monotonic())
    survivor.sh("ls /var/lib/pgregent-etcd/aside-*/member/snap/db")
    for host in lost:
        type_lines(host, rejoin, "y")
    etcdctl = ". /etc/pgregent/env; etcdctl"
    assert survivor.sh(f"{etcdctl} member list").count(", started,") == 3
    assert "5MB" in survivor.sh(f"{etcdctl} get /service/main/config")
    assert (demo.primary(), demo.timeline()) == (primary, timeline)
