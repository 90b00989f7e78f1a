"""Runs the manual's shorter recipes. Each function runs some on the cluster of docs/install.md, or
on the spare host `db4`, and checks their result."""

from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.rigs.hosts.demo import Demo, retry
from tests.rigs.hosts.hosts import Host
from tests.rigs.hosts.page import recipe
from tests.rigs.hosts.second_month import fail_over
from tests.rigs.waiting import until

_ENV = ". /etc/pgregent/env\n"
_OLD_SERVER = """
pg_createcluster {major} old -p 5440 -- --no-sync -A trust
pg_ctlcluster --skip-systemctl-redirect {major} old start
psql -p 5440 -U postgres -v ON_ERROR_STOP=1 <<'END'
ALTER ROLE postgres PASSWORD 'old';
CREATE ROLE pgregent_replicator LOGIN PASSWORD 'old';
CREATE ROLE postgres_app LOGIN PASSWORD 'app';
CREATE DATABASE app OWNER postgres_app;
\\connect app postgres_app
CREATE TABLE orders AS SELECT 7 AS n;
END
"""


def _sql(demo: Demo, query: str) -> str:
    return demo.hosts["db1"].sh(f"{_ENV}psql -qAt -v ON_ERROR_STOP=1", query).strip()


def _wait_for(demo: Demo, query: str, result: str) -> None:
    until(f"{query}: {result}", lambda: _sql(demo, query) == result, every=1)


def load_a_whole_cluster(demo: Demo) -> None:
    """Load a dump of another server, which has the agents' role names with other passwords. The
    agents' roles must not change."""
    host = demo.hosts["db2"]
    roles = "SELECT * FROM pg_authid WHERE rolname ~ '^(postgres$|pgregent)' ORDER BY oid"
    before = _sql(demo, roles)
    host.sh(_OLD_SERVER.format(major=host.debian.postgresql))
    commands = host.debian.adapted(recipe("backup.md", "Load a whole cluster"))
    commands = commands.replace("-h old-db -p 5432", "-h /run/postgresql -p 5440")
    assert "ERROR" not in host.sh(commands)
    host.sh(f"pg_ctlcluster --skip-systemctl-redirect {host.debian.postgresql} old stop")
    assert _sql(demo, roles) == before
    demo.admit("postgres_app")
    assert host.sh(f"{_ENV}PGPASSWORD=app psql -Atc 'TABLE orders' app postgres_app") == "7\n"


def archive_and_take_a_base_backup(demo: Demo) -> None:
    host = demo.hosts["db1"]
    host.sh("install -d -o postgres /backup/archive")
    demo.on_each(lambda one: one.sh("ln -s /backup/archive /archive"))
    host.sh(recipe("backup.md", "Archive WAL"))
    demo.wait_healthy()
    host.sh(recipe("backup.md", "Base backups"), f"{demo.password('replication')}\n")
    host.sh(f"/usr/lib/postgresql/{host.debian.postgresql}/bin/pg_verifybackup /backup/monday")
    last = _sql(demo, "INSERT INTO drill DEFAULT VALUES; SELECT pg_walfile_name(pg_switch_wal())")
    retry("the segment is archived", lambda: host.sh(f"ls /archive/*/{last}"))


def change_the_configuration(demo: Demo) -> None:
    demo.run("Change the configuration", "pgregent reload")
    demo.run("Change the configuration", "max_connections")
    demo.follow("Restart PostgreSQL")
    assert _sql(demo, "SHOW max_connections") == "250"
    demo.wait_healthy()
    demo.run("Patch PostgreSQL", "--pg-version")
    demo.follow("Pause automatic failover")


def choose_the_timeout(demo: Demo) -> None:
    host = demo.hosts["db1"]
    host.sh(recipe("timeout.md", "", "edit-config"), "y\n")
    until("the timeout is in force", lambda: "up to 8.3 s" in host.sh("pgregent why"))
    host.sh("pgregent edit-config --force --set failover_timeout=null")


def use_the_rest_api(demo: Demo) -> None:
    old, new = demo.primary(), demo.standby()
    commands = recipe("rest-api.md", "Changing something")
    for example, here in {
        '"n1"': f'"{old.name}"',
        '"n2"': f'"{new.name}"',
        "http://127.0.0.1": f"--cacert /etc/pgregent/ca.crt https://{old.address}",
        "admin:secret": f"pgregent:{demo.password('restapi')}",
    }.items():
        commands = commands.replace(example, here)
    old.sh(commands)
    assert demo.wait_another_primary(old) is new
    _wait_for(demo, "SHOW work_mem", "8MB")


def create_the_rewind_role(demo: Demo) -> None:
    """Create the role, and check that pg_rewind can log in and read the primary's control file."""
    _sql(demo, recipe("configuration.md", "Roles and TLS").replace("…", "secret") + "CHECKPOINT")
    demo.admit("rewinder")
    host = demo.standby()
    source = f"host={demo.primary().address} user=rewinder password=secret dbname=postgres"
    host.sh(f"""
        systemctl stop pgregent
        cd /var/lib/postgresql/pgregent
        runuser -u postgres -- /usr/lib/postgresql/{host.debian.postgresql}/bin/pg_rewind \\
            --dry-run -D main --source-server '{source}'
        systemctl start pgregent""")


def schedule_jobs_with_pg_cron(demo: Demo) -> None:
    demo.follow("Run pg_cron")
    _sql(demo, "CREATE TABLE ticks (server text DEFAULT current_setting('listen_addresses'))")
    job = _sql(demo, "SELECT cron.schedule('1 seconds', 'INSERT INTO ticks DEFAULT VALUES')")
    _wait_for(demo, "SELECT count(DISTINCT server) FROM ticks", "1")
    demo.wait_healthy()
    fail_over(demo)
    _wait_for(demo, "SELECT count(DISTINCT server) FROM ticks", "2")
    _sql(demo, f"SELECT cron.unschedule({job})")


def set_up_sites(demo: Demo) -> None:
    first = demo.primary()
    a, b, c = sorted(demo.hosts.values(), key=lambda host: host is not first)
    for site, host in {"a": a, "b": b, "c": c}.items():
        host.sh(f"echo 'site: {site}' >> /etc/pgregent/agent.yml")
    a.sh("pgregent reload --force")
    until("all have a site", lambda: all(member.get("site") for member in demo.members(a)))
    a.sh(recipe("sites.md", "Set it up"), "y\n")
    a.sh(recipe("sites.md", "Where the primary goes"), "y\n")
    assert demo.wait_another_primary(a) is b
    demo.wait_healthy()
    # There is no failback from a primary whose site was chosen.
    b.sh("pgregent switchover --force --site a")
    demo.wait_healthy()
    fail_over(demo)
    a.sh(recipe("sites.md", "Fail back").replace("=600", "=1"), "y\n")
    until("the primary is back", lambda: demo.leaders() == {a.name})
    a.sh("pgregent edit-config --force --set failback=null")


def require_a_login_for_etcd(demo: Demo) -> None:
    host = demo.hosts["db1"]
    *prepare, enable = recipe("security.md", "DCS", "etcdctl").splitlines()
    for line in prepare:
        # Otherwise etcdctl reads passwords only from a terminal.
        host.sh(_ENV + line.replace("user add", "user add --interactive=false"), "secret\n")
    login = r"sed -i '/^etcd3:/a\  username: pgregent\n  password: secret' /etc/pgregent/agent.yml"
    demo.on_each(lambda one: one.sh(login))
    demo.run("Move to another DCS", "USR1")
    host.sh(_ENV + enable)
    host.sh(f"{_ENV}! etcdctl get /service/main/config")


@contextmanager
def _running(host: Host, command: str) -> Generator[None]:
    """Run a command as if in another terminal, in /tmp."""
    pid = host.sh(f"cd /tmp; {command} >> /var/log/terminal.log 2>&1 & echo $!").strip()
    try:
        yield
    except AssertionError as error:
        raise AssertionError(f"{error}\n{host.logs()}") from error
    host.sh(f"kill {pid}; tail --pid {pid} -f /dev/null")


def _spare_host(demo: Demo) -> Host:
    host = demo.known["db4"]
    host.sh("command -v pgregent || apt-get install -y ./pgregent_*.deb")
    return host


def admit_a_host_with_its_own_haproxy(demo: Demo) -> None:
    host = _spare_host(demo)
    demo.run("Add a member", "nft")
    host.receive(demo.folders / "db1")
    host.sh("mv db1 /etc/pgregent; cp /etc/pgregent/members/* /tmp")
    assert "pg_hba.conf" in host.sh(f"{_ENV}! psql -h {demo.primary().address} -p 5432 -c SELECT")
    admit = recipe("operations.md", "Admit an application", "--add-hba")
    demo.hosts["db1"].sh(admit.replace("app app samecluster", f"all all {host.address}/32"))
    config, haproxy, watch = recipe("haproxy.md", "").splitlines()
    host.sh(f"cd /tmp; {config}")
    with _running(host, haproxy), _running(host, watch):
        fail_over(demo)
        seen = f"grep 'the primary is {demo.primary().address}' /var/log/terminal.log"
        retry("the watcher knows the new primary", lambda: host.sh(seen))
        host.sh(f"{_ENV}psql -p 5432 -c 'INSERT INTO drill DEFAULT VALUES'")
    host.sh("rm -r /etc/pgregent")


@contextmanager
def _trying(demo: Demo, up: str) -> Generator[Callable[[str], str]]:
    """Run the command `up` on the spare host, and yield a function that runs commands beside it.
    Afterwards, check that its cluster survives a failover."""
    host = _spare_host(demo)

    def terminal(commands: str) -> str:
        return host.sh(f"cd /tmp\n{commands}")

    def wait_redundant() -> None:
        retry(
            "a standby could take over", lambda: terminal("pgregent why | grep 'would take over'")
        )

    terminal("rm -f /var/log/terminal.log")
    with _running(host, up):
        retry("`ready`", lambda: terminal("grep -E '^\\S+ +ready ' /var/log/terminal.log"))
        wait_redundant()
        yield terminal
        wait_redundant()
        terminal("kill -9 $(pgregent ps -q primary) || true")
        retry("a write", lambda: terminal('psql "$(pgregent dsn)" -c "CREATE TABLE written ()"'))
    terminal("rm -r pgregent-data")


def try_the_pooler(demo: Demo) -> None:
    """Switch over while pgbench runs through PgBouncer. pgbench fails if any transaction does."""
    up, pgbench, switchover = recipe("pgbouncer.md", "").splitlines()
    writes = """psql "$(pgregent dsn)" -Atc 'TABLE pgbench_history LIMIT 1' | grep ."""
    with _trying(demo, up) as terminal, ThreadPoolExecutor() as pool:
        load = pool.submit(terminal, pgbench.replace("-T 60", "-T 30 -R 20"))
        retry("pgbench writes", lambda: terminal(writes))
        terminal(switchover)
        load.result()


def try_sites(demo: Demo) -> None:
    up, _, commands = recipe("sites.md", "").partition("\n")
    with _trying(demo, up) as terminal:
        terminal(commands)


RECIPES: list[Callable[[Demo], None]] = [
    load_a_whole_cluster,
    schedule_jobs_with_pg_cron,
    archive_and_take_a_base_backup,
    change_the_configuration,
    choose_the_timeout,
    use_the_rest_api,
    create_the_rewind_role,
    admit_a_host_with_its_own_haproxy,
    set_up_sites,
    require_a_login_for_etcd,
    try_the_pooler,
    try_sites,
]
