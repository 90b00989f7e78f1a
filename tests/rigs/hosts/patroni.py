"""Hands an installed cluster to the real Patroni, and adopts it again, by the steps of
docs/from-patroni.md."""

import json

from tests.rigs.hosts import libraries
from tests.rigs.hosts.demo import Demo, retry
from tests.rigs.hosts.hosts import Host

_LIBRARIES = (
    *("patroni", "click", "dnspython", "prettytable", "psutil", "psycopg", "psycopg-binary"),
    *("python-dateutil", "python-etcd", "pyyaml", "typing-extensions", "urllib3"),
    *("wcwidth", "ydiff"),
)
_FILE = "/etc/pgregent/agent.yml"
_PATRONICTL = f"PYTHONPATH=/opt/patroni python3 -c 'from patroni.ctl import ctl; ctl()' -c {_FILE}"
_UNIT = """\
[Service]
User=postgres
Environment=PYTHONPATH=/opt/patroni PATRONI_POSTGRESQL_BIN_DIR=/usr/lib/postgresql/{version}/bin
ExecStart=/usr/bin/python3 -m patroni {file}
KillMode=process
"""


def install(demo: Demo) -> None:
    """Give each host Patroni, and a unit that runs it with the agent's file."""
    site = demo.admin.directory / "patroni"
    site.mkdir()
    libraries.copy(_LIBRARIES, site)
    for host in demo.hosts.values():
        host.receive(site)
        unit = _UNIT.format(version=host.debian.postgresql, file=_FILE)
        host.write("/etc/systemd/system/patroni.service", unit)
        host.sh("mv patroni /opt; systemctl daemon-reload")


def hand_over(demo: Demo, primary: Host) -> None:
    """Follow the section "Back to Patroni"."""
    standbys = [host for host in demo.hosts.values() if host is not primary]
    for host in (*standbys, primary):
        host.sh("systemctl disable --now pgregent")
    for host in (primary, *standbys):
        host.sh(f"pgregent release {_FILE}")
    primary.sh("systemctl start patroni")
    _wait_listed(primary, ["Leader"])
    for host in standbys:
        host.sh("systemctl start patroni")
    _wait_listed(primary, ["Leader", *["Quorum Standby"] * len(standbys)])


def _wait_listed(host: Host, roles: list[str]) -> None:
    def listed() -> str:
        said = host.sh(f"{_PATRONICTL} list --format json")
        running = (m for m in json.loads(said) if m["State"] in ("running", "streaming"))
        assert sorted(member["Role"] for member in running) == roles, said
        return said

    retry(f"Patroni lists {roles}", listed)


def adopt(demo: Demo, primary: Host) -> str:
    """Follow the section "Move a cluster". Return what `adopt` says on the primary's host."""
    standbys = [host for host in demo.hosts.values() if host is not primary]
    take_over = f"pgregent adopt {_FILE}; systemctl enable --now pgregent"
    demo.on_each(lambda host: host.sh(f"pgregent adopt --check {_FILE}"))
    primary.sh(f"{_PATRONICTL} pause --wait")
    for host in standbys:
        host.sh("systemctl stop patroni")
    said = primary.sh(f"systemctl stop patroni; {take_over}")
    for host in standbys:
        host.sh(take_over)
    return said
