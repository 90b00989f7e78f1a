"""Runs the commands of docs/existing-server.md as written, on hosts with systemd, while an
application writes to a tuned Debian server."""

import re
from pathlib import Path

import psycopg
import pytest

from tests.rigs.hosts import packages
from tests.rigs.hosts.demo import Demo, retry, type_lines
from tests.rigs.hosts.hosts import NEEDS, Host
from tests.rigs.hosts.page import Block, output_differences, recipe
from tests.setup.hosts.existing_server_helpers import (
    CONF,
    DATA,
    SECRETS,
    check_clients,
    dsn,
    load,
    purge_postgresql,
    roles,
    sql,
    started_at,
    tuned_server,
)

LIBRARY = "/usr/lib/postgresql/15/lib/pg_stat_statements.so"
UNIT = "postgresql@15-main"


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> packages.Packages:
    return packages.build(tmp_path_factory.mktemp("packages"))


def refusal(host: Host, command: str) -> str:
    return host.sh(f"{command} || code=$?; test ${{code:-0}} = 2", "y\n")


def check_output(host: Host, block: Block) -> str:
    said = host.sh(block.text)
    assert not output_differences(block.shown, said), said
    return said


def switch_over(demo: Demo, host: Host) -> None:
    host.sh(f"pgregent switchover --candidate {host.name} --force")
    demo.wait_healthy()


@pytest.mark.needs(*NEEDS)
@pytest.mark.timeout(1500)
def test_a_tuned_server_becomes_a_cluster_and_a_plain_server_again(
    built: packages.Packages, tmp_path: Path
) -> None:
    with tuned_server(built, tmp_path, app1=21) as demo:
        db1, db2, db3 = demo.hosts.values()
        before = started_at(db1), roles(db1)
        demo.admin.sh(recipe("existing-server.md", "1. Prepare"))
        demo.copy_folders()
        new_host = recipe("existing-server.md", "2. Install the new hosts")
        commands = recipe("existing-server.md", "3. Install the server's host", "apt")
        *setup, install = commands.splitlines()
        db3.sh(f"mv {LIBRARY} /root")
        for host in (db2, db3):
            type_lines(host, new_host, "y")
        type_lines(db1, "\n".join(setup), "y")

        said = refusal(db1, "pgregent install db1")
        assert "--accept certificate" in said and "db3: the library pg_stat_stat" in said
        db1.sh("test ! -e /etc/pgregent")
        for host in (db2, db3):
            host.sh("test ! -e /var/lib/postgresql/pgregent/main")
        db3.sh(f"mv pg_stat_statements.so {LIBRARY}")

        with load(db1):
            assert started_at(db1) == before[0]
            said = type_lines(db1, install, "y")
            restarted = started_at(db1)
            shown = demo.block("3. Install the server's host", "pgregent list")
            retry("both stream", lambda: check_output(db1, shown))
        assert before[0] != restarted == started_at(db1) and roles(db1) == before[1]
        assert db1.sh("readlink /var/lib/postgresql/pgregent/main") == f"{DATA}\n"
        assert db1.sh(f"systemctl show -P ActiveState {UNIT}") == "inactive\n"
        assert "nothing to change" in db1.sh("pgregent install db1")
        keys = db1.sh(". /etc/pgregent/env; etcdctl get --prefix /")
        assert not any(secret in keys + said for secret in SECRETS)
        assert "/conversion/" not in keys
        for host in demo.hosts.values():
            check_clients(host)
        check_the_successor(demo, said)
        check_debians_programs(demo)
        check_the_way_back(demo)


def check_the_successor(demo: Demo, last_lines: str) -> None:
    app = demo.known["app1"]
    db2 = demo.hosts["db2"]
    gate = recipe("existing-server.md", "4. Move the applications to a gate")
    assert gate.splitlines()[-1] in last_lines
    app.receive(demo.folders / "ca.crt")
    type_lines(app, gate, "y")
    switch_over(demo, db2)
    psql = "PGPASSWORD=shop psql -h localhost -U shop shop -qAtX -v ON_ERROR_STOP=1"
    query = "SELECT inet_server_addr(), date '03/04/2027'"
    assert retry("the gate serves", lambda: app.sh(psql, query)) == "192.0.2.12|2027-04-03\n"
    assert re.findall(r"(?m)^warning: .*\[(\w+)\]", db2.sh("pgregent doctor || true")) == [
        "no_backup"
    ]


def check_debians_programs(demo: Demo) -> None:
    db1 = demo.hosts["db1"]
    db1.off()
    db1.on()
    db1.wait_booted()
    demo.wait_healthy()
    assert db1.sh(f"systemctl show -P ActiveState {UNIT}") == "inactive\n"
    purge_postgresql(db1)
    switch_over(demo, db1)


def check_the_way_back(demo: Demo) -> None:
    db1, db2, db3 = demo.hosts.values()
    for host in (db3, db2, db1):
        host.sh(recipe("existing-server.md", "Back to a plain server", "disable"))
    release = recipe("existing-server.md", "Back to a plain server", "release")
    assert release.splitlines()[-1] in db1.sh(release)
    check_clients(db1)
    sql(db1, "CREATE TABLE alone ()")
    assert sql(db1, "SELECT slot_name FROM pg_replication_slots") == ""
    assert db1.sh("pg_lsclusters -h").split()[:4] == ["15", "main", "5432", "online"]
    assert sql(db1, "SHOW config_file") == f"{CONF}/postgresql.conf"


@pytest.mark.needs(*NEEDS, "pgbackrest")
@pytest.mark.timeout(1500)
def test_the_servers_host_is_installed_first_and_keeps_its_certificate(
    built: packages.Packages, tmp_path: Path
) -> None:
    with tuned_server(built, tmp_path) as demo:
        db1, db2, db3 = demo.hosts.values()
        before = started_at(db1)
        demo.admin.sh(recipe("existing-server.md", "1. Prepare").strip() + " --pgbackrest /backup")
        demo.admin.sh(
            "cat >> pgregent-hosts/cluster.yml", recipe("existing-server.md", "Certificates")
        )
        demo.admin.sh("pgregent init")
        demo.copy_folders()
        db1.sh("cp /etc/ssl/db.crt /etc/ssl/db-ca.crt; cp -p /etc/ssl/db* /backup")
        for host in (db2, db3):
            host.sh("cp -p /backup/db* /etc/ssl")
        db1.sh("rm /backup/db*; chown postgres: /backup")
        db3.sh(f"mv {LIBRARY} /root")
        commands = recipe("existing-server.md", "3. Install the server's host", "apt")
        type_lines(db1, commands.replace("--accept certificate", ""), "y")
        *setup, install = recipe("existing-server.md", "2. Install the new hosts").splitlines()
        type_lines(db2, "\n".join((*setup, install)), "y")
        type_lines(db3, "\n".join(setup), "y")
        assert "db3: the library pg_stat_statements" in refusal(db3, install)

        db3.sh(f"mv pg_stat_statements.so {LIBRARY}")
        assert started_at(db1) == before
        db1.sh(f"test -e {CONF}/postgresql.conf")
        with load(db1):
            assert "pgregent gate --install" in type_lines(db3, install, "y")
            demo.wait_healthy()
        check_clients(db3)
        (root := tmp_path / "root.crt").write_text(db1.sh("cat /etc/ssl/db.crt"))
        psycopg.connect(dsn(db3), sslmode="verify-ca", sslrootcert=str(root)).close()
        retry("the first backup", lambda: db1.sh("pgregent backup list | grep full"))

        switch_over(demo, db2)
        db1.sh("pgregent reinit db1 --force --wait")
        demo.wait_healthy()
        check_clients(db1)
        assert db1.sh("realpath /var/lib/postgresql/pgregent/main") == f"{DATA}\n"
