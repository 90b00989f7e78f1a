"""Tests `pgregent report` on a real cluster with etcd, which breaks in several ways."""

import json
import os
import re
import signal
import ssl
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import psycopg
import pytest

from pgregent import __version__
from tests.rigs.cluster.configured import PASSWORD, ConfiguredCluster
from tests.rigs.cluster.faults import some
from tests.rigs.report_archives import Archive, unpack
from tests.rigs.waiting import until

pytestmark = [pytest.mark.needs("etcd"), pytest.mark.postgresql(15)]

NAMES = ("a", "b", "c")
IN_COMMAND = "Marked7InCommand"
USERS_DATA = "a customer's name"


@pytest.fixture(scope="module")
def hosts(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    parameters = {"archive_mode": "on", "archive_command": f"false {IN_COMMAND} %p"}
    dynamic = {"synchronous_mode": True, "postgresql": {"parameters": parameters}}
    with ConfiguredCluster(bin_dir, NAMES, dynamic, dcs="etcd") as found:
        found.start().wait_healthy()
        yield found


def report(hosts: ConfiguredCluster, name: str, *options: str) -> Archive:
    """Take a report with this member's file."""
    path = hosts.base / f"{uuid4()}.tar.gz"
    done = hosts.cli_of(name, "report", "-o", str(path), *options)
    assert done.code == 0, done.message
    archive = unpack(path.read_bytes())
    for secret in (PASSWORD, IN_COMMAND):
        assert secret not in archive.everything + done.message
    return archive


def test_a_failover_can_be_followed_across_the_members(hosts: ConfiguredCluster) -> None:
    old = hosts.wait_healthy()
    until("a failover is possible", lambda: hosts.can_fail_over(old))
    hosts.kill(old)
    new = hosts.wait_passing("/primary")

    archive = report(hosts, new)
    assert archive.lacks(f"{old}:", "does not answer")
    assert not archive.texts_of(old)
    assert any(text.startswith("primary (term 2)") for text in archive.texts_of(new))
    assert json.loads(archive.files["register.json"])["primary"]["name"] == new

    # On the dead member's host, its state directory has the log of the run that was killed.
    archive = report(hosts, old)
    assert any(text.startswith("primary (term 1)") for text in archive.texts_of(old))
    assert f"members/{old}/agent.yml" in archive.files

    hosts.start(old).wait_healthy()
    archive = report(hosts, new)
    assert archive.section("Missing") == ["nothing"]
    assert sum("agent starting" in text for text in archive.texts_of(old)) == 2
    times = [time for time, *_ in archive.timeline]
    assert times == sorted(times)
    members = "\n".join(archive.section("Members"))
    assert len(re.findall(rf"pgregent {__version__}, PostgreSQL \d+\.\d+, Python 3", members)) == 3
    assert members.count(f", OpenSSL {ssl.OPENSSL_VERSION.split()[1]},") == 3
    assert re.search(r"version 3\.\d+", archive.section("DCS")[0])
    assert new in archive.files["history.txt"] and new in archive.files["why.txt"]
    assert "background work of" in archive.files["doctor.txt"]


def test_a_killed_backend_and_a_changed_configuration_can_be_recognized(
    hosts: ConfiguredCluster,
) -> None:
    primary = hosts.wait_healthy()
    change = ("-s", "failover_timeout=7", "-p", f"archive_command=false {IN_COMMAND} %f")
    assert hosts.cli_of(primary, "edit-config", "--force", *change).code == 0
    query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"
    ((pid,),) = hosts.sql(primary, query)
    os.kill(pid, signal.SIGKILL)
    until("another member is the primary", lambda: hosts.wait_passing("/primary") != primary)
    hosts.wait_healthy()
    texts = report(hosts, primary).texts_of(primary)
    assert any(f"{pid} was terminated by signal 9" in text and "OOM" in text for text in texts)
    applied = next(text for text in texts if "applied" in text and "failover_timeout" in text)
    assert "postgresql.parameters.archive_command" in applied and "7.0 s" in applied


def test_the_servers_log_is_included_only_on_request(hosts: ConfiguredCluster) -> None:
    primary = hosts.wait_healthy()
    with pytest.raises(psycopg.Error):
        hosts.sql(primary, f"SELECT $${USERS_DATA}, {PASSWORD}$$::int")
    hosts.sql(primary, "SELECT pg_switch_wal()")
    log = hosts.base / primary / "log" / "postgresql.log"
    until("the archive command is logged", lambda: IN_COMMAND in log.read_text())
    other = hosts.standbys()[0]
    assert USERS_DATA not in report(hosts, other).everything
    files = report(hosts, other, "--postgresql-log").files
    assert USERS_DATA in files[f"members/{primary}/postgresql.log"]


def test_without_the_dcs_and_with_a_frozen_agent(hosts: ConfiguredCluster) -> None:
    """Only the frozen member's state directory tells where the others are."""
    hosts.wait_healthy()
    frozen = hosts.standbys()[0]
    agent = some(hosts.node(frozen).agent, "agent")
    hosts.dcs_server.kill()
    os.kill(agent, signal.SIGSTOP)
    try:
        archive = report(hosts, frozen)
    finally:
        os.kill(agent, signal.SIGCONT)
        hosts.dcs_server.start()
        hosts.dcs_server.wait_ready()
    assert archive.lacks("the DCS's keys")
    assert archive.lacks(f"{frozen}:", "does not answer")
    assert {name for _, name, *_ in archive.timeline} == set(NAMES)
    assert json.loads(archive.files["register.json"])["term"] >= 1
    assert "synchronous_mode: true" in archive.files["dynamic.yml"]
