"""Replaces a member's host with the commands of docs/operations.md."""

from tests.rigs.hosts.demo import DATA_DIR, Applications, Demo

AS_NEW = """
systemctl disable --now pgregent pgregent-{haproxy,pgbouncer}{,-watch}
systemctl disable --now pgregent-etcd
rm -r /etc/pgregent /etc/pgbackrest /var/lib/pgregent{,-etcd} /var/lib/postgresql/pgregent
"""


def host_is_replaced(demo: Demo, _: Applications) -> None:
    """Wipe and reinstall a standby's host. Check that it archives WAL once it is the primary."""
    host = demo.standby()
    host.sh(AS_NEW)
    host.sh("cp -p /etc/pgbackrest.conf packaged; echo process-max=4 >> /etc/pgbackrest.conf")
    assert "has your settings" in host.sh(f"! pgregent install --force {host.name}")
    host.sh("test ! -e /etc/pgregent; mv packaged /etc/pgbackrest.conf")

    demo.follow("2. Install", host)
    assert host.sh(". /etc/pgregent/env; etcdctl member list").count(", started,") == 3
    demo.wait_healthy()
    host.sh(f"pgregent switchover --force --candidate {host.name}")
    host.sh("runuser -u postgres -- pgbackrest --stanza=main check")
    host.sh(f"test -d {DATA_DIR}.pgregent/spool/archive/main/out")
