"""Tests on a real cluster that planned work keeps the rows of unlogged tables, or is refused."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import psycopg
import pytest
import yaml

from pgregent.common.messages.operations import ExpectRestart
from pgregent.operations.client.target import find_target
from pgregent.postgres.queries.unlogged import NAMES_MAX
from tests.rigs.cluster import servers
from tests.rigs.cluster.command import Finished, run_cli
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(16)


@pytest.fixture(scope="module")
def running(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    with ConfiguredCluster(bin_dir, ("a", "b"), {"synchronous_mode": True}) as cluster:
        yield cluster.start()


@pytest.fixture
def cluster(running: ConfiguredCluster) -> ConfiguredCluster:
    """The cluster, with rows in the unlogged table `carts`, and a standby that could take over."""
    primary = wait_for_candidate(running)
    running.sql(primary, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    running.sql(primary, "CREATE UNLOGGED TABLE carts AS SELECT generate_series(1, 1000)")
    return running


def wait_for_candidate(cluster: ConfiguredCluster) -> str:
    """Return the primary, once a standby could take over from it."""
    primary = cluster.wait_passing("/primary")
    until("a candidate", lambda: cluster.status(primary)["candidates"])
    return primary


def refused(file: Path, *words: str) -> Finished:
    done = run_cli(*words, "-c", str(file), "--force")
    assert done.code == 2, done.message
    return done


def rows(cluster: ConfiguredCluster) -> int:
    return cluster.sql(wait_for_candidate(cluster), "SELECT count(*) FROM carts")[0][0]


def events(cluster: ConfiguredCluster, name: str) -> list[str]:
    return [event["event"] for event in cluster.get(name, "/pgregent/events")[1]["events"]]


def named(done: Finished) -> list[str]:
    return [line[4:] for line in done.err.splitlines() if line.startswith("  - ")]


def test_the_commands_are_refused_and_name_the_tables_with_rows(
    cluster: ConfiguredCluster, tmp_path: Path
) -> None:
    primary = cluster.wait_passing("/primary")
    (standby,) = set(cluster.names) - {primary}
    cluster.sql(primary, 'CREATE DATABASE "a=b"')
    with psycopg.connect(cluster.superuser(primary), dbname="a=b") as conn:
        conn.execute('CREATE UNLOGGED TABLE "100%\x1b" AS SELECT 1')
    cluster.sql(
        primary,
        "CREATE TABLE logged AS SELECT 1; CREATE UNLOGGED TABLE empty (i int PRIMARY KEY);"
        "CREATE UNLOGGED TABLE deleted AS SELECT 1; DELETE FROM deleted",
    )
    member, without_secret = cluster.file(primary), tmp_path / "patronictl.yml"
    document = yaml.safe_load(member.read_text())
    without_secret.write_text(yaml.safe_dump({key: document[key] for key in ("scope", "local")}))
    with psycopg.connect(cluster.superuser(primary)) as conn:
        conn.execute("LOCK carts, empty")
        for done in (
            refused(member, "switchover"),
            refused(member, "failover", "--candidate", standby),
            refused(without_secret, "switchover"),
        ):
            assert named(done) == ['"a=b".public."100%\\x1b"', "postgres.public.carts"]
            assert "could not check" not in done.err
    assert cluster.post(primary, "/pgregent/unlogged-tables", {})[0] == 401

    cluster.sql(primary, 'DROP DATABASE "a=b"')
    cluster.sql(primary, ";".join(f"CREATE UNLOGGED TABLE t{n} AS SELECT 1" for n in range(50)))
    assert named(refused(member, "switchover"))[NAMES_MAX:] == ["and more"]


def test_the_agent_refuses_on_every_path(cluster: ConfiguredCluster) -> None:
    primary = cluster.wait_passing("/primary")
    (standby,) = set(cluster.names) - {primary}
    body = {"leader": primary, "skip_warmup": True}
    for name in cluster.names:
        for path, asked in (("/switchover", body), ("/failover", {"candidate": standby})):
            status, text = cluster.post(name, path, asked)
            assert (status, "disposable_unlogged_tables" in text) == (412, True), text
    assert cluster.post(primary, "/switchover", body | {"empty_unlogged_tables": "yes"})[0] == 400

    ended = cluster.status(primary)["switchovers_ended"]
    assert cluster.post(primary, "/switchover", body | {"scheduled_at": soon()})[0] == 202
    cluster.wait_json(primary, "/pgregent/status", "switchovers_ended", ended + 1)
    assert cluster.status(primary)["switchover_failure_code"] == "unlogged_tables"
    assert (wait_for_candidate(cluster), rows(cluster)) == (primary, 1000)


def soon() -> str:
    return (datetime.now(UTC) + timedelta(seconds=6)).isoformat()


def test_a_database_that_cannot_be_checked_counts_if_it_has_unlogged_pages(
    cluster: ConfiguredCluster,
) -> None:
    primary = cluster.wait_passing("/primary")
    cluster.sql(primary, "TRUNCATE carts")
    cluster.sql(primary, "CREATE DATABASE closed")
    with psycopg.connect(cluster.superuser(primary), dbname="closed") as conn:
        conn.execute("CREATE UNLOGGED TABLE hidden AS SELECT 1")
    cluster.sql(primary, "ALTER DATABASE closed ALLOW_CONNECTIONS false")
    assert 'database "closed"' in refused(cluster.file(primary), "switchover").err

    cluster.sql(primary, "DROP DATABASE closed")
    cluster.sql(primary, "CREATE DATABASE closed ALLOW_CONNECTIONS false")
    done = cluster.cli("switchover", "--force", "--skip-warmup")
    assert done.code == 0, done.message
    cluster.sql(wait_for_candidate(cluster), "DROP DATABASE closed")


@pytest.mark.parametrize("is_scheduled", [False, True])
def test_the_flag_gives_up_the_rows(cluster: ConfiguredCluster, is_scheduled: bool) -> None:
    (standby,) = set(cluster.names) - {cluster.wait_passing("/primary")}
    when = ("--scheduled", soon()) if is_scheduled else ("--skip-warmup",)
    done = cluster.cli("switchover", "--force", "--empty-unlogged-tables", *when)
    assert done.code == 0, done.message
    cluster.wait_json(standby, "/pgregent/status", "primary", standby)
    assert (wait_for_candidate(cluster), rows(cluster)) == (standby, 0)


@pytest.mark.parametrize("key", ["disposable_unlogged_tables", "failback.empty_unlogged_tables"])
def test_the_setting_gives_up_the_rows(cluster: ConfiguredCluster, key: str) -> None:
    assert cluster.cli("edit-config", "--force", "-s", f"{key}=true").code == 0
    done = cluster.cli("switchover", "--force", "--skip-warmup")
    assert cluster.cli("edit-config", "--force", "-s", f"{key}=").code == 0
    assert (done.code, named(done), rows(cluster)) == (0, [], 0), done.message


def test_a_stop_leaves_an_event_and_a_working_sequence(cluster: ConfiguredCluster) -> None:
    primary = cluster.wait_passing("/primary")
    (standby,) = set(cluster.names) - {primary}
    cluster.sql(primary, "CREATE UNLOGGED SEQUENCE ids START 5")
    before = events(cluster, standby).count("unlogged")
    cluster.stop(primary)
    cluster.start()
    assert wait_for_candidate(cluster) == standby
    assert events(cluster, standby).count("unlogged") == before + 1
    assert cluster.sql(standby, "SELECT nextval('ids')") == [(5,)]


def test_a_primary_that_expects_its_restart_keeps_its_role(cluster: ConfiguredCluster) -> None:
    """The chart's update does this around the replacement of the primary's pod."""
    primary = cluster.wait_passing("/primary")
    status = cluster.status(primary)
    request = ExpectRestart(term=status["term"], started_at=status["started_at"])
    find_target(None, str(cluster.file(primary))).ask(primary, request)
    cluster.stop(primary)
    cluster.start()
    assert (wait_for_candidate(cluster), rows(cluster)) == (primary, 1000)


def test_a_minor_update_restarts_the_primary_in_place(cluster: ConfiguredCluster) -> None:
    primary = cluster.wait_passing("/primary")
    patched = servers.copy_programs(cluster.bin_dir, cluster.base / "patched")
    done = cluster.cli("upgrade", "--to", str(patched), "--force")
    assert (done.code, named(done)) == (0, ["postgres.public.carts"]), done.message
    assert (wait_for_candidate(cluster), rows(cluster)) == (primary, 1000)


def test_a_clean_stop_and_start_of_all_members_keeps_the_rows(cluster: ConfiguredCluster) -> None:
    primary = cluster.wait_passing("/primary")
    (standby,) = set(cluster.names) - {primary}
    cluster.stop(standby)
    cluster.stop(primary)
    cluster.start()
    assert wait_for_candidate(cluster) == primary
    assert cluster.sql(primary, "SELECT count(*) FROM carts") == [(1000,)]
