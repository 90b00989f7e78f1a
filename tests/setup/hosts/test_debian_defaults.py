"""`install` stops the servers that Debian has started by itself, but never one that is in use."""

import hashlib

import pytest

from tests.setup.hosts.sandbox_helpers import Host, host

__all__ = ["host"]

CLUSTER = "postgresql@15-main"
OF_INITDB = ("base/1/1259", "base/5/16383", "base/5/PG_VERSION")
PACKAGED_INI = "[pgbouncer]\nlisten_port = 6432\n"


def add_cluster(host: Host, *files: str, port: int = 5432, status: str = "online") -> None:
    data = "/var/lib/postgresql/15/main"
    for file in files:
        host.write(f"{data}/{file}", "")
    other = "14 other 5434 online postgres /absent log"
    host.add_program("pg_lsclusters", f"echo {other}; echo 15 main {port} {status} u {data} log")
    host.init()


def test_an_empty_cluster_is_stopped_and_masked_first(host: Host) -> None:
    add_cluster(host, *OF_INITDB)
    host.write("/etc/postgresql/15/main/start.conf", "# auto, manual or disabled\nauto\n")
    host.used_ports.add(5432)
    host.install()
    assert host.changes[:2] == [f"stop {CLUSTER}", f"mask {CLUSTER}"]


@pytest.mark.parametrize("file", ["base/16384/1259", "base/5/16384", "pg_tblspc/16400", ""])
@pytest.mark.parametrize("status", ["online", "down"])
def test_a_cluster_with_data_is_left_alone(host: Host, file: str, status: str) -> None:
    """Without any file, its disk may be missing."""
    add_cluster(host, *((*OF_INITDB, file) if file else ()), status=status)
    assert "your PostgreSQL cluster 15/main" in host.refuses()


def test_a_cluster_on_another_port_is_no_obstacle(host: Host) -> None:
    add_cluster(host, "base/16384/1259", port=5433)
    host.install()
    assert not any(CLUSTER in change for change in host.changes)


@pytest.mark.parametrize("how", ["manual", "disabled", "masked"])
@pytest.mark.parametrize(("status", "code"), [("down", 0), ("online,recovery", 2)])
def test_a_cluster_that_stays_down_is_no_obstacle(
    host: Host, how: str, status: str, code: int
) -> None:
    add_cluster(host, "base/16384/1259", status=status)
    host.unit(CLUSTER).is_masked = how == "masked"
    host.write("/etc/postgresql/15/main/start.conf", how.replace("masked", "auto"))
    host.install(code=code)


def test_debians_cluster_does_not_concern_a_witness(host: Host) -> None:
    host.add_program("pg_lsclusters", "echo broken >&2; exit 1")
    host.unit("pgbouncer").is_running = True
    host.init("--witness", "db1")
    host.install()


def test_a_failure_to_list_the_clusters_is_no_empty_list(host: Host) -> None:
    host.add_program("pg_lsclusters", "echo broken >&2; exit 1")
    host.init()
    assert "pg_lsclusters failed: broken" in host.refuses()


def add_pooler(host: Host, text: str) -> None:
    host.write("/etc/pgbouncer/pgbouncer.ini", text)
    digest = hashlib.md5(PACKAGED_INI.encode(), usedforsecurity=False).hexdigest()
    host.add_program("dpkg-query", f"echo /etc/pgbouncer/pgbouncer.ini {digest}")
    host.init("--pgbouncer")


@pytest.mark.parametrize("state", ["is_running", "is_enabled"])
def test_an_unconfigured_pgbouncer_is_stopped_and_masked(host: Host, state: str) -> None:
    add_pooler(host, PACKAGED_INI)
    setattr(host.unit("pgbouncer"), state, True)
    host.install()
    assert host.changes[:2] == ["stop pgbouncer", "mask pgbouncer"]
    assert {"pgregent-pgbouncer", "pgregent-pgbouncer-watch"} <= host.running()


@pytest.mark.parametrize(
    ("text", "is_running", "code"),
    [
        (f"{PACKAGED_INI}; Mine.\n", True, 2),
        ("[pgbouncer]\n", True, 2),
        ("listen_port = 6433\n", True, 0),
        ("[pgbouncer]\n", False, 0),
    ],
)
def test_the_operators_pgbouncer_is_left_alone(
    host: Host, text: str, is_running: bool, code: int
) -> None:
    add_pooler(host, text)
    host.unit("pgbouncer").is_running = is_running
    host.install(code=code)
    assert "stop pgbouncer" not in host.changes


def test_a_pgbouncer_that_is_not_debians_is_left_alone(host: Host) -> None:
    host.init("--pgbouncer")
    host.unit("pgbouncer").is_running = True
    assert "your PgBouncer" in host.refuses()
