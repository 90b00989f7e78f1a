"""`doctor` says what a real standby cluster lacks of its upstream, and each remedy works."""

import asyncio
import json
import re
import shlex
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.member.health.findings import Finding
from pgregent.operations.client.target import Target, find_target
from pgregent.operations.doctor.examine import examine
from pgregent.operations.doctor.report import Report, build_report
from pgregent.operations.standby_cluster.readiness import check_readiness
from tests.operations.doctor.conditions import run
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.configured import HOST, PASSWORD, ConfiguredCluster
from tests.rigs.cluster.plain import PlainCluster
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.postgresql(15)

Sites = tuple[ConfiguredCluster, ConfiguredCluster]
SECRET = "s3cret-of-the-shop"
HBA = [
    f"host all postgres,standby {HOST}/32 scram-sha-256",
    f"host replication standby {HOST}/32 scram-sha-256",
    "# include the dynamic pg_hba",
]


def _target(site: ConfiguredCluster) -> Target:
    return find_target(None, str(site.file(site.names[0])))


def report(site: ConfiguredCluster) -> Report:
    target = _target(site)
    return build_report("", *asyncio.run(examine(target.agents, target.key(), None, probe=False)))


def expect(site: ConfiguredCluster, *wanted: tuple[str, str | None]) -> list[Finding]:
    """Wait until exactly these are the kinds and members of the warnings about the upstream."""

    def warnings() -> tuple[list[Finding]]:
        findings = report(site).findings
        found = [f for f in findings if f.kind.startswith("upstream_") and f.severity != "note"]
        assert [(one.kind, one.member) for one in found] == list(wanted), found
        assert not [one for one in findings if one.severity == "unknown"], findings
        return (found,)

    return until(f"the warnings are {wanted}", warnings, every=1.0, ignoring=AssertionError)[0]


def on_both(kind: str) -> list[tuple[str, str]]:
    return [(kind, "b1"), (kind, "b2")]


def summary(site: ConfiguredCluster) -> Any:
    return report(site).standby_cluster


def follow(site: ConfiguredCluster, finding: Finding) -> str:
    """Run the first command in a remedy, as it is printed."""
    program, *words = shlex.split(re.findall("`(.*?)`", finding.remedy)[0])
    assert program == "pgregent"
    done = run_cli(*words, "--force") if "-c" in words else site.cli(*words, "--force")
    assert done.code in (0, 1) and "Traceback" not in done.err, done.message
    return done.message


def configure(site: ConfiguredCluster, *words: str) -> None:
    done = site.cli("edit-config", "--force", *words)
    assert done.code == 0, done.message


def admits(site: ConfiguredCluster, name: str, user: str) -> bool:
    try:
        psycopg.connect(site.direct(name), user=user).close()
    except psycopg.OperationalError:
        return False
    return True


@pytest.fixture(scope="class")
def sites(bin_dir: Path) -> Iterator[Sites]:
    shared = {
        "postgresql": {"parameters": {"wal_level": "logical", "max_slot_wal_keep_size": "1GB"}}
    }
    slots = {"slots": {"second": {"type": "physical"}}}
    with ConfiguredCluster(bin_dir, ("a1",), shared | slots) as first:
        first.postgresql = {"pg_hba": HBA}
        first.start().wait_passing("/primary")
        first.make_logins_cheap("a1")
        follows = {"host": HOST, "port": first.ports["a1"], "primary_slot_name": "second"}
        dynamic = shared | {"standby_cluster": follows}
        with ConfiguredCluster(bin_dir, ("b1", "b2"), dynamic) as second:
            second.postgresql = {"pg_hba": HBA}
            second.start().wait_passing("/health", "b1", "b2")
            yield first, second


class TestUpstreamWithAgents:
    def test_a_new_pair_is_ready(self, sites: Sites) -> None:
        first, second = sites
        expect(second)
        until("it is ready", lambda: summary(second).could_serve)
        printed = json.loads(second.cli("doctor", "--format", "json").out)["standby_cluster"]
        assert (printed["could_serve"], printed["seconds_behind"]) == (True, 0)
        assert check_readiness(_target(second)).shortfalls == ()
        assert summary(first) is None
        assert first.cli("equalize", "--upstream").code == 2

    def test_an_applications_line(self, sites: Sites) -> None:
        first, second = sites
        run(first, "a1", f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'")
        configure(first, "--add-hba", f"host postgres app {HOST}/32 scram-sha-256")
        finding, _ = expect(second, *on_both("upstream_access_missing"))
        assert not admits(second, "b2", "app") and summary(second).could_serve is False
        assert finding.remedy.startswith(check_readiness(_target(second)).obstacles[0].remedy)
        assert "--add-hba" in finding.remedy
        follow(second, finding)
        expect(second)
        assert admits(second, "b1", "app") and admits(second, "b2", "app")

    def test_a_line_that_hides_one_of_the_upstream(self, sites: Sites) -> None:
        first, second = sites
        run(first, "a1", f"CREATE ROLE clerk LOGIN PASSWORD '{PASSWORD}'")
        for site in sites:
            configure(site, "--add-hba", f"host postgres clerk {HOST}/32 scram-sha-256")
        configure(second, "--add-hba", "host all clerk all reject")
        finding, _ = expect(second, *on_both("upstream_access_missing"))
        follow(second, finding)
        expect(second)
        assert admits(second, "b1", "clerk") and admits(second, "b2", "clerk")

    def test_parameters(self, sites: Sites) -> None:
        first, second = sites
        configure(first, "--pg", "lock_timeout=7s")
        run(second, "b2", "ALTER SYSTEM SET lock_timeout = '1s'", "SELECT pg_reload_conf()")
        run(second, "b2", "ALTER SYSTEM SET work_mem = '5MB'")
        for finding in expect(second, *on_both("upstream_setting_differs")):
            follow(second, finding)
        expect(second)
        assert [second.sql(name, "SHOW lock_timeout") for name in second.names] == [[("7s",)]] * 2
        assert second.sql("b2", "SHOW work_mem") == [("5MB",)]

    def test_a_logical_slot(self, sites: Sites) -> None:
        first, second = sites
        run(first, "a1", "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
        finding, _ = expect(second, *on_both("upstream_slot_not_copied"))
        assert len(check_readiness(_target(second)).obstacles) == 2
        follow(second, finding)
        expect(second)
        logical = "SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical'"
        for name in second.names:
            second.wait_sql(name, logical, [("feed",)])

    def test_the_upstreams_slot(self, sites: Sites) -> None:
        first, second = sites
        configure(first, "--pg", "max_slot_wal_keep_size=-1")
        follow(first, *expect(second, ("upstream_slot_unsafe", None)))
        expect(second)
        configure(second, "--set", "standby_cluster.primary_slot_name=other")
        follow(first, *expect(second, ("upstream_slot_unsafe", None)))
        expect(second)

    def test_a_line_with_a_secret(self, sites: Sites) -> None:
        first, second = sites
        ldap = f"ldap ldapserver={HOST} ldapbasedn=a ldapbindpasswd={SECRET}"
        configure(first, "--add-hba", f"host all buyer 192.0.2.7/32 {ldap}")
        for name in second.names:
            second.file(name).chmod(0o600)
        findings = expect(second, *on_both("upstream_access_missing"))
        printed = "".join(follow(second, one) for one in findings)
        expect(second)
        assert SECRET not in printed + repr(findings) + second.cli("show-config").out
        for name in second.names:
            assert SECRET in str(second.sql(name, "SELECT options FROM pg_hba_file_rules"))


@contextmanager
def following(bin_dir: Path, upstream: PlainCluster) -> Iterator[ConfiguredCluster]:
    (server,) = upstream.servers
    with server.connect() as conn:
        conn.execute(f"CREATE ROLE standby LOGIN REPLICATION PASSWORD '{server.password}'".encode())
        conn.execute("CREATE TABLE rows (i int)")
        conn.execute("SELECT pg_create_physical_replication_slot('second', true)")
    follows = {"host": HOST, "port": server.port, "primary_slot_name": "second"}
    with ConfiguredCluster(bin_dir, ("b1",), {"standby_cluster": follows}) as second:
        second.password = server.password
        second.start().wait_passing("/standby-leader")
        yield second


def test_a_plain_upstream(bin_dir: Path) -> None:
    with PlainCluster(bin_dir, 1) as upstream, following(bin_dir, upstream) as second:
        (server,) = upstream.servers

        def on_upstream(*statements: str) -> None:
            with server.connect() as conn:
                for statement in statements:
                    conn.execute(statement.encode())

        def follow_there() -> None:
            (finding,) = expect(second, ("upstream_slot_unsafe", None))
            on_upstream(*re.findall("`(.*?)`", finding.remedy))
            expect(second)

        follow_there()

        (server.data_dir / "staff").write_text("anna, ben\n")
        with (server.data_dir / "pg_hba.conf").open("a") as file:
            file.write("host all @staff 192.0.2.0/24 ident map=staff\n")
        (server.data_dir / "pg_ident.conf").write_text("staff root anna\n")
        for finding in expect(second, *[("upstream_access_missing", "b1")] * 2):
            follow(second, finding)
        expect(second)
        assert (["anna", "ben"],) in second.sql("b1", "SELECT user_name FROM pg_hba_file_rules")
        assert second.sql("b1", "SELECT map_name FROM pg_ident_file_mappings") == [("staff",)]

        # Without the stream, WAL that has no commit is no loss.
        until("it has everything", lambda: summary(second).bytes_behind == 0)
        configure(second, "--set", "standby_cluster.primary_slot_name=other")
        second.wait_sql("b1", "SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'", [])
        on_upstream("CHECKPOINT")
        # An agent gives the same facts to all who ask within a moment.
        until("it lacks the checkpoint", lambda: summary(second).bytes_behind > 0)
        assert summary(second).seconds_behind == 0
        on_upstream("INSERT INTO rows VALUES (1)")
        until("it lacks the commit", lambda: summary(second).seconds_behind > 0)
        follow_there()
        until("it has caught up", lambda: summary(second).seconds_behind == 0)

        configure(second, "--set", "standby_cluster.recovery_min_apply_delay=1h")
        second.wait_sql("b1", "SHOW recovery_min_apply_delay", [("1h",)])
        on_upstream("INSERT INTO rows VALUES (2)")
        until("the commit has arrived", lambda: summary(second).seconds_behind == 0)
        assert second.sql("b1", "SELECT count(*) FROM rows") == [(1,)]

        server.kill()
        expect(second, ("upstream_not_checked", None))
        lost = summary(second)
        assert lost.could_serve is None and lost.seconds_behind > 0
        assert check_readiness(_target(second)).obstacles

        archive = "standby_cluster.restore_command=false %f %p"
        configure(second, "--set", archive, "--set", "standby_cluster.host=null")
        expect(second)
        assert summary(second).could_serve is None


@pytest.mark.needs("etcd")
def test_the_agents_check_an_upstream_of_patroni_by_themselves(bin_dir: Path) -> None:
    slots = {"slots": {"second": {"type": "physical"}}}
    with ConfiguredCluster(bin_dir, ("a1",), slots, dcs="etcd") as first:
        first.postgresql = {"pg_hba": HBA}
        first.start_patroni("a1")
        first.wait_passing("/primary")
        first.wait_sql("a1", "SELECT slot_name FROM pg_replication_slots", [("second",)])
        follows = {"host": HOST, "port": first.ports["a1"], "primary_slot_name": "second"}
        with ConfiguredCluster(bin_dir, ("b1",), {"standby_cluster": follows}) as second:
            second.start().wait_passing("/standby-leader")
            (finding,) = expect(second, ("upstream_slot_unsafe", None))

            def is_exported() -> bool:
                url = f"{second.members['b1'].api_url}/metrics"
                with urllib.request.urlopen(url, timeout=LIMIT_S) as answer:
                    exported = rb'(?m)^pgregent_finding\{.*kind="upstream_slot_unsafe".*\} 1$'
                    return bool(re.search(exported, answer.read()))

            until("the finding is in the metrics", is_exported)
            program, *words = shlex.split(re.findall("`(.*?)`", finding.remedy)[0])
            assert program == "patronictl"
            command = [sys.executable, "-c", "from patroni.ctl import ctl; ctl()"]
            subprocess.run(
                [*command, "-c", first.file("a1"), *words, "--force", "--quiet"], check=True
            )
            expect(second)
