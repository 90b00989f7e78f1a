"""Tests that no check of a restart is lost beside the previous release, nor its override."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from tests.releases.mixed import Mixed
from tests.rigs.cluster.ways_to_ask import (
    by_command,
    by_page,
    by_prompt,
    expired_password,
    missing_library,
    situation,
    soon,
)
from tests.rigs.releases import PREVIOUS, source_of
from tests.rigs.waiting import until

pytestmark = pytest.mark.needs("git")

TODAY = Path(__file__).resolve().parents[2] / "src"
OLD = "n1"
NEW = "n2"
"""The only member whose agent is of today's release."""


@pytest.fixture(scope="module")
def old() -> Path:
    return source_of(PREVIOUS)


@pytest.fixture(scope="module")
def shared(bin_dir: Path, old: Path) -> Iterator[Mixed]:
    with Mixed(bin_dir, old) as found:
        found.wait_healthy()
        found.replace_agent(NEW, TODAY)
        until("the new agent answers", lambda: found.status(NEW).get("checks_losses"))
        yield found


@pytest.fixture
def cluster(shared: Mixed) -> Mixed:
    shared.wait_healthy()
    return shared


def promote(cluster: Mixed, member: str) -> None:
    if cluster.wait_healthy() != member:
        assert by_command(cluster, "switchover", "--candidate", member, "--skip-warmup") == ""
        cluster.wait_healthy()


@pytest.mark.parametrize("code", ["would_not_start", "login_failed"])
def test_a_restart_is_refused_across_releases(cluster: Mixed, old: Path, code: str) -> None:
    fault = missing_library if code == "would_not_start" else expired_password
    promote(cluster, NEW)
    before = [cluster.postmaster(name) for name in cluster.members]
    with fault(cluster, OLD):
        assert by_command(cluster, "restart", OLD) == code
        assert by_page(cluster, NEW, "restart", OLD) == code
    with fault(cluster, NEW):
        assert by_command(cluster, "restart", NEW, release=old) == code
        assert by_page(cluster, NEW, "restart", NEW) == code
    assert [cluster.postmaster(name) for name in cluster.members] == before


def test_a_confirmation_is_checked_for_an_old_agent(cluster: Mixed) -> None:
    promote(cluster, NEW)
    seen = situation(cluster, OLD)
    before = cluster.postmaster(OLD)
    assert by_prompt(cluster, partial(promote, cluster, OLD), "restart", OLD) == "state_changed"
    assert by_page(cluster, NEW, "restart", OLD, seen) == "state_changed"
    assert cluster.postmaster(OLD) == before


def test_an_old_agent_accepts_todays_requests(cluster: Mixed) -> None:
    promote(cluster, NEW)
    assert by_command(cluster, "restart", OLD, "--scheduled", soon(3600)) == ""
    assert by_command(cluster, "flush", OLD, "restart") == ""
    assert by_command(cluster, "reinit", OLD, "--wait") == ""
    cluster.wait_healthy()
    before = cluster.postmaster(OLD)
    assert by_page(cluster, NEW, "restart", OLD) == ""
    cluster.wait_gone({before})


def test_an_old_command_skips_the_trial(cluster: Mixed, old: Path) -> None:
    promote(cluster, OLD)
    before = cluster.postmaster(NEW)
    with ThreadPoolExecutor() as pool, missing_library(cluster, NEW):
        pool.submit(by_command, cluster, "restart", NEW, "--no-trial", release=old)
        cluster.wait_gone({before})
