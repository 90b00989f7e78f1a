"""What `pgregent install` does about the open proxies of a cluster from release 0.7.
test_proxy_access.py has the real servers."""

import re
from itertools import product

import pytest

from pgregent.member.agent.settings import build_server_config
from pgregent.member.config.dynamic import Dcs
from pgregent.member.config.load import load_config
from pgregent.postgres.conf import hba_logins
from pgregent.setup.hosts.proxy_choice import what_is_open
from pgregent.setup.hosts.proxy_clients import Server, Session
from tests.setup.hosts.init_helpers import FOURTH, edit
from tests.setup.hosts.sandbox_helpers import DB1, DB2, DB3, Host, host

__all__ = ["host"]

CLOSE, KEEP = "--close-proxies", "--keep-proxies-open"


@pytest.fixture
def old(host: Host) -> Host:
    """Release 0.7 has installed this host, and only the package is new."""
    host.init("--pgbouncer")
    edit(host.out / "cluster.yml", "closed_proxies: true\n", "")
    host.pgregent("init")
    host.install(KEEP)
    host.write("/var/lib/pgregent-etcd/member/wal/0.wal", "")
    (host.etc / "proxies.json").unlink()
    host.servers = dict.fromkeys(("db1", "db2", "db3"), Server())
    return host


def certified(host: Host) -> set[str]:
    """Return the addresses from which the installed file demands a certificate."""
    return set(re.findall(r"(\S+)/32 .*clientcert", (host.etc / "agent.yml").read_text()))


def shows_certificate(host: Host) -> bool:
    return bool(load_config(host.etc / "agent.yml").postgresql.authentication.replication.sslcert)


def test_nothing_changes_until_the_operator_has_chosen(old: Host) -> None:
    assert what_is_open("main", "db1") and not what_is_open("other", "db1")
    for said in (old.refuses(), old.install("--check")):
        assert CLOSE in said and KEEP in said
    old.refuses("install", str(old.out / "db1"), "--force", CLOSE, KEEP)
    old.install(KEEP)
    assert old.changes == [] and not what_is_open("main", "db1")
    assert "nothing to change" in old.install()


def test_a_certificate_is_demanded_only_from_members_that_show_one(old: Host) -> None:
    old.install(CLOSE)
    assert certified(old) == {DB1} and what_is_open("main", "db1")
    assert old.changes[0] == "restart pgregent-pgbouncer"
    assert "hostssl all all" not in (old.etc / "agent.yml").read_text()
    old.servers = {"db2": Server(certified=frozenset({DB2}))}
    old.install()
    old.servers = {"db3": Server(certified=frozenset({DB3}))}
    old.install()
    assert certified(old) == {DB1, DB2, DB3} and not what_is_open("main", "db1")
    old.pgregent("init", FOURTH)
    old.install()
    assert certified(old) == {DB1, DB2, DB3} and "db4" in what_is_open("main", "db1")
    assert "bind *" not in (old.etc / "haproxy.cfg").read_text()


def test_a_reopened_host_still_shows_its_certificate(old: Host) -> None:
    old.install(CLOSE)
    old.install(KEEP)
    assert shows_certificate(old) and not certified(old)
    assert (old.etc / "haproxy.cfg").read_text() == (old.out / "db1/haproxy.cfg").read_text()
    assert old.changes[-1] == "restart pgregent-pgbouncer"


def test_the_operators_own_ca_for_clients_stays(old: Host) -> None:
    old.servers["db2"] = Server(ca_file="/etc/ssl/clients.crt")
    old.install(CLOSE)
    assert not shows_certificate(old) and not certified(old)
    assert "ssl_ca_file" not in (old.etc / "agent.yml").read_text()


def test_a_kept_file_that_listens_everywhere_is_not_called_closed(old: Host) -> None:
    file = old.etc / "haproxy.cfg"
    edit(file, "bind *:5435", "bind *:5435 backlog 9")
    old.refuses("install", str(old.out / "db1"), "--force", CLOSE, "--keep", str(file))


@pytest.mark.parametrize(
    "lines", ["", "    - host all,replication postgres,replicator samecluster reject\n"]
)
def test_a_kept_pg_hba_that_admits_everybody_is_not_called_closed(old: Host, lines: str) -> None:
    old.servers["db2"] = Server(ca_file="/etc/ssl/clients.crt")
    file = old.etc / "agent.yml"
    last = f"    - hostssl all all {DB3}/32 scram-sha-256\n"
    edit(file, last, f"{last}    - hostssl app app 10.0.0.0/8 scram-sha-256\n{lines}")
    said = old.refuses("install", str(old.out / "db1"), "--force", CLOSE, "--keep", str(file))
    assert "samecluster reject" in said


def test_a_pooler_that_admits_the_agents_roles_is_not_called_closed(old: Host) -> None:
    edit(old.out / "db1/pgbouncer.ini", "auth_type = scram-sha-256", "auth_type = md5")
    assert "auth_type = hba" in old.refuses("install", str(old.out / "db1"), "--force", CLOSE)


def test_a_kept_pooler_without_its_certificate_is_not_locked_out(old: Host) -> None:
    file = old.etc / "pgbouncer.ini"
    rules = f"auth_type = hba\nauth_hba_file = {old.etc}/pgbouncer-hba.conf\n"
    edit(file, "auth_type = scram-sha-256\n", rules)
    edit(file, "listen_addr = *", f"listen_addr = {DB1}")
    edit(file, "pool_mode = transaction", "pool_mode = session")
    said = old.refuses("install", str(old.out / "db1"), "--force", CLOSE, "--keep", str(file))
    assert "server_tls_cert_file" in said and "auth_type" not in said


def test_nothing_is_closed_while_an_agent_takes_samecluster_for_a_host(old: Host) -> None:
    old.servers["db2"] = Server(has_unexpanded_rule=True)
    assert "db2" in old.refuses("install", str(old.out / "db1"), "--force", CLOSE)
    old.install(KEEP)


def test_the_line_for_a_client_of_physical_replication_has_the_keyword(old: Host) -> None:
    old.servers["db2"] = Server(sessions=(Session(role="barman", database=None, address=DB1),))
    assert "hostssl replication " in old.install("--check")


def test_the_agents_roles_do_not_change_in_an_installed_cluster(old: Host) -> None:
    edit(old.out / "cluster.yml", "dynamic_pg_hba:", "closed_proxies: true\ndynamic_pg_hba:")
    old.pgregent("init")
    assert "closed_proxies" in old.refuses()


def test_a_new_cluster_has_nothing_to_keep_open(host: Host) -> None:
    host.init()
    host.refuses("install", str(host.out / "db1"), "--force", KEEP)
    host.install()
    assert not what_is_open("main", "db1")


def resets_sessions(host: Host) -> bool:
    return "server_reset_query_always = 1" in (host.etc / "pgbouncer.ini").read_text()


def test_only_closing_resets_the_poolers_sessions(old: Host) -> None:
    old.pgregent("init", "--renew")
    assert "DISCARD ALL" in old.refuses()
    old.install(KEEP)
    assert not resets_sessions(old)
    old.install(CLOSE)
    assert resets_sessions(old)


def test_a_file_that_shares_sessions_is_not_called_closed(old: Host) -> None:
    edit(old.etc / "pgbouncer.ini", "log_connections", "server_reset_query =\nlog_connections")
    old.refuses("install", str(old.out / "db1"), "--force", CLOSE)


def test_agents_without_tls_are_not_locked_out(old: Host) -> None:
    file = old.out / "db1/agent.yml"
    file.write_text(file.read_text().replace("sslmode: verify-full", "sslmode: disable"))
    old.refuses("install", str(old.out / "db1"), "--force", CLOSE)


@pytest.mark.parametrize("options", [(), ("--existing-server", "db2")])
def test_no_added_line_admits_a_reserved_role_from_a_member(
    host: Host, options: tuple[str, ...]
) -> None:
    host.init("--pgbouncer", *options)
    config = load_config(host.out / "db1/agent.yml")
    wide = ["host all,replication all all trust"]
    dynamic = Dcs.model_validate({"postgresql": {"pg_hba": wide}})
    lines = build_server_config(config, dynamic, host.out, None).access.pg_hba
    for user in ("pgregent", "pgregent_replicator", "postgres", "app"):
        for database, address in product(("postgres", "replication"), (DB1, DB2, DB3)):
            login = hba_logins.Login(user=user, database=database, address=address)
            assert ("trust" in hba_logins.possible_methods(lines, login)) == (user == "app"), login
    assert ",postgres 0.0.0.0/0 reject" in (host.out / "db1/pgbouncer-hba.conf").read_text()
