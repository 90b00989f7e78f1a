"""The pgBackRest recipe of docs/backup.md, on the cluster of docs/install.md."""

import json
import shlex

from tests.cluster.production.demo import Demo
from tests.cluster.production.hosts import Host
from tests.cluster.production.page import DOCS, unmarked_blocks
from tests.waiting import until

_PAGE = DOCS / "backup.md"


def _as_postgres(host: Host, script: str) -> str:
    return host.sh(f"su - postgres -c {shlex.quote(f'bash -ec {shlex.quote(script)}')}")


def back_up(demo: Demo) -> None:
    """Set up archiving, wait for the first scheduled backup, and test it."""
    init, turn_on, *_ = unmarked_blocks(_PAGE, "pgBackRest")
    demo.admin.sh(init)
    demo.copy_folders()
    demo.on_each(
        lambda host: host.sh(f"""
            chown postgres: /backup
            install -d -o postgres /var/log/pgbackrest
            pgregent install --force {host.name}""")
    )
    demo.standby().sh(turn_on)
    demo.wait_healthy()
    host = demo.standby()

    def types() -> list[str]:
        return [b["type"] for b in json.loads(host.sh("pgregent backup list -f json"))["backups"]]

    assert until("the scheduled backup is complete", types, timeout=300, every=5) == ["full"]
    for commands in unmarked_blocks(_PAGE, "List, take and test backups"):
        print(host.sh(commands))


def take(demo: Demo) -> None:
    demo.standby().sh("pgregent backup run")


def archive_newest_wal(demo: Demo) -> None:
    _as_postgres(demo.primary(), "pgbackrest --stanza=main check")


def insert(demo: Demo, rows: int) -> None:
    """Add rows to the table of docs/install.md."""
    statement = f"INSERT INTO drill SELECT FROM generate_series(1, {rows})"
    _as_postgres(demo.primary(), f"psql -c '{statement}'")


def rows(demo: Demo) -> int:
    """Return how many rows the primary has in that table."""
    return int(_as_postgres(demo.primary(), "psql -Atc 'SELECT count(*) FROM drill'"))


def restored_rows(demo: Demo) -> int:
    """Restore the backup beside a standby, and return how many rows that table has there."""
    restore, use = unmarked_blocks(_PAGE, "Get one table back")
    count = "psql -h /var/lib/postgresql/copy -p 5432 -Atc 'SELECT count(*) FROM drill'"
    standby, remove = demo.standby(), use.partition("\n")[2]
    archive_newest_wal(demo)
    standby.sh(restore.partition(" --time")[0])
    return int(_as_postgres(standby, f"{count}\n{remove}").split()[0])
