"""Measure a major upgrade under pgbench and PgBouncer, beside a bare `pg_upgrade --link` of the
same data. Afterwards, check every member with pg_amcheck, and compare all tables."""

import argparse
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from bench.signals import exit_on_sigterm
from bench.tables import describe_machine, show_logs_on_failure
from tests.rigs.cluster.cluster import Cluster
from tests.rigs.cluster.command import clean_environment
from tests.rigs.cluster.plain import as_servers_user, own
from tests.rigs.postgresql import versions
from tests.rigs.waiting import until

_ROW_BYTES = 1170
"""On disk, with its index entry."""
_CLIENTS, _RATE = 20, 100
_HOUR_S = 3600.0


def _say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def _client(program: Path, dsn: str, *arguments: object, cwd: Path) -> subprocess.Popen[str]:
    parts: dict[str, Any] = conninfo_to_dict(dsn)
    password = {"PGPASSWORD": parts.pop("password")} if "password" in parts else {}
    return subprocess.Popen(
        [program, *map(str, arguments), make_conninfo(**parts)],
        env=clean_environment(**password),
        cwd=cwd,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def _output(process: subprocess.Popen[str]) -> str:
    said = process.communicate()[0]
    assert process.returncode == 0, said[-2000:]
    return said


def _superuser(cluster: Cluster, name: str) -> str:
    return make_conninfo(cluster.superuser(name), dbname="app")


def _load(cluster: Cluster, old: Path, tables: int, gigabytes: float) -> None:
    _output(_client(old / "pgbench", cluster.dsn, "-i", "-s", 10, "-q", cwd=cluster.base))
    rows = int(gigabytes * (1 << 30) / tables / _ROW_BYTES)
    with psycopg.connect(_superuser(cluster, cluster.primary()), autocommit=True) as conn:
        for number in range(tables):
            conn.execute(
                f"CREATE TABLE t{number} (id int PRIMARY KEY, body text); INSERT INTO t{number}"
                f" SELECT i, repeat(md5((i + {number})::text), 32)"
                f" FROM generate_series(1, {rows}) i".encode()
            )
            if number % 200 == 199:
                _say(f"{number + 1} tables")
        conn.execute("CREATE EXTENSION amcheck")
        conn.execute("VACUUM ANALYZE")


def _digests(cluster: Cluster, name: str, tables: Sequence[str]) -> list[object]:
    with psycopg.connect(_superuser(cluster, name), autocommit=True) as conn:
        query = "SELECT count(*), sum(hash_record_extended(t, 0)) FROM {} t"
        return [conn.execute(query.format(table).encode()).fetchone() for table in tables]


def _bare_pg_upgrade(cluster: Cluster, name: str, old: Path, new: Path) -> float:
    """Return the seconds that pg_upgrade takes for a copy of a stopped member."""
    work = cluster.base / "bare"
    work.mkdir()
    own(work)

    def run(*command: object) -> None:
        words = [*as_servers_user(), *map(str, command)]
        done = subprocess.run(words, cwd=work, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    run("cp", "-a", cluster.members[name].data_dir, "old")
    (work / "old" / "pg_hba.conf").write_text("local all all trust\n")
    run(new / "initdb", "-D", "new", "-k", "-U", "postgres", "--locale=C.UTF-8")
    os.sync()
    began, jobs = time.monotonic(), len(os.sched_getaffinity(0))
    run(new / "pg_upgrade", "-k", "-j", jobs, "-b", old, "-d", "old", "-D", "new", "-U", "postgres")
    seconds = time.monotonic() - began
    shutil.rmtree(work)
    return seconds


def _upgrade_under_load(cluster: Cluster, new: Path) -> tuple[float, int, str]:
    """Return the longest transaction in seconds, how many there were, and the estimate. pgbench
    exits with an error if any fails."""
    (cluster.base / "tpcb.sql").write_text(
        "\\set a random(1, 1000000)\nBEGIN;\n"
        "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :a;\n"
        "INSERT INTO pgbench_history (aid, delta) VALUES (:a, 1);\nEND;\n"
    )
    options = ("-n", "-f", "tpcb.sql", "-c", _CLIENTS, "-R", _RATE, "-T", int(_HOUR_S), "--log")
    load = _client(new / "pgbench", cluster.dsn, *options, cwd=cluster.base)
    try:
        done = cluster.cli("upgrade", "--to", str(new), "--force", timeout=_HOUR_S)
        print(done.message)
        assert done.code == 0 and load.poll() is None, done.message
    finally:
        load.send_signal(signal.SIGALRM)  # That ends pgbench as its timer would.
    said = _output(load)
    assert "number of failed transactions: 0" in said, said
    (log,) = cluster.base.glob("pgbench_log.*")
    lines = [line.split() for line in log.read_text().splitlines()]
    # With a rate, the latency includes the time by which the start was late.
    longest = max(int(line[2]) - int(line[6]) for line in lines) / 1e6
    return longest, len(lines), re.findall(r"about (\d+) s", done.out)[0]


def _verify(cluster: Cluster, new: Path, before: list[object], count: int) -> None:
    primary = cluster.wait_healthy()
    with psycopg.connect(_superuser(cluster, primary), autocommit=True) as conn:
        sums = "SELECT count(*), (SELECT sum(abalance) FROM pgbench_accounts) FROM pgbench_history"
        assert conn.execute(sums).fetchone() == (count, count), "commits are missing"
    tables = [f"t{number}" for number in range(len(before))]
    busy = ("pgbench_accounts", "pgbench_history")
    expected = _digests(cluster, primary, busy)

    def check(name: str) -> None:
        until(name, lambda: _digests(cluster, name, busy) == expected, timeout=60, every=1)
        assert _digests(cluster, name, tables) == before, f"the tables on {name} differ"
        dsn = _superuser(cluster, name)
        _output(_client(new / "pg_amcheck", dsn, "--heapallindexed", cwd=cluster.base))
        _say(f"{name} has the same rows, and passes pg_amcheck")

    with ThreadPoolExecutor() as pool:
        list(pool.map(check, cluster.members))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.upgrade", description=__doc__)
    parser.add_argument(
        "old", type=Path, nargs="?", help="the old version's bin directory; default: 15"
    )
    parser.add_argument(
        "new", type=Path, nargs="?", help="the new version's, by default 18; both need amcheck"
    )
    parser.add_argument("--tables", type=int, default=1000)
    parser.add_argument("--gigabytes", type=float, default=5.0)
    given = parser.parse_args()
    old = (given.old or versions.bin_dir_of(15)).absolute()
    new = (given.new or versions.bin_dir_of(18)).absolute()
    with Cluster(old, 3, ["--pooler"]) as cluster, show_logs_on_failure(cluster):
        unlimited = ("--pg", "max_slot_wal_keep_size=-1", "--force")
        assert cluster.cli("edit-config", *unlimited).code == 0
        _load(cluster, old, given.tables, given.gigabytes)
        primary = cluster.wait_healthy(_HOUR_S)
        before = _digests(cluster, primary, [f"t{number}" for number in range(given.tables)])
        cluster.stop(_HOUR_S)
        _say("running a bare pg_upgrade on a copy")
        bare = _bare_pg_upgrade(cluster, primary, old, new)
        cluster.start(_HOUR_S)
        cluster.wait_healthy(_HOUR_S)
        longest, count, estimate = _upgrade_under_load(cluster, new)
        _say(f"bare {bare:.1f} s, longest wait {longest:.1f} s; verifying")
        _verify(cluster, new, before, count)
    print(describe_machine(new))
    print("| bare pg_upgrade | target | longest wait | estimate | failed transactions |")
    print(f"| {bare:.1f} | {1.5 * bare + 5:.1f} | {longest:.1f} | {estimate} | 0 of {count} |")


if __name__ == "__main__":
    exit_on_sigterm()
    main()
