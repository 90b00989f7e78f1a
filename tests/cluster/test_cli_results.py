"""Commands say so if their change was made, but does not have the effect that users expect."""

import socket
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from pgregent.cli.main import main
from tests.cluster.cluster import Cluster
from tests.waiting import until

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

        monkeypatch.setattr("pgregent.client.follow._COMMITS_S", 0.5)
        monkeypatch.setattr("pgregent.cli.standby_cluster._STREAMS_S", 0.2)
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
