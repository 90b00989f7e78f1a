"""Two members with pgBackRest, and the databases, roles, slots, backups and WAL files of a size."""

from pathlib import Path

import yaml
from psycopg import Error
from psycopg.conninfo import make_conninfo

from bench.large.cluster import STANZA, LargeCluster
from bench.large.steps import run_program, settle
from bench.sizes import backups
from bench.sizes.size import Size
from bench.workloads import connect
from tests.rigs.waiting import until

LIMIT_S = 900.0
CHECKS_EVERY_S = 30
"""A quarter of the default, so that a short idle time includes a turn of the regular checks."""
_SPARE_SLOTS = 20


class SizedCluster(LargeCluster):
    def __init__(self, *, bin_dir: Path, pgbackrest: Path, size: Size) -> None:
        parameters = {
            "wal_level": "logical",
            "max_replication_slots": str(size.slots + _SPARE_SLOTS),
            "max_slot_wal_keep_size": "-1",
            # Autovacuum's visits to each database would count as the cost of whatever is timed.
            "autovacuum_naptime": "1d",
        }
        super().__init__(
            bin_dir=bin_dir,
            pgbackrest=pgbackrest,
            parameters=parameters,
            segment_mb=1,
            kept_backups=size.backups + 1,
        )
        for node in self._files.nodes:
            file = self.agent_file(node.name)
            content = yaml.safe_load(file.read_text())
            content["pgregent"]["doctor"] = {"interval": CHECKS_EVERY_S}
            file.write_text(yaml.safe_dump(content))
        self.size = size
        self._slots: list[str] = []

    def agent_file(self, name: str) -> Path:
        return self._files.agent_file(name)

    def add_backups(self) -> None:
        """Call this first: the copies have a hard link for each file of the data directory."""
        command = self.pgbackrest(self.wait_healthy())
        # The archiver is already trying, and would compete for the usual lock.
        own_lock = f"--lock-path={self.work_dir}/stanza.locks"
        run_program(*command, own_lock, "stanza-create", cwd=self.work_dir)
        run_program(*command, "backup", "--type=full", cwd=self.work_dir)
        backups.multiply(self.work_dir / "repository/backup" / STANZA, self.size.backups)

    def add_tenants(self) -> None:
        """Create the roles, and empty databases."""
        with connect(self.superuser(self.primary())) as conn:
            roles = (f"CREATE ROLE tenant{n} LOGIN" for n in range(self.size.roles))
            conn.execute(";".join(roles).encode())
            strategy = "STRATEGY FILE_COPY" if conn.info.server_version >= 150000 else ""
            for n in range(self.size.databases):
                conn.execute(f"CREATE DATABASE tenant{n} {strategy}".encode())

    def add_tables(self) -> None:
        dsn = self.superuser(self.primary())
        for n in range(self.size.databases):
            with connect(make_conninfo(dsn, dbname=f"tenant{n}")) as conn:
                conn.execute("CREATE TABLE orders (id int PRIMARY KEY, item text UNIQUE)")
                conn.execute("INSERT INTO orders VALUES (1, 'one')")

    def add_slots(self) -> None:
        """Create logical slots as their consumers do, and list physical ones under `slots`."""
        dsn = self.superuser(self.primary())
        self._slots = [f"consumer{n}" for n in range(self.size.slots)]
        for n, slot in enumerate(self._slots[::2]):
            database = f"tenant{n % self.size.databases}"
            with connect(make_conninfo(dsn, dbname=database)) as conn:
                conn.execute("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", [slot])
        self.configure(slots={slot: {"type": "physical"} for slot in self._slots[1::2]})

    def add_waiting_wal_files(self) -> None:
        """Stop pgBackRest, so that archiving fails from now on, and fill segments."""
        for name in self.members:
            run_program(*self.pgbackrest(name), "stop", cwd=self.work_dir)
        with connect(self.superuser(self.primary())) as conn:
            for _ in range(self.size.waiting_wal_files):
                conn.execute("SELECT pg_logical_emit_message(true, '', ''), pg_switch_wal()")

    def wait_whole(self) -> dict[str, str]:
        """Wait until the standby streams and has every slot. Return both members' names."""
        query = "SELECT count(*) FROM pg_replication_slots WHERE slot_name ~ '^consumer'"

        def have_slots() -> bool:
            self.wait_healthy(LIMIT_S)
            return all(self.sql(name, query) == [(len(self._slots),)] for name in self.members)

        until("both members have all slots", have_slots, timeout=LIMIT_S, ignoring=Error)
        primary = self.wait_redundant(synchronous=True)
        until("a standby could take over", lambda: self.can_fail_over(primary), timeout=LIMIT_S)
        [standby] = self.members.keys() - {primary}
        return {"primary": primary, "standby": standby}

    def wait_archived(self) -> None:
        """Leave nothing to write, replay or archive."""
        names = self.wait_whole()
        settle(primary=self.superuser(names["primary"]), standby=self.superuser(names["standby"]))
