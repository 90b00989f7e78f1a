"""Runs the commands of docs/second-site.md as written, on hosts with systemd. To save work, the
third host of each site is a witness."""

from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest
import yaml
from psycopg.conninfo import make_conninfo

from tests.hosts.existing_server_helpers import SECRETS, check_clients, load, sql, tuned_server
from tests.rigs.chaos import net
from tests.rigs.hosts import packages
from tests.rigs.hosts.debian import DEBIAN_12
from tests.rigs.hosts.demo import Demo, retry, type_lines
from tests.rigs.hosts.hosts import NEEDS, Admin, Host, Hosts, what_is_missing
from tests.rigs.hosts.installed import CLIENT, MEMBERS, manual
from tests.rigs.hosts.page import recipe

PAGE = "second-site.md"
SET_UP = "Set up"
PLAIN = "Move from a plain server"
NEW_HOSTS = {"db4": 14, "db5": 15, "db6": 16}
_DATA = """
CREATE ROLE app LOGIN PASSWORD 'app';
CREATE DATABASE app OWNER app;
ALTER SYSTEM SET lock_timeout = '7min';
"""


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> packages.Packages:
    return packages.build(tmp_path_factory.mktemp("packages"), DEBIAN_12)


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
    db1.sh(recipe("gate.md", "Admit the host", "--add-hba"))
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
    assert "second_site" in yaml.safe_load(db4.sh("pgregent show-config"))["slots"]


def change_the_hosts(demo: Demo) -> None:
    """Renew the certificates, and replace the CA while the second site streams."""
    second = [demo.known[name] for name in NEW_HOSTS]
    demo.admin.sh("pgregent init --renew -o second-site")
    hand_out(demo.admin.directory / "second-site", second)
    for host in second:
        host.sh(f"pgregent install --force {host.name}")


@pytest.mark.needs(*NEEDS, "pgbackrest")
@pytest.mark.timeout(2400)
def test_the_story_of_a_second_site(built: packages.Packages, tmp_path: Path) -> None:
    with first_site(built, tmp_path) as demo:
        set_up(demo)
        check_second_site(demo)
        change_the_hosts(demo)


@pytest.mark.needs(*NEEDS)
@pytest.mark.timeout(1500)
def test_a_plain_server_moves_onto_new_hosts(built: packages.Packages, tmp_path: Path) -> None:
    with tuned_server(built, tmp_path, **NEW_HOSTS) as demo:
        db1, db4, db5, db6 = (demo.known[name] for name in ("db1", *NEW_HOSTS))
        demo.hosts = {"db4": db4, "db5": db5}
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
        with load(db1):
            said = "".join(type_lines(host, install, "y") for host in (db4, db6, db5))
            retry(
                "both stream", lambda: db4.sh("test $(pgregent list | grep -c '| streaming') = 2")
            )
        print(said, db4.sh("pgregent doctor || true"))
        assert sql(db1, "SHOW max_slot_wal_keep_size") == "10GB"
        assert sql(db1, "SELECT slot_name, active FROM pg_replication_slots") == "new_site|t"
        keys = db4.sh(". /etc/pgregent/env; etcdctl get --prefix /")
        assert not any(secret in keys + said for secret in SECRETS)
        for host in (db4, db5):
            check_clients(host)
        db4.sh("pgregent doctor")
