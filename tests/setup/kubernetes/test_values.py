"""Each of these values does what it says, in a release of its own."""

import json
from collections.abc import Iterator
from typing import Any

import psycopg
import pytest

from pgregent.member.config.connection_strings import DRIVERS
from tests.rigs import timeouts
from tests.rigs.postgresql import versions
from tests.rigs.waiting import until
from tests.setup.kubernetes import application, faults, maintenance, manual
from tests.setup.kubernetes.cluster import NODE_NEEDS, SLOW_S, Cluster
from tests.setup.kubernetes.image import Variant
from tests.setup.kubernetes.release import ROWS, Release

pytestmark = [pytest.mark.needs(*NODE_NEEDS), pytest.mark.timeout(1500)]

_FIRST_KEYS = ("uri", "host", "port", "dbname", "user", "password", "ca.crt")
"""The keys of the application's Secret that existing applications rely on."""
_SERVER_CERTIFICATE = """
mv tls.crt ca.crt; mv tls.key ca.key
openssl req -new -newkey rsa:2048 -nodes -keyout tls.key -subj /CN=db.example.org |
    openssl x509 -req -CA ca.crt -CAkey ca.key -days 1 -out tls.crt
"""


@pytest.fixture(scope="module", autouse=True)
def _install_newer_postgresql() -> None:
    """This runs before the fixture `cluster`, whose network reaches no packages."""
    versions.bin_dir_of(18)


@pytest.fixture
def pg(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Release]:
    namespace = request.node.name.removeprefix("test_").replace("_", "-")[:20].strip("-")
    release = Release.in_new_namespace(cluster, namespace)
    release.values = {"agent": timeouts.cluster_timing(), "gate": {"replicas": 1}}
    yield release
    cluster.run("helm", "uninstall", release.name, "--namespace", namespace)


def log_in_as_application(pg: Release, name: str, **options: Any) -> psycopg.Connection:
    """Use nothing but the application's Secret, and the root of the operator's own certificate."""
    secret = pg.data(f"user-{name}")
    roots = pg.cluster.directory / "application.crt"
    roots.write_text(secret.get("ca.crt") or pg.other_roots)
    address = pg.get(f"services/{pg.name}-rw")["spec"]["clusterIP"]
    return psycopg.connect(
        secret["uri"], hostaddr=address, sslrootcert=str(roots), autocommit=True, **options
    )


def test_an_earlier_secret_gets_the_new_keys_and_a_sidecar_follows_a_new_ca(pg: Release) -> None:
    backup = {"enabled": True, "existingClaim": "backups", "schedules": {"test": ""}}
    pg.cluster.create_shared_claim("backups", pg.namespace)
    pg.install(replicas=2, application="shop", backup=backup)
    secret = pg.data("user-shop")
    assert secret.keys() == {*_FIRST_KEYS, *DRIVERS, "agents-ca.crt"}
    earlier = {"data": dict.fromkeys(secret.keys() - _FIRST_KEYS)}
    pg.kubectl("patch", "secret", "pg-user-shop", "--type=merge", "-p", json.dumps(earlier))
    pg.upgrade()
    assert pg.data("user-shop") == secret
    with log_in_as_application(pg, "shop") as connection:
        connection.execute("CREATE TABLE customers ()")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            connection.execute("CREATE ROLE written_to_the_log")
    primary = pg.healthy()["name"]
    until("the error is logged", lambda: "written_to_the_log" in pg.kubectl("logs", primary))
    assert secret["password"] not in pg.kubectl("logs", primary)

    ca = maintenance.make_ca(maintenance.NEW_CA, {})
    pg.write_secret("own-ca", ca)
    with application.running(pg, sessions=1, roots=secret["ca.crt"] + ca["ca.crt"]):
        term = pg.healthy()["term"]
        # Before a restore, the Job ends before it writes the whole Secret again. So the sidecar has
        # only what it had during the update.
        pg.upgrade(
            tls={"existingSecret": "own-ca"}, backup={**backup, "restore": {"follows": True}}
        )
        assert pg.healthy()["term"] > term
    assert pg.data("user-shop")["agents-ca.crt"] != secret["agents-ca.crt"]


def test_a_server_certificate_is_renewed_by_itself(pg: Release) -> None:
    def issue() -> None:
        ca = maintenance.make_ca(maintenance.NEW_CA, {})
        certificate = maintenance.make_ca(_SERVER_CERTIFICATE, ca)
        pg.write_secret("server", {**certificate, "ca.crt": ca["ca.crt"]})
        pg.other_roots += ca["ca.crt"]
        (pg.cluster.directory / "newest.crt").write_text(ca["ca.crt"])

    def has_newest() -> bool:
        roots = str(pg.cluster.directory / "newest.crt")
        try:
            psycopg.connect(pg.conninfo(), host="db.example.org", sslrootcert=roots).close()
        except psycopg.OperationalError as error:
            assert "SSL error" in str(error)
            return False
        return True

    pg.write_secret("own-ca", maintenance.make_ca(maintenance.NEW_CA, {}))
    pg.install(replicas=2, tls={"existingSecret": "own-ca"})
    issue()
    pg.upgrade(tls={"serverSecret": "server", "dnsNames": ["db.example.org"]}, application="app")
    log_in_as_application(pg, "app").close()
    pods = pg.uids()
    issue()
    until("PostgreSQL has the new certificate", has_newest, timeout=SLOW_S)
    assert pg.uids() == pods
    pg.upgrade(tls={})
    log_in_as_application(pg, "app").close()


def test_an_image_and_its_library_change_together(pg: Release) -> None:
    """Neither image has the other one's library."""

    def values_for(library: str) -> dict[str, Any]:
        pg.cluster.load_image(Variant(tag=library, modules=(f"{library}.so",)))
        return {"image": {"tag": library}, "parameters": {"shared_preload_libraries": library}}

    def preloaded() -> list[str]:
        return [pg.query("SHOW shared_preload_libraries", name)[0] for name in ("rw", "ro")]

    pg.install(replicas=2, **values_for("pg_stat_statements"))
    with pg.checked_writes():
        assert preloaded() == ["pg_stat_statements"] * 2
        pg.upgrade(**values_for("auto_explain"))
        assert preloaded() == ["auto_explain"] * 2


def test_buffers_above_the_memory_limit_and_a_taken_role_are_refused(pg: Release) -> None:
    pg.install(replicas=1, resources={"limits": {"memory": "512Mi"}})
    with pytest.raises(AssertionError, match="may use 512 MB"):
        pg.pgregent("edit-config", "--pg", "shared_buffers=1GB", "--force")
    pg.query("CREATE ROLE taken")
    assert "leaves it alone" in pg.helm("upgrade", {"application": "taken"}).stderr


def test_releases_share_a_repository_but_not_a_stanza(pg: Release) -> None:
    staging = Release.in_new_namespace(pg.cluster, "staging")
    pg.cluster.create_shared_claim("backups", pg.namespace, staging.namespace)
    backup = {"enabled": True, "existingClaim": "backups"}
    pg.install(replicas=1, backup={**backup, "schedules": {"test": "@yearly"}})
    small = {"replicas": 1, "gate": {"replicas": 1}}
    failed = staging.helm("install", {**small, "backup": {**backup, "stanza": pg.stanza}})
    assert (failed.returncode, "belongs to another cluster" in failed.stderr) == (1, True)
    staging.upgrade(**small, backup=backup)
    maintenance.wait_for_backups(staging)
    failed = staging.helm("upgrade", {"backup": {**backup, "stanza": pg.stanza}})
    assert (failed.returncode, staging.stanza) == (1, "staging_pg")
    with pytest.raises(AssertionError, match="of this cluster itself"):
        staging.pgregent("restore", "--original-is-gone", "--force")
    staging.uninstall()
    test = until(
        "a backup test", lambda: maintenance.list_backups(pg)["tests"]["last"], timeout=SLOW_S
    )
    assert (test["failure"], test["member"]) == ("", "pg-0")


def test_a_major_upgrade_is_rolled_back_and_repeated(pg: Release) -> None:
    def major() -> str:
        return pg.query("SHOW server_version_num")[0][:2]

    pg.cluster.load_image(Variant(tag="both", conda=versions.bin_dir_of(18)))
    pg.install()
    with pg.checked_writes():
        pg.upgrade(image={"tag": "both"})
    assert major() == "15"
    rows = pg.query(ROWS)
    kept = max(pg.pods().keys() - {pg.healthy()["name"]})
    pg.pgregent("upgrade", "--to=/usr/lib/postgresql/18/bin", f"--keep={kept}", "--force")
    assert (major(), pg.query(ROWS)) == ("18", rows)
    chart = (pg.name, pg.chart, "--namespace", pg.namespace, "--reuse-values")
    assert "--rollback" in pg.cluster.run("helm", "upgrade", *chart).stderr
    pg.pgregent("upgrade", "--rollback", "--force")
    pg.healthy()
    assert (major(), pg.query(ROWS)) == ("15", rows)
    with pg.checked_writes() as writers:
        manual.upgrade_postgresql(pg)
        maintenance.replace_member(pg)
        faults.kill(pg, writers)
    assert major() == "18"
    assert len({one.server_version for one in pg.statuses().by_node.values() if one}) == 1
