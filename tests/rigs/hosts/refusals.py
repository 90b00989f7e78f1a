"""Checks on simulated hosts that `pgregent install` refuses to do harm."""

from tests.rigs.hosts.demo import Demo
from tests.rigs.hosts.hosts import Host

_SQL = "su postgres -c 'psql -X -c \"{}\" -c CHECKPOINT'"


def _refusal(host: Host, folder: str) -> str:
    return host.sh(f"pgregent install --force {folder} || code=$?; test ${{code:-0}} = 2")


def start_debian_cluster(host: Host) -> None:
    """Create and start the cluster `main`, as Debian's package of PostgreSQL does."""
    major = host.debian.postgresql
    host.sh(f"pg_createcluster {major} main -- --no-sync")
    host.sh(f"systemctl enable --now postgresql@{major}-main")


def check_before_installation(demo: Demo, host: Host) -> None:
    """Check the refusals on a new host. It is left with the package and Debian's empty cluster."""
    host.sh("apt-get install -y ./pgregent_*.deb")
    host.receive(demo.folders / "db1")
    assert "does not have the address 192.0.2.11" in _refusal(host, "db1")

    start_debian_cluster(host)
    host.sh(_SQL.format("CREATE TABLE precious ()"))
    assert f"your PostgreSQL cluster {host.debian.postgresql}/main" in _refusal(host, host.name)
    host.sh(_SQL.format("DROP TABLE precious"))

    unit = f"postgresql@{host.debian.postgresql}-main"
    assert f"stop and mask {unit}" in host.sh(f"! pgregent install {host.name}", "n\n")
    host.sh(f"test ! -e /etc/pgregent; systemctl is-active {unit}")

    host.sh("mkdir /etc/pgregent; echo mine > /etc/pgregent/haproxy.cfg")
    assert "pgregent did not write it" in _refusal(host, host.name)
    host.sh("rm -r /etc/pgregent")


def check_after_installation(demo: Demo, host: Host) -> None:
    assert "nothing to change" in host.sh(f"pgregent install {host.name}")
    hosts = " ".join(f"{name}={one.address}" for name, one in demo.hosts.items())
    host.sh(f"pgregent init -o other {hosts}")
    assert "for another host or cluster" in _refusal(host, f"other/{host.name}")
