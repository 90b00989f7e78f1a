"""Tests `pgregent doctor` on one real cluster. Each test causes faults, and then repairs them."""

import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psycopg
import pytest

from pgregent.common.adapters.faults import frozen
from pgregent.common.messages.json_format import read_answer
from pgregent.common.messages.status import Status
from pgregent.member.agent.settings import build_server_config
from pgregent.member.api.access import Access
from pgregent.member.config.load import load
from pgregent.operations.doctor.checks.maintenance import check_versions
from pgregent.operations.doctor.dcs_health import DcsHealth
from pgregent.operations.doctor.facts import Cluster as Examined
from pgregent.operations.doctor.gather import gather_facts
from pgregent.setup.hosts.proxy_choice import what_is_open
from tests.operations.doctor.conditions import altered, configure, edited, expect, run
from tests.rigs.api import members
from tests.rigs.certificates import Authority
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import some
from tests.rigs.cluster.servers import bin_dir_of
from tests.rigs.waiting import LIMIT_S, until

pytestmark = pytest.mark.needs("root", "openssl")
MEASURED_FOR = 6.5
"""Seconds in which each check that runs every 5 s, or more often, has a turn."""


@pytest.fixture(scope="module")
def cluster(bin_dir: Path) -> Iterator[Cluster]:
    with Cluster(bin_dir) as found:
        yield found


def get(url: str, data: bytes | None = None) -> Any:
    with urllib.request.urlopen(url, data, timeout=LIMIT_S) as answer:
        return json.load(answer)


def test_the_routine_checks_open_few_connections_and_log_nothing(cluster: Cluster) -> None:
    cluster.wait_healthy()
    with ExitStack() as stack:
        conns = [
            stack.enter_context(psycopg.connect(cluster.superuser(name), autocommit=True))
            for name in cluster.members
        ]
        logs = [cluster.dir / "nodes" / name / "log/postgresql.log" for name in cluster.members]

        def sessions() -> list[int]:
            query = "SELECT sum(sessions) FROM pg_stat_database"
            return [conn.execute(query).fetchall()[0][0] for conn in conns]

        began, before, sizes = time.monotonic(), sessions(), [log.stat().st_size for log in logs]
        time.sleep(MEASURED_FOR)
        opened = [after - first for first, after in zip(before, sessions(), strict=True)]
        assert 0 < min(opened) <= max(opened) <= time.monotonic() - began, opened
    written = b"".join(log.read_bytes()[size:] for log, size in zip(logs, sizes, strict=True))
    assert not written.decode()


def test_a_new_cluster_is_ok_and_a_paused_one_is_critical(cluster: Cluster) -> None:
    cluster.wait_healthy()
    usage = shutil.disk_usage(cluster.base)
    crowded = ("--ignore", "disk_space") if usage.used > 3 * usage.free else ()
    done = cluster.cli("doctor", "-f", "json", *crowded)
    document = json.loads(done.out)
    assert (done.code, document["status"]) == (0, "ok"), done.message
    assert {one["kind"] for one in document["findings"]} == {"no_archive", "dcs_not_redundant"}
    configure(cluster, "--set", "pause=true")
    expect(cluster, ("paused", None, ""), ("no_candidate", None, "paused"))
    done = cluster.cli("doctor")
    assert (done.code, done.out.split(":")[0]) == (2, "CRITICAL")
    assert "[paused]\n  remedy: run `pgregent resume`" in done.out
    assert cluster.cli("doctor", "--ignore", "no_candidate", *crowded).code == 1
    standby = cluster.standbys()[0]
    os.kill(cluster.postmaster(standby), signal.SIGINT)
    expect(cluster, ("postgres_down", standby, ""))
    configure(cluster, "--set", "pause=false")
    cluster.wait_healthy()


def test_each_agent_lists_its_background_work(cluster: Cluster) -> None:
    def listed() -> dict[str, list[dict[str, Any]]]:
        return json.loads(cluster.cli("doctor", "--work", "--format=json").out)["work"]

    def has_worked(work: list[dict[str, Any]]) -> bool:
        return any(one["name"] == "checking the locales" and one["took"] for one in work)

    cluster.wait_healthy()
    until("the periodic checks have had a turn", lambda: all(map(has_worked, listed().values())))
    by_member = listed()
    assert by_member.keys() == set(cluster.members)
    assert [one for work in by_member.values() for one in work if one["error"]] == []
    printed = cluster.cli("doctor", "--work").out
    print(printed)
    assert printed.count("checking the locales") == len(cluster.members)
    assert "work" not in json.loads(cluster.cli("doctor", "--format=json").out)


def test_a_server_that_is_older_than_its_programs(cluster: Cluster) -> None:
    name = cluster.primary()
    loaded = load(cluster.dir / "nodes" / name / "agent.yml", {})
    config, own = loaded.config, read_answer(Status, cluster.status(name))
    server = build_server_config(config, config.bootstrap.dcs, bin_dir_of(18), None)
    access = Access(config.restapi, list)
    state = members.primary()
    facts = asyncio.run(
        gather_facts(
            config,
            server,
            state,
            access,
            lambda: loaded,
            dcs_health=DcsHealth(config),
            what_is_open=what_is_open,
        )
    )
    (found,) = check_versions(Examined(own, None, {name: own}, {}, {name: facts}))
    assert (found.kind, "is running, but 18." in found.text) == ("postgres_outdated", True)


def test_settings_and_access_and_what_the_page_may_tell(cluster: Cluster) -> None:
    name = cluster.standbys()[0]

    def weaken(document: Any) -> None:
        document["pgregent"]["drill"] = True
        postgresql = document["postgresql"]
        postgresql["pg_hba"] += ["host x all 127.0.0.1/32 trust", "host x all 192.0.2.0/24 trust"]
        postgresql["parameters"] |= {
            "autovacuum": "off",
            "shared_buffers": "20MB",
            "password_encryption": "md5",
            "archive_timeout": "77",
        }
        postgresql["recovery_conf"] = {"restore_command": "/absent/fetch --key=s3cret %f %p"}

    with edited(cluster, name, weaken):
        expect(
            cluster,
            ("unsafe_setting", name, "autovacuum is off"),
            ("remote_trust", name, "192.0.2.0"),
            ("weak_passwords", name, "md5"),
            ("drill_enabled", name, ""),
            ("pending_restart", name, "shared_buffers"),
            ("config_warnings", name, ""),
            ("setting_differs", name, "archive_timeout is '77s'"),
            ("command_differs", name, f"restore_command is set on {name}, but not on"),
        )
        url = cluster.members[name].api_url

        def current_findings() -> str:
            """The page may get the facts that a regular check has gathered before the edit."""
            public = json.dumps(get(f"{url}/pgregent/doctor")["findings"])
            return public if "autovacuum" in public else ""

        public = until("the page has the new findings", current_findings)
        assert not any(word in public for word in ("192.0.2", "md5", "s3cret"))
        with pytest.raises(urllib.error.HTTPError, match="401"):
            get(f"{url}/pgregent/facts", b"{}")
        (cluster.dir / "nodes" / name / "agent.yml").write_text("scope: [")
        with (cluster.members[name].data_dir / "pg_hba.conf").open("a") as hba:
            hba.write("hots all all\n")
        expect(cluster, ("config_invalid", name, ""), ("invalid_line", name, ""))


def test_lag_and_slots(cluster: Cluster) -> None:
    primary, standby = cluster.primary(), cluster.standbys()[0]
    configure(cluster, "--set", "ignore_slots=[{name: idle}]", "--pg", "autovacuum=off")
    # Until the primary has applied that change, it would drop the slot.
    expect(cluster, ("unsafe_setting", primary, "autovacuum"))
    configure(cluster, "--pg", "autovacuum=on")
    run(cluster, standby, "SELECT pg_wal_replay_pause()")
    switch = "SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()"
    run(cluster, primary, "SELECT pg_create_physical_replication_slot('idle', true)", *[switch] * 8)
    expect(
        cluster,
        ("replay_paused", standby, ""),
        ("replay_lag", standby, " MB"),
        ("slot_retains_wal", primary, '"idle" is inactive'),
    )
    run(cluster, standby, "SELECT pg_wal_replay_resume()")
    with altered(cluster, primary, max_slot_wal_keep_size="64MB", wal_keep_size="0"):
        expect(cluster, ("slot_retains_wal", primary, "will invalidate"))
        run(cluster, primary, "CHECKPOINT")
        expect(cluster, ("slot_invalidated", primary, '"idle"'))
    run(cluster, primary, "SELECT pg_drop_replication_slot('idle')")


def test_no_spare_slot_or_wal_sender(cluster: Cluster) -> None:
    primary = cluster.primary()
    with ExitStack() as stack:
        for number in range(18):
            conn = psycopg.connect(
                cluster.superuser(primary), replication="database", autocommit=True
            )
            stack.enter_context(conn).execute(
                f"CREATE_REPLICATION_SLOT s{number} TEMPORARY PHYSICAL"
            )
        expect(
            cluster,
            ("replication_limit", primary, "max_wal_senders is 20"),
            ("replication_limit", primary, "max_replication_slots is 20"),
        )


def test_a_password_that_was_changed_only_in_the_database(cluster: Cluster) -> None:
    primary, standby = cluster.wait_healthy(), cluster.standbys()[0]
    password = (cluster.dir / "secrets" / "replication").read_text().strip()
    run(cluster, primary, "ALTER ROLE replicator PASSWORD 'another'")
    walsender = f"pg_stat_replication WHERE application_name ^@ '{standby}'"
    run(cluster, primary, f"SELECT pg_terminate_backend(pid) FROM {walsender}")
    expect(cluster, ("standby_stuck", standby, "password authentication failed"))
    assert "password authentication failed" in cluster.cli("why").out
    run(cluster, primary, f"ALTER ROLE replicator PASSWORD '{password}'")
    cluster.wait_healthy()


def test_a_full_tablespace_and_the_certificate_of_postgresql(cluster: Cluster) -> None:
    cluster.wait_healthy()
    name, disk = cluster.standbys()[0], cluster.base / "disk"
    data = cluster.members[name].data_dir
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=10m", "tmpfs", disk], check=True)
    try:
        # The agent would take an empty tablespace for a missing disk, and stop the server.
        major = (data / "PG_VERSION").read_text().strip()
        (database := disk / f"PG_{major}_1" / "1").mkdir(parents=True)
        (database / "99999").touch()
        for path in (disk, *disk.rglob("*")):
            os.chown(path, data.stat().st_uid, -1)
        (link := data / "pg_tblspc" / "99999").symlink_to(disk)
        for size, severity in ((9 << 20, "warning"), (10 << 20, "critical")):
            (disk / "filler").write_bytes(bytes(size - (64 << 10)))  # The agent writes here too.
            text = f"{disk} has only {10 - (size >> 20)} MB"
            assert expect(cluster, ("disk_space", name, text))[0].severity == severity
        link.unlink()
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)  # The agent still has it open.
    certificate, key = Authority(cluster.base).issue("server", days=10)
    os.chown(key, data.stat().st_uid, -1)
    with altered(cluster, name, ssl_cert_file=str(certificate), ssl_key_file=str(key), ssl="on"):
        expect(cluster, ("certificate_expiry", name, f"({certificate}) expires in 10 days"))
        check_renewal(cluster, name, certificate, key)


def check_renewal(cluster: Cluster, name: str, certificate: Path, key: Path) -> None:
    """New files reach PostgreSQL's clients and the metrics, with no command."""
    port = cluster.members[name].port
    presented = f"openssl s_client -starttls postgres -connect 127.0.0.1:{port}".split()

    def days_left() -> int:
        url = f"{cluster.members[name].api_url}/metrics"
        with urllib.request.urlopen(url, timeout=LIMIT_S) as answer:
            found = re.search(r'setting="ssl_cert_file"} (\d+)', answer.read().decode())
        return round((int(found[1]) - time.time()) / 86400) if found else 0

    def is_presented() -> bool:
        done = subprocess.run(presented, input="", capture_output=True, text=True, check=False)
        return certificate.read_text().strip() in done.stdout

    until("the metric", lambda: days_left() == 10)
    renewed = Authority(cluster.base).issue("renewed", days=90)
    for new, old in zip(renewed, (certificate, key), strict=True):
        old.write_bytes(new.read_bytes())
    until("the new certificate", is_presented)
    until("its metric", lambda: days_left() == 90)


def test_a_frozen_server_and_a_frozen_agent(cluster: Cluster) -> None:
    one, other = cluster.standbys()
    with frozen({cluster.postmaster(one), some(cluster.node(other).agent, "agent")}):
        expect(cluster, ("not_checked", one, "PostgreSQL's"), ("agent_unreachable", other, ""))
    cluster.wait_healthy()


@pytest.mark.timing
def test_an_asynchronous_cluster_without_the_short_lease(cluster: Cluster) -> None:
    primary, standby = cluster.primary(), cluster.standbys()[0]
    configure(cluster, "--set", "synchronous_mode=off")
    with edited(cluster, standby, lambda document: document["pgregent"].update(short_lease=False)):
        text = f"would take 21.7 s: the configuration of {standby}"
        expect(cluster, ("asynchronous", None, ""), ("slow_failover", primary, text))
        for command in ("doctor", "why"):
            assert "network fault of up to 21 s" in cluster.cli(command).out
    configure(cluster, "--set", "synchronous_mode=quorum")


def test_the_archive(cluster: Cluster) -> None:
    primary = cluster.primary()
    run(cluster, primary, "ALTER SYSTEM SET archive_mode = on")
    with altered(cluster, primary, archive_command="false"):
        done = cluster.cli("restart", primary, "--no-trial", "--force")
        assert done.code == 0, done.message
        assert cluster.wait_healthy() == primary
        run(cluster, primary, "SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()")
        standby = cluster.standbys()[0]
        expect(cluster, ("archive_failing", primary, ""), ("archive_discarded", standby, "is off"))
        for ready in cluster.members[primary].data_dir.glob("pg_wal/archive_status/*.ready"):
            os.utime(ready, (ready.stat().st_mtime - 600,) * 2)
        expect(cluster, ("archive_backlog", primary, "for 10 min"))
    with altered(cluster, primary, archive_command="/bin/true"):
        expect(cluster, ("archive_discarded", primary, "not archived"))
