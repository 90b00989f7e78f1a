"""Restores the whole cluster with the commands of docs/backup.md."""

import re
import time
from datetime import UTC, datetime

from tests.rigs.hosts import backup
from tests.rigs.hosts.demo import Applications, Demo
from tests.rigs.hosts.page import recipe
from tests.rigs.hosts.replacement import AS_NEW


def _restore(demo: Demo, target: datetime) -> None:
    commands = recipe("backup.md", "Recover to a point in time", "--time")
    demo.standby().sh(re.sub("'.*'", f"'{target}'", commands), "y\n")


def cluster_is_restored_twice(demo: Demo, applications: Applications) -> None:
    """Restore to two points in time. The second is on the timeline that the first restore
    abandons."""
    rows, since, first = backup.rows(demo), time.monotonic(), datetime.now(UTC)
    backup.insert(demo, 10)
    second = datetime.now(UTC)
    backup.insert(demo, 100)
    _restore(demo, first)
    assert backup.rows(demo) == rows
    applications.wait_served(time.monotonic())
    _restore(demo, second)
    assert backup.rows(demo) == rows + 10
    applications.given_up = since, time.monotonic()


def all_hosts_are_lost(demo: Demo, applications: Applications) -> None:
    """Wipe all hosts, and restore the cluster from only the backups and the folders of `init`."""
    demo.primary().sh("pgregent edit-config --force --pg work_mem=12MB")
    backup.take(demo)
    backup.insert(demo, 10)
    rows, since = backup.rows(demo), time.monotonic()
    backup.archive_newest_wal(demo)
    demo.on_each(lambda host: host.sh(AS_NEW))
    demo.follow("2. Install")
    demo.wait_healthy()
    demo.standby().sh(recipe("backup.md", "Recover from the loss of all hosts"), "y\n")
    demo.admit_writer()
    applications.given_up = since, time.monotonic()
    assert backup.rows(demo) == rows
    assert demo.standby().sh(". /etc/pgregent/env; psql -XAtc 'SHOW work_mem'").strip() == "12MB"
