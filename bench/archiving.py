"""Measure how fast one core archives WAL with pgBackRest: with its defaults, and as `init` sets it.

python -m bench.archiving --segments 64

A server inserts and updates indexed rows with random keys, numbers and text, across checkpoints.
For each set of options, its archiver then works off the same segments into an empty repository on
the local disk. The time and the CPU time are those of the server and of all that it starts, from
its start until the last segment is marked as archived.
"""

import argparse
import contextlib
import os
import resource
import shutil
import signal
import time
from collections.abc import Mapping
from pathlib import Path

from bench.orphans import adopt_orphans
from bench.signals import exit_on_sigterm
from bench.tables import describe_machine, markdown, print_progress
from pgregent.setup.hosts import pgbackrest_defaults
from tests.rigs.cluster import servers
from tests.rigs.cluster.plain import PlainServer, own
from tests.rigs.cluster.processes import kill_all_of
from tests.rigs.places import make_directory
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

SEGMENT_MB = (16 << 20) / 1e6
_ENCRYPTED = "repo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=bench\n"
_TABLE = """
CREATE TABLE orders (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, token uuid UNIQUE, customer int,
    amount numeric, placed timestamptz, details text)"""
_INSERT = """
INSERT INTO orders (token, customer, amount, placed, details)
SELECT gen_random_uuid(), random() * 1e6, round(random()::numeric * 1000, 2), clock_timestamp(),
    format('{"status": "open", "email": "%s@example.com", "session": "%s"}',
        left(md5(random()::text), 12), md5(random()::text))
FROM generate_series(1, 20000)"""
_UPDATE = """
UPDATE orders SET amount = amount + 1
WHERE id IN (SELECT (random() * (SELECT max(id) FROM orders))::int FROM generate_series(1, 2000))"""


def _write_wal(server: PlainServer, count: int) -> list[str]:
    """Fill so many segments, and return their names."""
    statuses = server.data_dir / "pg_wal/archive_status"
    server.start()
    with server.connect() as conn:
        conn.execute(_TABLE)
        conn.execute("SELECT pg_switch_wal()")
        skipped = len(list(statuses.iterdir()))
        while len(names := sorted(file.stem for file in statuses.iterdir())[skipped:]) < count:
            for statement in (_INSERT, _INSERT, _UPDATE, "CHECKPOINT"):
                conn.execute(statement)
    _stop(server)
    return names[:count]


def _stop(server: PlainServer) -> None:
    """Stop the server, and collect the CPU time of its processes."""
    os.kill(server.postmaster(), signal.SIGINT)
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()


def _cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _measure(server: PlainServer, names: list[str], options: str) -> list[str]:
    """Return the cells for a file of pgBackRest with these options."""
    file = server.root / "pgbackrest.conf"
    repository = server.root / "repository"
    statuses = server.data_dir / "pg_wal/archive_status"
    file.write_text(options)
    own(file)
    for old in (repository, _state_dir(server)):
        shutil.rmtree(old, ignore_errors=True)
    call = [str(shutil.which("pgbackrest")), f"--config={file}", "--stanza=main"]
    server.run(*call, "--no-online", "stanza-create")
    for status in statuses.iterdir():
        status.rename(status.with_suffix(".ready" if status.stem in names else ".done"))
    # The shutdown may complete another segment, which must not count.
    pushed = f"test %f \\\\> {names[-1]} || {' '.join(call)} archive-push %p"
    server.configure(archive_command=pushed)

    cpu_before = _cpu_seconds()
    began = time.monotonic()
    server.start()
    last = statuses / f"{names[-1]}.done"
    until("the segments are archived", last.exists, timeout=60 * len(names), every=0.02)
    seconds = time.monotonic() - began
    _stop(server)
    cpu = (_cpu_seconds() - cpu_before) / len(names)

    sizes = [path.stat().st_size for path in repository.glob("archive/main/*/*/*-*")]
    assert len(sizes) == len(names), f"the repository has {len(sizes)} segments"
    return [
        f"{SEGMENT_MB * len(names) / seconds:.0f}",
        f"{cpu:.2f}",
        f"{SEGMENT_MB / cpu:.0f}",
        f"{sum(sizes) / 1e6 / len(names) / SEGMENT_MB:.0%}",
    ]


def _state_dir(server: PlainServer) -> Path:
    return server.root / f"{server.name}.pgregent"


def _files(server: PlainServer) -> Mapping[str, str]:
    root = server.root
    plain = (
        f"[main]\npg1-path={server.data_dir}\n"
        f"[global]\nrepo1-path={root}/repository\nlock-path={root}/lock\nlog-path={root}\n"
    )
    tuned = pgbackrest_defaults.prepend(plain, "main", server.data_dir)
    return {
        "pgBackRest's defaults": plain,
        "`init`": tuned,
        "`init`, encrypted": tuned + _ENCRYPTED,
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.archiving", description=__doc__)
    parser.add_argument("--segments", type=int, default=64, help="segments of 16 MB to archive")
    parser.add_argument("--bin-dir", type=Path, default=servers.preferred())
    options = parser.parse_args()
    if options.segments < 1:
        parser.exit(2, f"--segments: found {options.segments}, expected at least 1\n")
    if not shutil.which("pgbackrest"):
        parser.exit(2, "pgBackRest is not installed: install the package pgbackrest\n")
    print(f"Measured on: {describe_machine(options.bin_dir)}.\n")
    # pgBackRest's asynchronous process leaves its parent, but its CPU time must count.
    adopt_orphans()
    root = make_directory("pgregent-archiving-")
    own(root)
    parameters = {"archive_mode": "on", "wal_keep_size": "1TB", "autovacuum": "off"}
    server = PlainServer(root, "data", free_port(), options.bin_dir, "bench", parameters)
    try:
        server.initdb()
        print_progress(f"writing {options.segments} segments")
        names = _write_wal(server, options.segments)
        os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
        rows: list[list[str]] = []
        for title, text in _files(server).items():
            print_progress(f"archiving with {title}")
            rows.append([title, *_measure(server, names, text)])
    finally:
        kill_all_of(root)
        shutil.rmtree(root)
    header = ["options", "MB/s", "CPU s per segment", "MB per CPU s", "stored size"]
    print(markdown(header, rows))


if __name__ == "__main__":
    exit_on_sigterm()
    main()
