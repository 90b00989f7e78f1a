"""pgregent's operations. Each begins and ends with a healthy cluster."""

import json
import shutil
import time
from functools import partial
from pathlib import Path
from typing import Any

from bench.large import rejoining, steps
from bench.large.cluster import LargeCluster
from bench.large.steps import LIMIT_S, Figures, Steps, since, wait_commits
from bench.measurement import empty_table
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.command import run_cli
from tests.rigs.cluster.writers import Writers
from tests.rigs.waiting import until

_PACE = Pace(query_timeout=60.0)
_TTL_S = 10
"""A slot stays for at least `ttl`."""


class Operations:
    def __init__(self, cluster: LargeCluster, new_bin_dir: Path, wal_megabytes: int) -> None:
        self._wal_megabytes = wal_megabytes
        self._has_equal_files = False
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
            "absence": self._return_after_absence,
            "repair": self._repair,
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

    def _return_after_absence(self) -> Figures:
        cluster = self._cluster
        cluster.configure(member_slots_ttl=1, ttl=_TTL_S)
        old, new = self.settle()
        mark, agent = cluster.events.mark(), cluster.node(old).agent

        def is_serving(status: dict[str, Any]) -> bool:
            return status.get("primary") == new and status["serving"]

        with cluster.restarting_afterwards(old):
            host = partial(cluster.all_processes_of, old)
            steps.crash_after_local_commit(cluster.superuser(old), cluster.postmaster(old), host)
            until(f"{new} accepts writes", lambda: is_serving(cluster.status(new)))
            rejoining.write_and_remove_wal(cluster.superuser(new), self._wal_megabytes)
        until("a new agent", lambda: cluster.node(old).agent not in (None, agent), every=0.01)
        began = time.monotonic()
        steps.wait_caught_up(cluster.superuser(new))
        absence = since(began)
        ways = [event.body["how"] for event in cluster.events.named("rejoin", mark)]
        assert ways == ["rewind"], f"{old} has rejoined by {ways}"
        cluster.configure(member_slots_ttl=None, ttl=None)
        return {"absence": absence}

    def _repair(self) -> Figures:
        cluster = self._cluster
        primary, standby = self.settle()
        rejoining.back_up(cluster.pgbackrest(primary), cluster.work_dir)
        if not self._has_equal_files:
            # A standby's pages differ from the primary's in bytes that replay does not restore.
            self._run("reinit", "--in-place", "--wait", "--force", standby)
            self._has_equal_files = True
        self.settle()
        data_dir = cluster.members[standby].data_dir
        right = rejoining.damage(cluster.superuser(standby), data_dir)
        began = time.monotonic()
        self._run("reinit", "--in-place", "--wait", "--force", standby)
        steps.wait_caught_up(cluster.superuser(primary))
        repair = since(began)
        rejoining.check_repaired(right)
        label = (data_dir / "backup_label.old").read_text()
        assert "pgBackRest" in label, f"{standby} has copied all files"
        return {"repair": repair}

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
