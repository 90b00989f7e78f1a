"""Holds the table "Who may do what" of docs/security.md against the proxies of installed hosts.

Every host also has an address in a public network, which pg_hba does not admit. No firewall runs.
"""

import re
import socket
from collections.abc import Generator
from contextlib import closing, contextmanager
from itertools import product
from pathlib import Path

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from tests.rigs.chaos import net
from tests.rigs.hosts import packages
from tests.rigs.hosts.demo import WRITER, Demo, retry
from tests.rigs.hosts.hosts import NEEDS, Admin, Host, Hosts
from tests.rigs.hosts.installed import CLIENT, MEMBERS, manual
from tests.rigs.hosts.page import DOCS, recipe
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.needs(*NEEDS, "keepalived", "pgbouncer"), pytest.mark.timeout(1200)]

VIRTUAL = "192.0.2.10"
PORTS = {"HAProxy": (5435, 5436), "PgBouncer": (6432,)}
_INIT = f"""
pgregent init db1=192.0.2.11 db2=192.0.2.12 db3=192.0.2.13 --witness db3 --pgbouncer \\
    --virtual-ip {VIRTUAL} --failover-timeout 30
"""
_AS_IN_0_7 = "sed -i /^closed_proxies:/d pgregent-hosts/cluster.yml; pgregent init"
_PSQL = ". /etc/pgregent/env; psql -X -v ON_ERROR_STOP=1"


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> packages.Packages:
    return packages.build(tmp_path_factory.mktemp("packages"))


def public(host: Host) -> str:
    return host.address.replace("192.0.2.", "198.51.100.")


@contextmanager
def cluster(built: packages.Packages, admin: Admin, options: str = "") -> Generator[Demo]:
    def install(host: Host) -> None:
        host.receive(built.program)
        host.sh(f"ip address add {public(host)}/24 dev eth0; apt-get install -y ./pgregent_*.deb")
        host.sh(f"pgregent install --force {options} {host.name}")

    with Hosts(MEMBERS, CLIENT) as hosts:
        net.run("ip", "address", "add", f"198.51.100.{CLIENT}/24", "dev", "eth0")
        demo = Demo(hosts, admin, manual(), ("db1", "db2"))
        try:
            demo.copy_folders()
            install(demo.known["db3"])
            demo.on_each(install)
            demo.wait_healthy()
            create = "CREATE ROLE unlisted LOGIN PASSWORD 'secret'"
            retry("a role is created", lambda: demo.primary().sh(_PSQL, create))
            yield demo
        except AssertionError as error:
            raise AssertionError(f"{error}\n{demo.logs()}") from error


def connect(address: str, port: int, login: dict[str, str]) -> psycopg.Connection:
    options = {"dbname": "postgres", "sslmode": "require", "connect_timeout": "20", **login}
    return psycopg.connect(make_conninfo(host=address, port=port, **options))


def admits(address: str, port: int, login: dict[str, str]) -> bool:
    """PgBouncer lets a client wait while PostgreSQL refuses the role."""
    try:
        with connect(address, port, {"connect_timeout": "5", **login}) as conn:
            return conn.execute("SHOW port").fetchone() is not None
    except psycopg.OperationalError:
        return False


def listens(address: str, port: int) -> bool:
    with closing(socket.socket()) as sock:
        sock.settimeout(LIMIT_S)
        return sock.connect_ex((address, port)) == 0


def manuals_table() -> dict[str, dict[str, bool]]:
    text = (DOCS / "security.md").read_text().partition("## The proxies")[2]
    table = re.search(r"(?m)(^\|.*\n)+", text)
    assert table is not None
    head, _, *rows = ([c.strip() for c in row.split("|")[1:-1]] for row in table[0].splitlines())
    return {
        who: {column: cell == "yes" for column, cell in zip(head[1:], cells, strict=True)}
        for who, *cells in rows
    }


def check_table(demo: Demo, writer: dict[str, str], superuser: str, replicator: str) -> None:
    agent = {"user": superuser, "password": demo.password("superuser")}
    standby = {"user": replicator, "password": demo.password("replication")}
    certificate = dict.fromkeys(("sslcert", "sslkey"), str(demo.folders / "db1/host.pem"))
    callers = {
        "a role that you have admitted": [writer],
        "any other role, also `postgres`": [
            {"user": "unlisted", "password": "secret"},
            agent | {"user": "postgres"},
        ],
        "the agents' passwords": [agent, standby, standby | {"replication": "true"}],
        "the superuser's password and a host's `host.pem`": [agent | certificate],
    }
    table = manuals_table()
    assert table.keys() == callers.keys()
    for address in (*(host.address for host in demo.hosts.values()), VIRTUAL):
        for port in (5435, 5436, 6432):
            until(f"{address}:{port} serves", lambda a=address, p=port: admits(a, p, writer))
            assert admits(address, port, writer | certificate)
        assert not listens(address, 7000)
        for who, logins in callers.items():
            for proxy, ports in PORTS.items():
                found = {admits(address, port, login) for port in ports for login in logins}
                assert found == {table[who][proxy]}, (who, proxy, address)
    for host in demo.hosts.values():
        assert not [port for port in (5435, 5436, 6432, 7000) if listens(public(host), port)]
        assert "db2" in host.sh("curl -sf http://localhost:7000/")
        host.sh(f"{_PSQL} -c SELECT; runuser -u postgres -- env -i psql -X -c SELECT")


def admit_writer(demo: Demo) -> dict[str, str]:
    """Admit the role only through the proxies, with the manual's line."""
    demo.primary().sh(_PSQL, "CREATE ROLE writer LOGIN SUPERUSER PASSWORD 'secret'")
    command = recipe("operations.md", "Admit an application", "--add-hba")
    demo.primary().sh(command.replace("app app", "all writer"))
    return WRITER


def check_wide_lines(demo: Demo, superuser: str, replicator: str) -> None:
    """Lines for the members' network admit neither the agents' roles nor postgres."""
    primary = demo.primary()
    password = demo.password("superuser")
    primary.sh(_PSQL, f"ALTER ROLE postgres PASSWORD '{password}'")
    for databases in ("all", "replication"):
        line = f"host {databases} all 192.0.2.0/24 scram-sha-256"
        primary.sh(f"pgregent edit-config --add-hba '{line}' --force")
    passwords = {
        superuser: password,
        "postgres": password,
        replicator: demo.password("replication"),
    }
    for host in demo.hosts.values():
        unlisted = {"user": "unlisted", "password": "secret", "sslmode": "disable"}
        assert admits(host.address, 5435, unlisted)
        ways = product(passwords, (5435, 5436, 6432), ("disable", "require"), ("false", "true"))
        for user, port, sslmode, replication in ways:
            login = {"user": user, "password": passwords[user], "sslmode": sslmode}
            assert not admits(host.address, port, login | {"replication": replication}), login


def shares_sessions(address: str, login: dict[str, str]) -> bool:
    with connect(address, 6432, login) as one, connect(address, 6432, login) as other:
        one.execute("SET lock_timeout = '7min'")
        one.commit()
        return other.execute("SHOW lock_timeout").fetchone() == ("7min",)


def check_agents_still_log_in(demo: Demo) -> None:
    """Clone a standby, and switch over to it."""
    old = demo.primary()
    old.sh(f"pgregent reinit --force --wait main {demo.standby().name}")
    demo.wait_healthy()
    retry("a switchover", lambda: old.sh("pgregent switchover --force"))
    demo.wait_another_primary(old)
    demo.wait_healthy()


def is_reported(demo: Demo) -> bool:
    return "[proxies_open]" in demo.primary().sh("pgregent doctor || true")


def test_a_new_cluster_admits_what_the_manual_says(
    built: packages.Packages, tmp_path: Path
) -> None:
    admin = Admin(tmp_path)
    admin.sh(_INIT)
    with cluster(built, admin) as demo:
        writer = admit_writer(demo)
        check_table(demo, writer, "pgregent", "pgregent_replicator")
        assert not admits(demo.primary().address, 5432, writer)
        assert not shares_sessions(VIRTUAL, writer)
        said = demo.primary().sh("pgregent doctor || true")
        assert not re.search(r"\[(prox\w+|access_differs|invalid_line)\]", said), said
        check_wide_lines(demo, "pgregent", "pgregent_replicator")
        check_agents_still_log_in(demo)


def test_an_older_cluster_is_closed_host_by_host(built: packages.Packages, tmp_path: Path) -> None:
    admin = Admin(tmp_path)
    admin.sh(_INIT + _AS_IN_0_7)
    with cluster(built, admin, "--keep-proxies-open") as demo:
        primary, standby = demo.primary(), demo.standby()
        assert not is_reported(demo)
        demo.on_each(lambda host: host.sh("rm /etc/pgregent/proxies.json"))
        assert is_reported(demo)
        writer = admit_writer(demo)
        assert shares_sessions(primary.address, writer)
        unlisted = {"user": "unlisted", "password": "secret"}
        with connect(primary.address, 5435, writer) as staying:
            primary.sh(_PSQL, "CREATE ROLE consumer LOGIN REPLICATION PASSWORD 'secret'")
            consumer = {"user": "consumer", "password": "secret", "replication": "database"}
            with connect(public(standby), 5435, unlisted), connect(primary.address, 5435, consumer):
                said = standby.sh(f"! pgregent install --force {standby.name}")
            assert "role consumer" in said and "role replicator" not in said
            assert "unlisted" in said and f"198.51.100.{CLIENT}" in said and "writer" not in said
            for host in (primary, standby, primary):
                assert is_reported(demo)
                host.sh(f"pgregent install --force --close-proxies {host.name}")
                host.sh(_PSQL, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
                demo.wait_healthy()
                staying.execute("SELECT")
        assert not is_reported(demo)
        assert "nothing to change" in primary.sh(f"pgregent install {primary.name}")
        check_table(demo, writer, "postgres", "replicator")
        assert not shares_sessions(primary.address, writer)
        check_wide_lines(demo, "postgres", "replicator")
        check_agents_still_log_in(demo)
