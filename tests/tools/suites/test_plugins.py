"""Tests the plugins of tests/rigs/suites, by running a separate pytest on small files of tests."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.mutants.catalogue import MUTANTS
from tests.rigs.cluster.processes import alive
from tests.rigs.suites.areas import IN_CI, SHARED_CLUSTER
from tests.tools.suites.plugins_helpers import HEAD, ROOT, Run, run

__all__ = ["run"]


pytestmark = pytest.mark.slow


MIXED = """
    def test_plain(): pass

    @pytest.mark.slow
    def test_long(): pass

    @pytest.mark.timing
    def test_timer(): pass

    @pytest.mark.needs("etcd", "root")
    def test_with_needs(): pass

    @pytest.mark.postgresql(15, 18)
    def test_server(bin_dir): assert (bin_dir / "postgres").exists()
"""


def test_an_area_has_all_its_tests_and_make_test_the_quick_ones(run: Run) -> None:
    def listed(*options: str) -> set[str]:
        _, output = run(MIXED, "--collect-only", "-q", *options)
        return {line.partition("::test_")[2] for line in output.splitlines() if "::" in line}

    embedded = {"plain", "long", "timer", "server[pg18]"}
    assert listed("--suite=quick") == {"plain"}
    assert listed("--suite=tools") == embedded | {"with_needs", "server[pg15]"}
    assert listed("--suite=tools", "--without=etcd", "--without=postgresql-15") == embedded
    assert listed("--suite=operations/backups") == set()


def test_make_test_has_one_real_cluster(run: Run, tmp_path: Path) -> None:
    (tmp_path / SHARED_CLUSTER).parent.mkdir()
    (tmp_path / SHARED_CLUSTER).write_text(HEAD + textwrap.dedent(MIXED))
    _, output = run(MIXED, "--collect-only", "-q", "--suite=quick")
    servers = [line for line in output.splitlines() if "::test_server" in line]
    assert servers == [f"{SHARED_CLUSTER}::test_server[pg18]"]


def test_the_last_lines_count_the_tests_that_were_left_out(run: Run) -> None:
    code, output = run(MIXED, "-n", "2", "--suite", "quick")
    assert (code, output.splitlines()[-3]) == (0, "tools (5)"), output


@pytest.mark.parametrize("suite", ["quick", "operations/backups"])
def test_a_file_without_an_area_is_refused(run: Run, tmp_path: Path, suite: str) -> None:
    (tmp_path / "test_stray.py").write_text("def test_stray(): pass")
    code, output = run(MIXED, "--suite", suite)
    assert (code, "test_stray.py" in output) == (pytest.ExitCode.USAGE_ERROR, True), output


def test_ci_refuses_a_list_with_a_test_that_is_gone(run: Run) -> None:
    code, output = run(MIXED, "--suite", "ci")
    assert (code, IN_CI[0] in output) == (pytest.ExitCode.USAGE_ERROR, True), output


def test_ci_runs_the_catcher_of_each_safety_mutant_without_it() -> None:
    catchers = {mutant.caught_by for mutant in MUTANTS if mutant.breaks_safety}
    files = sorted({catcher.partition("::")[0] for catcher in catchers})
    names: set[str] = set()
    for suite in ("quick", "long", "ci"):
        options = ("--collect-only", "-q", "--no-record", "-pno:cacheprovider", f"--suite={suite}")
        command = [sys.executable, "-m", "pytest", *options, *files]
        listed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        names.update(listed.stdout.splitlines())
    assert not catchers - names - {name.partition("[")[0] for name in names}


def test_only_a_test_of_a_timer_has_servers_with_the_default_timeouts(run: Run) -> None:
    text = """
        from pgregent.common.ports.time_limits import timeout_factor

        @pytest.fixture(scope="module")
        def server_factor(): return timeout_factor()

        def test_patient(server_factor): assert server_factor > 1

        @pytest.mark.timing
        def test_timer(server_factor): assert server_factor == 1

        def test_patient_again(server_factor): assert server_factor > 1
    """
    code, output = run(text)
    assert (code, " 3 passed in " in output) == (0, True), output


def test_a_missing_program_is_a_failure_that_names_its_package(run: Run) -> None:
    text = """
        @pytest.mark.needs("pgbackrest")
        def test_backup(): pass

        @pytest.mark.needs("pgbackrset")
        def test_misspelt(): pass
    """
    code, output = run(text, before="PATH=/nowhere")
    assert (code, " 2 errors in " in output) == (1, True), output
    assert "apt-get install pgbackrest" in output
    assert "unknown need 'pgbackrset'" in output


def test_no_test_can_skip(run: Run, tmp_path: Path) -> None:
    (tmp_path / "test_module.py").write_text("import pytest\npytest.importorskip('absent')\n")
    text = """
        def test_skips(): pytest.skip("no reason")

        @pytest.mark.skipif(True, reason="another")
        def test_is_skipped(): pass
    """
    code, output = run(text, "--continue-on-collection-errors")
    assert (code, " 1 failed, 2 errors in " in output) == (1, True), output
    assert "tests may not skip (Skipped: no reason)" in output


def test_a_program_needs_its_mark_also_where_it_is_installed(run: Run, tmp_path: Path) -> None:
    for program in ("etcd", "etcdctl"):
        (tmp_path / program).write_text("#!/bin/sh\n")
        (tmp_path / program).chmod(0o755)
    text = """
        @pytest.mark.needs("etcd")
        def test_marked(): subprocess.run(["etcd"], check=True)

        def test_unmarked(): subprocess.run(["etcd"], check=True)

        def test_unlisted(): subprocess.run(["uname"], check=True)

        def test_basic(): subprocess.run(["sh", "-c", "true"], check=True)
    """
    _, output = run(text, PATH=f"{tmp_path}:/usr/bin:/bin")
    assert " 2 failed, 2 passed in " in output, output
    assert 'the test starts etcd: mark it @pytest.mark.needs("etcd")' in output
    assert "the test starts uname: add that program to tests/rigs/suites/needs.py" in output


def test_every_test_has_a_time_limit(run: Run) -> None:
    code, output = run("def test_has_one(): assert signal.getitimer(signal.ITIMER_REAL)[0] > 0")
    assert code == 0, output


def test_a_test_cannot_hang_while_it_cleans_up(run: Run) -> None:
    """The limit also applies to the plugins' own clean-up, which is slow on a busy machine."""
    text = """
        @pytest.fixture
        def hangs():
            yield
            time.sleep(600)

        @pytest.mark.timeout(2)
        def test_waits_for_its_child():
            with subprocess.Popen(["sleep", "600"]):
                time.sleep(600)

        @pytest.mark.timeout(2)
        def test_fails_and_its_fixture_hangs(hangs): assert False

        def test_next(): pass
    """
    _, output = run(text)
    assert " 2 failed, 1 passed, 1 error in " in output, output


def test_a_failed_test_leaves_nothing_for_the_next(run: Run) -> None:
    text = """
        from tests.rigs.cluster.processes import alive
        from tests.rigs.places import make_directory
        left = {}

        @pytest.fixture(scope="module")
        def schemas(): return []

        def orphan(**options):
            script = "sleep 600 >/dev/null 2>&1 & echo $!"
            return int(subprocess.check_output(["sh", "-c", script], **options))

        def test_passes(schemas): schemas.append("kept")

        def test_fails(schemas):
            left["saw"] = list(schemas)
            left["folder"] = folder = make_directory("data-")
            child = subprocess.Popen(["sleep", "600"], env={}, start_new_session=True)
            child.send_signal(signal.SIGSTOP)
            left["pids"] = [child.pid, orphan(), orphan(env={}, cwd=folder)]
            (folder / "closed").mkdir(mode=0)
            folder.with_name("file").touch()
            assert False

        def test_next(schemas):
            assert (left["saw"], schemas) == (["kept"], [])
            assert [alive(pid) for pid in left["pids"]] == [False] * 3
            assert not left["folder"].exists()
    """
    _, output = run(text)
    assert " 1 failed, 2 passed in " in output, output


def test_a_process_that_outlives_its_file_is_a_failure(run: Run, tmp_path: Path) -> None:
    text = """
        from tests.rigs.suites import isolation
        isolation._GRACE_S = 0

        def test_forgets(): Path("pid").write_text(str(subprocess.Popen(["sleep", "600"]).pid))
    """
    code, output = run(text)
    assert (code, "test_inner.py left processes:" in output) == (1, True), output
    assert not alive(int((tmp_path / "pid").read_text()))


def test_a_process_of_somebody_else_is_left_alone(run: Run, tmp_path: Path) -> None:
    """It is started meanwhile, and works in a directory of the test."""
    text = """
        def test_is_watched(tmp_path):
            Path("pipe").write_text(f"{tmp_path}\\n")
            Path("started").read_text()
    """
    os.mkfifo(tmp_path / "pipe")
    os.mkfifo(tmp_path / "started")
    script = 'read folder <pipe; (cd "$folder"; : >"$OLDPWD/started"; exec cat); echo $?'
    pipe = subprocess.PIPE
    with subprocess.Popen(["sh", "-c", script], cwd=tmp_path, stdin=pipe, stdout=pipe) as watcher:
        code, output = run(text)
        assert (code, watcher.communicate()[0]) == (0, b"0\n"), output


def test_a_worker_that_crashes_is_cleaned_up_after(run: Run, tmp_path: Path) -> None:
    text = """
        from tests.rigs.places import make_directory

        def test_crashes():
            folder = make_directory("data-")
            child = subprocess.Popen(["sleep", "600"], env={}, cwd=folder)
            Path("left").write_text(f"{child.pid} {folder}")
            os.kill(os.getpid(), signal.SIGKILL)
    """
    assert run(text, "-n", "1", "--max-worker-restart", "0")[0] == 1
    pid, folder = (tmp_path / "left").read_text().split()
    assert (alive(int(pid)), Path(folder).exists()) == (False, False)


def test_the_shell_that_started_pytest_does_not_matter(run: Run) -> None:
    """As a job in the background, in a shell that is set up for the user's own database."""
    text = """
        def test_ctrl_c_reaches_a_child():
            child = subprocess.Popen(["sleep", "600"])
            child.send_signal(signal.SIGINT)
            assert child.wait() == -signal.SIGINT

        def test_no_client_is_sent_elsewhere(): assert "PGPORT" not in os.environ
    """
    code, output = run(text, before="trap '' INT QUIT", PGPORT="1")
    assert (code, " 2 passed in " in output) == (0, True), output
