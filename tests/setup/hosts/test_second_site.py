"""Runs the commands of docs/second-site.md as written, on hosts with systemd. To save work, the
third host of each site is a witness."""

import re
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import psycopg
import pytest
import yaml
from psycopg.conninfo import make_conninfo

from pgregent.operations.drill.writers import ENTRY, Pace
from tests.rigs.chaos import net
from tests.rigs.cluster.checkers.rows import lost_or_repeated
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.hosts import packages
from tests.rigs.hosts.demo import Demo, retry, type_lines
from tests.rigs.hosts.hosts import NEEDS, Admin, Host, Hosts, what_is_missing
from tests.rigs.hosts.installed import CLIENT, MEMBERS, manual
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import LIMIT_S, until
from tests.setup.hosts.existing_server_helpers import (
    SECRETS,
    check_clients,
    load,
    sql,
    tuned_server,
)

PAGE = "second-site.md"
SET_UP = "Set up"
PLAIN = "Move from a plain server"
NEW_HOSTS = {"db4": 14, "db5": 15, "db6": 16}
_PACE = Pace(rate=2.0, connect_timeout=2 * LIMIT_S, query_timeout=2 * LIMIT_S)
_ALTER_SYSTEM = "ALTER SYSTEM SET lock_timeout = '7min'; SELECT pg_reload_conf();"
_SECRET_LINE = "host all staff 192.0.2.99/32 ldap @pg_hba.secret-1.conf"
"""The conversion of an existing server leaves such a line, and its file in the data directory."""
_SECRET_FILE = """
cd /var/lib/postgresql/pgregent/main
su postgres -c 'echo ldapserver=localhost ldapbasedn=a ldapbindpasswd=hush > pg_hba.secret-1.conf'
"""
_DATA = """
CREATE ROLE app LOGIN PASSWORD 'app';
CREATE DATABASE app OWNER app;
CREATE ROLE report LOGIN PASSWORD 'report';
"""
_OF_FIRST_SITE = (
    "hostssl app report 192.0.2.8/30 scram-sha-256",
    "hostssl app report 192.0.2.12/32 scram-sha-256",
)


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> packages.Packages:
    return packages.build(tmp_path_factory.mktemp("packages"))


def refusal(host: Host, command: str, code: int = 2) -> str:
    return host.sh(f"{command} || code=$?; test ${{code:-0}} = {code}", "y\n")


def hand_out(folders: Path, hosts: list[Host]) -> None:
    for host in hosts:
        host.receive(folders / host.name)


@contextmanager
def first_site(built: packages.Packages, directory: Path) -> Generator[Demo]:
    """Install the first site, with backups, a changed configuration, and a gate on app1."""
    assert what_is_missing() == ""
    with Hosts({**MEMBERS, **NEW_HOSTS, "app1": 21}, CLIENT) as hosts:
        demo = Demo(hosts, Admin(directory), manual(), ("db1", "db2"))
        try:
            install_first_site(demo, built)
            yield demo
        except AssertionError as error:
            logs = "".join(host.logs() for host in demo.known.values())
            raise AssertionError(f"{error}\n{logs}") from error


def install_first_site(demo: Demo, built: packages.Packages) -> None:
    db1, app = demo.known["db1"], demo.known["app1"]
    init = recipe("install.md", "1. Prepare", "pgregent init").strip()
    demo.admin.sh(f"{init} --witness db3 --pgbackrest /backup")
    demo.admin.sh("sed -i '/^  test:/d' pgregent-hosts/cluster.yml; pgregent init")
    demo.copy_folders()
    db1.sh("chown postgres: /backup")
    for host in demo.known.values():
        host.receive(built.program)
    for name in MEMBERS:
        demo.known[name].sh("install -d -o postgres /var/log/pgbackrest")
        demo.follow("2. Install", demo.known[name])
    for name in (*MEMBERS, *NEW_HOSTS):
        host = demo.known[name]
        rules = demo.block("Firewall", "table inet").text
        own = "192.0.2.14, 192.0.2.15, 192.0.2.16" if name in NEW_HOSTS else ""
        members = "192.0.2.11, 192.0.2.12, 192.0.2.13"
        host.write("/etc/nftables.conf", rules.replace(members, own or members))
        host.sh(recipe("gate.md", "Admit the host", "nft -f") + "systemctl enable nftables")
    demo.wait_healthy()
    db1.sh(". /etc/pgregent/env; psql -v ON_ERROR_STOP=1", _DATA)
    demo.on_each(lambda host: sql(host, _ALTER_SYSTEM))
    demo.on_each(lambda host: host.sh(_SECRET_FILE))
    db1.sh(f"pgregent edit-config --add-hba '{_SECRET_LINE}' --force")
    db1.sh(recipe("gate.md", "Admit the host", "--add-hba"))
    db1.sh(recipe("operations.md", "Admit an application", "--add-hba"))
    db1.sh(
        "pgregent edit-config --pg statement_timeout=9min --pg max_slot_wal_keep_size=3GB --force"
    )
    app.receive(demo.folders / "ca.crt")
    type_lines(app, recipe("gate.md", "Run it as a service"), "y")
    retry("the first backup", lambda: db1.sh("pgregent backup list | grep full"))


def application(demo: Demo) -> str:
    """Return the connection string for the gate on app1."""
    dsn = recipe("gate.md", "Connect")
    return make_conninfo(dsn, password="app", sslrootcert=str(demo.folders / "ca.crt"))


def set_up(demo: Demo) -> None:
    db1, db4, db5, db6 = (demo.known[name] for name in ("db1", *NEW_HOSTS))
    before = db1.sh("pgregent show-config")
    said = demo.admin.sh(recipe(PAGE, SET_UP, "pgregent init").strip() + " --witness db6")
    hand_out(demo.admin.directory / "second-site", [db4, db5, db6])
    *prepare, install = recipe(PAGE, SET_UP, "apt-get").splitlines()
    for host in (db4, db5, db6):
        host.sh("install -d -o postgres /var/log/pgbackrest")
        type_lines(host, "\n".join(prepare), "y")

    assert "192.0.2.11:5432" in refusal(db4, install)
    firewall = recipe(PAGE, SET_UP, "nft -f")
    for name in MEMBERS:
        demo.known[name].sh(firewall)
    assert "ip saddr { 192.0.2.11, 192.0.2.12 }" in db4.sh(f"{install} --check")
    db4.sh("test ! -e /etc/pgregent")
    assert db1.sh("pgregent show-config") == before
    for host in (db4, db5, db6):
        host.sh(firewall)
        assert "warning" not in (installed := type_lines(host, install, "y")), installed
    retry("the second site is ready", lambda: db4.sh(recipe(PAGE, SET_UP, "pgregent doctor")))
    assert "nothing to change" in db4.sh(install)
    assert "--agent 192.0.2.12 --agent 192.0.2.14" in said
    demo.known["app1"].sh(recipe(PAGE, SET_UP, "gate --install"))


def check_second_site(demo: Demo) -> None:
    first, db4 = demo.primary(), demo.known["db4"]
    slot = "SELECT active FROM pg_replication_slots WHERE slot_name = 'second_site'"
    retry(
        "the slot is in use",
        lambda: first.sh(f'su postgres -c "psql -Atc \\"{slot}\\"" | grep -x t'),
    )
    assert sql(first, "SHOW max_slot_wal_keep_size") == "3GB"
    with (
        net.on(demo.known["app1"].place),
        psycopg.connect(application(demo), host=db4.address) as conn,
    ):
        query = "SELECT current_setting('statement_timeout'), current_setting('lock_timeout')"
        assert conn.execute(query).fetchone() == ("9min", "7min")
    assert "hush" in sql(db4, "SELECT options FROM pg_hba_file_rules WHERE auth_method = 'ldap'")
    assert "second_site" in yaml.safe_load(db4.sh("pgregent show-config"))["slots"]


def wait_ready(host: Host) -> None:
    doctor = recipe(PAGE, "Keep it ready", "pgregent doctor")
    said = retry(f"the site of {host.name} is ready", lambda: host.sh(doctor))
    assert "it could serve as the primary now" in said


def execute(demo: Demo, statement: str, **options: Any) -> Any:
    """Run a statement as the application, and return its first value."""
    with net.on(demo.known["app1"].place), psycopg.connect(application(demo), **options) as conn:
        cursor = conn.execute(statement.encode())
        return cursor.fetchall()[0][0] if cursor.description else None


def write_note(demo: Demo, text: str, **options: Any) -> str:
    """Commit a row through a gate, and return the name of the host that took it."""
    insert = f"INSERT INTO notes VALUES ('{text}') RETURNING host(inet_server_addr())"
    waited = until(
        "the gate leads to a primary",
        lambda: execute(demo, insert, **options),
        ignoring=psycopg.OperationalError,
    )
    return next(name for name, host in demo.known.items() if host.address == waited)


def notes(demo: Demo, host: str) -> set[str]:
    address = demo.known[host].address
    return {*execute(demo, "SELECT array_agg(text) FROM notes", host=address)}


@contextmanager
def checked_writes(demo: Demo) -> Generator[None]:
    """Write through the gate, and check afterwards that each acknowledged row is there."""
    execute(demo, CREATE)
    writers = Writers(application(demo), through_entry=1, pace=_PACE)
    with ExitStack() as stack:
        with net.on(demo.known["app1"].place):
            stack.enter_context(writers)
        yield
        since = time.monotonic()
        until("the application writes", lambda: writers.acknowledged_since(since, ENTRY) > 2)
    assert not lost_or_repeated(
        writers.history, execute(demo, f"SELECT array_agg(key) FROM {TABLE}")
    )


def rehearse(demo: Demo) -> None:
    db4, app = demo.known["db4"], demo.known["app1"]
    type_lines(db4, recipe(PAGE, "Rehearse", "--rehearsal"), "y")
    app.sh(f"systemd-run --unit=rehearsal --same-dir {recipe(PAGE, 'Rehearse', 'pgregent gate')}")
    assert write_note(demo, "rehearsed", port=6543) in NEW_HOSTS
    assert write_note(demo, "meanwhile") in MEMBERS
    app.sh("systemctl stop rehearsal")
    type_lines(db4, recipe(PAGE, "Rehearse", "demote-cluster"), "y")
    wait_ready(db4)
    until("the second site has production's rows", lambda: notes(demo, "db5") == {"meanwhile"})


def admit_through_both_sites(demo: Demo) -> None:
    """Lines for the first site's addresses prevent a switch, until the printed command has run."""
    db1, db4 = demo.known["db1"], demo.known["db4"]
    options = " ".join(f"--add-hba '{line}'" for line in _OF_FIRST_SITE)
    for host in (db1, db4):
        host.sh(f"pgregent edit-config {options} --force")
    said = refusal(db4, "pgregent switch-cluster --force")
    command = re.search("`(pgregent edit-config .*samecluster.*?)`", said)
    assert command is not None, said
    for host in (db4, db1):
        host.sh(f"{command[1]} --force")


def switch_and_return(demo: Demo) -> None:
    for new, old, site in (("db4", "db1", NEW_HOSTS), ("db1", "db4", MEMBERS)):
        type_lines(demo.known[new], recipe(PAGE, "Switch", "switch-cluster"), "y")
        assert write_note(demo, f"switched to {new}") in site
        for role in ("app", "report"):
            login = f"host=127.0.0.1 port=5435 dbname=app user={role} password={role}"
            demo.known[new].sh(f"psql '{login}' -c SELECT")
        wait_ready(demo.known[old])


def lose_the_first_site(demo: Demo) -> None:
    first = [demo.known[name] for name in MEMBERS]
    db1, db4 = demo.known["db1"], demo.known["db4"]
    until("the last row has arrived", lambda: "switched to db1" in notes(demo, "db4"))
    for host in first:
        host.off()
    type_lines(db4, recipe(PAGE, "Lose a site", "promote-cluster"), "y")
    assert write_note(demo, "after the loss") in NEW_HOSTS
    renew_certificates(demo)

    for host in first:
        host.on()
    for host in first:
        host.wait_booted()
    retry("it knows", lambda: db1.sh("{ pgregent doctor || true; } | grep -F '[replaced]'"))
    assert write_note(demo, "after the return") in NEW_HOSTS
    type_lines(db1, recipe(PAGE, "Come back", "demote-cluster"), "y")
    wait_ready(db1)
    until("both sites have all rows", lambda: notes(demo, "db2") == notes(demo, "db4"))
    assert len(notes(demo, "db2")) == 5
    db4.sh("pgregent backup run; pgregent doctor --ignore backup_untested")


def renew_certificates(demo: Demo) -> None:
    """The second site's hosts can be installed without the first site."""
    demo.admin.sh("pgregent init --renew -o second-site")
    db5 = demo.known["db5"]
    hand_out(demo.admin.directory / "second-site", [db5])
    assert "update /etc/pgregent/dcs.pem" in db5.sh("pgregent install --force db5")


@pytest.mark.needs(*NEEDS, "pgbackrest")
@pytest.mark.timeout(2400)
def test_the_story_of_a_second_site(built: packages.Packages, tmp_path: Path) -> None:
    with first_site(built, tmp_path) as demo:
        set_up(demo)
        check_second_site(demo)
        execute(demo, "CREATE TABLE notes (text text PRIMARY KEY)")
        with checked_writes(demo):
            rehearse(demo)
            admit_through_both_sites(demo)
            switch_and_return(demo)
        lose_the_first_site(demo)


@pytest.mark.needs(*NEEDS)
@pytest.mark.timeout(1500)
def test_a_plain_server_moves_onto_new_hosts(built: packages.Packages, tmp_path: Path) -> None:
    with tuned_server(built, tmp_path, **NEW_HOSTS) as demo:
        db1, db4, db5, db6 = (demo.known[name] for name in ("db1", *NEW_HOSTS))
        demo.hosts = {"db4": db4, "db5": db5}
        sql(db1, "ALTER SYSTEM SET wal_level = logical")
        db1.sh("systemctl restart postgresql@15-main")
        sql(db1, "SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
        (tmp_path / "server.crt").write_text(db1.sh("cat /etc/ssl/db.crt"))
        demo.admin.sh(recipe(PAGE, PLAIN, "pgregent init").strip() + " --witness db6")
        demo.folders = tmp_path / "new-site"
        demo.copy_folders()
        *prepare, install = recipe(PAGE, SET_UP, "apt-get").splitlines()
        for host in (db4, db5, db6):
            type_lines(host, "\n".join(prepare), "y")
        assert "server-roles.sql" in refusal(db4, install, 1)

        for file in ("server-roles.sql", "server-hba.conf"):
            db1.receive(demo.folders / file)
        db1.sh(recipe(PAGE, PLAIN, "server-roles.sql"))
        consent = "--accept max_slot_wal_keep_size"
        assert consent in refusal(db4, install)
        assert sql(db1, "SHOW max_slot_wal_keep_size") == "-1"
        with load(db1):
            said = type_lines(db4, f"{install} {consent}", "y")
            said += "".join(type_lines(host, install, "y") for host in (db6, db5))
            retry(
                "both stream", lambda: db4.sh("test $(pgregent list | grep -c '| streaming') = 2")
            )
        assert sql(db1, "SHOW max_slot_wal_keep_size") == "10GB"
        assert "new_site" in sql(db1, "SELECT slot_name FROM pg_replication_slots WHERE active")
        assert "cdc" in yaml.safe_load(db4.sh("pgregent show-config"))["slots"]
        sql(db1, "SELECT pg_drop_replication_slot('cdc')")
        db4.sh("pgregent edit-config --set slots.cdc=null --force")
        keys = db4.sh(". /etc/pgregent/env; etcdctl get --prefix /")
        assert not any(secret in keys + said for secret in SECRETS)
        wait_ready(db4)
        move(demo)
        for host in (db4, db5):
            check_clients(host)


def move(demo: Demo) -> None:
    """Switch, and then let the cluster forget its upstream."""
    db1, db4 = demo.known["db1"], demo.known["db4"]
    db4.sh("pgregent switch-cluster --force > switch.log 2>&1 &")
    retry("it asks for the stop", lambda: db4.sh("grep 'for you to stop' switch.log"))
    db1.sh("systemctl stop postgresql@15-main")
    demo.wait_healthy()
    file = demo.folders / "cluster.yml"
    values = yaml.safe_load(file.read_text())
    del values["standby_of"]
    file.write_text(yaml.safe_dump(values, sort_keys=False))
    demo.admin.sh("pgregent init -o new-site")
    demo.copy_folders()
    demo.on_each(lambda host: host.sh(f"pgregent install --force {host.name}"))
    demo.wait_healthy()
