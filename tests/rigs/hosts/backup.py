"""Runs the pgBackRest recipe of docs/backup.md on the cluster of docs/install.md."""

import json
import re
import shlex
from datetime import UTC, datetime
from typing import Any

from tests.rigs.hosts.demo import Demo
from tests.rigs.hosts.hosts import Host
from tests.rigs.hosts.page import recipe
from tests.rigs.waiting import until

_PAGE = "backup.md"
_ONE_TABLE = "Restore one table"
_ENV = ". /etc/pgregent/env\n"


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


def _remove_copy(host: Host) -> None:
    host.sh(host.debian.adapted(recipe(_PAGE, _ONE_TABLE, "pg_ctl")))
    host.sh("test ! -e /var/lib/postgresql/copy")


def restored_rows(demo: Demo) -> int:
    """Restore a copy on a standby's host, and return the number of rows in its table `drill`."""
    count = "psql -h /var/lib/postgresql/copy -p 5432 -Atc 'SELECT count(*) FROM drill'"
    standby = demo.standby()
    archive_newest_wal(demo)
    standby.sh(recipe(_PAGE, _ONE_TABLE, "--copy").partition(" --time")[0])
    found = int(standby.sh(_ENV + count))
    _remove_copy(standby)
    return found


def restore_one_table(demo: Demo) -> None:
    """Bring back deleted rows beside a later one, and then the dropped table."""
    host = demo.standby()

    def sql(statements: str, database: str = "app") -> str:
        return host.sh(f"{_ENV}psql -qAt -v ON_ERROR_STOP=1 -d {database}", statements)

    sql("CREATE DATABASE app", "postgres")
    sql("""CREATE TABLE orders (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, price int);
        INSERT INTO orders (price) VALUES (10), (20), (30)""")
    before = datetime.now(UTC)
    sql("DELETE FROM orders WHERE id < 3; INSERT INTO orders (price) VALUES (40)")
    host.sh(re.sub("'.*'", f"'{before}'", recipe(_PAGE, _ONE_TABLE, "--copy")))
    assert "3" in host.sh(recipe(_PAGE, _ONE_TABLE, "count(*)")).split()

    host.sh(_ENV + recipe(_PAGE, _ONE_TABLE, "INSERT INTO"))
    assert sql("TABLE orders ORDER BY id").split() == ["1|10", "2|20", "3|30", "4|40"]
    sql("DROP TABLE orders")
    host.sh(_ENV + recipe(_PAGE, _ONE_TABLE, "pg_dump"))
    assert sql("TABLE orders ORDER BY id").split() == ["1|10", "2|20", "3|30"]
    _remove_copy(host)


def repair_a_standby(demo: Demo) -> None:
    """Clone a standby, and repair it in place. It needs the table of `restore_one_table`."""
    host = demo.standby()
    clone = recipe("repair.md", "", "reinit")
    in_place = recipe("repair.md", "Repair in place", "pgregent reinit")
    read = recipe("repair.md", "", "pg_dump").replace("192.0.2.13", host.address)
    host.sh(recipe("repair.md", "", "pg_amcheck").replace("192.0.2.13", host.address))
    for command, kept in ((clone, "aside"), (in_place, "before-repair")):
        demo.primary().sh(command.replace("db3", host.name), "y\n")
        demo.wait_healthy()
        host.sh(read)
        host.sh(f"rm -r /var/lib/postgresql/pgregent/main.{kept}-*")
