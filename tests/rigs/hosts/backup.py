"""Runs the pgBackRest recipe of docs/backup.md on the cluster of docs/install.md."""

import json
import shlex
from typing import Any

from tests.rigs.hosts.demo import Demo
from tests.rigs.hosts.hosts import Host
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import until

_PAGE = "backup.md"


def _as_postgres(host: Host, script: str) -> str:
    return host.sh(f"su - postgres -c {shlex.quote(f'bash -ec {shlex.quote(script)}')}")


def back_up(demo: Demo) -> None:
    """Set up archiving, wait for the first scheduled backup and its test, and repeat both."""
    demo.admin.sh(recipe(_PAGE, "pgBackRest", "pgregent init"))
    demo.copy_folders()
    demo.on_each(
        lambda host: host.sh(f"""
            chown postgres: /backup
            install -d -o postgres /var/log/pgbackrest
            pgregent install --force {host.name}""")
    )
    demo.standby().sh(recipe(_PAGE, "pgBackRest", "edit-config"))
    demo.wait_healthy()
    host = demo.standby()

    def listing() -> Any:
        return json.loads(host.sh("pgregent backup list -f json"))

    test = until("the scheduled test", lambda: listing()["tests"]["last"], timeout=600, every=5)
    assert (test["failure"], [one["type"] for one in listing()["backups"]]) == ("", ["full"])
    print(host.sh(recipe(_PAGE, "List, take and test backups", "pgregent")))


def take(demo: Demo) -> None:
    demo.standby().sh("pgregent backup run")


def archive_newest_wal(demo: Demo) -> None:
    _as_postgres(demo.primary(), "pgbackrest --stanza=main check")


def insert(demo: Demo, rows: int) -> None:
    """Add rows to the table of docs/install.md."""
    statement = f"INSERT INTO drill SELECT FROM generate_series(1, {rows})"
    _as_postgres(demo.primary(), f"psql -c '{statement}'")


def rows(demo: Demo) -> int:
    """Return the number of rows in the table `drill` on the primary."""
    return int(_as_postgres(demo.primary(), "psql -Atc 'SELECT count(*) FROM drill'"))


def restored_rows(demo: Demo) -> int:
    """Restore a copy on a standby's host, and return the number of rows in its table `drill`."""
    restore = recipe(_PAGE, "Get one table back", "--copy")
    use = recipe(_PAGE, "Get one table back", "pg_dump").replace("orders app", "drill postgres")
    count = "psql -h /var/lib/postgresql/copy -p 5432 -Atc 'SELECT count(*) FROM drill'"
    standby = demo.standby()
    archive_newest_wal(demo)
    standby.sh(restore.partition(" --time")[0])
    return int(_as_postgres(standby, f"{count}\n{standby.debian.adapted(use)}").split()[0])
