"""A failback waits until the real pgBackRest has finished its backup, and until the operator allows
it to empty unlogged tables."""

import json
import os
import subprocess
from functools import partial

import pytest

from tests.failover.sites_helpers import done
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.waiting import LIMIT_S, until

pytestmark = [pytest.mark.postgresql(15), pytest.mark.needs("pgbackrest")]

CLUSTER = partial(Cluster, nodes=2)


def test_it_waits_for_pgbackrest_and_for_permission_to_empty_tables(cluster: Cluster) -> None:
    primary = cluster.wait_healthy()
    (standby,), member = cluster.standbys(), cluster.members[primary]
    repository = cluster.base / "repository"
    command = [
        "pgbackrest", "--no-config", "--stanza=main", "--log-level-file=off", "--pg1-user=postgres",
        f"--repo1-path={repository}", f"--lock-path={cluster.base}/lock",
        f"--pg1-path={member.data_dir}", f"--pg1-port={member.port}",
    ]  # fmt: skip
    password = (cluster.dir / "secrets" / "superuser").read_text().strip()
    env = {**os.environ, "PGHOST": member.host, "PGPASSWORD": password}
    subprocess.run([*command, "--no-online", "stanza-create"], env=env, check=True)
    cluster.sql(primary, "CREATE UNLOGGED TABLE scratch AS SELECT 1")

    def waits_for(text: str) -> None:
        until(text, lambda: text in cluster.status(primary)["failback"])
        assert text in json.loads(done(cluster, "why", "-f", "json"))["failback"]

    edit = partial(done, cluster, "edit-config", "--force", "-s")
    command += ["--no-archive-check", "--start-fast", "--log-level-console=detail", "backup"]
    # It prints a line for each file, and so cannot finish until the pipe is read.
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE) as backup:
        try:
            until("files are copied", lambda: any(repository.glob("backup/main/*F/pg_data")))
            edit(f"failback.member={standby}", "-s", "failback.after=1")
            ((pid,),) = cluster.sql(primary, "SELECT pid FROM pg_locks WHERE locktype = 'advisory'")
            waits_for(str(pid))
        finally:
            backup.communicate(timeout=LIMIT_S)
        assert backup.returncode == 0

    waits_for("disposable_unlogged_tables")
    assert cluster.sql(primary, "TABLE scratch") == [(1,)]
    mark = cluster.events.mark()
    edit("disposable_unlogged_tables=true")
    cluster.events.wait_named("primary", mark, member=standby)
