"""The measured operations. Each begins and ends with a healthy cluster."""

import json
import os
import shutil
import threading
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from pathlib import Path

from bench.large.results import Figure
from bench.managed import ManagedCluster
from bench.measurement import empty_table
from bench.workloads import connect, value
from pgregent.adapters.faults import frozen, kill_at_once
from pgregent.adapters.postgres.postmaster import postmaster_of, postmaster_status
from pgregent.drill.downtime import measure_downtime
from pgregent.drill.history import acknowledged
from pgregent.drill.writers import ENTRY, Pace
from tests.rigs.cluster.command import Finished
from tests.rigs.cluster.processes import titled
from tests.rigs.cluster.writers import TABLE, Writers
from tests.rigs.waiting import until

LIMIT_S = 3 * 3600.0
_SAMPLE_S = 0.05
_PACE = Pace(query_timeout=60.0)

Figures = dict[str, Figure]


class Operations:
    def __init__(self, cluster: ManagedCluster, new_bin_dir: Path) -> None:
        self._cluster, self._new_bin_dir = cluster, new_bin_dir

    @property
    def steps(self) -> dict[str, Callable[[], Figures]]:
        return {
            "failover": self._fail_over,
            "switchover": self._switch_over,
            "clone": self._clone,
            "doctor": self._doctor,
            "upgrade": self._check_upgrade,
        }

    def settle(self) -> str:
        """Wait until all members have replayed and written everything; return the primary."""
        cluster = self._cluster
        cluster.wait_healthy(LIMIT_S, every=0.5)
        primary = cluster.wait_redundant(synchronous=True)
        with connect(cluster.superuser(primary)) as conn:
            conn.execute("CHECKPOINT")
            end = value(conn, "SELECT pg_current_wal_flush_lsn()")
        query = f"SELECT pg_last_wal_replay_lsn() >= '{end}'"
        for name in cluster.members.keys() - {primary}:
            with connect(cluster.superuser(name)) as conn:
                until(f"{name} replays", lambda: value(conn, query), timeout=LIMIT_S)
                conn.execute("CHECKPOINT")
        os.sync()
        return primary

    def _fail_over(self) -> Figures:
        """Kill the primary's PostgreSQL just after a commit that no standby has."""
        cluster, primary = self._cluster, self.settle()
        mark, postmaster = cluster.events.mark(), cluster.postmaster(primary)
        with self._timed(primary) as rewind:
            with self._writers() as writers, connect(cluster.superuser(primary)) as conn:
                conn.execute("SET synchronous_commit = local")
                processes = cluster.postgres_processes(primary)
                with frozen(titled(processes, "walsender")):
                    conn.execute("CREATE TABLE diverged ()")
                    rewind.began = kill_at_once([postmaster, *processes])
                _wait_commits(writers)
            self._wait_streaming(primary)
        ways = [event.body["how"] for event in cluster.events.named("rejoin", mark)]
        assert ways == ["rewind"], f"{primary} has rejoined by {ways}"
        downtime = measure_downtime(writers.history, ENTRY, rewind.began, time.monotonic())
        return {"failover": Figure(downtime.gap), "rewind": rewind.figure}

    def _switch_over(self) -> Figures:
        cluster, primary = self._cluster, self.settle()
        began = time.monotonic()
        found = json.loads(cluster.request(primary, "POST", "/unlogged-tables", {}))
        search = Figure(time.monotonic() - began, note=found["failure"])
        with self._writers() as writers:
            began = time.monotonic()
            self._run("switchover", "--force")
            _wait_commits(writers)
        downtime = measure_downtime(writers.history, ENTRY, began, time.monotonic())
        return {"switchover": Figure(downtime.gap), "unlogged": search}

    def _clone(self) -> Figures:
        cluster, primary = self._cluster, self.settle()
        name, mark = min(cluster.members.keys() - {primary}), cluster.events.mark()
        with self._timed(name) as clone:
            self._run("reinit", "--wait", "--force", name)
        aside = cluster.events.wait(lambda e: e.name == "set_aside", LIMIT_S, mark, "set_aside")
        shutil.rmtree(aside.body["path"])
        return {"clone": clone.figure}

    def _doctor(self) -> Figures:
        self.settle()
        began = time.monotonic()
        findings = json.loads(self._cluster.cli("doctor", "-f", "json", timeout=LIMIT_S).out)
        unchecked = {one["text"] for one in findings["findings"] if one["kind"] == "not_checked"}
        return {"doctor": Figure(time.monotonic() - began, note="; ".join(sorted(unchecked)))}

    def _check_upgrade(self) -> Figures:
        with self._timed(self.settle()) as check:
            said = self._run("upgrade", "--to", str(self._new_bin_dir), "--check").out
        assert "Ready to upgrade" in said, said
        return {"upgrade": check.figure}

    def _run(self, *arguments: str) -> Finished:
        done = self._cluster.cli(*arguments, timeout=LIMIT_S)
        assert done.code == 0, done.message
        return done

    def _wait_streaming(self, name: str) -> None:
        def streams() -> bool:
            members = self._cluster.status(name).get("members", ())
            return any((m["name"], m["state"]) == (name, "streaming") for m in members)

        until(f"{name} streams", streams, timeout=LIMIT_S, every=0.1)

    @contextmanager
    def _writers(self) -> Generator[Writers]:
        """Write through the gate, and check afterwards that no acknowledged row is lost."""
        dsn = self._cluster.with_password()
        empty_table(dsn)
        writers = Writers(dsn, pace=_PACE)
        with writers:
            _wait_commits(writers)
            yield writers
        with connect(dsn) as conn:
            keys = set(value(conn, f"SELECT array_agg(key) FROM {TABLE}"))
        lost = {attempt.key for attempt in acknowledged(writers.history)} - keys
        assert not lost, f"{len(lost)} acknowledged rows are lost"

    def _timed(self, name: str) -> "_Stopwatch":
        agent = self._cluster.node(name).agent
        assert agent, f"{name} has no agent"
        return _Stopwatch(agent, self._cluster.members[name].data_dir)


def _wait_commits(writers: Writers) -> None:
    since = time.monotonic()
    until("clients commit", lambda: writers.acknowledged_since(since) >= 40, timeout=LIMIT_S)


class _Stopwatch:
    """Times a block, and samples PostgreSQL's share of it: the time in which a member's server
    starts or stops, or its agent runs a program such as pg_rewind."""

    def __init__(self, agent: int, data_dir: Path) -> None:
        self._children, self._data_dir = Path(f"/proc/{agent}/task/{agent}/children"), data_dir
        self._thread, self._ended = threading.Thread(target=self._sample), threading.Event()
        self._share = self._ended_at = 0.0
        self.began = time.monotonic()

    def __enter__(self) -> "_Stopwatch":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended_at = time.monotonic()
        self._ended.set()
        self._thread.join()

    @property
    def figure(self) -> Figure:
        return Figure(self._ended_at - self.began, self._share)

    def _sample(self) -> None:
        last = time.monotonic()
        while not self._ended.wait(_SAMPLE_S):
            before, last = last, time.monotonic()
            with suppress(OSError):
                self._share += last - before if self._postgres_works() else 0.0

    def _postgres_works(self) -> bool:
        pid = postmaster_of(self._data_dir)
        if pid and postmaster_status(self._data_dir, pid) != "ready":
            return True
        programs = (os.readlink(f"/proc/{n}/exe") for n in self._children.read_text().split())
        return any(Path(program).with_name("pg_ctl").exists() for program in programs)
