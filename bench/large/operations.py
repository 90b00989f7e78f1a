"""pgregent's operations. Each begins and ends with a healthy cluster."""

import json
import shutil
import time
from functools import partial
from pathlib import Path

from bench.large import steps
from bench.large.cluster import LargeCluster
from bench.large.steps import LIMIT_S, Figures, Steps, since, wait_commits
from bench.measurement import empty_table
from pgregent.drill.writers import Pace
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.writers import Writers

_PACE = Pace(query_timeout=60.0)


class Operations:
    def __init__(self, cluster: LargeCluster, new_bin_dir: Path) -> None:
        self._cluster = cluster
        self._new_bin_dir = new_bin_dir

    @property
    def steps(self) -> Steps:
        """The backup comes last, so that its bare test replays the same WAL."""
        return {
            "upgrade": self._check_upgrade,
            "doctor": self._doctor,
            "clone": self._clone,
            "switchover": self._switch_over,
            "failover": self._fail_over,
            "backup": self._test_backup,
        }

    def settle(self) -> tuple[str, str]:
        """Wait until the cluster is idle, and return its primary and its standby."""
        cluster = self._cluster
        cluster.wait_healthy(LIMIT_S, every=0.5)
        primary = cluster.wait_redundant(synchronous=True)
        [standby] = cluster.members.keys() - {primary}
        empty_table(cluster.with_password())
        steps.settle(primary=cluster.superuser(primary), standby=cluster.superuser(standby))
        return primary, standby

    def _fail_over(self) -> Figures:
        cluster = self._cluster
        old, new = self.settle()
        mark = cluster.events.mark()
        with Writers(cluster.with_password(), pace=_PACE) as writers:
            wait_commits(writers)
            fault = steps.crash_after_local_commit(
                cluster.superuser(old),
                cluster.postmaster(old),
                partial(cluster.postgres_processes, old),
            )
            wait_commits(writers)
        steps.wait_streaming(cluster.superuser(new))
        rewind = since(fault)
        ways = [event.body["how"] for event in cluster.events.named("rejoin", mark)]
        assert ways == ["rewind"], f"{old} has rejoined by {ways}"
        failover = steps.downtime(writers.history, fault, cluster.with_password())
        return {"failover": failover, "rewind": rewind}

    def _switch_over(self) -> Figures:
        self.settle()
        dsn = self._cluster.with_password()
        with Writers(dsn, pace=_PACE) as writers:
            wait_commits(writers)
            began = time.monotonic()
            self._run("switchover", "--force")
            command = since(began)
            wait_commits(writers)
        return {"switchover": steps.downtime(writers.history, began, dsn), "command": command}

    def _clone(self) -> Figures:
        cluster = self._cluster
        _, standby = self.settle()
        mark = cluster.events.mark()
        began = time.monotonic()
        self._run("reinit", "--wait", "--force", standby)
        clone = since(began)
        aside = cluster.events.wait(lambda e: e.name == "set_aside", LIMIT_S, mark, "set_aside")
        shutil.rmtree(aside.body["path"])
        return {"clone": clone}

    def _doctor(self) -> Figures:
        self.settle()
        began = time.monotonic()
        findings = json.loads(self._cluster.cli("doctor", "-f", "json", timeout=LIMIT_S).out)
        unchecked = {one["text"] for one in findings["findings"] if one["kind"] == "not_checked"}
        return {"doctor": since(began, "; ".join(sorted(unchecked)))}

    def _test_backup(self) -> Figures:
        self.settle()
        self._run("backup", "run")
        self.settle()
        began = time.monotonic()
        self._run("backup", "test")
        return {"backup": since(began)}

    def _check_upgrade(self) -> Figures:
        self.settle()
        began = time.monotonic()
        self._run("upgrade", "--to", str(self._new_bin_dir), "--check")
        return {"upgrade": since(began)}

    def _run(self, *arguments: str) -> None:
        done = run_cli(*arguments, "-d", str(self._cluster.dir), timeout=LIMIT_S)
        assert done.code == 0, done.message
