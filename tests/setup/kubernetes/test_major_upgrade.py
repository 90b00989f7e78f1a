"""A major upgrade in pods, under faults, and with the changes of the image around it. The tests
with Helm share one release, which only the last of them leaves on the new version."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.rigs import conda, timeouts
from tests.rigs.postgresql import versions
from tests.rigs.waiting import until
from tests.setup.kubernetes import argo_cd, upgrade_faults
from tests.setup.kubernetes.cluster import NODE_NEEDS, SLOW_S, Cluster
from tests.setup.kubernetes.files import TAG
from tests.setup.kubernetes.image import Variant
from tests.setup.kubernetes.release import ROWS, Release
from tests.setup.kubernetes.upgrade_faults import during_pg_upgrade, full_volume

pytestmark = [pytest.mark.needs(*NODE_NEEDS, "git"), pytest.mark.timeout(1500)]

PAIR: dict[str, Any] = {"replicas": 2, "gate": {"replicas": 1}, "agent": timeouts.cluster_timing()}
ARGO_CD = "3.4"


@pytest.fixture(scope="module", autouse=True)
def _install_programs() -> None:
    """This runs before the fixture `cluster`, whose network reaches no packages."""
    versions.bin_dir_of(18)
    conda.bin_dir(conda.ARGO_CD[ARGO_CD])


@pytest.fixture(scope="module")
def images(cluster: Cluster) -> None:
    cluster.load_image(Variant(tag="both", conda=versions.bin_dir_of(18)))
    cluster.load_image(Variant(tag="only-18", conda=versions.bin_dir_of(18), has_debians=False))


@pytest.fixture(scope="module")
def pg(cluster: Cluster, images: None) -> Iterator[Release]:
    cluster.create_namespace("major")
    upgrade_faults.limit_volumes(cluster, cluster.create_volumes(2, "small"))
    release = Release(cluster, "major", "pg")
    release.install(**PAIR, storage={"className": "small"})
    release.upgrade(image={"tag": "both"})
    yield release
    release.uninstall()


def major(pg: Release) -> int:
    return int(pg.query("SHOW server_version_num")[0][:2])


def roles(pg: Release) -> tuple[str, str]:
    """Return the primary and the standby."""
    primary = pg.healthy()["name"]
    return primary, min(pg.pods().keys() - {primary})


def is_running(pg: Release, pod: str) -> bool:
    status = pg.statuses().by_node.get(pod)
    return status is not None and status.state == "running"


def upgrade_directories(pg: Release) -> list[str]:
    found = (pg.kubectl("exec", pod, "--", "ls", "/var/lib/postgresql/data") for pod in pg.pods())
    return [name for names in found for name in names.split() if ".upgrade-" in name]


def test_argo_cd_syncs_only_the_images_that_fit_each_step(
    cluster: Cluster, images: None, tmp_path: Path
) -> None:
    def refuse(tag: str) -> str:
        before = pg.workloads()
        assert argo.try_sync(pg, image={"tag": tag})["phase"] == "Failed"
        assert pg.workloads() == before
        log = pg.kubectl("logs", "job/pg-check-image")
        print(log)
        return log

    pg = Release.in_new_namespace(cluster, "synced")
    with argo_cd.running(cluster, tmp_path, version=ARGO_CD, tracking="annotation") as argo:
        argo.sync(pg, **PAIR)
        assert "PostgreSQL 15" in refuse("only-18")
        argo.sync(pg, image={"tag": "both"})
        with pg.checked_writes():
            primary, standby = roles(pg)
            with during_pg_upgrade(pg, primary) as command:
                pg.delete_pods(standby)
                # Without its only standby, the primary would cancel the upgrade.
                until("the standby runs again", lambda: is_running(pg, standby), timeout=SLOW_S)
            print(command.result())
            assert (command.result().returncode, major(pg)) == (0, 18), command.result()
            assert "PostgreSQL 18" in refuse(TAG)
            pg.pgregent("upgrade", "--finish", "--force")
            argo.sync(pg, image={"tag": "only-18"})
        argo.delete(pg)


def test_an_upgrade_is_cancelled_when_the_primarys_pod_is_deleted(pg: Release) -> None:
    with pg.checked_writes():
        primary, standby = roles(pg)
        with during_pg_upgrade(pg, standby) as command:
            pg.delete_pods(primary)
    print(command.result())
    assert (command.result().returncode, major(pg), upgrade_directories(pg)) == (1, 15, [])
    assert pg.healthy()["upgrade"]["phase"] == "cancelled"


def test_a_full_volume_prevents_or_cancels_an_upgrade(pg: Release) -> None:
    with pg.checked_writes():
        primary, standby = roles(pg)
        before = pg.healthy()["upgrade"]
        with full_volume(pg, standby, free_mb=80):
            refused = upgrade_faults.upgrade(pg, primary)
        print(refused)
        assert "MB free" in refused.stdout + refused.stderr
        assert pg.healthy()["upgrade"] == before
        with ExitStack() as stack:
            with during_pg_upgrade(pg, standby) as command:
                stack.enter_context(full_volume(pg, primary))
            print(command.result())
            assert (command.result().returncode, major(pg)) == (1, 15)
    assert (pg.healthy()["upgrade"]["phase"], upgrade_directories(pg)) == ("cancelled", [])


def test_helm_never_rolls_back_to_an_image_that_cannot_run_the_data(pg: Release) -> None:
    def fail(*options: str, **values: Any) -> str:
        before = pg.workloads()
        done = pg.helm("upgrade", values, *options)
        print(done.stderr)
        assert (done.returncode, pg.workloads()) == (1, before)
        return done.stderr

    with pg.checked_writes():
        primary, standby = roles(pg)
        assert upgrade_faults.upgrade(pg, primary, f"--keep={standby}").returncode == 0
        assert "PostgreSQL 15" in fail(image={"tag": "only-18"})
        refusal = fail("--rollback-on-failure", podAnnotations={"changed": "once"})
        assert f"keeps {standby}" in refusal
        pg.pgregent("upgrade", "--finish", "--force")
    rows = pg.query(ROWS)
    # The rollback's Job has refused too, so Helm has left it pending. The manual says what to do.
    ended = pg.roll_back(pg.revision())
    assert ended.returncode == 0, ended.stderr
    assert "PostgreSQL 18" in pg.refuse_rollback(1)
    pg.upgrade(image={"tag": "only-18"})
    assert (major(pg), pg.query(ROWS)) == (18, rows)
