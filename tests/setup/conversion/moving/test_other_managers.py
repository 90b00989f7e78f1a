"""Runs the steps of docs/moving.md that take repmgr and pg_auto_failover out, with the real
programs, and then makes the server the first member of a cluster.

There is no systemd here, so the steps' `systemctl` is a function that stops the same processes.
"""

import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import psycopg
import pytest

from tests.rigs.cluster.command import clean_environment, run_command
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.cluster.nodes import execute
from tests.rigs.cluster.plain import own
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import until

PAGE = "moving.md"
REPMGR = "From repmgr"
AUTO_FAILOVER = "From pg_auto_failover"
SYSTEMCTL = """
systemctl() {
  runtime=$XDG_RUNTIME_DIR/pg_autoctl$PGDATA
  case "$*" in
    'disable --now repmgrd') pid=$(cat repmgrd.pid) ;;
    'disable --now pgautofailover') pid=$(head -n 1 "$runtime/pg_autoctl.pid") ;;
    'mask postgresql@15-main') return ;;
    *) return 1 ;;
  esac
  kill "$pid" && while grep -qs '^State:.[^Z]' "/proc/$pid/status"; do sleep 0.1; done
}
"""


@dataclass(frozen=True, slots=True)
class Host:
    """A directory in which the old manager runs a server, with the port and the data directory of
    the member `name`."""

    cluster: ConfiguredCluster
    name: str

    @property
    def home(self) -> Path:
        return self.cluster.base / self.name

    @property
    def port(self) -> int:
        return self.cluster.ports[self.name]

    def conninfo(self, user: str = "postgres", database: str = "postgres") -> str:
        return f"host={HOST} port={self.port} user={user} dbname={database}"

    def sql(self, query: str) -> list[tuple[object, ...]]:
        return execute(f"{self.conninfo()} host={self.home}", query)

    @property
    def _variables(self) -> dict[str, str]:
        places = (
            "PGHOST",
            "PG_REGRESS_SOCK_DIR",
            "XDG_CONFIG_HOME",
            "XDG_DATA_HOME",
            "XDG_RUNTIME_DIR",
        )
        return dict.fromkeys(places, str(self.home)) | {
            "PATH": f"{self.cluster.bin_dir}:{os.environ['PATH']}:/usr/sbin",
            "PGDATA": str(self.home / "data"),
            "PGPORT": str(self.port),
        }

    def run(self, commands: str) -> str:
        """Run commands as root, and return their output."""
        commands = commands.replace("/etc/repmgr.conf", str(self.home / "repmgr.conf"))
        commands = commands.replace("/var/lib/postgresql/15/main", str(self.home / "data"))
        done = run_command("bash", "-c", SYSTEMCTL + commands, cwd=self.home, **self._variables)
        assert done.code == 0, done.message
        return done.out

    def as_postgres(self, command: str) -> str:
        return self.run(f"runuser -u postgres -- {command}")

    def start(self, *command: str) -> subprocess.Popen[bytes]:
        with (self.home / "manager.log").open("ab") as log:
            return subprocess.Popen(
                ["runuser", "-u", "postgres", "--", *command],
                cwd=self.home,
                env=clean_environment(**self._variables),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )


@pytest.fixture
def hosts(bin_dir: Path) -> Iterator[list[Host]]:
    with ConfiguredCluster(bin_dir, ("n1", "n2", "n3"), {"synchronous_mode": True}) as cluster:
        found = [Host(cluster, name) for name in cluster.names]
        for host in found:
            host.home.mkdir()
            own(host.home)
        yield found


def assert_plain_server(primary: Host, standby: Host, *roles: str) -> None:
    """The server commits alone, and the old manager has left no slot and cannot log in."""
    primary.sql("INSERT INTO kept VALUES (2)")
    assert primary.sql("SELECT slot_name FROM pg_replication_slots") == []
    assert not (standby.home / "data/postmaster.pid").exists()
    for role in roles:
        login = f"SELECT rolcanlogin FROM pg_roles WHERE rolname = '{role}'"
        assert primary.sql(login) == [(False,)]


def assert_adoption_and_failover(primary: Host, standby: Host) -> None:
    cluster = primary.cluster
    primary.sql(f"ALTER ROLE postgres PASSWORD '{PASSWORD}'")
    with (primary.home / "data/pg_hba.conf").open("a") as rules:
        for database in ("all", "replication"):
            rules.write(f"host {database} all {HOST}/32 scram-sha-256\n")
    primary.sql("SELECT pg_reload_conf()")
    (standby.home / "data").rename(standby.home / "old")
    cluster.write_file(primary.name)
    done = cluster.on_host(primary.name, "adopt", "--standalone")
    assert done.code == 0, done.message
    cluster.start(primary.name).wait_passing("/primary", primary.name)
    cluster.start(standby.name).wait_passing("/sync", standby.name)
    cluster.sql(primary.name, "INSERT INTO kept VALUES (3)")
    cluster.kill(primary.name)
    cluster.wait_passing("/primary", standby.name)
    cluster.sql(standby.name, "INSERT INTO kept VALUES (4)")
    assert cluster.sql(standby.name, "SELECT sum(n) FROM kept") == [(1 + 2 + 3 + 4,)]


def write_repmgr_file(host: Host, number: int) -> None:
    repmgr = f"repmgr -f {host.home}/repmgr.conf"
    (host.home / "repmgr.conf").write_text(f"""
        node_id={number}
        node_name='{host.name}'
        conninfo='{host.conninfo("repmgr", "repmgr")}'
        data_directory='{host.home}/data'
        pg_bindir='{host.cluster.bin_dir}'
        use_replication_slots=yes
        failover=automatic
        promote_command='{repmgr} standby promote'
        follow_command='{repmgr} standby follow'
        repmgrd_pid_file='{host.home}/repmgrd.pid'
    """)


@pytest.mark.needs("repmgr")
def test_repmgr_is_taken_out(hosts: list[Host]) -> None:
    primary, standby, _ = hosts
    start = f"pg_ctl start -l startup.log -o '-h {HOST} -k \"$PGHOST\"'"
    for number, host in enumerate((primary, standby), start=1):
        write_repmgr_file(host, number)
    primary.as_postgres("initdb --no-sync --auth=trust")
    primary.run("echo \"shared_preload_libraries = 'repmgr'\" >>data/postgresql.conf")
    primary.as_postgres(start)
    primary.sql("CREATE ROLE repmgr SUPERUSER LOGIN")
    primary.sql("CREATE DATABASE repmgr")
    primary.as_postgres("repmgr -f /etc/repmgr.conf primary register")
    source = primary.conninfo("repmgr", "repmgr")
    standby.as_postgres(f"repmgr -f /etc/repmgr.conf -d '{source}' standby clone --fast-checkpoint")
    standby.as_postgres(start)
    standby.as_postgres("repmgr -f /etc/repmgr.conf standby register --wait-sync")
    primary.sql("ALTER SYSTEM SET synchronous_standby_names = 'n2'")
    primary.sql("SELECT pg_reload_conf()")
    primary.sql("CREATE TABLE kept AS SELECT 1 AS n")
    daemons = [
        host.start("repmgrd", "-f", f"{host.home}/repmgr.conf", "--daemonize=false")
        for host in (primary, standby)
    ]
    until("the daemons run", lambda: all((h.home / "repmgrd.pid").exists() for h in hosts[:2]))
    started = primary.sql("SELECT pg_postmaster_start_time()")

    primary.run(recipe(PAGE, REPMGR, "service pause"))
    for host in (primary, standby):
        host.run(recipe(PAGE, REPMGR, "--now repmgrd"))
    primary.run(recipe(PAGE, REPMGR, "synchronous_standby_names"))
    standby.run(recipe(PAGE, REPMGR, "systemctl mask"))
    primary.run(recipe(PAGE, REPMGR, "DROP EXTENSION"))

    until("the daemons have ended", lambda: all(one.poll() is not None for one in daemons))
    assert primary.sql("SELECT pg_postmaster_start_time()") == started
    assert_plain_server(primary, standby, "repmgr")
    assert_adoption_and_failover(primary, standby)


@pytest.mark.needs("pg_auto_failover")
def test_pg_auto_failover_is_taken_out(hosts: list[Host]) -> None:
    primary, secondary, monitor = hosts
    options = ("--auth", "trust", "--no-ssl", "--hostname", HOST, "--listen", HOST, "--run")
    url = f"postgres://autoctl_node@{HOST}:{monitor.port}/pg_auto_failover"

    def wait_for_states(**states: str) -> None:
        query = (
            "SELECT nodename, goalstate FROM pgautofailover.node WHERE reportedstate = goalstate"
        )
        until(f"{states}", lambda: dict(execute(url, query)) == states, ignoring=psycopg.Error)

    managers = [monitor.start("pg_autoctl", "create", "monitor", *options)]
    wait_for_states()
    create = ("pg_autoctl", "create", "postgres", "--monitor", url, *options)
    managers.append(primary.start(*create, "--name", "n1"))
    wait_for_states(n1="single")
    managers.append(secondary.start(*create, "--name", "n2"))
    wait_for_states(n1="primary", n2="secondary")
    primary.sql("CREATE TABLE kept AS SELECT 1 AS n")
    primary.sql(f"ALTER SYSTEM SET unix_socket_directories = '{primary.home}'")

    assert "secondary" in secondary.run(recipe(PAGE, AUTO_FAILOVER, "show state"))
    secondary.run(recipe(PAGE, AUTO_FAILOVER, "drop node"))
    wait_for_states(n1="single")
    primary.run(recipe(PAGE, AUTO_FAILOVER, "pg_ctl start"))
    monitor.run("systemctl disable --now pgautofailover")

    until("the managers have ended", lambda: all(one.poll() is not None for one in managers))
    address = "SELECT setting, source FROM pg_settings WHERE name IN ('listen_addresses', 'port')"
    assert primary.sql(address) == [
        (one, "configuration file") for one in (HOST, str(primary.port))
    ]
    assert_plain_server(primary, secondary, "pgautofailover_monitor", "pgautofailover_replicator")
    assert_adoption_and_failover(primary, secondary)
