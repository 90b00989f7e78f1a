"""Runs an operator's maintenance jobs from docs/kubernetes.md, and checks the result of each."""

import json
import secrets
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from tests.rigs.cluster.writers import TABLE
from tests.rigs.waiting import until
from tests.setup.kubernetes import manual
from tests.setup.kubernetes.cluster import SLOW_S
from tests.setup.kubernetes.release import ROWS, Release

NEW_CA = """
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30 \
    -subj "/CN=pgregent CA of pg" -keyout tls.key -out tls.crt
"""
"""Creates a CA with the same name as the generated one, which makes the two harder to tell
apart."""
_EXPIRE = "openssl x509 -in tls.crt -signkey tls.key -days -1 -out old.crt; mv old.crt tls.crt"
_READ_ARCHIVE = """
pgbackrest --stanza="$1" --pg1-path=/tmp/copy restore
echo "$2" | postgres --single -D /tmp/copy -c hot_standby=off -c log_destination=stderr postgres
rm -r /tmp/copy
"""


def new_passwords() -> dict[str, str]:
    keys = ("superuser", "replication", "restapi", "key")
    return {key: f"it's: \\{secrets.token_hex(8)}" for key in keys}


def make_ca(script: str, given: dict[str, str]) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as directory:
        for name, text in given.items():
            Path(directory, name).write_text(text)
        subprocess.run(["sh", "-ec", script], cwd=directory, check=True, capture_output=True)
        files = {name: Path(directory, name).read_text() for name in ("tls.crt", "tls.key")}
    return {**files, "ca.crt": files["tls.crt"]}


def replace_member(pg: Release) -> None:
    name = min(pg.pods().keys() - {pg.healthy()["name"]})
    claim = f"persistentvolumeclaims/data-{name}"
    old = pg.get(claim)["spec"]["volumeName"]
    pg.cluster.create_volumes(1)
    pg.kubectl("delete", "--wait=false", claim)
    pg.delete_pods(name)
    pg.healthy()
    assert pg.get(claim)["spec"]["volumeName"] != old
    assert len(set(pg.claims())) == 1, "the new claim has the size of the installation"


def renew_ca(pg: Release) -> None:
    """Change to the operator's own CA. Naming a new Secret replaces all pods, with one
    switchover."""
    # Here the StatefulSet's own update would take two.
    if pg.healthy()["name"] != "pg-2":
        pg.pgregent("switchover", "--candidate", "pg-2", "--force")
    ca, term, pods = make_ca(NEW_CA, {}), pg.healthy()["term"], pg.uids()
    pg.other_roots = ca["ca.crt"]
    previous = pg.conninfo()
    pg.write_secret("own-ca", ca)
    pg.upgrade(tls={"existingSecret": "own-ca"})
    pg.other_roots = ""
    assert pg.conninfo() == previous, "the writers use the same file, now without the old CA"
    assert pg.healthy()["term"] == term + 1
    assert set(pods.values()).isdisjoint(pg.uids().values())


def renew_expired_ca(pg: Release) -> None:
    """Let the CA of `renew_ca` expire, and renew it with another key. Neither needs a command, and
    a pod that starts meanwhile joins the others."""

    def is_accepted() -> bool:
        return all(_is_verified(pg, address) for address, _ in pg.agents()[0].values())

    present = {key: pg.secret("ca", key) for key in ("tls.crt", "tls.key")}
    pg.write_secret("own-ca", make_ca(_EXPIRE, present))
    assert "certificate has expired" in pg.helm("upgrade", {}).stderr
    pg.delete_pods(min(pg.pods().keys() - {pg.healthy()["name"]}))
    pg.healthy()
    pods = pg.uids()
    pg.write_secret("own-ca", make_ca(NEW_CA, {}))
    until("each member has a certificate of the new CA", is_accepted, timeout=SLOW_S)
    assert pg.uids() == pods


def _is_verified(pg: Release, address: str) -> bool:
    try:
        psycopg.connect(pg.conninfo(), hostaddr=address).close()
    except psycopg.OperationalError as error:
        assert "SSL error" in str(error)
        return False
    return True


def change_passwords(pg: Release) -> None:
    """Change all four passwords, and check that this causes no switchover."""
    before, old, new = (pg.healthy()["term"], pg.uids()), pg.conninfo(), new_passwords()
    pg.write_secret(pg.values["passwords"]["existingSecret"], new)
    pg.upgrade()
    assert (pg.healthy()["term"], pg.uids()) == before
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        psycopg.connect(old)
    replicator = {"user": "replicator", "password": new["replication"], "replication": "true"}
    psycopg.connect(make_conninfo(old, **replicator)).close()
    # These sign with the new key, and log in with the new password of the REST API.
    pg.pgregent("reload", "--force")
    assert pg.post("/reload", "admin", new["restapi"]) == [202] * 3


def change_both_secrets(pg: Release) -> None:
    ca = make_ca(NEW_CA, {})
    pg.other_roots = ca["ca.crt"]
    pg.conninfo()
    pg.write_secret("ca", ca)
    manual.create_secrets(pg, new_passwords())
    manual.upgrade(pg, passwords={"existingSecret": "passwords"}, tls={"existingSecret": "ca"})
    pg.other_roots = ""


def lose_dcs(pg: Release) -> None:
    selector = f"pgregent-cluster={pg.name}"

    def names() -> set[str]:
        return {
            c["metadata"]["name"] for c in pg.get(f"configmaps?labelSelector={selector}")["items"]
        }

    before = names()
    assert before
    pg.kubectl("delete", "configmap", "--wait=false", "-l", selector)
    until("the agents have restored the ConfigMaps", lambda: names() >= before)


def restore_twice(pg: Release) -> None:
    """Restore to two points in time. The second is later, on the timeline that the first
    abandons."""
    targets: list[tuple[str, list[int]]] = []
    for key in (-10, -20):
        pg.query(f"INSERT INTO {TABLE} VALUES ({key}, 'before a target')")
        targets.append((pg.query("SELECT clock_timestamp()::text")[0], pg.query(ROWS)))
    pg.query(f"DELETE FROM {TABLE}")
    for time, rows in targets:
        pg.pgregent("restore", "--time", time, "--force")
        assert pg.query(ROWS) == rows
    check_archive(pg)


def wait_for_backups(pg: Release) -> None:
    """The agents take a backup by themselves if there is no usable one. Wait for that."""

    def is_usable() -> bool:
        return any(not backup["unusable"] for backup in list_backups(pg)["backups"])

    until("there is a usable backup", is_usable, timeout=SLOW_S, every=2)


def back_up(pg: Release, kind: str = "full", outcome: str = "Complete") -> None:
    """Run the Job of a CronJob now."""

    def ended() -> set[str]:
        job = pg.cluster.get(f"/apis/batch/v1/namespaces/{pg.namespace}/jobs/{name}")
        return {c["type"] for c in job["status"].get("conditions", ())} & {"Complete", "Failed"}

    name = f"backup-{secrets.token_hex(4)}"
    manual.create_backup_job(pg, name, kind)
    found = until("the Job ends", ended, timeout=SLOW_S, every=0.4)
    assert found == {outcome}, pg.kubectl("logs", f"job/{name}")


def list_backups(pg: Release) -> Any:
    return json.loads(pg.pgregent("backup", "list", "--format=json"))


def archive_now(pg: Release) -> str:
    """Wait until all commits are in the archive. Return the primary's name."""
    primary = pg.healthy()["name"]
    pg.kubectl("exec", primary, "--", "pgbackrest", f"--stanza={pg.stanza}", "check")
    return primary


def check_archive(pg: Release) -> None:
    """Restore a copy with pgBackRest alone. It must have all rows, and a new one."""
    pg.query(f"INSERT INTO {TABLE} SELECT min(key) - 1, 'newest' FROM {TABLE}")
    query = f"SELECT count(*) || ' rows from ' || min(key) FROM {TABLE}"
    [expected] = pg.query(query)
    script = ("sh", "-ec", _READ_ARCHIVE, "sh", pg.stanza, query)
    assert f'"{expected}"' in pg.kubectl("exec", archive_now(pg), "--", *script)
