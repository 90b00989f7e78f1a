"""Runs the maintenance jobs that operators do after the installation, while applications write.

The jobs run in turn on three hosts. After each job, an application connects again, the primary is
killed, and the newest row is restored from the archive.

`JOBS=name,name pytest -s tests/setup/hosts/test_production.py -k jobs` does only these jobs.
"""

import os
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager

import psycopg

from tests.rigs.cluster.writers import TABLE
from tests.rigs.hosts import backup, dcs_loss, renewal, replacement, restore
from tests.rigs.hosts.demo import Applications, Demo, postmaster

Job = Callable[[Demo, Applications], None]

JOBS: list[Job] = [
    replacement.host_is_replaced,
    dcs_loss.dcs_is_rebuilt,
    renewal.passwords_are_changed,
    renewal.expired_certificates_are_renewed,
    renewal.ca_is_replaced,
    restore.cluster_is_restored_twice,
    restore.all_hosts_are_lost,
]


def do_jobs(demo: Demo) -> None:
    by_name = {job.__name__: job for job in JOBS}
    demo.wait_healthy()
    backup.back_up(demo)
    backup.restore_one_table(demo)
    backup.repair_a_standby(demo)
    for name in os.environ.get("JOBS", ",".join(by_name)).split(","):
        began = time.monotonic()
        with checked_writes(demo) as applications:
            by_name[name](demo, applications)
        with checked_writes(demo):
            fail_over(demo)
        backup.insert(demo, 1)
        assert backup.restored_rows(demo) == backup.rows(demo)
        print(f"{name}: {time.monotonic() - began:.1f} s")


@contextmanager
def checked_writes(demo: Demo) -> Generator[Applications]:
    """New applications, with the present password and CA, write before, during and after the
    block. Every member must then have their acknowledged rows."""
    applications = Applications(demo)
    with psycopg.connect(applications.dsn, autocommit=True) as conn:
        conn.execute(f"DROP TABLE IF EXISTS {TABLE}")
    with applications.writing():
        applications.wait_served(time.monotonic())
        yield applications
        demo.wait_healthy()
        applications.wait_served(time.monotonic())
    violations = applications.violations()
    assert not violations, "\n".join(violations[:20])


def fail_over(demo: Demo) -> None:
    old = demo.primary()
    old.sh(f"kill -9 {postmaster(old)}")
    demo.wait_another_primary(old)
