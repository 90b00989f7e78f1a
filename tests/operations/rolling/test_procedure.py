"""Tests on a strict cluster that members are restarted in turn, and never the last that works."""

from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from pgregent.cli.main import main
from pgregent.common.client.statuses import Statuses
from pgregent.operations.client.target import Target, find_target
from pgregent.operations.rolling import procedure
from pgregent.operations.rolling.restart import restart_member
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.servers import copy_programs
from tests.rigs.suites.postgresql import reachable
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(18)

NAMES = ("n1", "n2", "n3")
_CONFIRMING = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"


@pytest.fixture(scope="module")
def shared(bin_dir: Path) -> Iterator[ConfiguredCluster]:
    dynamic = {"synchronous_mode": "quorum", "synchronous_mode_strict": True}
    with ConfiguredCluster(bin_dir, NAMES, dynamic) as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2", "n3")
        yield cluster


@pytest.fixture
def strict(shared: ConfiguredCluster) -> ConfiguredCluster:
    """Three members, of which n1 is the primary."""
    if shared.wait_passing("/primary") != "n1":
        shared.wait_sql(shared.wait_passing("/primary"), _CONFIRMING, [(2,)])
        assert shared.cli("switchover", "--candidate", "n1", "--force").code == 0
    shared.wait_sql("n1", _CONFIRMING, [(2,)])
    for name in ("n2", "n3"):
        until("it streams", lambda n=name: own(shared, n)["state"] == "streaming")
    return shared


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(procedure, "RETURN_S", 0.4)


def own(cluster: ConfiguredCluster, name: str) -> dict[str, Any]:
    return cluster.status(name)["members"][NAMES.index(name)]


def run(cluster: ConfiguredCluster, *words: str) -> tuple[Result, list[str]]:
    """Return the command's result, and the members that it has restarted, in their order."""

    def started() -> dict[str, Any]:
        query = "SELECT pg_postmaster_start_time()"
        return {n: cluster.sql(n, query) for n in NAMES if cluster.get(n, "/health")[0] == 200}

    before = started()
    arguments = [*words, "--force", "-c", str(cluster.file("n1"))]
    done = CliRunner().invoke(main, arguments, catch_exceptions=False)
    after = started()
    return done, sorted((n for n in after if after[n] != before[n]), key=lambda n: after[n])


@contextmanager
def expired_password(cluster: ConfiguredCluster) -> Generator[None]:
    """Open streams do not notice that."""
    cluster.sql("n1", "ALTER ROLE standby VALID UNTIL 'yesterday'")
    try:
        yield
    finally:
        cluster.sql(
            "n1", "SET synchronous_commit = local; ALTER ROLE standby VALID UNTIL 'infinity'"
        )


def test_nothing_begins_if_a_standby_could_not_log_in_again(
    strict: ConfiguredCluster, bin_dir: Path
) -> None:
    update = ["upgrade", "--to", str(copy_programs(bin_dir, strict.base / "unused"))]
    with expired_password(strict):
        for words in (["restart"], ["restart", "n1"], ["restart", "n3"], update):
            done, restarted = run(strict, *words)
            assert (done.exit_code, restarted) == (2, []), done.output
            assert "[login_failed]" in done.stderr


def test_nothing_begins_if_the_last_member_would_not_start(strict: ConfiguredCluster) -> None:
    file = strict.members["n1"].data_dir / "postgresql.auto.conf"
    saved = file.read_text()
    file.write_text("work_mem = x\n")
    try:
        done, restarted = run(strict, "restart")
    finally:
        file.write_text(saved)
    assert (done.exit_code, restarted) == (2, []), done.output
    assert "[would_not_start]" in done.stderr


@pytest.mark.usefixtures("impatient")
def test_a_restart_stops_at_the_first_standby_that_does_not_stream(
    strict: ConfiguredCluster,
) -> None:
    with expired_password(strict):
        for _ in range(2):  # A repetition must not go further.
            done, restarted = run(strict, "restart", "--no-trial")
            assert (done.exit_code, restarted) == (1, ["n2"]), done.output
            assert "[not_streaming]" in done.stderr and "`pgregent restart n3 n1`" in done.stderr
        done, restarted = run(strict, "restart", "n3", "n1", "--no-trial")
        assert (done.exit_code, restarted) == (2, []), done.output
        strict.sql("n1", "SET statement_timeout = '60s'; CREATE TABLE committed ()")

        done, restarted = run(strict, "restart", "n3", "--no-trial")
        assert (done.exit_code, restarted) == (1, ["n3"]), "the operator has named it"
        done, restarted = run(strict, "restart", "--no-trial")
        assert (done.exit_code, restarted) == (1, ["n2"]), "a broken member has nothing to lose"


@pytest.mark.usefixtures("impatient")
def test_the_command_and_the_agent_override_only_the_accepted_kind(
    strict: ConfiguredCluster,
) -> None:
    with expired_password(strict):
        done, restarted = run(strict, "restart", "n3", "--accept", "start_would_fail")
        assert (done.exit_code, restarted) == (2, []) and "[login_failed]" in done.stderr
        done, restarted = run(strict, "restart", "n3", "--accept", "login_failed")
        assert (done.exit_code, restarted) == (1, ["n3"]), done.output


@pytest.mark.usefixtures("impatient")
def test_a_restart_of_the_primary_fails_if_its_standbys_do_not_return(
    strict: ConfiguredCluster,
) -> None:
    with expired_password(strict):
        done, _ = run(strict, "restart", "n1", "--no-trial")
        assert done.exit_code == 1 and "[not_streaming]" in done.stderr, done.output


def test_each_member_stops_while_the_others_could_take_over(strict: ConfiguredCluster) -> None:
    turns: list[str] = []

    def restart(target: Target, name: str, statuses: Statuses) -> bool:
        rows = strict.sql("n1", "SELECT application_name FROM pg_stat_replication")
        assert {label.partition("@")[0] for (label,) in rows} >= {"n2", "n3"} - {name}
        turns.append(name)
        if turns == ["n3"]:
            return False
        restart_member(target, name, statuses.by_node[name], 60)
        return True

    target = find_target(None, str(strict.file("n1")))
    change = procedure.RollingChange(name="test", apply=restart, how_to_continue=str)
    procedure.roll(lambda: target, change, ["n1", "n3", "n2"])
    assert turns == ["n3", "n3", "n2", "n1"]
    assert strict.sql("n1", "SELECT count(*) FROM pg_stat_replication") == [(2,)]


def test_a_limit_is_raised_on_the_primary_last_and_lowered_there_first(
    strict: ConfiguredCluster,
) -> None:
    def apply(*settings: str, members: tuple[str, ...] = ()) -> tuple[Result, list[str]]:
        options = [f"--pg={setting}" for setting in settings]
        assert strict.cli("edit-config", *options, "--force").code == 0
        done, restarted = run(strict, "restart", "--pending", *members)
        assert done.exit_code == 0, done.output
        return done, restarted

    def in_effect() -> set[str]:
        return {strict.sql(name, "SHOW max_connections")[0][0] for name in NAMES}

    done, restarted = apply("max_connections=120")
    assert (restarted, in_effect(), done.stderr) == (["n2", "n3", "n1"], {"120"}, "")
    done, restarted = apply("max_connections=110")
    assert (restarted, in_effect(), done.stderr) == (["n1", "n2", "n3"], {"110"}, "")
    assert done.stdout.count("restart requested") == 3

    done, restarted = apply("max_connections=100", members=("n2",))
    assert (restarted, in_effect()) == (["n2"], {"110"})
    assert "max_connections" in done.stderr
    done, restarted = apply("max_prepared_transactions=2")
    assert (restarted, in_effect(), done.stderr) == (["n1", "n2", "n3"], {"100"}, "")


def test_a_member_that_is_down_is_not_waited_for(strict: ConfiguredCluster) -> None:
    strict.stop("n3")
    try:
        done, restarted = run(strict, "restart", "n1", "n2")
        assert (done.exit_code, restarted) == (0, ["n2", "n1"]), done.output
        done, restarted = run(strict, "restart")
        assert (done.exit_code, restarted) == (1, []), "n2 is the only standby that works"
    finally:
        strict.start("n3")


def test_a_minor_update_switches_over_last(strict: ConfiguredCluster, bin_dir: Path) -> None:
    """Another directory with the same version stands in for a newer one."""
    new = copy_programs(bin_dir, strict.base / "new")
    term = strict.status("n1")["term"]
    done, restarted = run(strict, "upgrade", "--to", str(reachable(16)))
    assert (done.exit_code, restarted) == (2, []), done.output
    assert "cannot read data of version 18" in done.output

    done, restarted = run(strict, "upgrade", "--to", str(new))
    assert (done.exit_code, restarted, done.stderr) == (0, ["n2", "n3", "n1"], ""), done.output
    assert own(strict, "n1")["state"] == "streaming"
    assert strict.status(strict.wait_healthy())["term"] == term + 1

    strict.stop("n1")  # Its file still names the old programs.
    strict.start("n1").wait_healthy()
    for name in NAMES:
        assert Path(f"/proc/{strict.postmaster(name)}/exe").resolve().parent == new
    done, restarted = run(strict, "upgrade", "--to", str(new))
    assert "already run" in done.stdout and not restarted, done.output
