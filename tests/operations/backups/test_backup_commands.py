"""`pgregent backup` and the schedule take and test backups of a real cluster. The repository is an
encrypted S3 bucket, with the options that `init` writes."""

import os
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from pgregent.common.adapters.faults import frozen
from tests.operations.backups.backup_commands_helpers import LONG_S, YEARLY, WithBackups
from tests.operations.backups.object_store import SECRET, delete_object, object_store
from tests.rigs.cluster.command import COMMAND, clean_environment, run_cli
from tests.rigs.cluster.faults import some
from tests.rigs.waiting import until

pytestmark = [
    pytest.mark.postgresql(15),
    pytest.mark.needs("pgbackrest", "seaweedfs", "micromamba", "openssl"),
]


@pytest.fixture(scope="module")
def cluster(bin_dir: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[WithBackups]:
    out = tmp_path_factory.mktemp("backups") / "hosts"
    with object_store(out.with_name("s3")) as bucket, WithBackups(bin_dir, ("a", "b")) as found:
        hosts = (f"db{n}=192.0.2.{n}" for n in (1, 2, 3))
        assert run_cli("init", "-o", str(out), *hosts, "--pgbackrest", "/main").code == 0
        values = yaml.safe_load((out / "cluster.yml").read_text())
        values["pgbackrest"] |= bucket | {"repo1-bundle": True, "compress-type": "lz4"}
        values["pgbackrest"] |= {"repo1-cipher-type": "aes-256-cbc", "repo1-cipher-pass": SECRET}
        (out / "cluster.yml").write_text(yaml.safe_dump(values))
        assert run_cli("init", "-o", str(out)).code == 0
        found.options = (out / "db1/pgbackrest.conf").read_text().partition("[main]")[0]
        found.s3_dir = out.with_name("s3")
        found.schedule = {"full": YEARLY}
        found.start().wait_healthy()
        until("the first backup", lambda: found.listing()["backups"], timeout=LONG_S, every=5)
        yield found


def test_a_new_primary_runs_only_what_is_due(cluster: WithBackups) -> None:
    backups = cluster.listing()["backups"]
    cluster.run("switchover", "--force")
    cluster.wait_healthy()
    cluster.schedule["test"] = YEARLY
    primary, [standby] = cluster.primary(), cluster.standbys()
    cluster.write_file(primary)
    with frozen([some(cluster.node(standby).agent, "agent")]):
        os.kill(some(cluster.node(primary).agent, "agent"), signal.SIGHUP)
        until("the test is overdue", lambda: "backup_test_overdue" in cluster.cli("doctor").out)
    cluster.reload()
    until(
        "both members have saved the test's result",
        lambda: len(list(cluster.base.glob("*/*/backup-tests.json"))) == 2,
        timeout=LONG_S,
    )
    found = cluster.listing()
    assert found["tests"]["last_success"]["member"] in cluster.standbys()
    assert found["backups"] == backups and not cluster.copies()


def test_a_corrupt_index_fails_the_test(cluster: WithBackups) -> None:
    order = "CREATE OR REPLACE FUNCTION compare(a int, b int) RETURNS int IMMUTABLE RETURN"
    cluster.sql(
        cluster.primary(),
        f"""{order} a - b;
        CREATE OPERATOR CLASS own FOR TYPE int USING btree AS OPERATOR 1 <, OPERATOR 3 =,
            FUNCTION 1 compare(int, int);
        CREATE TABLE sorted AS SELECT generate_series(1, 9) n;
        CREATE INDEX unsorted ON sorted (n own);
        {order} b - a""",
    )
    assert "unsorted" in cluster.run("backup", "test", code=1)
    assert cluster.listing()["tests"]["last"]["failure"] and not cluster.copies()
    cluster.sql(cluster.primary(), "DROP TABLE sorted")


def test_a_gap_fails_the_test_and_splits_the_span(cluster: WithBackups) -> None:
    cluster.sql(cluster.primary(), "CREATE TABLE lost ()")
    [(lost,)] = cluster.sql(cluster.primary(), "SELECT pg_walfile_name(pg_switch_wal())")
    cluster.repository("check")
    [file] = cluster.repository("repo-ls", "--recurse", f"--filter={lost}-", "archive").split()
    delete_object(cluster.s3_dir, f"main/archive/{file}")
    assert lost in cluster.run("backup", "test", code=1)
    cluster.run("backup", "run")
    assert [span["gap"] for span in cluster.listing()["restorable"]] == [lost, None]
    assert lost in cluster.run("backup", "list")


def test_an_archive_that_stops_short_fails_the_test(cluster: WithBackups) -> None:
    primary = cluster.discards_wal = cluster.primary()
    is_discarding = "SELECT current_setting('archive_command') ~ '^true'"
    # The schedule would close the gap with a backup of its own, beside the one below.
    schedule, cluster.schedule = cluster.schedule, {}
    cluster.reload()
    cluster.wait_sql(primary, is_discarding, [(True,)])
    assert "the archive ends at" in cluster.run("backup", "test", code=1)
    cluster.discards_wal = ""
    cluster.reload()
    cluster.wait_sql(primary, is_discarding, [(False,)])
    cluster.run("backup", "run")
    cluster.schedule = schedule
    cluster.reload()


@pytest.mark.needs("root")
def test_a_test_needs_space(cluster: WithBackups) -> None:
    place = cluster.base / cluster.standbys()[0] / "data-backup-test"
    place.mkdir()
    options = f"size=8m,uid={place.parent.stat().st_uid}"
    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "none", place], check=True)
    try:
        assert f" MB in {place}" in cluster.run("backup", "test", code=1)
        assert not any(place.iterdir())
    finally:
        subprocess.run(["umount", place], check=True)
        place.rmdir()


def test_a_cancelled_test_leaves_no_copy_and_no_result(cluster: WithBackups) -> None:
    before, command = cluster.listing()["tests"], [*COMMAND, "backup", "test", "-c", "a/agent.yml"]
    with subprocess.Popen(command, cwd=cluster.base, env=clean_environment()) as test:
        until("files are copied", lambda: any(cluster.base.glob("*/*-test/*/base")), timeout=LONG_S)
        test.send_signal(signal.SIGINT)
    until("the copy is removed", lambda: not cluster.copies())
    assert (test.returncode, cluster.listing()["tests"]) == (1, before)


def test_the_next_agent_removes_an_interrupted_tests_copy(cluster: WithBackups) -> None:
    [standby] = cluster.standbys()
    with ThreadPoolExecutor() as pool:
        command = pool.submit(cluster.run, "backup", "test", code=1)
        until("files are copied", lambda: any(cluster.base.glob("*/*-test/*/base")), timeout=LONG_S)
        cluster.kill(standby)
        command.result()
    assert cluster.copies()
    cluster.start(standby).wait_healthy()
    until("the copy is removed", lambda: not cluster.copies())


def test_a_copy_and_the_cluster_are_restored(cluster: WithBackups) -> None:
    cluster.sql(cluster.primary(), "CREATE TABLE kept AS SELECT 7")
    cluster.sql(cluster.primary(), "SELECT pg_create_restore_point('before')")
    cluster.sql(cluster.primary(), "DROP TABLE kept")
    cluster.repository("check")
    cluster.run("restore", "--name=before", "--copy", str(cluster.base / "a/copy"))
    cluster.run("restore", "--name=before", "--force")
    assert cluster.sql(cluster.wait_healthy(), "TABLE kept") == [(7,)]
    cluster.run("backup", "test")
    cluster.run("backup", "list")


def test_the_stanza_of_another_cluster_is_not_changed(cluster: WithBackups) -> None:
    before = cluster.repository("repo-ls", "--recurse", "--output=json", "backup")
    with WithBackups(cluster.bin_dir, ("other",)) as other:
        other.options, other.schedule = cluster.options, cluster.schedule
        other.start()
        until("the cluster is created", lambda: other.status("other").get("serving"))
        assert "--original-is-gone" in other.run("backup", "run", "--type=full", code=2)
        assert "--original-is-gone" in other.run("backup", "list")
    assert cluster.repository("repo-ls", "--recurse", "--output=json", "backup") == before


def test_scheduled_backups_expire_the_oldest(cluster: WithBackups) -> None:
    """This comes last, because its backups go on."""
    oldest = cluster.listing()["backups"][0]["label"]
    cluster.schedule["full"] = "* * * * *"
    cluster.reload()
    until(
        "it has expired", lambda: oldest not in cluster.repository("info"), timeout=LONG_S, every=3
    )
