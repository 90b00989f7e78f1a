"""Runs the commands of docs/gate.md on an application's host, with the cluster of
docs/install.md."""

import socket
import time
from functools import partial

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from pgregent.operations.drill.writers import Pace
from tests.rigs.chaos import net
from tests.rigs.cluster.checkers.rows import lost_or_repeated
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.hosts import renewal
from tests.rigs.hosts.demo import Demo, type_lines
from tests.rigs.hosts.hosts import Host
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import LIMIT_S, until

_PID = "systemctl show -P MainPID pgregent-gate"
_ROLE = "CREATE ROLE app LOGIN PASSWORD 'app'; CREATE DATABASE app OWNER app;"
# The gate must end a session on a lost primary, not the writer's own timeout.
_PACE = Pace(rate=10.0, connect_timeout=2 * LIMIT_S, query_timeout=2 * LIMIT_S)
_SLOW_APPLICATION = """\
[Unit]
After=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=sleep 2
ExecStop=curl -sf -o /var/lib/last-request localhost:8009/health
"""


def install(demo: Demo, app: Host) -> str:
    """Install the gate as a service on `app`, and check that wrong options are refused. Return the
    application's connection string."""
    package, command = recipe("gate.md", "Run it as a service").split("\n", 1)
    app.receive(demo.folders / "ca.crt")
    type_lines(app, package, "y")
    assert app.sh("systemctl list-units --no-legend 'pgregent*' 'postgres*'") == ""
    # The firewall still drops its connections to PostgreSQL.
    assert ":5432" in app.sh(f"! {command}")
    app.sh("test ! -e /etc/pgregent-gate")

    demo.primary().sh(". /etc/pgregent/env; psql -v ON_ERROR_STOP=1", _ROLE)
    demo.primary().sh(recipe("gate.md", "Admit the host", "--add-hba"))
    demo.on_each(lambda host: host.sh(recipe("gate.md", "Admit the host", "nft -f")))
    app.sh(f"umask 077; {command}")
    pid = int(app.sh(_PID))
    assert int(app.sh(f"ps -o uid= -p {pid}")) not in (0, int(app.sh("id -u postgres")))
    app.sh(command)
    with net.on(app.place), socket.create_server(("127.0.0.1", 6000)):
        addresses = (f"--listen {one}" for one in (6000, 80, "192.0.2.99:5432"))
        for wrong in (*addresses, "--cacert /etc/hostname", "--state-file s"):
            said = app.sh(f"{command.strip()} {wrong} || echo $?")
            assert wrong.split()[0] in said and said.endswith("\n2\n"), said
    assert int(app.sh(_PID)) == pid, "a repeated or refused command closed the sessions"
    dsn = recipe("gate.md", "Connect")
    return make_conninfo(dsn, password="app", sslrootcert=str(demo.folders / "ca.crt"))


def check_access(demo: Demo, app: Host, dsn: str) -> None:
    """Check that the certificate is valid for all local names, and that the application's host can
    neither log in as the superuser nor change the cluster through the REST API."""
    with net.on(app.place):
        for name in ("localhost", "127.0.0.1", "::1"):
            with psycopg.connect(dsn, host=name, hostaddr="127.0.0.1") as conn:
                assert conn.execute("SELECT host(inet_client_addr())").fetchone() == (app.address,)
        with pytest.raises(psycopg.OperationalError, match="pg_hba"):
            psycopg.connect(dsn, user="postgres", password=demo.password("superuser"))
    curl = "curl -s -o /dev/null -w '%{http_code}' --cacert ca.crt --json {}"
    paths = ("switchover", "restart", "pgregent/switchover", "pgregent/edit-config")
    for method, path in (("PATCH", "config"), *(("POST", path) for path in paths)):
        url = f"https://{demo.hosts['db1'].address}:8008/{path}"
        assert app.sh(f"{curl} -X {method} {url}") in ("401", "403"), path


def check_restart(app: Host, dsn: str) -> None:
    """Restart the service in the middle of a transaction."""
    with net.on(app.place), psycopg.connect(dsn) as conn:
        conn.execute("CREATE TABLE begun_before AS SELECT 1")
        for _ in range(2):
            pid = app.sh(_PID)
            app.sh("systemctl restart pgregent-gate")
            psycopg.connect(dsn).close()
            assert app.sh(_PID) != pid
            conn.execute("INSERT INTO begun_before VALUES (2)")
        conn.commit()
        assert "pgregent_gate_sessions" in app.sh("curl -sf localhost:8009/metrics")


def check_shutdown(app: Host) -> None:
    """Shut the host down. An ordinary service must still reach the gate while it stops."""
    app.sh("cat > /etc/systemd/system/app.service", _SLOW_APPLICATION)
    app.sh("systemctl daemon-reload; systemctl start app")
    app.sh("systemd-run --on-active=1 --timer-property=AccuracySec=1ms systemctl exit")
    until("the host is off", lambda: not app.processes())
    app.off()
    app.on()
    app.wait_booted()
    app.sh("test -s /var/lib/last-request")


def check_pooler(demo: Demo, app: Host, dsn: str) -> None:
    """Switch over while clients that never retry write through the gate and PgBouncer."""
    renewal.add_pgbouncer(demo)
    demo.admit("app")
    rule = f"nft add rule inet pgregent input ip saddr {app.address} tcp dport 6432 accept"
    demo.on_each(lambda host: host.sh(rule))
    command = recipe("gate.md", "Run it as a service").split("\n", 1)[1]
    app.sh(f"{command.strip()} --listen-pooler 6432")
    pooled = make_conninfo(dsn, port=6432)
    with net.on(app.place):
        with psycopg.connect(pooled) as conn:
            conn.execute(CREATE.encode())
        with Writers(pooled, through_entry=2, pace=_PACE) as writers:
            for _ in range(2):
                until("writes", partial(writers.acknowledged_since, time.monotonic()))
                demo.primary().sh("pgregent switchover --force")
                demo.wait_healthy()
            until("writes resume", partial(writers.acknowledged_since, time.monotonic()))
        with psycopg.connect(dsn) as conn:
            conn.execute(f"DROP TABLE {TABLE}")
    assert {attempt.outcome for attempt in writers.history} == {"ok"}


def check_power_cuts(demo: Demo, app: Host, dsn: str) -> None:
    """Cut the power of the primary's host, and then reboot the application's host. The gate must
    remember the other members, because it was given only the lost one."""
    old = demo.primary()
    app.sh(f"pgregent gate --install --cacert ca.crt --agent https://{old.address}:8008")
    with net.on(app.place):
        with psycopg.connect(dsn) as conn:
            conn.execute(CREATE.encode())
        with Writers(dsn, through_entry=2, pace=_PACE) as writers:
            until("writes", lambda: writers.acknowledged_since(0) > 10)
            old.off()
            until("writes resume", partial(writers.acknowledged_since, time.monotonic()))
    app.sh("rm ca.crt")
    app.off()
    app.on()
    app.wait_booted()
    connect = partial(psycopg.connect, dsn)
    with net.on(app.place), until("the gate", connect, ignoring=psycopg.OperationalError) as conn:
        keys = [key for (key,) in conn.execute(f"SELECT key FROM {TABLE}")]
    assert lost_or_repeated(writers.history, keys) == []
