"""Helm and kubectl give the pods no image that would harm the cluster. Most tests share one
release. test_major_upgrade.py has the same under Argo CD, and around a major upgrade."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.rigs import conda, releases, timeouts
from tests.rigs.postgresql import versions
from tests.rigs.waiting import until
from tests.setup.kubernetes import manual
from tests.setup.kubernetes.cluster import NODE_NEEDS, SLOW_S, Cluster
from tests.setup.kubernetes.files import TAG
from tests.setup.kubernetes.image import Variant
from tests.setup.kubernetes.release import CHART, Release

pytestmark = [pytest.mark.needs(*NODE_NEEDS, "git"), pytest.mark.timeout(1500)]

OLDER_ICU = ("postgresql=18.0", "icu=75")
NAMES = 'CREATE TABLE names (name text COLLATE "en-x-icu" PRIMARY KEY)'
SMALL: dict[str, Any] = {"replicas": 1, "gate": {"replicas": 1}, "agent": timeouts.cluster_timing()}


@pytest.fixture(scope="module", autouse=True)
def _install_postgresql() -> None:
    """This runs before the fixture `cluster`, whose network reaches no packages."""
    versions.bin_dir_of(15)
    versions.bin_dir_of(18)
    conda.bin_dir(OLDER_ICU)


@pytest.fixture(scope="module")
def old_chart(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """This also loads the other images."""
    place = tmp_path_factory.mktemp("release")
    for variant in (
        Variant(tag="0.7", source=releases.source_of(releases.PREVIOUS) / "pgregent"),
        Variant(tag="same"),
        Variant(tag="citext", modules=("citext.so",)),
        Variant(tag="no-icu", conda=versions.bin_dir_of(15), has_debians=False),
        Variant(tag="older-icu", conda=conda.bin_dir(OLDER_ICU), has_debians=False),
        Variant(tag="only-18", conda=versions.bin_dir_of(18), has_debians=False),
    ):
        cluster.load_image(variant)
    return releases.chart_of(releases.PREVIOUS, place)


@pytest.fixture(scope="module")
def pg(cluster: Cluster, old_chart: Path) -> Iterator[Release]:
    """A release of 0.7.0, whose next upgrade is to the present chart."""
    release = Release.in_new_namespace(cluster, "images")
    release.chart = old_chart
    release.install(**SMALL, image={"tag": "0.7"})
    release.chart = CHART
    release.values["keepProxiesOpen"] = True
    yield release
    release.uninstall()


def refusal(pg: Release, *options: str, **values: Any) -> str:
    """Return Helm's output for an upgrade that must fail, and change nothing."""
    before = pg.workloads()
    done = pg.helm("upgrade", values, *options)
    assert (done.returncode, pg.workloads()) == (1, before)
    print(done.stderr)
    return done.stderr


def check_jobs(pg: Release) -> dict[str, str]:
    return pg.uids("check-image")


def test_an_image_without_the_major_version_is_refused(pg: Release) -> None:
    assert "PostgreSQL 15" in refusal(pg, image={"tag": "only-18"})
    assert "PostgreSQL 15" in refusal(pg, "--rollback-on-failure", image={"tag": "only-18"})


def test_an_image_without_icu_is_refused_for_agents_of_an_earlier_release(pg: Release) -> None:
    pg.upgrade(image={"tag": "0.7"})
    pg.query("CREATE DATABASE shop")
    pg.kubectl("exec", "pg-0", "--", "psql", "-c", NAMES, "shop")
    assert "en-x-icu" in refusal(pg, image={"tag": "no-icu", "acceptCollationsOf": "no-icu"})
    pg.query("DROP DATABASE shop")


def test_an_upgrade_and_a_rollback_keep_a_library_that_is_in_use(pg: Release) -> None:
    pg.upgrade(image={"tag": TAG})
    without = pg.revision()
    pg.upgrade(image={"tag": "citext"})
    pg.query("CREATE EXTENSION citext")
    assert "$libdir/citext" in refusal(pg, image={"tag": TAG})
    assert "$libdir/citext" in pg.refuse_rollback(without)

    jobs = check_jobs(pg)
    pg.upgrade(parameters={"work_mem": "5MB"})
    assert check_jobs(pg) == jobs, "an unchanged image needs no Job"
    pg.upgrade(image={"tag": TAG, "check": False})
    # The running pod lacks the library too.
    pg.upgrade(image={"tag": "same"})
    # The present chart also works with the previous release's image.
    pg.upgrade(image={"tag": "0.7"})
    pg.query("DROP EXTENSION citext")


def test_a_cluster_that_is_down_gets_the_image_that_repairs_it(pg: Release) -> None:
    broken = {"image": {"tag": "only-18", "check": False}, "jobs": {"timeout": 5}}
    assert pg.helm("upgrade", broken).returncode == 1

    def has_crashed() -> bool:
        pods = (pod["status"].get("containerStatuses", ()) for pod in pg.pods().values())
        return any("18" in one["image"] and one["restartCount"] for own in pods for one in own)

    until("the member has crashed", has_crashed, timeout=SLOW_S)
    # As in the manual, Helm must not wait for the new gate, which waits for an agent.
    repaired = pg.helm("upgrade", {"image": {"tag": TAG}}, "--wait=hookOnly")
    assert repaired.returncode == 0, repaired.stderr
    assert pg.query("SELECT 1") == [1]
    assert "not checked" in pg.kubectl("logs", "job/pg-check-image")


@pytest.mark.usefixtures("old_chart")
def test_another_sort_order_has_to_be_accepted_for_that_image(cluster: Cluster) -> None:
    pg = Release.in_new_namespace(cluster, "sorted")
    pg.install(**SMALL, image={"tag": "older-icu"})
    pg.query(NAMES)
    stale = {"tag": "only-18", "acceptCollationsOf": "older-icu"}
    assert "public.names_pkey" in refusal(pg, image=stale)
    pg.upgrade(image={**stale, "acceptCollationsOf": "only-18"})
    assert "public.names_pkey" in pg.kubectl("logs", "job/pg-check-image")
    doctor = ("kubectl", "-n", pg.namespace, "exec", "pg-0", "--", "pgregent", "doctor")
    assert "collation_mismatch" in cluster.run(*doctor, "--format=json").stdout
    pg.uninstall()


@pytest.mark.usefixtures("old_chart")
def test_with_kubectl_the_update_evicts_no_pod_for_such_an_image(cluster: Cluster) -> None:
    git = Release.in_new_namespace(cluster, "applied")
    assert manual.apply(git, **SMALL).returncode == 0
    git.wait_for_job("update")
    pods = git.uids()
    manual.apply(git, image={**manual.ONE_NODE["image"], "tag": "only-18"})
    with pytest.raises(AssertionError, match="has failed"):
        until("the new Job exists", lambda: len(git.pods("update")) == 2)
        git.wait_for_job("update")
    logs = git.kubectl("logs", "-l", "app.kubernetes.io/component=update", "-c", "check-image")
    assert ("PostgreSQL 15" in logs, git.uids()) == (True, pods)
    git.kubectl("delete", "statefulset/pg", "deployment/pg-gate")
