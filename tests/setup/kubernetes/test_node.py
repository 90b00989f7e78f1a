"""Tests the Helm chart on a real Kubernetes, while clients write and their commits are checked. The
tests share one installation."""

import json
import select
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
import pytest

from pgregent.common.messages.json_format import write_answer
from tests.rigs import timeouts
from tests.rigs.cluster.writers import TABLE
from tests.rigs.waiting import until
from tests.setup.kubernetes import faults, maintenance, manual
from tests.setup.kubernetes.cluster import NODE_NEEDS, SLOW_S, Cluster
from tests.setup.kubernetes.release import ROWS, Release

pytestmark = [pytest.mark.needs(*NODE_NEEDS), pytest.mark.timeout(1500)]

BACKUP = {
    "enabled": True,
    "existingClaim": "backups",
    "schedules": {"full": "0 1 29 2 *", "diff": "", "test": ""},
}


def install(cluster: Cluster, namespace: str) -> Release:
    cluster.create_namespace(namespace)
    cluster.create_volumes(5)
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "backups", "namespace": namespace}
    cluster.create(
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}
    )
    release = Release(cluster, namespace, "pg")
    release.write_secret("own-passwords", maintenance.new_passwords())
    release.install(
        agent=timeouts.cluster_timing(),
        backup=BACKUP,
        passwords={"existingSecret": "own-passwords"},
    )
    return release


@pytest.fixture(scope="module")
def pg(cluster: Cluster) -> Release:
    return install(cluster, "db")


def test_the_services_lead_to_the_primary_and_the_standbys_with_tls(pg: Release) -> None:
    assert pg.query("SELECT pg_is_in_recovery()") == [False]
    assert pg.query("SELECT pg_is_in_recovery()", "ro") == [True]
    assert (
        pg.query("SELECT ssl FROM pg_stat_ssl JOIN pg_stat_replication USING (pid)") == [True] * 2
    )
    with pytest.raises(psycopg.OperationalError, match=r"pg_hba\.conf.*no encryption"):
        psycopg.connect(pg.conninfo(), sslmode="disable")
    doctor = ("pgregent", "doctor", "--format", "json")
    report = pg.cluster.run("kubectl", "-n", pg.namespace, "exec", "pg-0", "--", *doctor).stdout
    kinds = {finding["kind"] for finding in json.loads(report)["findings"]}
    assert kinds.isdisjoint({"rest_without_authentication", "tls_unverified", "config_warnings"})


def test_a_killed_primary_is_replaced_without_losing_a_commit(pg: Release) -> None:
    with pg.checked_writes() as writers:
        faults.kill(pg, writers)
    primary = pg.healthy()["name"]
    pg.query("DO $$ BEGIN RAISE LOG 'in both %', 'places'; END $$")
    copy = ("exec", primary, "--", "cat", "/var/lib/postgresql/data/log/postgresql.log")
    until("the output has the message", lambda: "in both places" in pg.kubectl("logs", primary))
    until("the agent's copy has the message", lambda: "in both places" in pg.kubectl(*copy))


@pytest.mark.parametrize("fault", [faults.delete, faults.drain])
def test_a_primary_whose_pod_has_to_go_switches_over(pg: Release, fault: faults.Fault) -> None:
    with pg.checked_writes() as writers:
        before = pg.healthy()
        fault(pg, writers)
    after = pg.healthy()
    assert after["term"] == before["term"] + 1
    assert after["history"][-1]["why"].startswith("switchover")


def test_a_frozen_primary_is_replaced_and_loses_its_sessions(pg: Release) -> None:
    with pg.checked_writes() as writers, psycopg.connect(pg.conninfo(), autocommit=True) as idle:
        before = pg.healthy()
        with pg.cluster.frozen_pod(pg.uids()[before["name"]]):
            faults.wait_for_new_term(writers, before["term"])
            until("the gate closes the session", lambda: select.select([idle], [], [], 0)[0])
            with pytest.raises(psycopg.OperationalError):
                idle.execute("SELECT 1")


def test_an_update_stops_at_a_broken_pod_and_the_next_repairs_it(pg: Release) -> None:
    with pg.checked_writes():
        before, pods = pg.healthy(), pg.uids()
        first = min(pods.keys() - {before["name"]})
        broken = pg.helm("upgrade", {"nodeSelector": {"no": "node"}, "jobs": {"timeout": 3}})
        assert f"gave up after 3 s: pod {first}" in broken.stderr
        pg.upgrade()
    assert [name for name, uid in pg.uids().items() if uid != pods[name]] == [first]
    assert pg.healthy()["term"] == before["term"]


def test_an_update_begins_only_when_the_standbys_could_log_in_again(pg: Release) -> None:
    changed = {"podAnnotations": {"changed": "once"}}
    with pg.checked_writes():
        term, pods = pg.healthy()["term"], pg.uids()
        pg.query("ALTER ROLE replicator VALID UNTIL '2000-01-01'")
        refused = pg.helm("upgrade", changed)
        assert (refused.returncode, pg.uids()) == (1, pods)
        assert "replicator" in refused.stderr
        pg.query("ALTER ROLE replicator VALID UNTIL 'infinity'")
        pg.upgrade(**changed)
    assert pg.healthy()["term"] == term + 1
    assert set(pods.values()).isdisjoint(pg.uids().values())


def test_parameters_and_larger_volumes_need_no_new_pods(pg: Release) -> None:
    text = "it's $(POD_IP) $$ {{ . }} \"#: "
    with pg.checked_writes():
        term, pods = pg.healthy()["term"], pg.uids()
        # Standbys can lower this limit only after the primary.
        pg.upgrade(
            parameters={"max_connections": 90, "log_line_prefix": text}, storage={"size": "10.5Gi"}
        )
    assert pg.claims() == ["10752Mi"] * 3
    for service in ("rw", "ro"):
        assert pg.query("SHOW max_connections", service) == ["90"]
        assert pg.query("SHOW log_line_prefix", service) == [text]
    assert (pg.healthy()["term"], pg.uids()) == (term, pods)
    pg.cluster.output("helm", "rollback", pg.name, "--namespace", pg.namespace, "--timeout=240s")
    assert (pg.query("SHOW max_connections"), pg.claims()) == (["100"], ["10752Mi"] * 3)
    pg.upgrade(parameters={})


def test_a_hung_gate_is_not_ready(pg: Release) -> None:
    def is_ready() -> bool:
        return pg.pods("gate")[name]["status"]["containerStatuses"][0]["ready"]

    name, uid = min(pg.uids("gate").items())
    with pg.cluster.frozen_pod(uid):
        until("the gate is not ready", lambda: not is_ready())
    until("the gate is ready again", is_ready)


def test_a_stopped_cluster_starts_again(pg: Release) -> None:
    with pg.checked_writes():
        claims = pg.claim_uids()
        pg.upgrade(stopped=True)
        assert not pg.pods()
        assert "set it to 2 first" in pg.helm("upgrade", {"stopped": False, "replicas": 1}).stderr
        pg.upgrade(stopped=False)
    assert pg.claim_uids() == claims


def test_a_bad_parameter_fails_the_upgrade_before_it_replaces_a_pod(pg: Release) -> None:
    pods = pg.uids()
    done = pg.helm("upgrade", {"parameters": {"work_mem": "plenty"}})
    assert done.returncode == 1
    assert "work_mem" in done.stderr
    assert (pg.uids(), pg.query("SHOW work_mem")) == (pods, ["4MB"])


def test_the_gates_follow_when_all_members_are_replaced(pg: Release) -> None:
    with pg.checked_writes() as writers:
        addresses, gates = pg.agents()[0], pg.uids("gate")
        faults.replace_all(pg, writers)
    assert set(addresses.values()).isdisjoint(pg.agents()[0].values())
    assert pg.uids("gate") == gates


def test_scaling_adds_and_removes_a_member_and_replaces_no_pod(pg: Release) -> None:
    with pg.checked_writes() as writers:
        pods = pg.uids() | pg.uids("gate")
        faults.scale(pg, writers)
    assert pg.uids() | pg.uids("gate") == pods
    assert [member["name"] for member in pg.healthy()["members"]] == ["pg-0", "pg-1", "pg-2"]
    slots = "SELECT slot_name FROM pg_replication_slots"
    until("the member's slot is dropped", lambda: "pg_3" not in pg.query(slots))


@pytest.mark.exhaustive
def test_sites_are_turned_on_and_off(pg: Release) -> None:
    """The node changes its zone after the gates and one member have read it."""

    def label(zone: str) -> None:
        pg.kubectl("label", "node", "node", "--overwrite", f"topology.kubernetes.io/zone={zone}")

    def with_site(component: str) -> list[str]:
        return [
            name
            for name, pod in pg.pods(component).items()
            for container in pod["status"].get("initContainerStatuses", ())
            if container["name"] == "site" and container["ready"]
        ]

    def primary() -> Any:
        statuses = pg.statuses()
        return write_answer(statuses.by_node[statuses.primary or ""])

    label("a")
    with pg.checked_writes(), ThreadPoolExecutor() as pool:
        term, gates = pg.healthy()["term"], pg.uids("gate").keys()
        upgrade = pool.submit(pg.upgrade, sites={"enabled": True, "localReads": True})
        [first] = until(
            "pods have a site",
            lambda: with_site("gate")[1:] and with_site("member"),
            timeout=SLOW_S,
        )
        label("b")
        upgrade.result()
        status = primary()
        assert (status["term"], status["synchronous_cross_site"]) == (term + 1, "prefer_remote")
        assert (status["sites"]["a"]["members"], len(status["sites"])) == ([first], 2)
        if status["name"] == first:
            pg.pgregent("switchover", "--site=b", "--force")
        # An update must not wait for the standby in the primary's zone to become synchronous.
        pg.upgrade()
        assert {m["name"] for s in primary()["register"]["rules"] for m in s["members"]} == {first}
        until("the old gates are gone", lambda: gates.isdisjoint(pg.pods("gate")))
        readers = {pg.query("SELECT host(inet_server_addr())", "ro")[0] for _ in range(8)}
        assert readers == {pg.agents()[0][first][0]}
        pg.upgrade(sites={"enabled": False})
    status = pg.healthy()
    assert (status["synchronous_cross_site"], status["sites"]) == ("any", {})


def test_writes_go_on_while_the_api_server_is_stopped(pg: Release) -> None:
    with pg.checked_writes() as writers:
        faults.stop_api_server(pg, writers)
    assert {attempt.outcome for attempt in writers.history} == {"ok"}


def test_the_agents_take_and_test_backups_and_a_job_can_ask_for_one(pg: Release) -> None:
    maintenance.wait_for_backups(pg)
    pods = pg.uids()
    pg.upgrade(backup={**BACKUP, "schedules": {**BACKUP["schedules"], "test": "@yearly"}})
    test = until(
        "a backup test", lambda: maintenance.list_backups(pg)["tests"]["last"], timeout=SLOW_S
    )
    assert (test["failure"], pg.uids()) == ("", pods)
    assert test["member"] != pg.healthy()["name"]
    with pg.checked_writes():
        maintenance.back_up(pg, "diff")
    assert [one["type"] for one in maintenance.list_backups(pg)["backups"]] == ["full", "diff"]


def test_a_copy_gets_a_table_back_in_a_pod(pg: Release) -> None:
    maintenance.wait_for_backups(pg)
    pg.query("CREATE TABLE orders AS SELECT 4711 AS id")
    [time] = pg.query("SELECT clock_timestamp()::text")
    pg.query("DROP TABLE orders")
    maintenance.archive_now(pg)
    assert "4711" in manual.dump_from_copy(pg, time)


def test_an_operators_jobs_in_a_row(pg: Release) -> None:
    """A failover and a restore from the archive follow each job."""

    def under_writes(job: Callable[[Release], None]) -> None:
        with pg.checked_writes() as writers:
            job(pg)
            assert pg.query("SELECT pg_is_in_recovery()") == [False]
            faults.kill(pg, writers)
        maintenance.check_archive(pg)

    maintenance.wait_for_backups(pg)
    under_writes(maintenance.replace_member)
    under_writes(maintenance.renew_ca)
    under_writes(maintenance.change_passwords)
    under_writes(maintenance.lose_dcs)
    maintenance.restore_twice(pg)
    under_writes(maintenance.renew_expired_ca)


def test_new_releases_begin_from_the_backup_alone(pg: Release) -> None:
    """This is the last test that can use `pg`."""

    with pg.checked_writes():
        maintenance.back_up(pg)
    expected, [time] = pg.query(ROWS), pg.query("SELECT clock_timestamp()::text")
    pg.query(f"DELETE FROM {TABLE}")
    maintenance.archive_now(pg)
    pg.cluster.create_volumes(4)
    # Its pods would take CPU time from the following installations.
    pg.uninstall()

    copy = Release(pg.cluster, pg.namespace, "copy")
    small: dict[str, Any] = {"replicas": 1, "gate": {"replicas": 1}}
    # Like the last step, but from another stanza.
    copy.install(**small, backup=BACKUP)
    manual.restore(copy, time, "--stanza=db_pg")
    assert copy.query(ROWS) == expected
    maintenance.archive_now(copy)
    manual.delete_all(copy)

    own = {**BACKUP, "stanza": "second"}
    copy.install(**small, backup={**own, "restore": {"from": "pg", "time": time}})
    assert copy.query(ROWS) == expected
    maintenance.wait_for_backups(copy)
    maintenance.back_up(copy, "test")
    copy.query(f"INSERT INTO {TABLE} VALUES (-1, 'after the restore')")
    maintenance.archive_now(copy)

    # Under the same name, the stanza belongs to another cluster until the restore.
    manual.delete_all(copy)
    follows = {**own, "restore": {"follows": True}}
    manual.install(copy, replicas=3, agent=timeouts.cluster_timing(), backup=follows)
    maintenance.back_up(copy, "test", outcome="Failed")
    copy.pgregent("restore", "--original-is-gone", "--force")
    copy.uninstall()
    copy.install(backup=own)
    assert copy.query(ROWS) == [-1, *expected]
    with copy.checked_writes() as writers:
        faults.kill(copy, writers)
    maintenance.check_archive(copy)
    copy.uninstall()


def test_the_rendered_chart_can_be_applied_again_and_again(cluster: Cluster) -> None:
    def apply(**values: Any) -> None:
        done = manual.apply(git, **values)
        assert done.returncode == 0, done.stderr
        git.wait_for_job("update")

    cluster.create_namespace("git")
    cluster.create_volumes(1)
    git = Release(cluster, "git", "git")
    apply(replicas=1, gate={"replicas": 1}, parameters={"work_mem": "5MB"})
    first, pods = git.conninfo(), git.uids()
    apply()
    apply(parameters={"work_mem": "6MB"})
    assert git.query("SHOW work_mem") == ["6MB"]
    apply(parameters={"work_mem": "5MB"})
    assert git.query("SHOW work_mem") == ["5MB"]

    assert "StatefulSet" in manual.apply(git, storage={"size": "11Gi"}).stderr
    with pytest.raises(AssertionError, match="has failed"):
        git.wait_for_job("update")
    assert "storage.initialSize" in git.kubectl("logs", "-l", "app.kubernetes.io/component=update")
    git.kubectl("delete", "job", "-l", "app.kubernetes.io/component=update")
    apply(storage={"size": "11Gi", "initialSize": "10Gi"})
    assert (git.claims(), git.uids(), git.conninfo()) == (["11Gi"], pods, first)
    git.kubectl("delete", "statefulset/git", "deployment/git-gate")
