"""A release of the chart 0.7.0 is upgraded under writes, by Helm and by Argo CD. It keeps its
claims, its rows and its stanza, and nothing that Argo CD does afterwards removes them."""

from pathlib import Path
from typing import Any

import pytest

from tests.rigs import conda, releases, timeouts
from tests.setup.kubernetes import argo_cd, faults, maintenance
from tests.setup.kubernetes.cluster import NODE_NEEDS, Cluster
from tests.setup.kubernetes.files import TAG
from tests.setup.kubernetes.image import Variant
from tests.setup.kubernetes.release import CHART, ROWS, Release

pytestmark = [pytest.mark.needs(*NODE_NEEDS, "git"), pytest.mark.timeout(1500)]

OLD_IMAGE = "0.7"


@pytest.fixture(scope="module", autouse=True)
def _install_argo_cd() -> None:
    """This runs before the fixture `cluster`, whose network reaches no packages."""
    for packages in conda.ARGO_CD.values():
        conda.bin_dir(packages)


@pytest.fixture(scope="module")
def old_chart(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    place = tmp_path_factory.mktemp("release")
    source = releases.source_of(releases.PREVIOUS) / "pgregent"
    cluster.load_image(Variant(tag=OLD_IMAGE, source=source))
    return releases.chart_of(releases.PREVIOUS, place)


def first_values() -> dict[str, Any]:
    return {
        "image": {"tag": OLD_IMAGE},
        "agent": timeouts.cluster_timing(),
        "gate": {"replicas": 1},
        "storage": {"size": "12Gi"},
    }


def test_helm_upgrades_a_release_with_backups_and_its_own_ca(
    cluster: Cluster, old_chart: Path
) -> None:
    pg = Release.in_new_namespace(cluster, "helm")
    cluster.create_shared_claim("backups", "helm")
    pg.write_secret("own-ca", maintenance.make_ca(maintenance.NEW_CA, {}))
    backup = {"enabled": True, "existingClaim": "backups"}
    pg.chart = old_chart
    # Charts up to 0.4.0 gave every stanza the release's name.
    pg.install(**first_values(), backup=backup | {"stanza": "pg"}, tls={"existingSecret": "own-ca"})
    with pg.checked_writes():
        claims, term = pg.claim_uids(), pg.healthy()["term"]
        pg.chart = CHART
        pg.upgrade(image={"tag": TAG}, storage={"size": "20Gi"}, backup=backup, closeProxies=True)
    assert (pg.claim_uids(), pg.claims(), pg.stanza) == (claims, ["20Gi"] * 3, "pg")
    assert pg.healthy()["term"] == term + 1
    assert pg.helm("upgrade", {"backup": {**backup, "stanza": "other"}}).returncode == 0
    cluster.output("helm", "rollback", pg.name, "--namespace", pg.namespace, "--timeout=280s")
    pg.values["backup"] = backup
    assert pg.stanza == "pg"
    maintenance.wait_for_backups(pg)
    with pg.checked_writes() as writers:
        faults.kill(pg, writers)
    maintenance.check_archive(pg)
    pg.uninstall()


@pytest.mark.parametrize(("version", "tracking"), [("2.12", "label"), ("3.4", "annotation")])
def test_argo_cd_upgrades_enlarges_and_deletes_a_release_without_harm(
    cluster: Cluster, old_chart: Path, tmp_path: Path, version: str, tracking: str
) -> None:
    # The name of an Application that is tracked by label must be unique in the cluster.
    pg = Release.in_new_namespace(cluster, tracking, tracking)
    stateful_set = f"/apis/apps/v1/namespaces/{tracking}/statefulsets/{tracking}"
    with argo_cd.running(cluster, tmp_path, version=version, tracking=tracking) as argo:
        pg.chart = old_chart
        argo.sync(pg, **first_values(), replicas=2)
        with pg.checked_writes():
            claims, uid = pg.claim_uids(), cluster.get(stateful_set)["metadata"]["uid"]
            pg.chart = CHART
            before = pg.workloads()
            assert argo.try_sync(pg, image={"tag": TAG})["phase"] == "Failed"
            assert "keepProxiesOpen" in pg.kubectl("logs", f"job/{pg.name}-prepare")
            assert (pg.workloads(), pg.kubectl("get", "networkpolicies")) == (before, "")
            argo.sync(pg, closeProxies=True)
            assert pg.kubectl("get", "networkpolicies")
            pods = pg.uids()
            argo.sync(pg, storage={"size": "20Gi"}, closeProxies=False)
        assert (pg.claims(), pg.uids()) == (["20Gi"] * 2, pods)
        assert cluster.get(stateful_set)["metadata"]["uid"] == uid
        rows, passwords = pg.query(ROWS), pg.data("passwords")
        argo.delete(pg)
        assert (pg.claim_uids(), pg.data("passwords")) == (claims, passwords)
        argo.sync(pg)
        assert pg.query(ROWS) == rows
        argo.sync(pg, storage={"size": "21Gi"})
        assert pg.claims() == ["21Gi"] * 2
        argo.delete(pg)
