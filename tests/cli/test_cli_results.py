"""Commands say so if their change was made, but does not have the effect that users expect."""

import os
import signal
import socket
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from pgregent.cli import install
from pgregent.cli.main import main
from pgregent.core.errors import Unavailable
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.configured import ConfiguredCluster
from tests.rigs.cluster.faults import some
from tests.rigs.dcs.etcd_servers import put
from tests.rigs.waiting import until

pytestmark = pytest.mark.postgresql(18)


def test_blocked_commits_and_a_missing_upstream(bin_dir: Path, monkeypatch: pytest.MonkeyPatch):
    with Cluster(bin_dir, nodes=1) as cluster:
        name = cluster.primary()

        def run(*arguments: str) -> Result:
            file = cluster.dir / "nodes" / name / "agent.yml"
            return CliRunner().invoke(main, [*arguments, "-c", str(file)])

        for command in (["pause", "--wait"], ["resume"], ["restart", "--force"]):
            assert (done := run(*command)).exit_code == 0, done.output
        done = run("switchover", "--candidate", "n9", "--scheduled", "2130-01-01T00:00Z", "--force")
        assert done.exit_code == 2 and "[unknown_member]" in done.stderr, done.output

        monkeypatch.setattr("pgregent.operations.client.follow._COMMITS_S", 0.5)
        monkeypatch.setattr("pgregent.operations.standby_cluster.promotion._STREAMS_S", 0.2)
        run("edit-config", "--set", "synchronous_mode_strict=true", "--force")
        until("commits are blocked", lambda: '"commits_blocked"' in run("why", "-f", "json").stdout)
        done = run("restart", "--force")
        assert done.exit_code == 1 and "[waiting_for_standby]" in done.stderr, done.output

        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            port = str(closed.getsockname()[1])
            done = run("demote-cluster", "--host", "127.0.0.1", "--port", port, "--force")
            assert done.exit_code == 0 and f"warning: {name} " in done.stderr, done.output
            done = run("promote-cluster", "--force")
        assert done.exit_code == 1 and "[waiting_for_standby]" in done.stderr, done.output


@pytest.mark.slow
def test_a_standby_that_is_restarted_and_removed(bin_dir: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("pgregent.operations.rolling.procedure.RETURN_S", 1.0)
    dynamic = {"synchronous_mode": True, "slots": {"n2": {"type": "physical"}}}
    with ConfiguredCluster(bin_dir, ("n1", "n2"), dynamic) as cluster:
        cluster.start("n1").wait_passing("/primary")
        cluster.start("n2").wait_passing("/sync", "n2")

        def run(*arguments: str) -> Result:
            return CliRunner().invoke(main, [*arguments, "-c", str(cluster.file("n1"))])

        def restart(delay: str) -> Result:
            cluster.sql("n2", f"ALTER SYSTEM SET recovery_min_apply_delay = '{delay}'")
            cluster.sql("n2", "SELECT pg_reload_conf()")
            cluster.wait_sql("n2", "SHOW recovery_min_apply_delay", [(delay,)])
            cluster.wait_healthy()
            cluster.sql("n1", "ALTER ROLE standby NOLOGIN")

            def has_backlog() -> bool:
                own = cluster.status("n2")["members"][1]
                return own["receive_lsn"] != own["replay_lsn"]

            until("the agent sees the delay", lambda: has_backlog() == (delay != "0"))
            done = run("restart", "n2", "--no-trial", "--force")
            cluster.sql("n1", "SET synchronous_commit = local; ALTER ROLE standby LOGIN")
            return done

        delayed = restart("1h")
        run("pause", "--wait")
        locked_out = restart("0")
        run("resume", "--wait")
        cluster.stop("n2")
        removed = until(
            "n2 is removed",
            lambda: None if (done := run("remove", "n2", "--force")).exit_code else done,
            every=1.0,
        )
        assert cluster.sql("n1", "SELECT slot_name FROM pg_replication_slots") == [("n2",)]
        outputs = delayed.output + locked_out.output + removed.output
        assert (delayed.exit_code, locked_out.exit_code) == (0, 1), outputs
        assert "warning: n2 " in delayed.stderr and "[not_streaming]" in locked_out.stderr, outputs
        assert "`slots`" in removed.stderr, outputs

        install.check_reload(cluster.file("n1"), "n1")
        cluster.postgresql = {"parameters": {"work_mem": "lots"}}
        cluster.write_file("n1")
        assert "work_mem" in run("reload", "n1", "--force").stderr
        cluster.postgresql = {"pg_hba": ["host all all 127.0.0.1/32 scram-sha-256 colour=red"]}
        cluster.write_file("n1")
        os.kill(some(cluster.node("n1").agent, "agent"), signal.SIGHUP)
        with pytest.raises(Unavailable):
            install.check_reload(cluster.file("n1"), "n1")


@pytest.mark.needs("etcd")
def test_an_agent_that_starts_without_its_dcs_leaves_patronis_scope_alone(bin_dir: Path):
    with ConfiguredCluster(bin_dir, ("n1",), dcs="etcd") as cluster:
        put(cluster.dcs_server, f"/service/{cluster.scope}/initialize", b"7001002003")
        cluster.dcs_server.kill()
        cluster.start()
        until("the agent answers", lambda: cluster.status("n1"))
        cluster.dcs_server.start()

        def has_decided() -> bool:
            status = cluster.status("n1")
            return bool(status and (status["register"] or "7001002003" in status["dcs"]["why"]))

        until("the agent has read the DCS", has_decided)
        assert cluster.status("n1")["register"] is None
