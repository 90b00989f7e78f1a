"""Checks that root runs nothing that postgres can change, even on a host of an earlier release."""

from tests.rigs.hosts.hosts import Host

_AS_BEFORE = """
chown postgres: /etc/pgregent/{env,agent.yml}
chmod 600 /etc/pgregent/{env,agent.yml}
runuser -u postgres -- sh -c 'echo "touch /root/ran" >> /etc/pgregent/env'
"""
_REPAIRED = """
. /etc/pgregent/env
test ! -e /root/ran -a -n "$PGPASSWORD"
grep /root/ran /etc/pgregent/env.untrusted
rm /etc/pgregent/env.untrusted
test "$(stat -c '%U:%G %a' /etc/pgregent/env)" = 'root:postgres 640'
"""


def check(host: Host) -> None:
    install = f"pgregent install --force {host.name}"
    for repair in ("dpkg --install pgregent_*.deb", install):
        host.sh(f"{_AS_BEFORE}{repair}{_REPAIRED}")
    writable = host.sh("cd /; runuser -u postgres -- find /etc/pgregent -writable -printf '%P '")
    assert not {"env", "agent.yml", "members"} & set(writable.split())

    for directory in ("/etc/pgregent", host.name):
        said = host.sh(f"chown postgres {directory}; ! {install}; chown root {directory}")
        assert "postgres can change" in said


def check_log_rotation(host: Host, home: str) -> None:
    """Rotate PostgreSQL's log, and check that the server keeps writing to the original file
    name."""
    log = f"{home}/pgregent/log/postgresql.log"
    host.sh(f"""
        logrotate --force --state /root/logrotate.state /etc/logrotate.d/pgregent
        zgrep 'database system' {log}.1.gz
        ! grep 'database system' {log} || false
        test "$(stat -c %U {log}.1.gz)" = postgres
        test /proc/"$(head -1 {home}/pgregent/main/postmaster.pid)"/fd/2 -ef {log}""")
