"""Tests changing the roles' passwords in a real cluster. A new replication password also changes
the cluster's key."""

from pathlib import Path

import psycopg
import yaml
from psycopg.conninfo import make_conninfo

from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.faults import kill_postgres
from tests.rigs.waiting import until

NEW = {"superuser": "of-this-\ufb01rst-quarter", "replication": "of-this-quarter"}
"""SASLprep changes the first one."""
OTHER_USER = '"app" "secret"\n'


def logs_in(cluster: Cluster, name: str, role: str, password: str) -> bool:
    options = {"user": "replicator", "replication": "true"} if role == "replication" else {}
    try:
        psycopg.connect(
            make_conninfo(cluster.superuser(name), password=password, **options)
        ).close()
    except psycopg.OperationalError:
        return False
    return True


def test_the_roles_get_new_passwords_once_all_members_have_them(bin_dir: Path) -> None:
    with Cluster(bin_dir) as cluster:
        first = cluster.wait_healthy()
        restarted, last = cluster.standbys()
        old = {role: (cluster.dir / "secrets" / role).read_text().strip() for role in NEW}
        (auth_file := cluster.base / "userlist.txt").write_text(OTHER_USER)

        def edit(name: str) -> None:
            file = cluster.dir / "nodes" / name / "agent.yml"
            config = yaml.safe_load(file.read_text())
            for role, password in NEW.items():
                config["postgresql"]["authentication"][role]["password"] = password
            if name == restarted:
                config["pgregent"]["pgbouncer_auth_file"] = str(auth_file)
            file.write_text(yaml.safe_dump(config))

        def run(*command: str) -> None:
            done = cluster.cli(*command)
            assert done.code == 0, done.message

        def write() -> None:
            with psycopg.connect(cluster.dsn, autocommit=True) as conn:
                conn.execute(b"CREATE TABLE written (n int); DROP TABLE written")

        # One member is left out. The others go through a restart, a failover and a rewind.
        edit(first)
        edit(restarted)
        run("reload", first, "--force")
        run("agent-restart", restarted)
        log = cluster.dir / "nodes" / first / "log/agent.log"
        until("the wait", lambda: f"{last} has not reloaded" in log.read_text())
        kill_postgres(cluster, first)
        until("a failover", lambda: cluster.wait_healthy() != first)
        write()
        assert all(logs_in(cluster, last, role, old[role]) for role in NEW)
        assert auth_file.read_text().startswith(f'{OTHER_USER}"postgres" "{old["superuser"]}" ')

        edit(last)
        run("reload", last, "--force")
        for role, password in NEW.items():
            until(role, lambda r=role, p=password: logs_in(cluster, last, r, p))
            assert not logs_in(cluster, last, role, old[role])
        expected = f'{OTHER_USER}"postgres" "{NEW["superuser"]}" '
        until("PgBouncer's file", lambda: auth_file.read_text().startswith(expected))

        # Restarted agents accept only the new key, which the entry point has to find.
        for name in cluster.members:
            run("agent-restart", name)
            cluster.wait_healthy()
        run("switchover", "--force")
        write()
        logs = "".join(file.read_text() for file in cluster.logs() if file.is_file())
        assert not [secret for secret in (*NEW.values(), "SCRAM-SHA-256$") if secret in logs]
