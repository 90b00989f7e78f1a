"""Extends "Who may do what" to the ports of the gates and the members, for a client that has the
passwords but is no member. The network plugin here enforces no NetworkPolicy, so test_chart.py
checks only what the policy says."""

import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import psycopg
import pytest

from tests.rigs import releases, timeouts
from tests.rigs.waiting import until
from tests.setup.kubernetes import faults, maintenance, manual
from tests.setup.kubernetes.cluster import NODE_NEEDS, SLOW_S, Cluster
from tests.setup.kubernetes.files import REPOSITORY, TAG
from tests.setup.kubernetes.image import Variant
from tests.setup.kubernetes.release import CHART, NO_CERTIFICATE, Release

pytestmark = [pytest.mark.needs(*NODE_NEEDS, "git"), pytest.mark.timeout(1500)]

OLD_IMAGE = "0.7"
MODES = {"sql": "false", "physical": "true", "logical": "database"}
"""The values of libpq's option `replication`."""
REPLICATOR = {f"replicator {mode}" for mode in MODES}
OPEN = {"postgres sql", "postgres logical", *REPLICATOR}
"""The logins that release 0.7 admits by default."""
EXPORTER = {
    "name": "exporter",
    "image": f"{REPOSITORY}:{TAG}",
    "command": ["sh", "-c", "trap exit TERM; sleep infinity & wait"],
    "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    "volumeMounts": [{"name": "sockets", "mountPath": "/var/run/postgresql"}],
}


@pytest.fixture(scope="module")
def old_chart(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    place, commit = tmp_path_factory.mktemp("release"), releases.RELEASES["0.7"]
    cluster.load_image(Variant(tag=OLD_IMAGE, source=releases.source_of(commit) / "pgregent"))
    return releases.chart_of(commit, place)


@pytest.fixture
def pg(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Release]:
    release = Release.in_new_namespace(cluster, request.node.name.split("_")[2])
    release.values = {"agent": timeouts.cluster_timing(), "gate": {"replicas": 1}, "replicas": 2}
    yield release
    cluster.run("kubectl", "delete", "-n", release.namespace, "statefulset,deployment", "--all")


def admitted(pg: Release) -> set[str]:
    """Return the logins of the agents' roles that succeed through a Service or at a member."""
    assert pg.query("SELECT 1") == pg.query("SELECT 1", "ro")
    addresses = [pg.get(f"services/pg-{name}")["spec"]["clusterIP"] for name in ("rw", "ro")]
    addresses += [address for address, _ in pg.agents()[0].values()]
    conninfo, found = pg.conninfo(), set[str]()
    for user, key in {"postgres": "superuser", "replicator": "replication"}.items():
        login = {"user": user, "password": pg.secret("passwords", key), "dbname": "postgres"}
        for name, mode in MODES.items():
            options = {**login, **NO_CERTIFICATE, "replication": mode}
            if any(_logs_in(conninfo, {**options, "hostaddr": one}) for one in addresses):
                found.add(f"{user} {name}")
    return found


def _logs_in(conninfo: str, options: dict[str, Any]) -> bool:
    """Try with TLS, and then without it."""
    try:
        psycopg.connect(conninfo, **options, sslmode="prefer").close()
    except psycopg.OperationalError as error:
        assert "pg_hba.conf" in str(error), "PostgreSQL itself must have refused"
        return False
    return True


def has_policy(pg: Release) -> bool:
    return bool(pg.kubectl("get", "networkpolicies"))


def logs_to_its_output(pg: Release) -> bool:
    pg.query("DO $$ BEGIN RAISE LOG 'written to the log'; END $$")
    primary = pg.healthy()["name"]
    until("the message is logged", lambda: "written to the log" in pg.kubectl("logs", primary))
    return "/tmp/" in pg.query("SELECT pg_current_logfile()")[0]


def application_secret(pg: Release) -> dict[str, str]:
    """Return its content without the CAs."""
    return {key: text for key, text in pg.data("user-shop").items() if not key.endswith(".crt")}


def test_a_new_release_admits_only_its_application(pg: Release) -> None:
    manual.install(pg, **manual.example(), sidecars=[EXPORTER])
    assert (admitted(pg), has_policy(pg), logs_to_its_output(pg)) == (set(), True, True)
    with pytest.raises(psycopg.OperationalError, match="requires a valid client certificate"):
        psycopg.connect(pg.conninfo(), **NO_CERTIFICATE)
    assert "4711" in manual.psql(pg, "SELECT 4711")
    pg.kubectl("exec", pg.healthy()["name"], "-c", "exporter", "--", "psql", "-c", "", "postgres")

    [gate] = (pod["status"]["podIP"] for pod in pg.pods("gate").values())
    with socket.create_connection((gate, 8008), SLOW_S) as trust, trust.makefile() as answer:
        assert answer.read() == pg.data("active-client")["ca.crt"]
    with build_opener(ProxyHandler({})).open(f"http://{gate}:8009/metrics", None, SLOW_S) as answer:
        metrics = answer.read().decode()
    assert not [secret for secret in pg.data("passwords").values() if secret in metrics]

    # The standby has to show its certificate again, after a change of the CA and the passwords.
    before = application_secret(pg)
    with pg.checked_writes() as writers:
        maintenance.change_both_secrets(pg)
        # The old primary is rewound, for which it logs in as the superuser.
        faults.kill(pg, writers)
    assert (admitted(pg), application_secret(pg)) == (set(), before)
    login: dict[str, Any] = {key: before[key] for key in ("user", "password", "dbname")}
    psycopg.connect(pg.conninfo(), **login, **NO_CERTIFICATE).close()

    pg.upgrade(service={"admitSuperuser": True})
    psycopg.connect(pg.conninfo(), **NO_CERTIFICATE).close()


def test_a_helm_upgrade_asks_and_then_keeps_or_closes(pg: Release, old_chart: Path) -> None:
    def upgrade(*values: str) -> Any:
        options = ("-n", pg.namespace, "--reuse-values", "--wait", "--timeout=280s")
        given = ",".join((f"image.tag={TAG}", *values))
        return pg.cluster.run("helm", "upgrade", pg.name, CHART, *options, "--set", given)

    pg.chart = old_chart
    pg.install(image={"tag": OLD_IMAGE})
    before = pg.workloads()
    asked = upgrade()
    assert (asked.returncode, pg.workloads()) == (1, before)
    assert "keepProxiesOpen" in asked.stderr
    with pg.checked_writes():
        assert (done := upgrade("keepProxiesOpen=true")).returncode == 0, done.stderr
        assert (admitted(pg), has_policy(pg), logs_to_its_output(pg)) == (OPEN, False, True)
        closing = ("keepProxiesOpen=false", "closeProxies=true", "service.admitSuperuser=false")
        assert (done := upgrade(*closing)).returncode == 0, done.stderr
    assert (admitted(pg), has_policy(pg)) == (set(), True)


def test_a_kubectl_update_closes_nothing_unasked(pg: Release, old_chart: Path) -> None:
    """The first values are those of the manual of release 0.7."""

    def apply(**values: Any) -> None:
        pg.kubectl("delete", "jobs", "--all", "--cascade=foreground")
        assert (done := manual.apply(pg, **values)).returncode == 0, done.stderr
        pg.wait_for_job("update")

    image = manual.ONE_NODE["image"]
    pg.chart = old_chart
    apply(image={**image, "tag": OLD_IMAGE}, service={"admitSuperuser": False}, logToStdout=True)
    pg.chart, pods = CHART, pg.uids()
    with pytest.raises(AssertionError, match="has failed"):
        apply(image=image)
    assert "keepProxiesOpen" in pg.kubectl("logs", "-l", "app.kubernetes.io/component=update")
    assert (admitted(pg), has_policy(pg), pg.uids()) == (REPLICATOR, False, pods)
    with pg.checked_writes():
        apply(closeProxies=True)
    apply(closeProxies=False, networkPolicy={"clients": ["192.0.2.0/24"]})
    assert admitted(pg) == set()
    policy = json.loads(pg.kubectl("get", "networkpolicy", "pg", "-ojson"))
    assert {"ipBlock": {"cidr": "192.0.2.0/24"}} in policy["spec"]["ingress"][0]["from"]
    apply(networkPolicy={"enabled": False})
    assert not has_policy(pg)
