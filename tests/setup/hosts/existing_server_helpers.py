"""A tuned Debian server on a host with systemd, and the checks of the cluster that it becomes."""

import time
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import psycopg

from pgregent.operations.drill.writers import ENTRY, Pace
from tests.rigs.cluster.checkers.rows import lost_or_repeated
from tests.rigs.cluster.writers import CREATE, TABLE, Writers
from tests.rigs.hosts import packages, refusals
from tests.rigs.hosts.demo import Demo
from tests.rigs.hosts.hosts import Admin, Host, Hosts, what_is_missing
from tests.rigs.hosts.installed import CLIENT, MEMBERS
from tests.rigs.hosts.page import DOCS, blocks
from tests.rigs.waiting import until

PAGE = DOCS / "existing-server.md"
CONF = "/etc/postgresql/15/main"
DATA = "/var/lib/postgresql/15/main"
SECRETS = ("signing-secret", "bind-secret")
SETTINGS = {
    "DateStyle": "ISO, DMY",
    "max_connections": "300",
    "statement_timeout": "10min",
    "work_mem": "32MB",
    "shared_preload_libraries": "pg_stat_statements",
    "app.jwt": SECRETS[0],
}
_TUNING = f"""
cd {CONF}
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db1 \\
    -days 3650 -keyout /etc/ssl/db.key -out /etc/ssl/db.crt 2> /dev/null
chown postgres /etc/ssl/db.key
cat > conf.d/tuning.conf <<END
listen_addresses = '*'
ssl = on
ssl_cert_file = '/etc/ssl/db.crt'
ssl_key_file = '/etc/ssl/db.key'
DateStyle = 'ISO, DMY'
max_connections = 300
shared_buffers = 32MB
statement_timeout = 10min
shared_preload_libraries = 'pg_stat_statements'
app.jwt = '{SECRETS[0]}'
END
echo shop > applications
cat >> pg_hba.conf <<END
host shop @applications 192.0.2.{CLIENT}/32 scram-sha-256
host shop @applications 192.0.2.21/32 scram-sha-256
host all staff 192.0.2.99/32 ldap ldapserver=localhost ldapbasedn="dc=a,dc=b" \\
    ldapbinddn=reader ldapbindpasswd={SECRETS[1]}
END
sed -i '1i local shop shop peer map=admins' pg_hba.conf
echo 'admins root shop' >> pg_ident.conf
su postgres -c 'psql -v ON_ERROR_STOP=1' <<END
ALTER SYSTEM SET work_mem = '32MB';
ALTER ROLE postgres PASSWORD 'mine';
CREATE ROLE shop LOGIN PASSWORD 'shop' IN ROLE pg_read_all_settings;
CREATE DATABASE shop OWNER shop;
END
systemctl restart postgresql@15-main
"""
_ROLES = "SELECT md5(string_agg(a::text, '' ORDER BY oid)) FROM pg_authid a WHERE rolname !~ '^pgr'"
_PACE = Pace(rate=10.0, connect_timeout=20.0, query_timeout=30.0)


def dsn(host: Host) -> str:
    return f"host={host.address} dbname=shop user=shop password=shop connect_timeout=10"


def sql(host: Host, query: str) -> str:
    return host.sh("cd /; su postgres -c 'psql -qAtX -v ON_ERROR_STOP=1'", query).strip()


def roles(host: Host) -> str:
    """Return a hash of all roles but the agents', with their passwords."""
    return sql(host, _ROLES)


def started_at(host: Host) -> str:
    return sql(host, "SELECT pg_postmaster_start_time()")


@contextmanager
def tuned_server(built: packages.Packages, directory: Path, **spare: int) -> Generator[Demo]:
    """Boot the hosts. db1 has the server, and db2 has Debian's empty one."""
    assert what_is_missing() == ""
    with Hosts({**MEMBERS, **spare}, CLIENT) as hosts:
        demo = Demo(hosts, Admin(directory), blocks(PAGE), MEMBERS)
        for host in demo.known.values():
            host.receive(built.program)
        try:
            refusals.start_debian_cluster(demo.hosts["db1"])
            refusals.start_debian_cluster(demo.hosts["db2"])
            demo.hosts["db1"].sh(_TUNING)
            yield demo
        except AssertionError as error:
            raise AssertionError(f"{error}\n{demo.logs()}") from error


@contextmanager
def load(host: Host) -> Generator[None]:
    """Write to the host's server, and check afterwards that it has each acknowledged row."""
    with psycopg.connect(dsn(host), autocommit=True) as conn:
        conn.execute(CREATE.encode())
    writers = Writers(dsn(host), through_entry=2, pace=_PACE)
    with writers:
        yield
        since = time.monotonic()
        until("the application writes", lambda: writers.acknowledged_since(since, ENTRY) > 4)
    with psycopg.connect(dsn(host)) as conn:
        keys = [key for (key,) in conn.execute(f"SELECT key FROM {TABLE}".encode())]
    assert not lost_or_repeated(writers.history, keys)


def check_clients(host: Host) -> None:
    """Check that the application logs in as before, and gets the same settings."""
    with psycopg.connect(dsn(host)) as conn:
        query = "SELECT name, current_setting(name) FROM unnest(%s::text[]) name"
        assert dict(conn.execute(query, [[*SETTINGS]]).fetchall()) == SETTINGS
    assert host.sh("psql -qAtX -U shop shop -c 'SELECT user'") == "shop\n", "pg_ident"
    rule = "SELECT options FROM pg_hba_file_rules WHERE auth_method = 'ldap'"
    assert SECRETS[1] in sql(host, rule)


def purge_postgresql(host: Host) -> None:
    """Run the script with which Debian's package purges its clusters. Without debconf, it asks
    nothing."""
    host.receive(Path("/var/lib/dpkg/info/postgresql-15.postrm"))
    host.sh("rm -f /usr/share/debconf/confmodule")
    host.sh("DPKG_MAINTSCRIPT_PACKAGE=postgresql-15 sh postgresql-15.postrm purge")
