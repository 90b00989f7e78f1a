"""The counterparts: the same work with only PostgreSQL's programs and pgBackRest, on the data
directories of the stopped cluster."""

import os
import shutil
import signal
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from psycopg.conninfo import conninfo_to_dict

from bench import floor
from bench.large import rejoining, steps
from bench.large.cluster import PARAMETERS, LargeCluster
from bench.large.results import Figure
from bench.large.steps import LIMIT_S, Figures, Steps, since, wait_commits
from bench.measurement import empty_table
from bench.workloads import connect
from pgregent.operations.drill.writers import Pace
from tests.rigs.cluster.plain import PlainServer
from tests.rigs.cluster.processes import send
from tests.rigs.cluster.writers import Writers
from tests.rigs.ports import free_port

_DISPOSABLE = "-c fsync=off -c full_page_writes=off -c synchronous_commit=off"


class Bare:
    def __init__(
        self, cluster: LargeCluster, primary: str, new_bin_dir: Path, wal_megabytes: int
    ) -> None:
        [standby] = cluster.members.keys() - {primary}
        self._primary = _plain_server(cluster, primary)
        self._standby = _plain_server(cluster, standby)
        self._pgbackrest = cluster.pgbackrest(standby)
        self._cluster = cluster
        self._wal_megabytes = wal_megabytes
        self._work_dir = cluster.work_dir
        self._bin_dir = self._primary.bin_dir
        self._new_bin_dir = new_bin_dir

    @property
    def steps(self) -> Steps:
        return {
            "backup": self._test_backup,
            "upgrade": self._check_upgrade,
            "clone": self._clone,
            "switchover": self._switch_over,
            "failover": self._fail_over,
            "absence": self._return_after_absence,
            "repair": self._repair,
        }

    def start(self) -> None:
        """Run both servers without their agents, and without the agents' slots."""
        for server in (self._primary, self._standby):
            for slot in (server.data_dir / "pg_replslot").iterdir():
                shutil.rmtree(slot)
            rules = ("local all all trust", "local replication all trust")
            logins = (f"host {name} all samehost scram-sha-256" for name in ("all", "replication"))
            (server.data_dir / "pg_hba.conf").write_text("\n".join([*rules, *logins]))
        (self._primary.data_dir / "postgresql.auto.conf").write_text("")
        (self._primary.data_dir / "standby.signal").unlink(missing_ok=True)
        self._primary.configure()
        self._primary.start(LIMIT_S)
        self._start_standby()

    def _start_standby(self) -> None:
        self._standby.make_standby_of(self._primary)
        self._standby.start(LIMIT_S)
        steps.wait_streaming(self._primary.conninfo)

    def _settle(self) -> None:
        self._primary.configure(synchronous_standby_names="*")
        send([self._primary.postmaster()], signal.SIGHUP)
        query = "SELECT bool_or(sync_state = 'sync') FROM pg_stat_replication"
        steps.wait_until(self._primary.conninfo, query)
        steps.settle(primary=self._primary.conninfo, standby=self._standby.conninfo)

    def _replace_primary(self, stop: Callable[[floor.Sessions], float]) -> tuple[Figure, float]:
        """Return the write downtime, and the time of the fault."""
        self._settle()
        old, new = self._primary, self._standby
        empty_table(old.conninfo)
        with new.connect() as conn, Writers(old.conninfo, pace=floor.NO_RETRY) as before:
            wait_commits(before)
            fault = stop({new: conn})
            floor.promote({new: conn}, floor.Script.SYNCHRONOUS_KILL)
            with Writers(new.conninfo, first_number=before.next_number, pace=Pace()) as after:
                wait_commits(after)
        self._primary, self._standby = new, old
        old.wait_stopped()
        return steps.downtime(before.history + after.history, fault, new.conninfo), fault

    def _switch_over(self) -> Figures:
        downtime, _ = self._replace_primary(lambda others: floor.shut_down(self._primary, others))
        self._start_standby()
        return {"switchover": downtime}

    def _fail_over(self) -> Figures:
        old = self._primary
        downtime, fault = self._replace_primary(
            lambda _: steps.crash_after_local_commit(old.conninfo, old.postmaster(), old.processes)
        )
        with connect(self._primary.conninfo) as conn:
            conn.execute("CHECKPOINT")
        source = self._local(self._primary.port)
        self._run("pg_rewind", "-D", old.data_dir, "--source-server", source)
        self._start_standby()
        return {"failover": downtime, "rewind": since(fault)}

    def _return_after_absence(self) -> Figures:
        self._settle()
        old, new = self._primary, self._standby
        steps.crash_after_local_commit(old.conninfo, old.postmaster(), old.processes)
        old.wait_stopped()
        with connect(new.conninfo) as conn:
            conn.execute("SELECT pg_promote()")
        self._primary, self._standby = new, old
        rejoining.write_and_remove_wal(new.conninfo, self._wal_megabytes)
        began = time.monotonic()
        self._run("pg_rewind", "-D", old.data_dir, "--source-server", self._local(new.port))
        self._catch_up_with_archive()
        return {"absence": since(began)}

    def _repair(self) -> Figures:
        standby, cluster = self._standby, self._cluster
        self._settle()
        rejoining.back_up(cluster.pgbackrest(self._member(self._primary)), self._work_dir)
        self._settle()
        right = rejoining.damage(standby.conninfo, standby.data_dir)
        restore = (*cluster.pgbackrest(self._member(standby)), "--delta", "--type=standby")
        began = time.monotonic()
        send([standby.postmaster()], signal.SIGINT)
        standby.wait_stopped()
        steps.run_program(*restore, "restore", cwd=self._work_dir)
        self._catch_up_with_archive()
        repair = since(began)
        rejoining.check_repaired(right)
        return {"repair": repair}

    def _catch_up_with_archive(self) -> None:
        """Start the standby with a restore_command, and wait until it has caught up."""
        restoring = self._cluster.restoring(self._member(self._standby))
        standby = replace(self._standby, parameters={**self._standby.parameters, **restoring})
        standby.make_standby_of(self._primary)
        standby.start(LIMIT_S)
        steps.wait_caught_up(self._primary.conninfo)

    def _member(self, server: PlainServer) -> str:
        return next(name for name, one in self._cluster.members.items() if one.port == server.port)

    def _clone(self) -> Figures:
        self._settle()
        self._standby.kill()
        aside = self._standby.data_dir.rename(self._work_dir / "aside")
        began = time.monotonic()
        source = self._local(self._primary.port)
        self._run("pg_basebackup", "-D", self._standby.data_dir, "-d", source, "--checkpoint=fast")
        self._start_standby()
        clone = since(began)
        shutil.rmtree(aside)
        return {"clone": clone}

    def _test_backup(self) -> Figures:
        self._settle()
        copy = self._work_dir / "copy"
        began = time.monotonic()
        steps.run_program(*self._pgbackrest, f"--pg1-path={copy}", "restore", cwd=self._work_dir)
        (copy / "postgresql.conf").write_text("hot_standby = off\n")
        port = self._start_copy(copy)
        steps.wait_until(self._local(port), "SELECT NOT pg_is_in_recovery()")
        self._run("pg_amcheck", "--all", "--install-missing", "-h", self._work_dir, "-p", port)
        self._run("pg_ctl", "stop", "-D", copy, "--mode=immediate")
        shutil.rmtree(copy)
        return {"backup": since(began)}

    def _check_upgrade(self) -> Figures:
        """Time pg_upgrade's own check, and a rehearsal on a copy of the schema."""
        # The embedded programs lack this extension. pgregent's upgrade would drop it too.
        drop = "DROP EXTENSION IF EXISTS pg_buffercache"
        self._run("psql", "-Xq", "-d", self._local(self._primary.port), "-c", drop)
        self._settle()
        old = self._work_dir / "old"
        new = self._work_dir / "new"
        dump = self._work_dir / "schema.sql"
        initdb = ("-U", "postgres", "--data-checksums", "--locale=C.UTF-8", "--no-sync")
        jobs = len(os.sched_getaffinity(0))
        upgrade = (self._new_bin_dir / "pg_upgrade", "-b", self._bin_dir, "-D", new, "-j", jobs)

        began = time.monotonic()
        self._run(self._new_bin_dir / "initdb", "-D", new, *initdb)
        self._run(*upgrade, "--check", "-d", self._primary.data_dir, "-p", self._primary.port)
        check = since(began)
        shutil.rmtree(new)

        began = time.monotonic()
        self._run(self._new_bin_dir / "initdb", "-D", new, *initdb)
        self._run("initdb", "-D", old, *initdb)
        self._run("pg_dumpall", "--schema-only", "-d", self._local(self._primary.port), "-f", dump)
        port = self._start_copy(old, _DISPOSABLE)
        self._run("psql", "-Xq", "-d", self._local(port), "-f", dump, "-o", os.devnull)
        self._run("pg_ctl", "stop", "-D", old)
        self._run(*upgrade, "--link", "--no-sync", "-d", old)
        shutil.rmtree(old)
        shutil.rmtree(new)
        return {"upgrade": since(began), "pg_upgrade": check}

    def _start_copy(self, data_dir: Path, options: str = "") -> int:
        """Start a temporary server, and return its port."""
        port = free_port()
        options += f" -h '' -k {self._work_dir} -p {port} -c unix_socket_permissions=0700"
        options += " -c autovacuum=off -c archive_mode=off -c synchronous_standby_names="
        log = self._work_dir / "copy.log"
        self._run("pg_ctl", "start", "-D", data_dir, "-l", log, "-o", options, "-t", int(LIMIT_S))
        return port

    def _local(self, port: int) -> str:
        return f"host={self._work_dir} port={port} user=postgres dbname=postgres"

    def _run(self, program: str | Path, *arguments: object) -> None:
        steps.run_program(self._bin_dir / program, *arguments, cwd=self._work_dir)


def _plain_server(cluster: LargeCluster, name: str) -> PlainServer:
    member = cluster.members[name]
    return PlainServer(
        root=member.data_dir.parent,
        name=member.data_dir.name,
        port=member.port,
        bin_dir=cluster.bin_dir,
        password=str(conninfo_to_dict(cluster.superuser(name))["password"]),
        parameters=floor.PARAMETERS | PARAMETERS | cluster.archiving(name),
    )
